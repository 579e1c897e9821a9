//! What the child of [`spawn`](super::spawn) does between fork and exec.
//!
//! Another thread may have held the allocator's mutex at the time of the fork, so the child must not
//! allocate. [`Child::prepare`] therefore builds every string beforehand.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, OsStr, OsString, c_char};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::{env, ptr};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl, open};
use nix::libc;
use nix::sys::stat::{Mode, stat};
use nix::unistd::{self, AccessFlags, access};

use super::{Inheritance, Program, Purpose, search_path};
use crate::sys::signal::inherited;
use crate::sys::{Pid, process_control};

const SHELL: &CStr = c"/bin/sh";

/// Built-in commands whose purpose is to change the calling shell. macOS and Fedora also have them as
/// programs, which succeed without any effect. We never search `PATH` for those, because the job in
/// `tasklock --name job -- cd /app && ./job` would then run without its lock.
const SHELL_BUILTINS: [&str; 3] = ["cd", "ulimit", "umask"];

/// The number of bytes that the kernel reads from the start of an executable to identify its
/// format.
const HEADER_BYTES: usize = 256;

/// The exit code of a child that didn't get to execute its program.
const NOT_EXECUTED: i32 = 127;

/// Why a child couldn't execute its program.
#[derive(Debug)]
pub enum ExecError {
    /// The system is at fault and not the program, for example because of a resource limit.
    NoProcess(io::Error),
    NotFound,
    /// The program exists, but its interpreter or dynamic loader doesn't.
    NoInterpreter {
        first_line: Vec<u8>,
    },
    /// The file is neither text nor in a format that the kernel recognizes.
    UnknownFormat,
    /// The file can't be executed for some other reason.
    Refused(io::Error),
}

/// What the child was doing when it failed. A child's report consists of this byte, the errno, and
/// the first line of the program.
#[derive(Clone, Copy)]
#[repr(u8)]
enum Stage {
    Setup,
    Search,
    Exec,
}

impl ExecError {
    pub(super) fn from_report(report: &[u8]) -> Option<ExecError> {
        let (&stage, rest) = report.split_first()?;
        let (errno, first_line) = rest.split_first_chunk()?;
        let errno = i32::from_ne_bytes(*errno);
        let error = io::Error::from_raw_os_error(errno);

        Some(match errno {
            _ if stage == Stage::Setup as u8 => ExecError::NoProcess(error),
            libc::ENOENT if stage == Stage::Search as u8 => ExecError::NotFound,
            libc::ENOENT => ExecError::NoInterpreter {
                first_line: first_line.to_vec(),
            },
            libc::ENOEXEC => ExecError::UnknownFormat,
            libc::EAGAIN | libc::ENOMEM => ExecError::NoProcess(error),
            _ => ExecError::Refused(error),
        })
    }
}

impl From<ExecError> for io::Error {
    fn from(error: ExecError) -> io::Error {
        match error {
            ExecError::NoProcess(error) | ExecError::Refused(error) => error,
            ExecError::NotFound | ExecError::NoInterpreter { .. } => Errno::ENOENT.into(),
            ExecError::UnknownFormat => Errno::ENOEXEC.into(),
        }
    }
}

pub(super) struct Child<'a> {
    inheritance: &'a Inheritance,
    gate: &'a File,
    /// The parent, if the child should die with it.
    parent: Option<Pid>,
    location: Location,
    args: CStringArray,
    environment: CStringArray,
    /// The arguments for running the program as a script. The child fills in the second one.
    shell_args: Vec<*const c_char>,
}

enum Location {
    /// The program's name contains a slash.
    Path(CString),
    /// The program's name, appended to each directory of `PATH`.
    Candidates(Vec<CString>),
}

impl<'a> Child<'a> {
    pub fn prepare(program: &Program, inheritance: &'a Inheritance) -> io::Result<Child<'a>> {
        let mut files = inheritance.purposes.iter().zip(&inheritance.files);
        let (_, gate) = files
            .find(|(purpose, _)| **purpose == Purpose::Gate)
            .ok_or(Errno::EBADF)?;

        let name = program.args.first().cloned().unwrap_or_default();
        let args = CStringArray::new(program.args.iter().cloned())?;
        let mut shell_args = vec![SHELL.as_ptr(), ptr::null()];
        shell_args.extend(args.pointers.iter().skip(1));

        Ok(Child {
            inheritance,
            gate,
            parent: program.dies_with_parent.then(Pid::current),
            location: Location::of(&name)?,
            args,
            environment: environment(inheritance)?,
            shell_args,
        })
    }

    /// Executes the program once the gate opens. Call this in the forked child.
    pub fn run(&mut self) -> ! {
        match self.set_up() {
            Ok(()) => self.execute(),
            Err(error) => {
                let errno = Errno::from_raw(error.raw_os_error().unwrap_or(libc::EINVAL));
                self.fail(Stage::Setup, errno, &[])
            }
        }
    }

    /// Prepares the process, and waits for the gate to open.
    fn set_up(&self) -> io::Result<()> {
        if let Some(parent) = self.parent {
            process_control::die_with_parent(parent)?;
        }
        if let Some(fd) = self.inheritance.own_end_of_gate {
            close(fd);
        }

        let inheritance = self.inheritance;
        for (purpose, file) in inheritance.purposes.iter().zip(&inheritance.files) {
            match purpose {
                Purpose::Stdin => unistd::dup2_stdin(file)?,
                Purpose::Stdout => unistd::dup2_stdout(file)?,
                Purpose::Stderr => unistd::dup2_stderr(file)?,
                Purpose::LockFile => {
                    fcntl(file, FcntlArg::F_SETFD(FdFlag::empty()))?;
                }
                Purpose::Gate => {}
            }
        }
        inherited::restore_all_dispositions();

        let mut gate = self.gate;
        if gate.read_exact(&mut [0]).is_err() {
            exit();
        }

        // Any signal that arrived at the closed gate takes effect here.
        inherited::restore_mask();
        Ok(())
    }

    /// Calls execve(2) and not execvp(3), which hands every file in an unknown format to `sh`. A
    /// truncated download or a binary for another architecture would then be run as a script.
    fn execute(&mut self) -> ! {
        let path = match self.location.find() {
            Ok(path) => path,
            Err(errno) => self.fail(Stage::Search, errno, &[]),
        };
        let mut errno = execve(path, &self.args.pointers, &self.environment);

        // Like bash, check only the first line for NUL bytes, because self-extracting installers
        // append a binary archive to a script.
        let mut header = [0; HEADER_BYTES];
        let first_line = match errno {
            Errno::ENOENT | Errno::ENOEXEC => read_first_line(path, &mut header),
            _ => &[],
        };
        if errno == Errno::ENOEXEC && !first_line.contains(&0) {
            self.shell_args[1] = path.as_ptr();
            errno = execve(SHELL, &self.shell_args, &self.environment);
        }

        let stage = if stat(path).is_ok() {
            Stage::Exec
        } else {
            Stage::Search
        };
        self.fail(stage, errno, first_line)
    }

    fn fail(&self, stage: Stage, errno: Errno, first_line: &[u8]) -> ! {
        let mut gate = self.gate;
        for part in [
            &[stage as u8][..],
            &(errno as i32).to_ne_bytes(),
            first_line,
        ] {
            let _ = gate.write_all(part);
        }
        exit()
    }
}

impl Location {
    fn of(name: &OsStr) -> io::Result<Location> {
        if name.is_empty() || name.as_bytes().contains(&b'/') {
            return Ok(Location::Path(CString::new(name.as_bytes())?));
        }

        if SHELL_BUILTINS.iter().any(|builtin| name == *builtin) {
            return Ok(Location::Candidates(Vec::new()));
        }

        let mut candidates = Vec::new();
        for directory in env::split_paths(&search_path()) {
            candidates.push(CString::new(directory.join(name).as_os_str().as_bytes())?);
        }
        Ok(Location::Candidates(candidates))
    }

    /// Like a shell, this skips directories that we don't have permission to search. execvp(3) would
    /// report "permission denied" in that case, even if the program doesn't exist at all.
    fn find(&self) -> Result<&CStr, Errno> {
        let candidates = match self {
            Location::Path(path) => return Ok(path),
            Location::Candidates(candidates) => candidates,
        };

        let mut errno = Errno::ENOENT;
        for candidate in candidates.iter().map(CString::as_c_str) {
            let Ok(metadata) = stat(candidate) else {
                continue;
            };
            let is_file = metadata.st_mode & libc::S_IFMT == libc::S_IFREG;
            if is_file && access(candidate, AccessFlags::X_OK).is_ok() {
                return Ok(candidate);
            }
            errno = Errno::EACCES;
        }
        Err(errno)
    }
}

/// A regular file that this user may execute.
#[derive(Debug)]
pub struct Executable {
    pub path: PathBuf,
    /// As much of the first line as the kernel reads, or nothing if the file is unreadable.
    pub first_line: Vec<u8>,
}

/// Finds the program that a child would execute, without executing it.
pub fn find_program(name: &OsStr) -> Result<Executable, ExecError> {
    let refusal = |errno| match errno {
        Errno::ENOENT => ExecError::NotFound,
        errno => ExecError::Refused(errno.into()),
    };
    let location = Location::of(name).map_err(ExecError::Refused)?;
    let path = location.find().map_err(refusal)?;

    if stat(path).map_err(refusal)?.st_mode & libc::S_IFMT != libc::S_IFREG {
        return Err(refusal(Errno::EACCES));
    }
    access(path, AccessFlags::X_OK).map_err(refusal)?;

    Ok(Executable {
        path: OsStr::from_bytes(path.to_bytes()).into(),
        first_line: read_first_line(path, &mut [0; HEADER_BYTES]).to_vec(),
    })
}

fn environment(inheritance: &Inheritance) -> io::Result<CStringArray> {
    let mut environment: BTreeMap<_, _> = env::vars_os().collect();
    for (name, value) in &inheritance.variables {
        match value {
            Some(value) => environment.insert(name.into(), value.clone()),
            None => environment.remove(OsStr::new(name)),
        };
    }

    let assignments = environment
        .into_iter()
        .map(|(name, value)| [name, value].join(OsStr::new("=")));
    CStringArray::new(assignments)
}

/// Returns as much of a file's first line as fits into `buffer`, or nothing if it can't be read.
fn read_first_line<'a>(path: &CStr, buffer: &'a mut [u8]) -> &'a [u8] {
    let file = open(path, OFlag::O_RDONLY | OFlag::O_CLOEXEC, Mode::empty());
    let length = file.and_then(|file| unistd::read(file, buffer));

    let mut lines = buffer[..length.unwrap_or(0)].split_inclusive(|&byte| byte == b'\n');
    lines.next().unwrap_or_default()
}

/// Replaces this process with a program. Returns only if that fails.
fn execve(path: &CStr, args: &[*const c_char], environment: &CStringArray) -> Errno {
    // SAFETY: both callers pass null-terminated arrays of pointers to strings that `Child` owns.
    unsafe { libc::execve(path.as_ptr(), args.as_ptr(), environment.pointers.as_ptr()) };
    Errno::last()
}

fn close(fd: RawFd) {
    // SAFETY: the value that owns the descriptor is never used or dropped in the child.
    unsafe { libc::close(fd) };
}

fn exit() -> ! {
    // SAFETY: _exit(2) has no preconditions.
    unsafe { libc::_exit(NOT_EXECUTED) }
}

/// A null-terminated array of C strings, as execve(2) expects for `argv` and `envp`.
struct CStringArray {
    /// Keeps alive the strings that `pointers` points to.
    _strings: Vec<CString>,
    pointers: Vec<*const c_char>,
}

impl CStringArray {
    fn new(texts: impl Iterator<Item = OsString>) -> io::Result<CStringArray> {
        let strings: Vec<_> = texts
            .map(|text| CString::new(text.as_bytes()))
            .collect::<Result<_, _>>()?;
        let pointers = strings.iter().map(|string| string.as_ptr());

        Ok(CStringArray {
            pointers: pointers.chain([ptr::null()]).collect(),
            _strings: strings,
        })
    }
}
