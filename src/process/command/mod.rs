//! The [`Job`] implementation for a command that tasklock started.
//!
//! The command's parent is usually the *guard*, a helper process that kills the job if tasklock is
//! killed. A *leftover* is a process that the lock still waits for after the command exits.

mod tree;

use std::os::fd::BorrowedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

pub(super) use self::tree::CommandTree;
use super::guard::Guard;
use super::terminal::{Terminal, shares_our_group};
use super::work::{JobTree, Stop, Work};
use super::{Job, managers};
use crate::model::{JobEvent, Reach};
use crate::sys::process_table::{self, State};
use crate::sys::{Delivery, Pid, Sender, Signal, SignalInbox, Tick};

/// A running command and its descendants. Dropping the job kills its guard, so any daemons started
/// by the command will then survive even if tasklock is killed.
#[derive(Debug)]
pub(super) struct CommandJob {
    work: Work<CommandTree>,
    /// The terminal that the command shares with tasklock.
    terminal: Option<Terminal>,
    /// The command's exit status. It is set when the command exits, and cleared once there are no
    /// leftover processes to wait for.
    exit_status: Option<ExitStatus>,
    /// Whether we have reported that all of the job's processes are gone.
    has_reported_gone: bool,
}

impl CommandJob {
    pub fn new(tree: CommandTree, terminal: Option<Terminal>) -> CommandJob {
        CommandJob {
            work: Work::new(tree, Pid::current().session()),
            terminal,
            exit_status: None,
            has_reported_gone: false,
        }
    }

    /// Processes any new wait statuses for the command, and returns whether it is now suspended.
    fn update_status(&mut self) -> bool {
        let mut is_suspended = false;

        for status in self.work.tree_mut().collect_statuses() {
            if let Some(signal) = status.stopped_signal() {
                is_suspended |= self.is_suspension(Signal::from_number(signal));
                continue;
            }

            // The command has exited, so resume any processes that we suspended along with it.
            if let Some(terminal) = &mut self.terminal {
                terminal.resume_others();
            }
            self.exit_status = Some(status);
            is_suspended = false;
        }
        is_suspended
    }

    /// Whether tasklock should be suspended too, now that `signal` has stopped the command.
    fn is_suspension(&mut self, signal: Signal) -> bool {
        let command = self.pid();
        let Some(terminal) = &mut self.terminal else {
            return false;
        };

        terminal.note_stop(signal);
        terminal.is_suspension(signal, command, &self.work.scan())
    }

    /// Whether a service manager sent this signal directly to every process in the job.
    fn is_sent_to_each_process(&mut self, delivery: Delivery) -> bool {
        let Some(guard) = self.work.tree_mut().guard_mut() else {
            return false;
        };
        if !managers::is_manager(delivery.sender) || !guard.is_signalled_too(delivery.signal) {
            return false;
        }

        let work = self.work.processes();
        !work
            .iter()
            .any(|process| managers::is_out_of_reach(process.pid))
    }

    fn is_sent_to_our_group(&mut self, delivery: Delivery) -> bool {
        let terminal = self.terminal.as_mut();
        terminal.is_some_and(|terminal| terminal.is_sent_to_group(delivery))
    }
}

impl Job for CommandJob {
    fn pid(&self) -> Pid {
        self.work.tree().main_pid()
    }

    fn poll(&mut self) -> Vec<JobEvent> {
        let mut events = Vec::new();
        if self.update_status() {
            events.push(JobEvent::Suspended);
        }

        self.work.tree_mut().track_orphans();
        let is_gone = self.work.tree_mut().is_gone();
        if self.work.tree().has_lost_guard() && !is_gone {
            // When the guard dies, Linux kills the command but not its descendants, and macOS kills
            // nothing. If tasklock were killed next, nothing would be left to stop those processes,
            // so kill them now. The event loop polls again when they exit.
            self.work.force_stop(Signal::KILL);
            return events;
        }
        if is_gone && self.work.tree().is_main_running() {
            // The guard was killed before it could report the command's exit status.
            self.work.tree_mut().mark_exited();
            self.exit_status = Some(ExitStatus::from_raw(Signal::KILL.number()));
        }

        if let Some(status) = self.exit_status {
            let leftover = self.work.leftover_after(status);
            if leftover.is_none() {
                self.exit_status = None;
            }
            events.push(JobEvent::Exited {
                status: Some(status),
                leftover,
            });
        }

        if is_gone {
            if let Some(terminal) = &self.terminal
                && self.work.stop_state() != Stop::NotRequested
            {
                terminal.restore_settings(self.pid());
            }
            self.has_reported_gone = true;
            events.push(JobEvent::TreeGone);
        }
        events
    }

    fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        self.work.tree().guard()?.wake_fd()
    }

    fn next_poll(&self) -> Option<Tick> {
        let tree = self.work.tree();
        if tree.guard().is_some_and(Guard::has_queued_reports) {
            return Some(Tick::now());
        }
        if self.has_reported_gone && self.exit_status.is_none() {
            return None;
        }
        tree.next_orphan_check()
    }

    fn forward(&mut self, signal: Signal) {
        match &mut self.terminal {
            // `fg` has already resumed our own process group, so resume only the other groups.
            Some(terminal) if signal == Signal::CONT => terminal.resume_others(),
            _ => self.work.forward(signal),
        }
    }

    fn stop(&mut self, signal: Signal) {
        self.work.force_stop(signal);
    }

    fn reach_of(&mut self, delivery: Delivery) -> Reach {
        let signal = delivery.signal;
        let to_each_process = self.is_sent_to_each_process(delivery);
        let to_our_group = self.is_sent_to_our_group(delivery);

        if signal.is_termination() && to_each_process {
            self.work.note_signal(signal, |_| true);
        } else if signal.is_termination() && to_our_group {
            // Processes that a script started with `&` are in our group too, but they ignore
            // SIGINT, so don't count a process that ignores the signal as having received it.
            let our_group = Pid::current().group();
            self.work.note_signal(signal, |process| {
                process.group == our_group && !process.ignores(signal)
            });
        }

        if to_each_process || (to_our_group && shares_our_group(self.pid())) {
            Reach::WholeJob
        } else {
            Reach::TasklockOnly
        }
    }

    fn reach_of_suspension(&mut self, delivery: Delivery) -> Reach {
        // If we don't know the sender, take a signal for our whole process group to be Ctrl-Z.
        if delivery.sender == Sender::Unknown && self.is_sent_to_our_group(delivery) {
            return Reach::WholeJob;
        }
        Reach::of(delivery)
    }

    fn expect_suspension(&mut self) -> Option<JobEvent> {
        self.terminal.as_mut()?.expect_suspension();

        // Report a suspension only if the command has stopped or exited. If the command ignores
        // Ctrl-Z, tasklock has to keep running to renew the lock.
        let has_stopped = process_table::state(self.pid()) == State::Stopped;
        let has_exited = !self.work.tree().is_main_running();
        (has_stopped || has_exited).then_some(JobEvent::Suspended)
    }

    fn suspend(&mut self, signals: &mut SignalInbox) {
        let command = self.pid();
        let work = self.work.processes();
        if let Some(terminal) = &mut self.terminal {
            terminal.suspend(command, &work, signals);
        }
    }
}
