//! Signals and signal sets: their names, what they mean to tasklock, and how to send them.
//!
//! The other files deal with the signals that this process receives. Start with `inbox.rs`.
//!
//! | File | What it does |
//! |---|---|
//! | `inbox.rs` | turns signals into messages for an event loop |
//! | `final_wait.rs` | lets a last step, such as a hook, finish despite SIGTERM |
//! | `suspension.rs` | delays Ctrl-Z while other processes would have to wait for us |
//! | `inherited.rs` | remembers and restores the settings that tasklock started with |
//! | `disposition.rs` | wraps sigaction(2) |

mod disposition;
pub mod final_wait;
pub mod inbox;
pub mod inherited;
pub mod suspension;

use std::fmt;
use std::mem::MaybeUninit;
use std::ptr;
use std::str::FromStr;

use nix::errno::Errno;
use nix::libc::{self, c_int};
use nix::sys::signal::Signal as NamedSignal;
use serde::{Deserialize, Serialize};

use super::Pid;

/// The highest signal number on Linux, which is also the highest that fits in a [`SignalSet`].
const HIGHEST: c_int = 64;

/// A signal number. Unlike nix's `Signal`, this type can also represent real-time signals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signal(c_int);

impl Signal {
    pub const ABRT: Signal = Signal(libc::SIGABRT);
    pub const ALRM: Signal = Signal(libc::SIGALRM);
    pub const BUS: Signal = Signal(libc::SIGBUS);
    pub const CHLD: Signal = Signal(libc::SIGCHLD);
    pub const CONT: Signal = Signal(libc::SIGCONT);
    pub const FPE: Signal = Signal(libc::SIGFPE);
    pub const HUP: Signal = Signal(libc::SIGHUP);
    pub const ILL: Signal = Signal(libc::SIGILL);
    pub const INT: Signal = Signal(libc::SIGINT);
    pub const KILL: Signal = Signal(libc::SIGKILL);
    pub const PIPE: Signal = Signal(libc::SIGPIPE);
    pub const QUIT: Signal = Signal(libc::SIGQUIT);
    pub const SEGV: Signal = Signal(libc::SIGSEGV);
    pub const STOP: Signal = Signal(libc::SIGSTOP);
    pub const SYS: Signal = Signal(libc::SIGSYS);
    pub const TERM: Signal = Signal(libc::SIGTERM);
    pub const TRAP: Signal = Signal(libc::SIGTRAP);
    pub const TSTP: Signal = Signal(libc::SIGTSTP);
    pub const TTIN: Signal = Signal(libc::SIGTTIN);
    pub const TTOU: Signal = Signal(libc::SIGTTOU);
    pub const URG: Signal = Signal(libc::SIGURG);
    pub const USR1: Signal = Signal(libc::SIGUSR1);
    pub const USR2: Signal = Signal(libc::SIGUSR2);
    pub const WINCH: Signal = Signal(libc::SIGWINCH);
    pub const XCPU: Signal = Signal(libc::SIGXCPU);
    pub const XFSZ: Signal = Signal(libc::SIGXFSZ);

    /// Creates a signal from its number. The number isn't validated, because it may come from a
    /// record written on another system, which may have different signals.
    pub const fn from_number(number: i32) -> Signal {
        Signal(number)
    }

    pub const fn number(self) -> i32 {
        self.0
    }

    /// Returns every signal that programs can use on this system.
    pub(super) fn all() -> impl Iterator<Item = Signal> {
        (1..=HIGHEST).map(Signal).filter(|signal| signal.exists())
    }

    fn exists(self) -> bool {
        NamedSignal::try_from(self.0).is_ok() || super::os::is_real_time_signal(self.0)
    }

    /// Whether the signal asks a program to exit.
    pub fn is_termination(self) -> bool {
        matches!(
            self,
            Signal::HUP | Signal::INT | Signal::QUIT | Signal::TERM
        )
    }

    /// Whether this signal means that someone cancelled the command, as opposed to a crash.
    pub fn is_cancellation(self) -> bool {
        self.is_termination() || self == Signal::KILL
    }

    /// Whether this is a job control stop signal. The terminal sends these when the user presses
    /// Ctrl-Z, or when a background process tries to use the terminal.
    pub fn is_suspension(self) -> bool {
        matches!(self, Signal::TSTP | Signal::TTIN | Signal::TTOU)
    }

    /// Whether this signal makes tasklock stop waiting for the lock. Notifications (such as
    /// SIGWINCH) and job control stop signals don't end the wait.
    pub fn ends_wait(self) -> bool {
        let is_notification = matches!(
            self,
            Signal::USR1 | Signal::USR2 | Signal::ALRM | Signal::CONT | Signal::URG | Signal::WINCH
        );
        !is_notification && !self.is_status_request() && !self.is_suspension()
    }

    /// Whether this is SIGINFO, which Ctrl-T sends on macOS and the BSDs. Linux has no such signal.
    fn is_status_request(self) -> bool {
        NamedSignal::try_from(self.0).is_ok_and(|named| named.as_str() == "SIGINFO")
    }

    /// Sends the signal to `pid` and ignores errors, because most callers can't do anything about a
    /// process that just exited or that belongs to another user.
    pub fn send(self, pid: Pid) {
        let _ = self.try_send(pid);
    }

    pub fn try_send(self, pid: Pid) -> Result<(), SendError> {
        kill(pid.raw(), self.0)
    }

    /// Sends the signal to every member of a process group.
    pub fn send_to_group(self, group: Pid) {
        // Skip process group 1, because kill(2) would interpret -1 as "every process".
        if group != Pid::INIT {
            let _ = kill(-group.raw(), self.0);
        }
    }

    /// Sends the signal to every other process that we have permission to signal.
    pub fn send_to_all(self) {
        let _ = kill(-1, self.0);
    }

    /// Sends the signal to the calling thread.
    pub(super) fn raise(self) {
        // SAFETY: raise(3) is safe to call with any signal number.
        unsafe { libc::raise(self.0) };
    }
}

/// Formats a signal as its name without the `SIG` prefix (`TERM`), or as its number if it has no
/// name.
impl fmt::Display for Signal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match NamedSignal::try_from(self.0) {
            Ok(named) => f.write_str(named.as_str().trim_start_matches("SIG")),
            Err(_) => self.0.fmt(f),
        }
    }
}

/// Parses a signal name or number. Like kill(1), this accepts `TERM`, `SIGTERM`, `term` and `15`.
impl FromStr for Signal {
    type Err = String;

    fn from_str(text: &str) -> Result<Signal, String> {
        let name = text.to_ascii_uppercase();
        let name = name.strip_prefix("SIG").unwrap_or(&name);
        if let Ok(named) = NamedSignal::from_str(&format!("SIG{name}")) {
            return Ok(Signal(named as c_int));
        }

        match text.parse().map(Signal) {
            Ok(signal) if signal.exists() => Ok(signal),
            _ => Err("not a signal: give a name like TERM, or a number".to_owned()),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendError {
    NoSuchProcess,
    /// The process belongs to another user.
    NotPermitted,
}

impl SendError {
    /// Converts the return value of kill(2) or sigqueue(3) into a `Result`.
    pub(super) fn check(result: c_int) -> Result<(), SendError> {
        match Errno::result(result) {
            Ok(_) => Ok(()),
            Err(Errno::ESRCH) => Err(SendError::NoSuchProcess),
            Err(_) => Err(SendError::NotPermitted),
        }
    }
}

impl Pid {
    /// Checks that this process exists and that we're allowed to signal it, without sending a
    /// signal.
    pub fn probe(self) -> Result<(), SendError> {
        kill(self.raw(), 0)
    }

    /// Whether there is a process group with this ID.
    pub fn group_exists(self) -> bool {
        kill(-self.raw(), 0) != Err(SendError::NoSuchProcess)
    }
}

fn kill(target: libc::pid_t, signal: c_int) -> Result<(), SendError> {
    // SAFETY: kill(2) takes no pointers, and returns an error for an invalid PID or signal.
    SendError::check(unsafe { libc::kill(target, signal) })
}

/// A set of signals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SignalSet(u64);

impl SignalSet {
    /// Creates a set from a bit mask in which the lowest bit is signal 1.
    pub(super) fn from_bits(bits: u64) -> SignalSet {
        SignalSet(bits)
    }

    pub fn contains(self, signal: Signal) -> bool {
        self.0 & SignalSet::bit(signal) != 0
    }

    pub fn insert(&mut self, signal: Signal) {
        self.0 |= SignalSet::bit(signal);
    }

    /// Removes a signal, and returns whether it was in the set.
    pub fn remove(&mut self, signal: Signal) -> bool {
        let was_present = self.contains(signal);
        self.0 &= !SignalSet::bit(signal);
        was_present
    }

    fn bit(signal: Signal) -> u64 {
        match signal.0 {
            1..=HIGHEST => 1 << (signal.0 - 1),
            _ => 0,
        }
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Signal> {
        let signals = (1..=HIGHEST).map(Signal);
        signals.filter(move |&signal| self.contains(signal))
    }

    /// Returns the calling thread's signal mask.
    pub(super) fn blocked() -> SignalSet {
        let mut mask = SignalSet::default().to_libc();
        // SAFETY: `mask` is an initialized set. The new mask is null, so the call only reads the
        // current one.
        unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, ptr::null(), &raw mut mask) };
        SignalSet::from_libc(&mask)
    }

    /// Blocks these signals in the calling thread.
    pub(super) fn block(self) {
        self.change_mask(libc::SIG_BLOCK);
    }

    pub(super) fn unblock(self) {
        self.change_mask(libc::SIG_UNBLOCK);
    }

    /// Replaces the calling thread's signal mask with this set.
    pub(super) fn set_as_mask(self) {
        self.change_mask(libc::SIG_SETMASK);
    }

    fn change_mask(self, how: c_int) {
        // SAFETY: the new mask is an initialized set, and the pointer for the old one may be null.
        // We can ignore the result, because the call fails only if `how` is invalid.
        unsafe { libc::pthread_sigmask(how, &self.to_libc(), ptr::null_mut()) };
    }

    pub(super) fn to_libc(self) -> libc::sigset_t {
        let mut set = MaybeUninit::zeroed();
        // SAFETY: sigemptyset(3) initializes the set, and sigaddset(3) checks the signal number.
        unsafe {
            libc::sigemptyset(set.as_mut_ptr());
            for signal in self.iter() {
                libc::sigaddset(set.as_mut_ptr(), signal.0);
            }
            set.assume_init()
        }
    }

    fn from_libc(set: &libc::sigset_t) -> SignalSet {
        // SAFETY: `set` is a reference, so it points to a valid `sigset_t`.
        let members =
            Signal::all().filter(|signal| unsafe { libc::sigismember(set, signal.0) == 1 });
        members.collect()
    }
}

impl FromIterator<Signal> for SignalSet {
    fn from_iter<I: IntoIterator<Item = Signal>>(signals: I) -> SignalSet {
        let mut set = SignalSet::default();
        for signal in signals {
            set.insert(signal);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_are_named_as_kill_names_them() {
        for text in ["TERM", "SIGTERM", "term", "15"] {
            assert_eq!(text.parse(), Ok(Signal::TERM), "{text}");
        }
        assert_eq!(Signal::TERM.to_string(), "TERM");
        if cfg!(all(target_os = "linux", not(feature = "portable"))) {
            assert_eq!("40".parse(), Ok(Signal(40)));
        }
        for text in ["", "TERMINATE", "0", "-9", "99", "SIG"] {
            assert!(text.parse::<Signal>().is_err(), "{text}");
        }
    }
}
