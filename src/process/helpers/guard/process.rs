//! The code that runs inside the guard process. The guard starts the command and reports its status
//! to tasklock. If tasklock is killed, the guard kills the job and frees the lock.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::ExitStatusExt;

use super::cleanup::kill_all_descendants;
use super::protocol::{Grouping, GuardMessage, GuardRequest, Report};
use crate::model::HeldSlot;
use crate::process::helpers::channel::{Channel, Disconnected};
use crate::process::helpers::helper::Helper;
use crate::process::helpers::nesting;
use crate::process::kill::RelaySignals;
use crate::process::table::managers;
use crate::sys::orphans::{Marker, OrphanTracker};
use crate::sys::spawn::{self, ProcessGroup, Program, Purpose};
use crate::sys::wait::{self, Wait};
use crate::sys::{
    Delivery, Pid, Sender, Signal, SignalInbox, Tick, descriptor, fork, process_control,
};

type ToTasklock = Channel<GuardMessage, GuardRequest>;

/// The guard's entry point. In a normal run it never returns, because tasklock kills the guard.
pub(super) fn main(
    channel: ToTasklock,
    tasklock: Pid,
    program: &Program,
    grouping: Grouping,
    marker: &Marker,
    free_slot: impl FnOnce(HeldSlot),
) {
    process_control::adopt_orphans();
    let group = leave_process_group(grouping);
    let signals = SignalInbox::open_after_fork();

    // If tasklock dies while it is still waiting for the lock, there is nothing to clean up.
    let Ok((GuardRequest::StartCommand(mut inheritance, slot), fds)) = channel.receive_with_fds()
    else {
        return;
    };
    inheritance.set_fds(fds);

    let started = signals.and_then(|mut signals| {
        // Signals that arrived during the wait for the lock weren't meant for the command.
        while signals.take().is_some() {}
        Ok((spawn::spawn(program, &inheritance, group)?, signals))
    });
    let (command, mut signals) = match started {
        Ok(started) => started,
        Err(error) => {
            let errno = error.raw_os_error().unwrap_or_default();
            let _ = channel.send(&GuardMessage::Started(Err(errno)));

            // Stay until tasklock has read the reason, which it wouldn't do after our exit.
            let _ = channel.receive();
            return;
        }
    };

    // Move to our own session so that we don't affect job control. The kernel ignores Ctrl-Z for an
    // orphaned process group, meaning one in which no member has a parent in another group of the
    // same session (normally the shell). If the guard counted as such a parent, Ctrl-Z under
    // `ssh -t` or `docker run -it` would stop the command with no shell to resume it.
    if grouping == Grouping::Shared {
        let _ = fork::start_session();
    }

    // Close everything but the lock file. The reader of the output pipe, for example, doesn't see
    // EOF until every write end is closed.
    let lock_file = inheritance.remove(Purpose::LockFile);
    drop(inheritance);
    let _ = channel.send(&GuardMessage::Started(Ok(command)));

    let mut orphans = OrphanTracker::new(command, marker.clone());
    let mut relay_signals = RelaySignals::default();
    let watcher = Watcher {
        channel: &channel,
        tasklock,
        command,
    };
    if watcher
        .watch_until_tasklock_dies(&mut signals, &mut orphans, &mut relay_signals)
        .is_err()
    {
        // We can't do our work. Our exit tells tasklock to kill the job.
        return;
    }

    // tasklock is dead. Make sure that we have enough free descriptors to find the job's processes.
    drop(signals);
    drop(channel);

    // Discard our inherited descriptors, so that the guard doesn't keep cron or a pipeline waiting
    // for EOF on the job's output. Keep the lock file open, because it must stay locked until the
    // job's last process is gone.
    let kept: Vec<_> = lock_file
        .iter()
        .map(AsFd::as_fd)
        .chain(marker.fd())
        .collect();
    let _ = descriptor::discard_all_except(&kept);
    kill_all_descendants(command, &mut orphans, relay_signals);

    // An flock(2) lock belongs to the open file description, which we shared with tasklock and the
    // job. They are gone now, so closing our descriptor releases the lock.
    drop(lock_file);
    if let Some(slot) = slot {
        free_slot(slot);
    }
}

/// Moves the guard out of tasklock's process group, and returns the group that the command should
/// run in.
///
/// CI runners cancel a job by sending SIGKILL to its whole process group. That can happen as soon
/// as the command starts, and the guard has to survive it, so the guard leaves the group first.
fn leave_process_group(grouping: Grouping) -> ProcessGroup {
    let guard = Pid::current();
    match (grouping, guard.group()) {
        (Grouping::Own, _) => {
            let _ = guard.join_group(guard);
            ProcessGroup::New
        }
        (Grouping::Shared, Some(shared)) if join_new_group_as_member().is_ok() => {
            ProcessGroup::Join(shared)
        }
        // In a container, tasklock's process group may have no ID in our PID namespace, so the
        // command can't join it explicitly. Instead, the guard stays in the group until the command
        // has inherited it, and leaves right afterwards.
        (Grouping::Shared, _) => ProcessGroup::Inherit,
    }
}

/// Moves the guard into a new process group without making it the leader, because the guard calls
/// setsid(2) later and that call fails for a group leader. A short-lived child creates the group,
/// which continues to exist after the child is gone.
fn join_new_group_as_member() -> io::Result<()> {
    let founder = Helper::<(), ()>::spawn_silently(nesting::HELPER_NAME, |channel| {
        let _ = channel.receive();
    })?;
    founder.pid().join_group(founder.pid())?;
    Pid::current().join_group(founder.pid())
}

struct Watcher<'a> {
    channel: &'a ToTasklock,
    tasklock: Pid,
    command: Pid,
}

impl Watcher<'_> {
    fn watch_until_tasklock_dies(
        &self,
        signals: &mut SignalInbox,
        orphans: &mut OrphanTracker,
        relay_signals: &mut RelaySignals,
    ) -> io::Result<()> {
        loop {
            let timeout = orphans.next_update().map(|time| time.since(Tick::now()));

            if signals.wait(&[self.channel.as_fd()], timeout)?.is_some() {
                match self.channel.receive() {
                    Ok(GuardRequest::SignalRelay(signal, relay)) => {
                        relay_signals.send(signal, relay)
                    }
                    Ok(GuardRequest::StartCommand(..)) => {
                        return Err(io::ErrorKind::InvalidData.into());
                    }
                    Ok(GuardRequest::Exit) => fork::exit_child(),
                    Ok(GuardRequest::TakeOver) | Err(Disconnected) => return Ok(()),
                }
            }

            while let Some(delivery) = signals.take() {
                self.handle(delivery);
            }
            orphans.update_if_due();
        }
    }

    fn handle(&self, Delivery { signal, sender, .. }: Delivery) {
        if signal == Signal::CHLD {
            self.report_children();
        } else if sender == Sender::Kernel || sender == Sender::Process(self.tasklock) {
            // The signal concerns only the guard itself.
        } else if managers::is_manager(sender) {
            self.tell(GuardMessage::Report(Report::SignalFromManager(signal)));
        } else if signal == Signal::CONT {
            // tasklock may be stopped, and then it wouldn't read a message.
            signal.send(self.tasklock);
        } else {
            self.tell(GuardMessage::Report(Report::Signal(signal)));
        }
    }

    /// Reaps any children that have exited, and tells tasklock about each exit and whether the
    /// command has stopped.
    fn report_children(&self) {
        loop {
            let report = match wait::any_child() {
                Wait::Changed(pid, status) if pid == self.command => {
                    if status.stopped_signal().is_none() {
                        nesting::announce_command_exit();
                    }
                    Report::Command(status.into_raw())
                }
                Wait::Changed(_, status) if status.stopped_signal().is_some() => continue,
                Wait::Changed(..) => Report::OrphanExited,
                Wait::NoneReady => return,
                Wait::NoChildren => return self.tell(GuardMessage::Report(Report::NoneLeft)),
            };
            self.tell(GuardMessage::Report(report));
        }
    }

    fn tell(&self, message: GuardMessage) {
        // Sending fails only if tasklock is gone. The watch loop detects that, so ignore the error.
        let _ = self.channel.send(&message);
    }
}
