//! A run that holds its lock until the test lets its command exit.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::cmd::Cmd;
use super::running::{Finished, Running};
use super::scratch::{Gate, Scratch};
use super::wait_for_some;

/// The exit code after [`Job::finish`]. tasklock never uses this code itself, so it shows that the
/// command's code was passed on. The job counts as failed.
pub(crate) const DONE: i32 = 7;

pub(crate) struct Job {
    /// tasklock itself.
    pub(crate) running: Running,
    /// The command reads its exit code from this FIFO.
    gate: Gate,
    /// The pid of the command.
    pub(crate) child: i32,
    /// `TASKLOCK_FENCE`, or 0 if the command runs without the lock.
    pub(crate) fence: u64,
    /// `TASKLOCK_SLOT`, which is only set with `--slots`.
    pub(crate) slot: Option<u32>,
    _scratch: Scratch,
}

impl Job {
    /// Appends a `/bin/sh` command to `tasklock`, and returns once that command is running.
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
            // Read the file last, because the run may write and exit between the two checks.
            let has_exited = !running.is_running();
            let ready = Some(scratch.read("ready")).filter(|text| text.ends_with('\n'));
            assert!(
                ready.is_some() || !has_exited,
                "the command did not start:\n{}",
                running.stderr()
            );
            ready
        });

        let mut fields = ready.trim_end().split(' ');
        Job {
            running,
            gate,
            child: fields.next().unwrap().parse().unwrap(),
            fence: fields.next().unwrap().parse().unwrap(),
            slot: fields.next().map(|slot| slot.parse().unwrap()),
            _scratch: scratch,
        }
    }

    /// Lets the command fail with [`DONE`], and waits for tasklock.
    #[track_caller]
    pub(crate) fn finish(self) -> Finished {
        self.exit_with(DONE)
    }

    /// Lets the command exit with `code`, and waits for tasklock.
    #[track_caller]
    pub(crate) fn exit_with(mut self, code: i32) -> Finished {
        self.let_command_exit(code);
        self.wait()
    }

    /// Lets the command exit with `code`, without waiting for tasklock to release the lock.
    pub(crate) fn let_command_exit(&mut self, code: i32) {
        self.gate.send(&code.to_string());
    }

    /// Lets the command succeed, and expects that tasklock exits with 0.
    #[track_caller]
    pub(crate) fn succeed(self) -> Finished {
        let finished = self.exit_with(0);
        finished.expect_code(0);
        finished
    }

    /// Waits for tasklock to exit, for example after the test has sent a signal.
    #[track_caller]
    pub(crate) fn wait(self) -> Finished {
        // Keep the gate until then, because closing it would let the command exit.
        let Job { running, gate, .. } = self;
        let finished = running.wait();
        drop(gate);
        finished
    }
}
