//! Decides what can safely be used of a run's command line that clap has refused.

use std::ffi::{OsStr, OsString};

use super::Syntax;
use super::options::{DRY_RUN, FOR_MONITORING, RunOption, SCHEDULE, ValueKind};
use super::scan::Scan;
use super::syntax::Parsed;
use crate::sys::spawn::find_program;

/// Parses `args` without the options for monitoring, whose values `config/monitoring.rs` is going to
/// judge. Returns `None` if there is another mistake, or if it is unclear what the command is.
pub(super) fn parse_without_monitoring(
    syntax: &mut Syntax,
    scan: &Scan,
    args: &[OsString],
) -> Option<Parsed> {
    if !syntax.is_run() || scan.has(DRY_RUN.key) {
        return None;
    }

    let mut left_out = Vec::new();
    for option in FOR_MONITORING {
        if scan.has_explicit_command() || !may_have_shifted_command(option, scan) {
            left_out.extend(scan.positions(option.key));
        }
    }

    let kept = args
        .iter()
        .enumerate()
        .filter(|(position, _)| !left_out.contains(position));
    syntax
        .parse(&Vec::from_iter(kept.map(|(_, arg)| arg.clone())))
        .ok()
}

/// In `--schedule 0 * * * * job`, the shell turns the second field into a file name, which would be run.
/// In `--late-after $EMPTY gzip FILE`, so would FILE.
fn may_have_shifted_command(option: &RunOption, scan: &Scan) -> bool {
    *option == SCHEDULE
        || scan
            .values(option.key)
            .iter()
            .any(|value| find_program(value).is_ok())
}

/// Whether `value` may be the job rather than a hook, as in `--notify $EMPTY ./job`. To report the
/// mistake to such a hook would run the job without its lock.
pub(super) fn may_be_job(option: &RunOption, value: &OsStr, scan: &Scan) -> bool {
    let value = value.to_string_lossy();
    let runs_nothing =
        value.is_empty() || value.starts_with("https://") || value.starts_with("http://");
    option.kind == ValueKind::ShellCommand && !runs_nothing && !scan.has_explicit_command()
}
