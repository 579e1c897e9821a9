//! Starts tasklock, or another program, in a clean environment.

use std::ffi::{OsString, c_int};
use std::fs::{File, OpenOptions};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Instant;

use nix::sys::signal::{SigHandler, SigSet, Signal, signal};

use super::process::long_running;
use super::program::TASKLOCK;
use super::pty::Terminal;
use super::running::{Finished, Guard, Home, Running, markers};
use super::tools::{self, installed};

/// A command that has not started yet.
///
/// Its environment is `PATH` and a new `HOME`, its input is empty, no signal is ignored or blocked,
/// and it has no controlling terminal. Its output goes to files, because a test would wait for the
/// end of a pipe that a surviving process keeps open.
#[derive(Clone, Debug)]
pub(crate) struct Cmd {
    under: Vec<String>,
    argv: Vec<OsString>,
    environment: Vec<(String, OsString)>,
    input: Option<String>,
    directory: Option<OsString>,
    ignored: Vec<Signal>,
    blocked: Vec<Signal>,
}

impl Cmd {
    /// tasklock without a store or arguments. Most tests use [`Host::tasklock`](super::Host::tasklock).
    pub(crate) fn tasklock() -> Cmd {
        Cmd::new(TASKLOCK)
    }

    /// `tasklock --name NAME --url URL`
    pub(crate) fn lock(name: &str, url: &str) -> Cmd {
        Cmd::tasklock().args(["--name", name]).url(url)
    }

    pub(crate) fn new(program: &str) -> Cmd {
        Cmd {
            under: Vec::new(),
            argv: vec![program.into()],
            environment: Vec::new(),
            input: None,
            directory: None,
            ignored: Vec::new(),
            blocked: Vec::new(),
        }
    }

    /// Starts another build of tasklock.
    pub(crate) fn with_binary(mut self, program: &str) -> Cmd {
        self.argv[0] = program.into();
        self
    }

    pub(crate) fn url(self, url: &str) -> Cmd {
        self.args(["--url", url])
    }

    pub(crate) fn arg(mut self, arg: impl Into<OsString>) -> Cmd {
        self.argv.push(arg.into());
        self
    }

    pub(crate) fn args<W: Into<OsString>>(mut self, argv: impl IntoIterator<Item = W>) -> Cmd {
        self.argv.extend(argv.into_iter().map(Into::into));
        self
    }

    /// Adds `-- /bin/sh -c SCRIPT`.
    pub(crate) fn sh(self, script: &str) -> Cmd {
        self.args(["--", "/bin/sh", "-c", script])
    }

    pub(crate) fn env(mut self, name: &str, value: impl Into<OsString>) -> Cmd {
        self.environment.push((name.to_owned(), value.into()));
        self
    }

    pub(crate) fn input(mut self, text: &str) -> Cmd {
        self.input = Some(text.to_owned());
        self
    }

    pub(crate) fn directory(mut self, directory: &Path) -> Cmd {
        self.directory = Some(directory.into());
        self
    }

    /// Ignores a signal, as nohup does.
    pub(crate) fn ignoring(mut self, signal: Signal) -> Cmd {
        self.ignored.push(signal);
        self
    }

    pub(crate) fn blocking(mut self, signal: Signal) -> Cmd {
        self.blocked.push(signal);
        self
    }

    /// Starts the run through another program: `.under(process::pid_one())`, `.under(["nice", "-n", "5"])`.
    pub(crate) fn under<W: Into<String>>(mut self, argv: impl IntoIterator<Item = W>) -> Cmd {
        self.under = argv.into_iter().map(Into::into).collect();
        self
    }

    #[track_caller]
    pub(crate) fn run(self) -> Finished {
        self.start().wait()
    }

    #[track_caller]
    pub(crate) fn start(self) -> Running {
        let home = Home::new(format!("{:?}", self.argv));
        let input = match &self.input {
            Some(text) => File::open(home.files.write("input", text)).unwrap().into(),
            None => Stdio::null(),
        };
        let mut command = self.session(home.files.path());
        command.stdin(input);
        command.stdout(append(&home.files.file("stdout")));
        command.stderr(append(&home.files.file("stderr")));
        let started = Instant::now();
        let child = command.spawn().unwrap_or_else(|e| panic!("{self:?}: {e}"));
        Running {
            child: Guard(child),
            home,
            started,
        }
    }

    /// Starts a run with `--wait`, and returns once it says that it is waiting for the lock.
    #[track_caller]
    pub(crate) fn start_waiting(self) -> Running {
        let mut waiter = self.start();
        waiter.wait_for_stderr("waiting for");
        waiter
    }

    /// Starts a run that the caller has to end, and keeps only its standard error.
    #[track_caller]
    pub(crate) fn start_bare(self, home: &Path, log: File) -> Child {
        let mut command = self.session(home);
        command.stdin(Stdio::null());
        command.stdout(Stdio::null());
        command.stderr(log);
        command.spawn().unwrap_or_else(|e| panic!("{self:?}: {e}"))
    }

    /// Leaves the new session to setsid(1), which then executes the program under the same pid. Any
    /// `pre_exec` would make the standard library fork this large process instead of using posix_spawn.
    fn session(&self, home: &Path) -> Command {
        static SETSID: LazyLock<PathBuf> =
            LazyLock::new(|| installed("setsid").expect("setsid is missing"));

        let mut run = self.clone();
        run.under.insert(0, SETSID.display().to_string());
        run.command(home)
    }

    /// Starts the run as the leader of the session of a new terminal.
    #[track_caller]
    pub(crate) fn on_terminal(self) -> Terminal {
        let home = Home::new(format!("{:?}", self.argv));
        let command = self.command(home.files.path());
        Terminal::start(command, home)
    }

    pub(super) fn command(&self, home: &Path) -> Command {
        for arg in &self.argv {
            tools::expect_declared_in(&arg.to_string_lossy());
        }

        let under = self.under.iter().map(OsString::from);
        let mut argv = under.chain(self.argv.iter().cloned());
        let mut command = long_running(argv.next().unwrap());
        command.args(argv).env_clear().envs(markers(home));
        let default_path = ("PATH".to_owned(), std::env::var_os("PATH").unwrap());
        for (name, value) in [&default_path].into_iter().chain(&self.environment) {
            match name.as_str() {
                "PATH" => command.env(name, tools::add_to_path(value)),
                _ => command.env(name, value),
            };
        }
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        for &ignored in &self.ignored {
            // SAFETY: sigaction is async-signal-safe, and no handler is installed.
            #[allow(unsafe_code, reason = "std has no way to set up signals")]
            unsafe {
                command.pre_exec(move || Ok(signal(ignored, SigHandler::SigIgn).map(drop)?));
            }
        }
        if !self.blocked.is_empty() {
            let blocked: SigSet = self.blocked.iter().copied().collect();
            // SAFETY: pthread_sigmask is async-signal-safe.
            #[allow(unsafe_code, reason = "std has no way to set up signals")]
            unsafe {
                command.pre_exec(move || Ok(blocked.thread_block()?));
            }
        }
        command
    }
}

/// The tests may have been started with ignored signals, as by nohup or in the background, which every
/// program would inherit. A handler that does nothing has the same effect here, but doesn't survive exec.
#[ctor::ctor(unsafe)]
fn pass_on_default_signals() {
    extern "C" fn do_nothing(_: c_int) {}

    for kind in Signal::iterator() {
        // SAFETY: no other thread is running yet, and the handler does nothing.
        #[allow(unsafe_code, reason = "std has no way to set up signals")]
        unsafe {
            if matches!(signal(kind, SigHandler::SigDfl), Ok(SigHandler::SigIgn)) {
                signal(kind, SigHandler::Handler(do_nothing)).unwrap();
            }
        }
    }
    SigSet::empty().thread_set_mask().unwrap();
}

fn append(path: &Path) -> File {
    let mut options = OpenOptions::new();
    options.create(true).append(true).open(path).unwrap()
}
