//! Judges how a job has ended. [`Ending::of`] is called once, when the job's main process exits, and
//! answers three questions: does the lock wait for leftover processes, is the job done, and who is
//! told?
//!
//! SIGTERM and SIGINT always cancel a job, but it may carry on after the other termination signals: a
//! server reloads on SIGHUP, and Java prints its threads on SIGQUIT. A trap can exit with any code,
//! so for those two we also go by how soon after the signal the process exits.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use crate::sys::{Signal, SignalSet, Tick};

/// A process that exits within this time of a signal is assumed to exit because of that signal.
pub const TIME_TO_REACT: Duration = Duration::from_secs(1);

/// The exit code that timeout(1) returns when its command times out.
const TIMED_OUT: i32 = 124;

/// What the exit of a job's main process means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ending {
    pub cleanup: Cleanup,
    /// A signal to tasklock that always cancels a job, or that the exit status names.
    evident_signal: Option<Signal>,
    /// A signal to tasklock that arrived just before the exit, and so may have caused it.
    recent_signal: Option<Signal>,
    /// Whether tasklock had received SIGTERM, even if another signal came first.
    pub follows_sigterm: bool,
}

/// What happens to the processes that the main process has left behind, other than daemons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// The job has finished, so it has left them running on purpose.
    LeaveRunning,
    /// They may be unfinished work or services, so the lock waits for a limited time, and they get
    /// no signal.
    WaitBriefly,
    /// The job was *cancelled*, so they get SIGTERM, and the lock waits until they have exited.
    Terminate {
        spares_nohup: bool,
        /// Whether to spare what the command started after it had survived the signal.
        spares_later_work: bool,
    },
}

impl Cleanup {
    pub const TERMINATE_ALL: Cleanup = Cleanup::Terminate {
        spares_nohup: false,
        spares_later_work: false,
    };
}

/// What the main process of a job is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MainProcess {
    /// The program or script that the user named.
    Program,
    /// The shell that tasklock started for `-c`. It stands in for the user's program, so if it reports
    /// that a signal has killed its child, the job has died from that signal.
    OwnShell {
        /// The signals whose exit codes are among the `--success-codes`, and so don't mean a death.
        accepted: SignalSet,
    },
}

impl MainProcess {
    pub fn own_shell(success_codes: &[u8]) -> MainProcess {
        let mut accepted = SignalSet::default();
        for &code in success_codes {
            if let Some(signal) = signal_in_exit_code(code.into()) {
                accepted.insert(signal);
            }
        }
        MainProcess::OwnShell { accepted }
    }
}

impl Ending {
    /// Judges a main process that has exited just `now`. `received` lists the termination signals
    /// that tasklock has received, oldest first.
    pub fn of(
        main: MainProcess,
        status: Option<ExitStatus>,
        received: &[(Signal, Tick)],
        now: Tick,
    ) -> Ending {
        let signals = || received.iter().map(|&(signal, _)| signal);
        let follows_sigterm = signals().any(|signal| signal == Signal::TERM);

        // If the status is unknown, assume what keeps the lock the longest.
        let Some(status) = status else {
            return Ending {
                cleanup: Cleanup::TERMINATE_ALL,
                evident_signal: None,
                recent_signal: None,
                follows_sigterm,
            };
        };
        let fatal_signal = status.signal().map(Signal::from_number);
        let reported = fatal_signal.or_else(|| signal_in_exit_code(status.code()?));
        let killed_by = match main {
            MainProcess::Program => fatal_signal,
            MainProcess::OwnShell { accepted } => {
                fatal_signal.or(reported.filter(|&signal| !accepted.contains(signal)))
            }
        };

        let evident = signals().find(|&signal| {
            matches!(signal, Signal::TERM | Signal::INT) || Some(signal) == reported
        });
        // If the status names a signal, we need not guess. A crash during a reload is still a crash.
        let recent = received
            .last()
            .filter(|&&(_, received_at)| reported.is_none() && now < received_at + TIME_TO_REACT)
            .map(|&(signal, _)| signal);
        let interrupted_by = evident.or(recent);

        let has_carried_on = status.success() && interrupted_by.is_none();
        let may_be_cut_short =
            !received.is_empty() || reported.is_some() || status.code() == Some(TIMED_OUT);
        let cleanup = match killed_by.or(interrupted_by) {
            _ if follows_sigterm => Cleanup::TERMINATE_ALL,
            _ if has_carried_on => Cleanup::LeaveRunning,
            // nohup(1) promises that a process survives a hangup. It also marks the services of a
            // job that has succeeded in spite of a signal.
            Some(signal) => Cleanup::Terminate {
                spares_nohup: signal == Signal::HUP || status.success(),
                spares_later_work: reported.is_none(),
            },
            // For example, zsh answers SIGHUP by running its exit trap, however long that takes, and
            // then exits with 1 in the middle of its step.
            None if may_be_cut_short => Cleanup::WaitBriefly,
            None => Cleanup::LeaveRunning,
        };

        Ending {
            cleanup,
            evident_signal: evident,
            recent_signal: recent,
            follows_sigterm,
        }
    }

    /// Whether `--success-codes` applies. This ignores the timing, on which tasklock's exit code must
    /// not depend.
    pub fn allows_success_codes(self) -> bool {
        self.evident_signal.is_none()
    }

    /// The signal to tasklock that has cut the job short. Such a job isn't done, even if its exit
    /// code `means_success`, and the hook doesn't report it as `failed`.
    ///
    /// The timing is enough to doubt a success, but not to excuse a failure, because a server that
    /// can't reload its configuration also exits right after SIGHUP.
    pub fn interrupted_by(self, means_success: bool) -> Option<Signal> {
        self.evident_signal
            .or(self.recent_signal.filter(|_| means_success))
    }

    /// Whether a person has stopped the job, so that nobody needs to be told. SIGINT and SIGQUIT come
    /// from a keyboard, whereas SIGTERM may just as well come from a deadline.
    pub fn is_deliberate(self, means_success: bool) -> bool {
        matches!(
            self.interrupted_by(means_success),
            Some(Signal::INT | Signal::QUIT)
        )
    }
}

/// A shell reports that a signal has killed its child by exiting with 128 plus the signal's number.
fn signal_in_exit_code(code: i32) -> Option<Signal> {
    let number = code - 128;
    let is_standard_signal = (1..32).contains(&number);
    is_standard_signal.then(|| Signal::from_number(number))
}

#[cfg(test)]
mod tests {
    use super::Cleanup::{LeaveRunning, WaitBriefly};
    use super::*;

    const ALL: Cleanup = Cleanup::TERMINATE_ALL;
    const ALL_BUT_NOHUP: Cleanup = terminate(true, false);
    const EARLIER_WORK: Cleanup = terminate(false, true);
    const EARLIER_WORK_BUT_NOHUP: Cleanup = terminate(true, true);
    const SOON: Duration = Duration::from_millis(999);
    const LATER: Duration = Duration::from_secs(1);

    const fn terminate(spares_nohup: bool, spares_later_work: bool) -> Cleanup {
        Cleanup::Terminate {
            spares_nohup,
            spares_later_work,
        }
    }

    fn exited(code: i32) -> ExitStatus {
        ExitStatus::from_raw(code << 8)
    }

    fn killed(signal: Signal) -> ExitStatus {
        ExitStatus::from_raw(signal.number())
    }

    fn after(signals: &[Signal], delay: Duration, status: ExitStatus) -> Ending {
        let received_at = Tick(Duration::from_secs(1000));
        let received = Vec::from_iter(signals.iter().map(|&signal| (signal, received_at)));
        Ending::of(
            MainProcess::Program,
            Some(status),
            &received,
            received_at + delay,
        )
    }

    #[test]
    fn without_a_signal_to_tasklock_the_status_decides_about_leftovers() {
        for (status, cleanup) in [
            (exited(0), LeaveRunning),
            (exited(1), LeaveRunning),
            (exited(128), LeaveRunning),
            (exited(255), LeaveRunning),
            (exited(124), WaitBriefly),
            (exited(139), WaitBriefly),
            (exited(143), WaitBriefly),
            (killed(Signal::KILL), ALL),
            (killed(Signal::SEGV), ALL),
            (killed(Signal::HUP), ALL_BUT_NOHUP),
        ] {
            let ending = after(&[], SOON, status);
            assert_eq!(ending.cleanup, cleanup, "{status}");
            assert_eq!(ending.interrupted_by(status.success()), None, "{status}");
        }
    }

    #[test]
    fn after_a_signal_the_status_and_the_delay_decide() {
        for (signal, delay, status, cleanup, is_interrupted) in [
            (Signal::TERM, LATER, exited(0), ALL, true),
            (Signal::INT, SOON, exited(0), EARLIER_WORK_BUT_NOHUP, true),
            (Signal::INT, LATER, exited(0), EARLIER_WORK_BUT_NOHUP, true),
            (Signal::INT, LATER, exited(1), EARLIER_WORK, true),
            (Signal::INT, LATER, exited(130), ALL, true),
            (Signal::HUP, SOON, exited(0), EARLIER_WORK_BUT_NOHUP, true),
            (Signal::HUP, SOON, exited(2), EARLIER_WORK_BUT_NOHUP, false),
            (Signal::HUP, SOON, killed(Signal::SEGV), ALL, false),
            (Signal::HUP, LATER, exited(0), LeaveRunning, false),
            (Signal::HUP, LATER, exited(2), WaitBriefly, false),
            (Signal::HUP, LATER, exited(129), ALL_BUT_NOHUP, true),
            (Signal::QUIT, SOON, exited(1), EARLIER_WORK, false),
            (Signal::QUIT, LATER, exited(0), LeaveRunning, false),
        ] {
            let ending = after(&[signal], delay, status);
            assert_eq!(
                (ending.cleanup, ending.interrupted_by(status.success())),
                (cleanup, is_interrupted.then_some(signal)),
                "{status}, {delay:?} after {signal}"
            );
        }
    }

    #[test]
    fn a_ci_runner_that_follows_sigint_with_sigterm_has_stopped_the_job_on_purpose() {
        let ending = after(&[Signal::INT, Signal::TERM], LATER, exited(0));

        assert!(ending.is_deliberate(true));
        assert_eq!(ending.cleanup, ALL);
    }

    #[test]
    fn success_codes_do_not_depend_on_timing() {
        for delay in [SOON, LATER] {
            assert!(after(&[Signal::HUP], delay, exited(24)).allows_success_codes());
            assert!(!after(&[Signal::INT], delay, exited(24)).allows_success_codes());
        }
    }
}
