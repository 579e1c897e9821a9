//! Helper processes: forked children that each do one task and talk to tasklock over a [`Channel`].

use std::io;
use std::os::unix::process::ExitStatusExt;

use tracing::debug;

use super::channel::{self, Channel};
use crate::model::EventCode;
use crate::sys::fork::{self, Forked};
use crate::sys::wait::{self, Wait};
use crate::sys::{Pid, Signal, process_control};

/// The parent's handle to a helper process. Dropping the handle kills the helper.
#[derive(Debug)]
pub struct Helper<Request, Reply> {
    pid: Pid,
    channel: Channel<Request, Reply>,
}

impl<Request, Reply> Helper<Request, Reply> {
    /// Forks a process that runs `main` with the other end of the channel, and then exits.
    ///
    /// The helper replaces its process name and command line with `name`, so that it survives
    /// `killall -9 tasklock` and `pkill -9 -f tasklock` and can clean up afterwards.
    pub fn spawn(name: &str, main: impl FnOnce(Channel<Reply, Request>)) -> io::Result<Self> {
        let helper = Helper::spawn_silently(name, main);
        match &helper {
            Ok(helper) => debug!(
                event = EventCode::HelperStarted.as_str(),
                "started {name} as pid {}", helper.pid
            ),
            Err(error) => debug!(
                event = EventCode::HelperFailed.as_str(),
                "cannot start {name}: {error}"
            ),
        }
        helper
    }

    /// Like [`Helper::spawn`], but for use inside another helper, which must not log.
    pub fn spawn_silently(
        name: &str,
        main: impl FnOnce(Channel<Reply, Request>),
    ) -> io::Result<Self> {
        let (parent_end, helper_end) = channel::pair()?;

        match fork::fork()? {
            Forked::Parent { child } => Ok(Helper {
                pid: child,
                channel: parent_end,
            }),
            Forked::Child => {
                // Close our copy of the parent's end, or we would never see EOF when the parent
                // dies.
                drop(parent_end);
                process_control::set_name(name);
                process_control::set_title(name);

                main(helper_end);
                fork::exit_child()
            }
        }
    }

    pub fn pid(&self) -> Pid {
        self.pid
    }

    pub fn channel(&self) -> &Channel<Request, Reply> {
        &self.channel
    }

    /// Sends SIGCONT in case someone has stopped the helper. Returns `false` if the helper has
    /// exited.
    pub fn resume(&self) -> bool {
        let is_alive = wait::is_running_child(self.pid);
        if is_alive {
            Signal::CONT.send(self.pid);
        }
        is_alive
    }

    /// Like [`Helper::resume`], but only signals a helper that has stopped since the last wait for it.
    pub fn resume_if_stopped(&self) -> bool {
        match wait::child(self.pid) {
            Wait::NoneReady => true,
            Wait::Changed(_, status) if status.stopped_signal().is_some() => self.resume(),
            Wait::Changed(..) | Wait::NoChildren => false,
        }
    }
}

impl<Request, Reply> Drop for Helper<Request, Reply> {
    fn drop(&mut self) {
        // A helper that can't be killed exits when it sees EOF on its channel.
        let _ = wait::kill_child(self.pid);
    }
}
