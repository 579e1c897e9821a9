//! The name and the home directory of users who have no ordinary line in /etc/passwd.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use nix::unistd::geteuid;

use super::{Host, Settings};
use crate::support::rights::needs;
use crate::support::{Cmd, TASKLOCK};

/// A host that looks its users up in these sources, and whose /etc/passwd doesn't list ours.
fn host_with_sources(sources: &str) -> Host {
    let host = Host::with_user("ttl = \"4m\"\n");
    host.etc.write("passwd", "x:x:77:77::/x:\n");
    let sources = format!("passwd: {sources}\n");
    host.etc.write("nsswitch.conf", sources);
    host
}

#[track_caller]
fn expect_holder(run: Cmd, host: &Host, user: &str) {
    let run = run.url(&host.url()).args(["--name", "job"]);
    let run = run.args([TASKLOCK, "status", "job"]).run();
    run.expect_in_stdout(&format!("held by {user}@"));
}

#[test]
fn a_user_from_a_directory_service_has_a_name_and_a_configuration() {
    needs!(LinuxHost);
    let host = host_with_sources("files directory");
    host.home.compile_directory_service();

    let run = host
        .tasklock()
        .env("LD_LIBRARY_PATH", host.home.path())
        .env("DIRECTORY_HOME", host.home.path())
        .env("HOME", "")
        .env("USER", "somebody-else");
    assert_eq!(Settings::of(run.clone(), "job").value("ttl"), "4m");
    expect_holder(run, &host, "alice");
}

#[test]
fn an_unknown_user_is_named_after_the_environment() {
    needs!(LinuxHost);
    let host = host_with_sources("files");
    let run = || host.tasklock();
    let latin_1 = OsString::from_vec(b"ren\xe9".to_vec());
    for (run, user) in [
        (run().env("LOGNAME", "bob").env("USER", "carol"), "bob"),
        (run().env("LOGNAME", "").env("USER", "carol"), "carol"),
        (run().env("SUDO_USER", latin_1), "ren\u{fffd}"),
        (run(), &geteuid().to_string()),
    ] {
        expect_holder(run, &host, user);
    }
}

#[test]
fn a_name_in_latin_1_does_not_hide_the_other_users() {
    needs!(LinuxHost);
    let host = host_with_sources("files");
    let own = format!("job:x:{}:0::{}:\n", geteuid(), host.home.path().display());
    let passwd = [b"rene:x:77:77:Ren\xe9:/x:\n", own.as_bytes()].concat();
    host.etc.write("passwd", passwd);

    let run = host.tasklock().env("HOME", "");
    assert_eq!(Settings::of(run.clone(), "job").value("ttl"), "4m");
    expect_holder(run, &host, "job");
}
