//! A run that holds its lock until the test lets its command end.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::cmd::Cmd;
use super::running::{Finished, Running};
use super::scratch::{Gate, Scratch};
use super::wait_for_some;

/// The exit code of a [`Job`] that ended by itself.
pub(crate) const DONE: i32 = 7;

pub(crate) struct Job {
    pub(crate) running: Running,
    gate: Gate,
    /// The pid of the command.
    pub(crate) child: i32,
    /// Zero: it runs without the lock.
    pub(crate) fence: u64,
    /// `TASKLOCK_SLOT`
    pub(crate) slot: Option<u32>,
    _scratch: Scratch,
}

impl Job {
    /// Returns when the command runs.
    #[track_caller]
    pub(crate) fn start(tasklock: Cmd) -> Job {
        let scratch = Scratch::new();
        let gate = scratch.gate("gate");
        // The command may belong to another user.
        for path in [scratch.path(), gate.path()] {
            fs::set_permissions(path, Permissions::from_mode(0o777)).unwrap();
        }
        let script = format!(
            "echo $$ ${{TASKLOCK_FENCE:-0}} $TASKLOCK_SLOT > {0}/ready
            read code < {0}/gate; exit $code",
            scratch.path().display()
        );
        let mut running = tasklock.args(["/bin/sh", "-c", &script]).start();
        let ready = wait_for_some!({
            // In this order, because it may write and end between the two.
            let has_ended = !running.is_running();
            let ready = Some(scratch.read("ready")).filter(|text| text.ends_with('\n'));
            assert!(
                ready.is_some() || !has_ended,
                "the command did not start:\n{}",
                running.stderr()
            );
            ready
        });
        let mut words = ready.trim_end().split(' ');
        Job {
            running,
            gate,
            child: words.next().unwrap().parse().unwrap(),
            fence: words.next().unwrap().parse().unwrap(),
            slot: words.next().map(|slot| slot.parse().unwrap()),
            _scratch: scratch,
        }
    }

    /// Lets the command end with [`DONE`].
    #[track_caller]
    pub(crate) fn finish(self) -> Finished {
        self.exit_with(DONE)
    }

    /// Lets the command exit with `code`.
    #[track_caller]
    pub(crate) fn exit_with(mut self, code: i32) -> Finished {
        self.gate.send(&code.to_string());
        self.wait()
    }

    /// Lets the command succeed, and with it the run.
    #[track_caller]
    pub(crate) fn succeed(self) -> Finished {
        let finished = self.exit_with(0);
        finished.expect_code(0);
        finished
    }

    /// Waits until something else has ended the command.
    #[track_caller]
    pub(crate) fn wait(self) -> Finished {
        let Job { running, gate, .. } = self;
        let finished = running.wait();
        drop(gate);
        finished
    }
}
