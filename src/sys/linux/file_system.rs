//! Linux-specific file system queries that POSIX doesn't provide.

use std::fs::File;
use std::io;
use std::path::Path;

use nix::sys::statfs::{FUSE_SUPER_MAGIC, FsType, NFS_SUPER_MAGIC, TMPFS_MAGIC, statfs};
use rustix::fs::{AtFlags, StatxFlags, getxattr, statx};
use rustix::io::Errno;

use crate::sys::file_system::Kind;

// nix doesn't define these two constants, so we copy them from linux/magic.h.
const SMB2_SUPER_MAGIC: FsType = FsType(0xfe53_4d42_u32 as _);
const CEPH_SUPER_MAGIC: FsType = FsType(0x00c3_6400);

pub fn kind(path: &Path) -> Kind {
    match statfs(path).map(|file_system| file_system.filesystem_type()) {
        Ok(TMPFS_MAGIC) => Kind::Memory,
        // A FUSE file system can be local, but network ones such as sshfs are more common, so we
        // treat FUSE as a network file system.
        Ok(NFS_SUPER_MAGIC | SMB2_SUPER_MAGIC | CEPH_SUPER_MAGIC | FUSE_SUPER_MAGIC) => {
            Kind::Network
        }
        _ => Kind::Other,
    }
}

/// Returns the up-to-date size of a file. On a network file system, `File::metadata` may return a
/// cached size, so this function forces the client to ask the server.
pub fn current_length(file: &File) -> io::Result<u64> {
    let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_FORCE_SYNC;
    match statx(file, "", flags, StatxFlags::SIZE) {
        Ok(status) => Ok(status.stx_size),
        // Old kernels and some sandboxes don't support statx(2), so fall back to the regular
        // metadata, even though it may be cached.
        Err(_) => Ok(file.metadata()?.len()),
    }
}

/// Returns `false` only if `path` is known to have no access control list.
pub fn may_have_acl(path: &Path) -> bool {
    ["system.posix_acl_access", "system.nfs4_acl"]
        .into_iter()
        .any(|attribute| {
            // An empty buffer only asks for the attribute's size.
            let size = getxattr(path, attribute, &mut [0_u8; 0]);
            !matches!(size, Err(Errno::NODATA | Errno::OPNOTSUPP))
        })
}
