//! The code that runs inside the guard process. The guard starts the command and reports its status
//! to tasklock. If tasklock is killed, the guard kills the job and frees the lock.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;

use serde::de::DeserializeOwned;

use super::cleanup::kill_all_descendants;
use super::{ChildReport, GuardMessage, Purpose, StartCommand};
use crate::process::channel::Channel;
use crate::process::helper::Helper;
use crate::process::program::{Grouping, Inheritance, Program};
use crate::process::{managers, nesting};
use crate::sys::orphans::{Marker, OrphanTracker};
use crate::sys::spawn::{ProcessGroup, SpawnError};
use crate::sys::wait::{self, Wait};
use crate::sys::{
    Delivery, Pid, Sender, Signal, SignalInbox, Tick, descriptor, fork, process_control,
};

type ToTasklock = Channel<GuardMessage, StartCommand>;

/// The guard's entry point. In a normal run it never returns, because tasklock kills the guard.
pub(super) fn main<Slot: DeserializeOwned>(
    channel: ToTasklock,
    tasklock: Pid,
    program: Program<'_>,
    marker: &Marker,
    free_slot: impl FnOnce(Slot),
) {
    process_control::adopt_orphans();
    let group = leave_process_group(program.grouping);
    let signals = SignalInbox::open_after_fork();

    // If tasklock dies while it is still waiting for the lock, there is nothing to clean up.
    let Ok((request, fds)) = channel.receive_with_fds() else {
        return;
    };
    let mut signals = match signals {
        Ok(signals) => signals,
        Err(error) => {
            let _ = channel.send(&GuardMessage::Started(Err(SpawnError::from_setup(error))));
            return;
        }
    };

    // Discard any signals that arrived while tasklock was waiting for the lock, because they
    // weren't meant for the command.
    while signals.take().is_some() {}

    let attachments: Vec<_> = request.descriptors.iter().copied().zip(fds).collect();
    let started = start_command(program, group, &request, &attachments);
    let lock_file = keep_only_lock_file(attachments);
    let _ = channel.send(&GuardMessage::Started(started));

    let mut orphans = started
        .ok()
        .map(|pid| OrphanTracker::new(pid, marker.clone()));
    let watcher = Watcher {
        channel: &channel,
        tasklock,
        command: started.ok(),
    };
    watcher.watch_until_tasklock_dies(&mut signals, orphans.as_mut());

    // tasklock is dead. Discard our inherited descriptors, so that the guard doesn't keep cron or a
    // pipeline waiting for EOF on the job's output. (A process that survives SIGKILL may still hold
    // its own copy of that pipe.) Keep the lock file open, because it must stay locked until the
    // job's last process is gone.
    let kept: Vec<_> = lock_file
        .iter()
        .map(AsFd::as_fd)
        .chain(marker.fd())
        .collect();
    let _ = descriptor::discard_all_except(&kept);
    if let Ok(command) = started
        && let Some(orphans) = &mut orphans
    {
        kill_all_descendants(command, orphans);
    }

    // An flock(2) lock belongs to the open file description, which we shared with tasklock and the
    // job. They are gone now, so closing our descriptor releases the lock.
    drop(lock_file);

    // With Redis, `free_slot` opens a new connection and expires the lease on the run's slot,
    // retrying for up to one TTL. If that fails, the lease expires by itself.
    if let Some(Ok(slot)) = request.slot.map(serde_json::from_value) {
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
    let founder = Helper::<(), ()>::spawn(nesting::HELPER_NAME, |channel| {
        let _ = channel.receive();
    })?;
    founder.pid().join_group(founder.pid())?;
    Pid::current().join_group(founder.pid())
}

/// Spawns the command as the guard's child, using the descriptors that tasklock sent.
fn start_command(
    program: Program<'_>,
    group: ProcessGroup,
    request: &StartCommand,
    attachments: &[(Purpose, OwnedFd)],
) -> Result<Pid, SpawnError> {
    let inheritance = Inheritance {
        variables: &request.variables,
        lock_file: find(attachments, Purpose::LockFile),
        stdout: find(attachments, Purpose::Stdout),
        stderr: find(attachments, Purpose::Stderr),
    };
    let command = program.spawn(group, inheritance)?;

    // Move the guard to its own session so that it doesn't affect job control. The kernel ignores
    // Ctrl-Z for an orphaned process group, meaning one in which no member has a parent in another
    // group of the same session (normally the shell). If the guard counted as such a parent, Ctrl-Z
    // under `ssh -t` or `docker run -it` would stop the command with no shell to resume it.
    if program.grouping == Grouping::Shared {
        let _ = fork::start_session();
    }
    Ok(command)
}

fn find(attachments: &[(Purpose, OwnedFd)], wanted: Purpose) -> Option<BorrowedFd<'_>> {
    let (_, fd) = attachments.iter().find(|(purpose, _)| *purpose == wanted)?;
    Some(fd.as_fd())
}

/// Returns the lock file and closes the guard's copies of the output pipe. The process reading that
/// pipe won't see EOF until every write end is closed.
fn keep_only_lock_file(attachments: Vec<(Purpose, OwnedFd)>) -> Option<OwnedFd> {
    let mut attachments = attachments.into_iter();
    let (_, lock_file) = attachments.find(|(purpose, _)| *purpose == Purpose::LockFile)?;
    Some(lock_file)
}

struct Watcher<'a> {
    channel: &'a ToTasklock,
    tasklock: Pid,
    command: Option<Pid>,
}

impl Watcher<'_> {
    fn watch_until_tasklock_dies(
        &self,
        signals: &mut SignalInbox,
        mut orphans: Option<&mut OrphanTracker>,
    ) {
        // Relay every signal that arrived while we were starting the command, including those from
        // a service manager. A manager signals each process itself, but the command may not have
        // existed yet.
        while let Some(delivery) = signals.take() {
            self.relay(delivery);
        }
        self.report_children();

        loop {
            let next_update = orphans.as_ref().and_then(|orphans| orphans.next_update());
            let timeout = next_update.map(|due_at| due_at.since(Tick::now()));

            // tasklock sends nothing after its one request, so the channel only becomes readable at
            // EOF, when tasklock is gone.
            if let Ok(Some(_)) = signals.wait(&[self.channel.as_fd()], timeout) {
                return;
            }

            while let Some(delivery) = signals.take() {
                self.handle(delivery);
            }
            if let Some(orphans) = &mut orphans {
                orphans.update_if_due();
            }
        }
    }

    fn handle(&self, delivery: Delivery) {
        if delivery.signal == Signal::CHLD {
            self.report_children();
        } else if managers::is_manager(delivery.sender) {
            // A service manager signals tasklock directly, so don't relay the signal. Just tell
            // tasklock that the guard received it too.
            self.tell(GuardMessage::SignalFromManager(delivery.signal));
        } else {
            self.relay(delivery);
        }
    }

    /// Relays a signal to tasklock. The sender didn't mean to signal the guard: it was aiming at
    /// the command's parent (`kill $PPID`) or at tasklock's child (`pkill -P`), and the guard sits
    /// between the two.
    fn relay(&self, delivery: Delivery) {
        if delivery.signal != Signal::CHLD && delivery.sender != Sender::Kernel {
            delivery.signal.send(self.tasklock);
        }
    }

    /// Reaps any children that have exited, and tells tasklock about each exit and whether the
    /// command has stopped.
    fn report_children(&self) {
        loop {
            let report = match wait::any_child() {
                Wait::Changed(pid, status) if Some(pid) == self.command => {
                    if status.stopped_signal().is_none() {
                        nesting::announce_command_exit();
                    }
                    ChildReport::Command(status.into_raw())
                }
                Wait::Changed(_, status) if status.stopped_signal().is_some() => continue,
                Wait::Changed(..) => ChildReport::OrphanExited,
                Wait::NoneReady => return,
                Wait::NoChildren => return self.tell(GuardMessage::Child(ChildReport::NoneLeft)),
            };
            self.tell(GuardMessage::Child(report));
        }
    }

    fn tell(&self, message: GuardMessage) {
        // Sending fails only if tasklock is gone. The watch loop detects that, so ignore the error.
        let _ = self.channel.send(&message);
    }
}
