//! Finds out who else can change a configuration file.
//!
//! Some keys give power over the user who runs tasklock: `notify` runs any command, `report` overwrites
//! any file, and `password-file` sends any file to a server. Any user who can write to the configuration
//! file has that power, and so does one who can replace it. So, as ssh(1) does, we also check every
//! directory and symlink on the way to the file.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{self, Path, PathBuf};

use crate::cli::options::{RunOption, Writers};
use crate::output::shell;
use crate::sys::{self, user};

pub(super) const ROOT_UID: u32 = 0;

const GROUP_WRITABLE: u32 = 0o020;
const WORLD_WRITABLE: u32 = 0o002;
const WORLD_SEARCHABLE: u32 = 0o001;

/// In a directory with this mode bit, such as `/tmp`, users can replace only their own files.
const STICKY: u32 = 0o1000;

/// How many symlinks to follow, so that a loop of symlinks can't make us recurse forever.
const MAX_SYMLINKS: u32 = 40;

/// How a file, directory or symlink lets other users change a configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Weakness {
    WritableByEveryone,
    WritableBySome,
    Foreign,
    Unknown,
}

/// How a file was opened.
#[derive(Clone, Copy)]
pub(super) enum Opened {
    ByPath,
    /// Through a path such as `/dev/fd/3`, which says nothing about the file's directory.
    ByDescriptor,
}

/// Everything that lets other users change or replace one file.
#[derive(Clone, Debug, Default)]
pub(super) struct Weaknesses {
    paths: BTreeMap<Weakness, Vec<PathBuf>>,
}

/// Why a file may not set a key, and what to do about it.
#[derive(Clone, Debug)]
pub(super) struct Untrusted {
    pub cause: String,
    pub remedy: String,
}

impl Weaknesses {
    /// Examines `file`, which was opened as `path`. `metadata` has to come from the open file.
    pub(super) fn of(file: &File, metadata: &Metadata, path: &Path, opened: Opened) -> Weaknesses {
        let mut found = Weaknesses::default();

        // If `path` is a symlink, a message about the file has to name the symlink's target.
        let target = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        found.check_owner(&target, metadata);
        if !has_placeholder_mode(metadata) {
            let is_reachable = metadata.nlink() > 0 && !is_read_only(file);
            if metadata.mode() & WORLD_WRITABLE != 0 && is_reachable {
                found.add(Weakness::WritableByEveryone, &target);
            } else if metadata.mode() & WORLD_WRITABLE != 0
                || can_others_write_as_group(path, metadata)
            {
                found.add(Weakness::WritableBySome, &target);
            }
        }

        if let Opened::ByPath = opened {
            found.check_path(path, metadata);
        }
        found
    }

    /// Fails if more users can change the file than `option` allows. The error names every path that
    /// has to be fixed.
    pub(super) fn check(&self, option: &RunOption) -> Result<(), Untrusted> {
        let by_everyone = self.quoted(Weakness::WritableByEveryone);
        match option.writers {
            Writers::Anyone => Ok(()),
            Writers::NotEveryone if by_everyone.is_empty() => Ok(()),
            Writers::NotEveryone => Err(Untrusted {
                cause: format!("everyone can write to {}", by_everyone.join(" and ")),
                remedy: self.suggest("chmod o-w", &[Weakness::WritableByEveryone]),
            }),
            Writers::OnlyUserAndRoot if self.paths.is_empty() => Ok(()),
            Writers::OnlyUserAndRoot => Err(self.describe_all(option)),
        }
    }

    fn describe_all(&self, option: &RunOption) -> Untrusted {
        let mut writable = self.quoted(Weakness::WritableByEveryone);
        writable.extend(self.quoted(Weakness::WritableBySome));

        let mut causes = Vec::new();
        for path in self.quoted(Weakness::Foreign) {
            causes.push(format!("{path} belongs to another user"));
        }
        for path in self.quoted(Weakness::Unknown) {
            causes.push(format!("the permissions of {path} cannot be checked"));
        }

        let mut remedies = Vec::new();
        if !causes.is_empty() {
            remedies.push(format!(
                "use a file that only you or root can change, or pass --{}",
                option.key
            ));
        }
        if !writable.is_empty() {
            causes.push(format!(
                "other users can write to {}",
                writable.join(" and ")
            ));
            remedies.push(self.suggest(
                "chmod go-w",
                &[Weakness::WritableByEveryone, Weakness::WritableBySome],
            ));
        }
        Untrusted {
            cause: causes.join(", and "),
            remedy: remedies.join("; "),
        }
    }

    /// Applies `command` to the paths that have any of these `weaknesses`.
    fn suggest(&self, command: &str, weaknesses: &[Weakness]) -> String {
        let mut suggestion = shell::Suggestion::new(command);
        for path in weaknesses
            .iter()
            .filter_map(|weakness| self.paths.get(weakness))
            .flatten()
        {
            suggestion = suggestion.operand(&path.to_string_lossy(), "PATH");
        }
        suggestion.to_string()
    }

    /// The paths that have `weakness`, quoted for a sentence.
    fn quoted(&self, weakness: Weakness) -> Vec<String> {
        let paths = self.paths.get(&weakness).into_iter().flatten();
        Vec::from_iter(paths.map(|path| shell::quote(&path.to_string_lossy())))
    }

    fn add(&mut self, weakness: Weakness, path: &Path) {
        let paths = self.paths.entry(weakness).or_default();
        if !paths.iter().any(|known| known == path) {
            paths.push(path.to_owned());
        }
    }

    /// Checks that `path` still leads to the `opened` file, and who could change that.
    fn check_path(&mut self, path: &Path, opened: &Metadata) {
        let absolute = path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let mut links_left = MAX_SYMLINKS;
        self.check_components(&absolute, &mut links_left);

        let identity = |metadata: &Metadata| (metadata.dev(), metadata.ino());
        let current = absolute.metadata();
        if !current.is_ok_and(|current| identity(&current) == identity(opened)) {
            self.add(Weakness::Unknown, path);
        }
    }

    /// Checks each component of the absolute `path`, and recurses into the target of each symlink.
    fn check_components(&mut self, path: &Path, links_left: &mut u32) {
        for ancestor in path.ancestors() {
            let Ok(metadata) = ancestor.symlink_metadata() else {
                self.add(Weakness::Unknown, ancestor);
                continue;
            };

            // Several paths can lead to one directory, which the message should name only once.
            let name = real_name(ancestor);
            self.check_owner(&name, &metadata);
            if metadata.is_symlink() {
                self.check_target(&name, links_left);
            } else if metadata.is_dir() {
                self.check_directory(&name, &metadata);
            }
        }
    }

    fn check_target(&mut self, symlink: &Path, links_left: &mut u32) {
        let (Ok(target), 1..) = (fs::read_link(symlink), *links_left) else {
            return self.add(Weakness::Unknown, symlink);
        };
        *links_left -= 1;

        // Resolve a relative target against the symlink's directory. Collecting the components
        // drops a trailing slash, which would make `symlink_metadata` follow a second symlink.
        let target: PathBuf = symlink.with_file_name(target).components().collect();
        self.check_components(&target, links_left);
    }

    fn check_directory(&mut self, directory: &Path, metadata: &Metadata) {
        let weakness = match metadata.mode() {
            mode if mode & STICKY != 0 => return,
            mode if mode & WORLD_WRITABLE != 0 => Weakness::WritableByEveryone,
            _ if can_others_write_as_group(directory, metadata) => Weakness::WritableBySome,
            _ => return,
        };

        // Accept a read-only mount, because Kubernetes mounts a ConfigMap read-only but with mode 777.
        // We can't tell whether the same directory is also mounted writable somewhere else.
        if !File::open(directory).is_ok_and(|file| is_read_only(&file)) {
            self.add(weakness, directory);
        }
    }

    fn check_owner(&mut self, path: &Path, metadata: &Metadata) {
        if metadata.uid() != user::id() && metadata.uid() != ROOT_UID {
            self.add(Weakness::Foreign, path);
        }
    }
}

/// Whether the group's write permission extends to another user. With an access control list, the group
/// bits are only a mask for the list's entries, which can name anyone.
fn can_others_write_as_group(path: &Path, metadata: &Metadata) -> bool {
    metadata.mode() & GROUP_WRITABLE != 0
        && (!sys::group::is_private(metadata.gid()) || sys::file_system::may_have_acl(path))
}

/// Whether one of the directories above a file keeps other users out.
pub(super) fn is_in_private_directory(path: &Path) -> bool {
    let Ok(path) = path.canonicalize() else {
        return false;
    };
    let mut directories = path.ancestors().skip(1).flat_map(Path::metadata);
    directories.any(|directory| directory.mode() & WORLD_SEARCHABLE == 0)
}

/// Resolves the symlinks in the directories above `path`, but not `path` itself.
fn real_name(path: &Path) -> PathBuf {
    let resolved = match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => parent.canonicalize().map(|parent| parent.join(name)),
        _ => path.canonicalize(),
    };
    resolved.unwrap_or_else(|_| path.to_owned())
}

/// Whether the file is a pipe that belongs to no file system, so that nobody can open it by name.
/// macOS reports mode 660 for every such pipe, including the pipe behind `--config <(…)`.
fn has_placeholder_mode(metadata: &Metadata) -> bool {
    metadata.file_type().is_fifo() && metadata.dev() == 0 && metadata.nlink() == 0
}

fn is_read_only(file: &File) -> bool {
    sys::file::is_on_read_only_file_system(file).unwrap_or(false)
}
