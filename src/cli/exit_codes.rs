//! What each exit code means, for `--help`, the man page and the reference.

use crate::exit::Code;

/// The paragraph that introduces [`EXIT_CODES`].
pub const INTRODUCTION: &str = "If the command runs and the lock is held throughout, tasklock \
    exits with the command's exit code. If a signal kills the command or interrupts the wait for \
    the lock, tasklock terminates with the same signal. In all other cases, tasklock uses one of \
    the codes below. The command may exit with these codes too, so use --report to find out \
    whether a code came from tasklock or from the command.";

/// All of tasklock's own exit codes, in ascending order.
pub const EXIT_CODES: [(Code, &str); 13] = [
    (
        Code::Ok,
        "The subcommand succeeded. With --ok-if-done, this code can also mean that a run was \
         skipped because the work had already been done.",
    ),
    (
        Code::Warning,
        "`tasklock doctor` or a monitoring check with `tasklock status` found a problem, or \
         `tasklock logs` found no saved output.",
    ),
    (
        Code::Usage,
        "The command line is invalid, or a nested run requested a lock that an outer run holds.",
    ),
    (
        Code::Unavailable,
        "The store is unreachable or can't serve requests. The command wasn't started.",
    ),
    (Code::Bug, "tasklock hit an internal error, which is a bug."),
    (
        Code::System,
        "The operating system refused something that tasklock needs, such as a new process.",
    ),
    (
        Code::Skipped,
        "The run was skipped: the lock is held or paused, the wait timed out, a newer run replaced \
         this one, or the job has already succeeded or failed too often. Use --conflict-exit-code \
         to choose a different code.",
    ),
    (
        Code::Denied,
        "The store rejected the credentials or denied a permission. The command wasn't started.",
    ),
    (
        Code::Config,
        "The configuration is invalid. With --require-redis, this code can also mean that no Redis \
         is configured.",
    ),
    (
        Code::Lost,
        "The lock was lost while the command was running, or someone stopped the job with \
         `tasklock stop` or `--replace running`. This code can also mean that the command wasn't \
         started, because a run with a higher --sequence number has had the lock, or because \
         another run has held it since the previous step of a pipeline (--step-of).",
    ),
    (
        Code::Timeout,
        "The command was stopped because it exceeded --max-runtime.",
    ),
    (
        Code::CannotExecute,
        "The command was found but couldn't be executed.",
    ),
    (Code::NotFound, "The command wasn't found."),
];
