//! Recognizes a *private group*, which many distributions create for each user.

use std::fs;
use std::sync::LazyLock;

use super::user;

/// Containers often put every user into root's group, without listing them anywhere.
const ROOT_GID: u32 = 0;

/// Whether `gid` is the current user's primary group, has the user's name, and has no other member.
///
/// Only /etc/passwd and /etc/group count, because a directory service may not list all of its users.
pub fn is_private(gid: u32) -> bool {
    static PRIVATE: LazyLock<Option<u32>> = LazyLock::new(|| {
        let passwd = fs::read("/etc/passwd").ok()?;
        let groups = fs::read("/etc/group").ok()?;
        find_private(user::id(), &passwd, &groups)
    });
    *PRIVATE == Some(gid)
}

fn find_private(uid: u32, passwd: &[u8], groups: &[u8]) -> Option<u32> {
    let [user_name, _, _, gid] = entries(passwd).find(|[_, _, id, _]| number(id) == Some(uid))?;
    let gid = number(gid).filter(|&gid| gid != ROOT_GID)?;

    let is_primary_for_others = entries(passwd)
        .any(|[_, _, id, group]| number(group) == Some(gid) && number(id) != Some(uid));

    // Several entries can have one ID, and the members of all of them get its rights.
    let groups = Vec::from_iter(entries(groups).filter(|[_, _, id, _]| number(id) == Some(gid)));
    let is_only_ours = groups.iter().all(|&[name, _, _, members]| {
        name == user_name && (members.is_empty() || members == user_name)
    });

    (!groups.is_empty() && is_only_ours && !is_primary_for_others).then_some(gid)
}

/// The first four fields of each line in passwd(5) or group(5), which aren't necessarily UTF-8.
fn entries(file: &[u8]) -> impl Iterator<Item = [&[u8]; 4]> {
    file.split(|&byte| byte == b'\n').filter_map(|line| {
        let fields = Vec::from_iter(line.split(|&byte| byte == b':'));
        fields.first_chunk().copied()
    })
}

fn number(field: &[u8]) -> Option<u32> {
    str::from_utf8(field).ok()?.trim().parse().ok()
}
