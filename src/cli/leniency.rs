//! Lets a run go ahead if clap has refused nothing but a value for monitoring.

use std::ffi::OsString;

use super::Syntax;
use super::options::{DRY_RUN, FOR_MONITORING, RunOption, SCHEDULE};
use super::scan::Scan;
use super::syntax::Parsed;
use crate::sys::spawn::find_program;

/// A value that every option for monitoring accepts. Only clap sees it.
const VALID_VALUE: &str = "1h";

/// Parses `args` without looking at the values for monitoring, which `config/monitoring.rs` is going to
/// judge. Returns `None` if there is another mistake, or if it is unclear what the command is.
///
/// The options themselves stay in place, so that every other argument keeps its meaning. Otherwise,
/// `--notify $EMPTY --late-after 6h ./job full` would make the job the value of `--notify`.
pub(super) fn parse_ignoring_monitoring(
    syntax: &mut Syntax,
    scan: &Scan,
    args: &[OsString],
) -> Option<Parsed> {
    if !syntax.is_run() || scan.has(DRY_RUN.key) {
        return None;
    }

    let mut replacements = Vec::from_iter(args.iter().cloned().map(Some));
    for option in FOR_MONITORING {
        if may_have_shifted_command(option, scan) {
            continue;
        }
        for span in scan.spans(option.key) {
            replacements[span.clone()].fill(None);
            replacements[span.start] = Some(format!("--{}={VALID_VALUE}", option.key).into());
        }
    }

    let args = Vec::from_iter(replacements.into_iter().flatten());
    syntax.parse(&args).ok()
}

/// Whether a bad value of `option` suggests that we would run something other than the job.
fn may_have_shifted_command(option: &RunOption, scan: &Scan) -> bool {
    // In `--schedule 0 * * * * job`, the shell turns the second field into a file name, which would be run.
    let may_lack_quotes = *option == SCHEDULE && !scan.has_explicit_command();

    // In `--late-after $EMPTY gzip FILE`, so would FILE. A later `--` or `-c` doesn't rule that out,
    // because it may be one of the program's own arguments.
    let values = scan.values(option.key);
    may_lack_quotes || values.iter().any(|value| find_program(value).is_ok())
}
