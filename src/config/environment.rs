//! Reads settings from environment variables.

use std::env;
use std::ffi::OsString;

use super::setting::{RawSetting, Source};
use crate::cli::options::{self, RunOption, ValueKind};
use crate::sys::spawn::Variable;
use crate::sys::{Pid, cron};
use crate::text::pasted::unquote;

/// Reads the environment variable of `option`. Returns `None` if it counts as unset.
pub(super) fn read(option: &'static RunOption) -> Option<RawSetting> {
    let value = env::var_os(option.variable())?;
    to_setting(option, value, Source::Variable)
}

/// Converts the value of an environment variable to a setting. Returns `None` if it counts as unset.
fn to_setting(
    option: &'static RunOption,
    mut value: OsString,
    source: Source,
) -> Option<RawSetting> {
    // Strip surrounding quotes, which `docker run --env-file` leaves in the value. Leave an identifier
    // alone, because changing it would select a different lock. Also leave a shell command alone,
    // because its quotes are shell syntax.
    let keeps_quotes = matches!(option.kind, ValueKind::Identifier | ValueKind::ShellCommand);
    if !keeps_quotes && let Some(text) = value.to_str() {
        value = unquote(text).into();
    }

    // Treat an empty variable as unset. The exceptions are TASKLOCK_URL and TASKLOCK_URL_FILE,
    // where an empty value is reported as an error later.
    if value.is_empty() && *option.choice() != options::URL {
        return None;
    }
    Some(RawSetting::new(option, value, source))
}

/// The environment variables that tell a hook how to reach its service.
const NETWORK_VARIABLES: [&str; 11] = [
    "http_proxy",
    "HTTP_PROXY",
    "https_proxy",
    "HTTPS_PROXY",
    "all_proxy",
    "ALL_PROXY",
    "no_proxy",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "CURL_CA_BUNDLE",
];

/// The environment of the cron daemon that started us. Users often set TASKLOCK_URL on a container
/// that runs cron and expect the jobs to see it, but cron doesn't pass its environment on.
#[derive(Clone, Debug)]
pub(super) struct CronEnvironment {
    daemon: Pid,
}

impl CronEnvironment {
    /// Returns `None` unless one of our ancestors is a cron daemon that runs as the current user.
    pub(super) fn find() -> Option<CronEnvironment> {
        cron::daemon().map(|daemon| CronEnvironment { daemon })
    }

    /// Reads the store settings and the hook from the cron daemon's environment, followed by those from PID 1's
    /// environment. The daemon's settings come first because they take precedence.
    pub(super) fn variables(&self) -> Vec<RawSetting> {
        let mut settings = Vec::new();

        for (pid, process) in self.processes() {
            let for_hook = [
                &options::NOTIFY,
                &options::NOTIFY_ALL,
                &options::NOTIFY_INTERVAL,
            ];
            for option in options::for_store().chain(for_hook) {
                if let Some(value) = cron::variable_of(pid, &option.variable()) {
                    settings.extend(to_setting(option, value, Source::VariableOf { process }));
                }
            }
        }
        settings
    }

    /// The proxy and CA settings of the process that has the name `source` in [`Source::VariableOf`],
    /// except for those that we have ourselves.
    pub(super) fn network_variables(&self, source: &str) -> Vec<Variable> {
        let mut processes = self.processes().into_iter();
        let Some((pid, _)) = processes.find(|&(_, process)| process == source) else {
            return Vec::new();
        };

        let is_own = |name: &str| {
            [name.to_ascii_lowercase(), name.to_ascii_uppercase()]
                .iter()
                .any(|name| env::var_os(name).is_some())
        };
        let missing = NETWORK_VARIABLES.into_iter().filter(|name| !is_own(name));
        missing
            .filter_map(|name| Some((name.to_owned(), Some(cron::variable_of(pid, name)?))))
            .collect()
    }

    /// `service cron start` clears the daemon's environment, but PID 1 still has the container's variables.
    fn processes(&self) -> [(Pid, &'static str); 2] {
        [(self.daemon, "cron"), (Pid::INIT, "pid 1")]
    }

    /// The daemon's TZ, which is the time zone in which it schedules its jobs.
    pub(super) fn time_zone(&self) -> Option<OsString> {
        cron::variable_of(self.daemon, "TZ")
    }
}
