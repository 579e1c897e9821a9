//! The program under test, and how it is started.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use nix::sys::signal::{SigHandler, SigSet, Signal, signal};
use nix::unistd::setsid;

use super::process::long_running;
use super::pty::Terminal;
use super::running::{Finished, Guard, Home, Running, markers};
use super::site::TASKLOCK;

/// A run that has not started yet. A clone is another run with the same arguments.
///
/// Its environment is `PATH` and a new `HOME`, its input is empty, no signal is ignored or blocked,
/// and it has no controlling terminal. Its output goes to files, because a test would wait for the
/// end of a pipe that a surviving process keeps open.
#[derive(Clone, Debug)]
pub(crate) struct Tasklock {
    under: Vec<String>,
    words: Vec<OsString>,
    environment: Vec<(String, OsString)>,
    input: Option<String>,
    directory: Option<OsString>,
    ignored: Vec<Signal>,
    blocked: Vec<Signal>,
}

impl Tasklock {
    pub(crate) fn new() -> Tasklock {
        Tasklock::instead(TASKLOCK)
    }

    /// `tasklock --name NAME --url URL`
    pub(crate) fn named(name: &str, url: &str) -> Tasklock {
        Tasklock::new().args(["--name", name]).url(url)
    }

    /// Another program under the same conditions.
    pub(crate) fn instead(program: &str) -> Tasklock {
        Tasklock {
            under: Vec::new(),
            words: vec![program.into()],
            environment: Vec::new(),
            input: None,
            directory: None,
            ignored: Vec::new(),
            blocked: Vec::new(),
        }
    }

    /// Starts another build of tasklock.
    pub(crate) fn by(mut self, program: &str) -> Tasklock {
        self.words[0] = program.into();
        self
    }

    pub(crate) fn url(self, url: &str) -> Tasklock {
        self.args(["--url", url])
    }

    pub(crate) fn arg(mut self, word: impl Into<OsString>) -> Tasklock {
        self.words.push(word.into());
        self
    }

    pub(crate) fn args<W: Into<OsString>>(
        mut self,
        words: impl IntoIterator<Item = W>,
    ) -> Tasklock {
        self.words.extend(words.into_iter().map(Into::into));
        self
    }

    /// Adds `-- /bin/sh -c SCRIPT`.
    pub(crate) fn sh(self, script: &str) -> Tasklock {
        self.args(["--", "/bin/sh", "-c", script])
    }

    pub(crate) fn env(mut self, name: &str, value: impl Into<OsString>) -> Tasklock {
        self.environment.push((name.to_owned(), value.into()));
        self
    }

    pub(crate) fn input(mut self, text: &str) -> Tasklock {
        self.input = Some(text.to_owned());
        self
    }

    pub(crate) fn directory(mut self, directory: &Path) -> Tasklock {
        self.directory = Some(directory.into());
        self
    }

    /// Ignores a signal, as nohup does.
    pub(crate) fn ignoring(mut self, signal: Signal) -> Tasklock {
        self.ignored.push(signal);
        self
    }

    pub(crate) fn blocking(mut self, signal: Signal) -> Tasklock {
        self.blocked.push(signal);
        self
    }

    /// Starts the run through another program: `.under(process::pid_one())`, `.under(["nice", "-n", "5"])`.
    pub(crate) fn under<W: Into<String>>(mut self, words: impl IntoIterator<Item = W>) -> Tasklock {
        self.under = words.into_iter().map(Into::into).collect();
        self
    }

    #[track_caller]
    pub(crate) fn run(self) -> Finished {
        self.start().wait()
    }

    #[track_caller]
    pub(crate) fn start(self) -> Running {
        let home = Home::new();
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

    /// Starts a run that the caller has to end, and keeps only its standard error.
    #[track_caller]
    pub(crate) fn start_bare(self, home: &Path, log: File) -> Child {
        let mut command = self.session(home);
        command.stdin(Stdio::null());
        command.stdout(Stdio::null());
        command.stderr(log);
        command.spawn().unwrap_or_else(|e| panic!("{self:?}: {e}"))
    }

    fn session(&self, home: &Path) -> Command {
        let mut command = self.command(home);
        let before_exec = || Ok(setsid().map(drop)?);
        // SAFETY: setsid is async-signal-safe, and nothing else happens between fork and exec.
        #[allow(unsafe_code, reason = "the only way to start a session")]
        unsafe {
            command.pre_exec(before_exec);
        }
        command
    }

    /// Starts the run as the leader of the session of a new terminal.
    #[track_caller]
    pub(crate) fn on_terminal(self) -> Terminal {
        let home = Home::new();
        let command = self.command(home.files.path());
        Terminal::start(command, home)
    }

    pub(super) fn command(&self, home: &Path) -> Command {
        let under = self.under.iter().map(OsString::from);
        let mut words = under.chain(self.words.iter().cloned());
        let mut command = long_running(words.next().unwrap());
        command.args(words).env_clear().envs(markers(home));
        command.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.envs(self.environment.iter().cloned());
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        // The tests may have been started with ignored signals, as by nohup or in the background.
        let fresh = || {
            let resettable = |it: &Signal| !matches!(it, Signal::SIGKILL | Signal::SIGSTOP);
            for it in Signal::iterator().filter(resettable) {
                // SAFETY: sigaction is async-signal-safe, and no handler is installed.
                #[allow(unsafe_code, reason = "the only way to start it so")]
                unsafe {
                    signal(it, SigHandler::SigDfl)?;
                }
            }
            Ok(SigSet::empty().thread_set_mask()?)
        };
        // SAFETY: as above; nothing is allocated.
        #[allow(unsafe_code, reason = "the only way to start it so")]
        unsafe {
            command.pre_exec(fresh);
        }
        for &ignored in &self.ignored {
            // SAFETY: sigaction is async-signal-safe, and no handler is installed.
            #[allow(unsafe_code, reason = "the only way to start it so")]
            unsafe {
                command.pre_exec(move || Ok(signal(ignored, SigHandler::SigIgn).map(drop)?));
            }
        }
        let blocked: SigSet = self.blocked.iter().copied().collect();
        // SAFETY: pthread_sigmask is async-signal-safe.
        #[allow(unsafe_code, reason = "the only way to start it so")]
        unsafe {
            command.pre_exec(move || Ok(blocked.thread_block()?));
        }
        command
    }
}

fn append(path: &Path) -> File {
    let mut options = OpenOptions::new();
    options.create(true).append(true).open(path).unwrap()
}
