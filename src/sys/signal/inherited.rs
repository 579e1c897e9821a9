//! Records which signals were ignored or blocked when tasklock started, so that the command can
//! inherit the same settings. For example, `nohup tasklock … COMMAND` expects COMMAND to ignore
//! SIGHUP.

use std::process;
use std::sync::OnceLock;

use super::{Signal, SignalSet, disposition};
use crate::sys::os;

/// Signals that the inbox leaves alone, either because they can't be caught or because tasklock
/// triggers them itself (through a bug, a write to a closed pipe, or a resource limit).
const NOT_CAUGHT: [Signal; 12] = [
    Signal::KILL,
    Signal::STOP,
    Signal::ABRT,
    Signal::BUS,
    Signal::FPE,
    Signal::ILL,
    Signal::SEGV,
    Signal::SYS,
    Signal::TRAP,
    Signal::PIPE,
    Signal::XCPU,
    Signal::XFSZ,
];

#[derive(Clone, Copy, Default)]
pub(super) struct Inherited {
    pub ignored: SignalSet,
    pub blocked: SignalSet,
}

static INHERITED: OnceLock<Inherited> = OnceLock::new();

/// Makes the C runtime call [`record`] before `main`. Calling it from `main` would be too late,
/// because by then Rust's startup code has set SIGPIPE to be ignored, and the disposition that we
/// inherited is lost.
#[used]
#[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
static RECORD_BEFORE_MAIN: extern "C" fn() = record;

extern "C" fn record() {
    // Don't inherit an ignored SIGCHLD, because the kernel would then discard the exit statuses of
    // child processes.
    disposition::set_default(Signal::CHLD);

    let ignored = Signal::all().filter(|&signal| disposition::is_ignored(signal));
    let _ = INHERITED.set(Inherited {
        ignored: ignored.collect(),
        blocked: SignalSet::blocked(),
    });
}

pub(super) fn inherited() -> Inherited {
    INHERITED.get().copied().unwrap_or_default()
}

/// The signals that were ignored when tasklock started, and that the command therefore ignores too.
pub fn inherited_ignored_signals() -> SignalSet {
    inherited().ignored
}

/// Returns the set of signals that an inbox catches.
pub(super) fn caught_signals() -> SignalSet {
    let ignored = inherited().ignored;
    let signals = Signal::all().filter(|&signal| match signal {
        // tasklock needs SIGCHLD and SIGCONT, so catch them even if they were ignored at startup.
        Signal::CHLD | Signal::CONT => true,
        _ => !NOT_CAUGHT.contains(&signal) && !ignored.contains(signal),
    });
    signals.collect()
}

/// Ignores SIGXFSZ and SIGXCPU, so that tasklock survives exceeding a resource limit that was meant
/// for the command. A write past the file size limit then just returns an error, like a write to a
/// closed pipe.
pub fn ignore_self_inflicted_signals() {
    for signal in [Signal::XFSZ, Signal::XCPU] {
        disposition::set_ignored_until_exec(signal);
    }
}

/// Restores the signal dispositions and mask that tasklock started with, so that Ctrl-C can
/// interrupt a blocking call. After this, a [`SignalInbox`](crate::sys::SignalInbox) no longer receives
/// any signals.
pub fn restore_signals() {
    for signal in caught_signals().iter() {
        restore_disposition(signal);
    }
    restore_mask();
}

/// Restores the disposition of every signal, for a child that is about to exec. This function is
/// async-signal-safe.
pub fn restore_all_dispositions() {
    for signal in Signal::all() {
        restore_disposition(signal);
    }
}

/// Restores the signal mask that tasklock started with. This function is async-signal-safe.
pub fn restore_mask() {
    inherited().blocked.set_as_mask();
}

fn restore_disposition(signal: Signal) {
    if inherited().ignored.contains(signal) {
        disposition::set_ignored(signal);
    } else {
        disposition::set_default(signal);
    }
}

/// Kills this process with `signal` instead of exiting with a code. The difference matters because
/// a shell only breaks out of a loop after Ctrl-C if its child was killed by the signal.
#[expect(clippy::exit, reason = "ending the process is the point")]
pub fn die_by(signal: Signal) -> ! {
    // Don't dump core ourselves, because that could overwrite the command's core file.
    os::disable_core_dumps();

    disposition::set_default(signal);
    signal.raise();
    SignalSet::from_iter([signal]).unblock();

    // PID 1 can't kill itself with a signal, so if we're still alive, exit with the code that a
    // shell would report for the signal.
    process::exit(128 + signal.number())
}
