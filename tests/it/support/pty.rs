//! A terminal, with a program as the leader of its session, or an interactive bash that runs jobs.
//! Echo is off, so the screen shows only what programs write.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use nix::fcntl::OFlag;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::pty::{PtyMaster, grantpt, posix_openpt, ptsname, unlockpt};
use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};
use nix::unistd::setsid;

use super::cmd::Cmd;
use super::running::{Guard, Home, WATCHDOG};
use super::{Host, some_within, wait_until};

pub(crate) const CTRL_C: &str = "\x03";
pub(crate) const CTRL_Z: &str = "\x1a";
pub(crate) const CTRL_BACKSLASH: &str = "\x1c";

const PROMPT: &str = "<prompt>";

/// When dropped, hangs up and kills all programs.
#[derive(Debug)]
pub(crate) struct Terminal {
    /// None after a hang-up.
    master: Option<File>,
    reader: Option<JoinHandle<()>>,
    /// Closing this socket stops the reader thread, which also has the terminal open.
    stop_reader: Option<UnixStream>,
    screen: Arc<Mutex<String>>,
    /// How much of the screen [`Terminal::wait_for`] has passed.
    passed: usize,
    leader: Guard,
    home: Home,
}

impl Terminal {
    /// An interactive bash with job control, at its prompt.
    #[track_caller]
    pub(crate) fn bash() -> Terminal {
        Terminal::interactive(Cmd::new("bash"))
    }

    /// Like [`Terminal::bash`], with the working directory and the environment of `host`.
    #[track_caller]
    pub(crate) fn bash_on(host: &Host) -> Terminal {
        Terminal::interactive(host.command("bash"))
    }

    #[track_caller]
    fn interactive(bash: Cmd) -> Terminal {
        let shell = bash.args(["--norc", "--noprofile", "--noediting", "-i"]);
        let mut terminal = shell.env("PS1", PROMPT).env("TERM", "dumb").on_terminal();
        terminal.wait_for(PROMPT);
        terminal
    }

    /// Starts `command` as the leader of a new session on a new terminal.
    #[track_caller]
    pub(super) fn start(mut command: Command, home: Home) -> Terminal {
        // Programs that are started in the meantime would inherit the descriptors of openpty(3),
        // and the terminal could not hang up.
        let master = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC).unwrap();
        grantpt(&master).unwrap();
        unlockpt(&master).unwrap();
        let mut options = OpenOptions::new();
        options.read(true).write(true).custom_flags(libc::O_NOCTTY);
        let slave = options.open(slave_path(&master)).unwrap();
        let mut settings = tcgetattr(&slave).unwrap();
        settings.local_flags.remove(LocalFlags::ECHO);
        tcsetattr(&slave, SetArg::TCSANOW, &settings).unwrap();

        command.stdin(slave.try_clone().unwrap());
        command.stdout(slave.try_clone().unwrap());
        command.stderr(Stdio::from(slave));
        let before_exec = || {
            setsid()?;
            // The constant's type differs from that of the parameter on macOS.
            let request = libc::TIOCSCTTY as _;
            // SAFETY: descriptor 0 is the terminal; the call takes no pointer.
            #[allow(unsafe_code, reason = "nix has no call for it")]
            let result = unsafe { libc::ioctl(0, request, 0) };
            Ok(nix::errno::Errno::result(result).map(drop)?)
        };
        // SAFETY: setsid and ioctl are async-signal-safe.
        #[allow(unsafe_code, reason = "the only way to take a controlling terminal")]
        unsafe {
            command.pre_exec(before_exec);
        }
        let leader = Guard(command.spawn().unwrap());
        drop(command); // closes our copies of the slave

        let master = File::from(OwnedFd::from(master));
        let screen = Arc::new(Mutex::new(String::new()));
        let (stop_reader, stop) = UnixStream::pair().unwrap();
        let reader = {
            let (source, screen) = (master.try_clone().unwrap(), Arc::clone(&screen));
            thread::spawn(move || read_screen(source, &stop, &screen))
        };
        Terminal {
            master: Some(master),
            reader: Some(reader),
            stop_reader: Some(stop_reader),
            screen,
            passed: 0,
            leader,
            home,
        }
    }

    /// Types text, or a control key such as [`CTRL_C`].
    pub(crate) fn type_keys(&mut self, keys: &str) {
        let mut master = self.master.as_ref().expect("the terminal is hung up");
        master.write_all(keys.as_bytes()).unwrap();
    }

    pub(crate) fn type_line(&mut self, line: &str) {
        self.type_keys(&format!("{line}\n"));
    }

    /// Waits until `fragment` appears after what [`Terminal::wait_for`] found last. Returns the text
    /// up to its end.
    #[track_caller]
    pub(crate) fn wait_for(&mut self, fragment: &str) -> String {
        let from = self.passed;
        self.home.wait_for_output(
            &format!("{fragment:?} after the first {from} bytes of the screen"),
            || self.reader.as_ref().is_none_or(JoinHandle::is_finished),
            || self.screen()[from..].contains(fragment),
        );

        let screen = self.screen();
        let end = from + screen[from..].find(fragment).unwrap() + fragment.len();
        self.passed = end;
        screen[from..end].to_owned()
    }

    /// Returns what is shown until the next prompt of [`Terminal::bash`].
    #[track_caller]
    pub(crate) fn wait_for_prompt(&mut self) -> String {
        let shown = self.wait_for(PROMPT);
        shown.trim_end_matches(PROMPT).to_owned()
    }

    /// Types a command, and returns what is shown until the next prompt.
    #[track_caller]
    pub(crate) fn shell(&mut self, line: &str) -> String {
        self.type_line(line);
        self.wait_for_prompt()
    }

    /// Waits for bash's next prompt, and returns `$?`.
    #[track_caller]
    pub(crate) fn wait_for_exit_code(&mut self) -> i32 {
        self.wait_for_prompt();
        self.shell("echo $?").trim().parse().unwrap()
    }

    /// Presses Ctrl-Z, and waits until bash reports that its foreground job has stopped.
    #[track_caller]
    pub(crate) fn suspend_with_ctrl_z(&mut self) {
        self.type_keys(CTRL_Z);
        let shown = self.wait_for_prompt();
        assert!(shown.contains("Stopped"), "{shown}");
    }

    /// Everything that was shown so far.
    pub(crate) fn screen(&self) -> String {
        self.screen.lock().unwrap().clone()
    }

    /// The pid of the session leader.
    pub(crate) fn pid(&self) -> i32 {
        self.leader.0.id() as i32
    }

    pub(crate) fn resize(&self, rows: u16, columns: u16) {
        let size = libc::winsize {
            ws_row: rows,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let master = self.master.as_ref().expect("the terminal is hung up");
        // SAFETY: the descriptor is open, and `size` is what the request reads.
        #[allow(unsafe_code, reason = "nix has no call for it")]
        let result = unsafe { libc::ioctl(master.as_raw_fd(), libc::TIOCSWINSZ, &raw const size) };
        nix::errno::Errno::result(result).unwrap();
    }

    /// Closes the terminal, as a lost connection does.
    pub(crate) fn hang_up(&mut self) {
        self.stop_reader = None;
        if let Some(reader) = self.reader.take() {
            reader.join().unwrap();
        }
        self.master = None;
    }

    /// Waits until the program has exited, and the screen shows all that it has written.
    #[track_caller]
    pub(crate) fn wait(&mut self) -> ExitStatus {
        let status = some_within(WATCHDOG, || self.leader.0.try_wait().unwrap());
        let status = status.expect("timed out waiting for the terminal's program to exit");
        wait_until!(!self.has_unread());
        status
    }

    fn has_unread(&self) -> bool {
        // macOS reports a terminal as readable forever once its last program has closed it.
        if self.reader.as_ref().is_some_and(JoinHandle::is_finished) {
            return false;
        }

        // The reader holds this lock from reading text until that text is on the screen.
        let _screen = self.screen.lock().unwrap();
        self.master.as_ref().is_some_and(|master| {
            let mut watched = [PollFd::new(master.as_fd(), PollFlags::POLLIN)];
            poll(&mut watched, PollTimeout::ZERO).unwrap();
            watched[0]
                .revents()
                .is_some_and(|events| events.contains(PollFlags::POLLIN))
        })
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.hang_up();
        if thread::panicking() {
            println!("screen: {:.4000}", self.screen());
        }
    }
}

fn slave_path(master: &PtyMaster) -> String {
    static BUFFER_IN_USE: Mutex<()> = Mutex::new(());
    let _lock = BUFFER_IN_USE.lock().unwrap();

    // SAFETY: ptsname(3) uses a static buffer, and the lock keeps other threads from overwriting it.
    #[allow(unsafe_code, reason = "nix has no ptsname_r for macOS")]
    let path = unsafe { ptsname(master) };
    path.unwrap()
}

/// Adds to `screen` until `stop` is closed or the last program has exited.
fn read_screen(mut source: File, stop: &UnixStream, screen: &Mutex<String>) {
    let mut pending = Vec::new();
    let mut chunk = [0; 4096];
    loop {
        let mut watched = [
            PollFd::new(source.as_fd(), PollFlags::POLLIN),
            PollFd::new(stop.as_fd(), PollFlags::POLLIN),
        ];
        poll(&mut watched, PollTimeout::NONE).unwrap();
        if watched[1].any() == Some(true) {
            return;
        }
        let mut screen = screen.lock().unwrap();
        // EIO: the last program has closed the terminal.
        let Ok(length @ 1..) = source.read(&mut chunk) else {
            return;
        };
        pending.extend_from_slice(&chunk[..length]);
        // A character may arrive in two pieces.
        let whole = match std::str::from_utf8(&pending) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            _ => pending.len(),
        };
        let text: Vec<u8> = pending.drain(..whole).collect();
        screen.push_str(&String::from_utf8_lossy(&text));
    }
}
