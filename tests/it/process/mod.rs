//! tasklock as a parent process: what the command, the terminal and the caller notice.
//!
//! The scripts in these tests share a few idioms:
//!
//! - `echo $$ > pid` tells the test that the script has set its traps. In a subshell, where `$$` is still
//!   the parent, `sh -c 'echo $PPID' > pid` takes its place.
//! - A trailing `; true` or `; :` keeps the shell from replacing itself with its last program.
//!
//! Dropping a `Finished` kills the run's remaining processes, so keep it in a variable while you check
//! whether a process is alive.

mod fixtures;

mod acquire_while;
mod background_services;
mod broken_streams;
mod cancellation;
mod command_lookup;
mod data_readers;
mod duplicate_signals;
mod exit_status;
mod forced_stop;
mod guard;
mod helper_failures;
mod host_suspend;
mod inheritance;
mod job_control;
mod kernel_features;
mod killed_pipelines;
mod killed_tasklock;
mod launchers;
mod loggers;
mod nested_runs;
mod other_users;
mod outcomes;
mod output;
mod pid_one;
mod resource_limits;
mod sandboxes;
mod signal_forwarding;
mod signal_receivers;
mod slow_store;
mod startup;
mod task_runners;
mod terminal;
