//! Finds the cron daemon that started this process, and reads the daemon's environment.
//!
//! People set `TASKLOCK_URL` on a container that runs cron, but cron starts its jobs with a fresh
//! environment. Without the URL, each container would fall back to its own local lock files, and
//! they would all run the job. So we read the variable from the daemon instead.

mod zone;

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;

pub use self::zone::has_started_us;
pub(super) use self::zone::{ZoneSetting, zone_setting};
use super::{Pid, process_table, user};

const SETUID_OR_SETGID: u32 = 0o6000;

/// Programs that clear the environment before they start a child process.
const ENVIRONMENT_CLEARERS: [&str; 5] = ["sudo", "su", "runuser", "cron", "crond"];

/// The cron daemon among our ancestors, if it runs as the same user as this process.
pub fn daemon() -> Option<Pid> {
    process_table::ancestors()
        .into_iter()
        .find(|&pid| is_our_cron(pid))
}

/// Whether `pid` is a cron daemon running as the same user as this process.
fn is_our_cron(pid: Pid) -> bool {
    // Check the executable, because the process name can be spoofed. Any user can start sudo under
    // the name "cron" with environment variables of their choice. If we trusted the name, a job
    // running as root would take its settings from that user.
    let Some((path, file)) = process_table::executable(pid) else {
        return false;
    };
    let is_cron = match path.file_name().and_then(|name| name.to_str()) {
        Some("cron" | "crond" | "bcron-exec") => true,
        Some("busybox") => program_name(pid).is_some_and(|name| name == "crond"),
        _ => false,
    };

    // Don't trust a setuid or setgid program, because its environment comes from whoever started it.
    is_cron && file.mode() & SETUID_OR_SETGID == 0 && runs_as_us(pid)
}

/// Reads an environment variable of the process `pid`. Returns `None` if the variable is unset or
/// empty, or if the process runs as a different user.
pub fn variable_of(pid: Pid, name: &str) -> Option<OsString> {
    let value = process_table::environment_variable(pid, name)?;
    (runs_as_us(pid) && !value.is_empty()).then_some(value)
}

/// Returns the name of an ancestor process, such as sudo or cron, that probably removed
/// `TASKLOCK_URL` from our environment.
pub fn environment_clearer() -> Option<&'static str> {
    let ancestors = process_table::ancestors().into_iter();
    let names: Vec<_> = ancestors.filter_map(program_name).collect();

    let mut programs = ENVIRONMENT_CLEARERS.into_iter();
    programs.find(|program| names.iter().any(|name| name == program))
}

/// The name of the process `pid`, or `crond` if it was started as `busybox crond`. busybox only takes the
/// name of its applet if it is started through a link.
fn program_name(pid: Pid) -> Option<String> {
    let name = process_table::name(pid)?;
    let is_crond = name == "busybox"
        && process_table::arguments(pid)
            .get(1)
            .is_some_and(|applet| applet == "crond");
    Some(if is_crond { "crond".to_owned() } else { name })
}

fn runs_as_us(pid: Pid) -> bool {
    process_table::owner(pid) == Some(user::id())
}
