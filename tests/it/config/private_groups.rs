//! A hook in a file that the user's private group can change, as it can with Ubuntu's umask.

use std::os::unix::fs::chown;
use std::path::Path;

use rstest::rstest;
use rustix::fs::{XattrFlags, setxattr};

use super::{ConfigFiles, set_mode};
use crate::support::rights::{IS_PORTABLE, leave_out, needs};

/// The tests run with user ID 0, under another name.
const ANN: &str = "ann:x:0:65530::/:\n";
const ANNS_GROUP: &str = "ann:x:65530:\n";

/// Gives `path` in the home directory to the group `gid`, which may write to it.
fn group_writable(path: &str, gid: u32, passwd: &str, groups: &str) -> ConfigFiles {
    let files = ConfigFiles::with_user_file("notify = 'touch sent'");
    files.etc.write("passwd", passwd);
    files.etc.write("group", groups);
    chown(files.home.file(path), None, Some(gid)).unwrap();
    set_mode(&files.home.file(path), 0o770);
    files
}

#[track_caller]
fn expect_hook(files: &ConfigFiles, is_accepted: bool) {
    let args = format!("--url {} --name job false", files.local_url());
    let run = files.tasklock_with_etc(&args).run();

    assert_eq!(files.home.file("sent").exists(), is_accepted, "{run}");
    assert_eq!(run.stderr.contains("chmod go-w"), !is_accepted, "{run}");
}

#[rstest]
#[case::private(65530, ANN, ANNS_GROUP, true)]
#[case::lists_its_user(65530, ANN, "ann:x:65530:ann\n", true)]
#[case::other_member(65530, ANN, "ann:x:65530:ann,bob\n", false)]
#[case::primary_for_another(65530, "ann:x:0:65530::/:\nbob:x:7:65530::/:\n", ANNS_GROUP, false)]
#[case::second_entry(65530, ANN, "ann:x:65530:\nweb:x:65530:bob\n", false)]
#[case::other_name(65530, ANN, "users:x:65530:\n", false)]
#[case::not_primary(65531, ANN, "ann:x:65531:\n", false)]
#[case::other_group(65531, ANN, ANNS_GROUP, false)]
#[case::unlisted_group(65530, ANN, "", false)]
#[case::unlisted_user(65530, "", ANNS_GROUP, false)]
#[case::group_0(0, "root:x:0:0::/:\n", "root:x:0:\n", false)]
fn only_a_private_group_may_write(
    #[case] gid: u32,
    #[case] passwd: &str,
    #[case] groups: &str,
    #[case] is_private: bool,
    #[values(".config", ".config/tasklock/config.toml")] path: &str,
) {
    needs!(Root);
    let files = group_writable(path, gid, passwd, groups);

    // Portable mode can't rule out an access control list.
    expect_hook(&files, is_private && !IS_PORTABLE);
}

#[rstest]
fn an_access_control_list_is_refused_unless_its_mask_forbids_writing(
    #[values(".config", ".config/tasklock/config.toml")] path: &str,
) {
    needs!(Root);
    let files = group_writable(path, 65530, ANN, ANNS_GROUP);
    if grant_to_another_user(&files.home.file(path)).is_err() {
        return leave_out("access control lists");
    }
    expect_hook(&files, false);

    set_mode(&files.home.file(path), 0o750);
    expect_hook(&files, true);
}

/// Does what `setfacl -m u:65534:rwx` does. The format is that of linux/posix_acl_xattr.h.
fn grant_to_another_user(path: &Path) -> rustix::io::Result<()> {
    const VERSION: u32 = 2;
    const OWNER: u16 = 0x01;
    const NAMED_USER: u16 = 0x02;
    const GROUP: u16 = 0x04;
    const MASK: u16 = 0x10;
    const OTHERS: u16 = 0x20;

    let mut list = VERSION.to_le_bytes().to_vec();
    for tag in [OWNER, NAMED_USER, GROUP, MASK, OTHERS] {
        let permissions: u16 = if tag == OTHERS { 0 } else { 0o7 };
        list.extend(tag.to_le_bytes());
        list.extend(permissions.to_le_bytes());
        list.extend(65534_u32.to_le_bytes());
    }
    setxattr(path, "system.posix_acl_access", &list, XattrFlags::empty())
}
