//! Reports the settings for monitoring that a run does without.

use tracing::warn;

use crate::config::IgnoredSetting;
use crate::model::{EventCode, FailureKind, HookEvent};
use crate::notify::{Fingerprint, Notification};
use crate::output::json::Report;
use crate::output::log::ALWAYS;
use crate::sys::host;
use crate::text::printable::escape;

pub(super) fn warn(ignored: &[IgnoredSetting]) {
    for setting in ignored {
        warn!(target: ALWAYS, event = EventCode::SettingIgnored.as_str(), "{setting}");
    }
}

pub(super) fn notification(setting: &IgnoredSetting, report: Report) -> Notification {
    let text = escape(&format!(
        "\"{}\" on {} ignores a setting: {setting}",
        report.name,
        host::name()
    ));

    // Each crontab entry has to be fixed by itself, but any other mistake is the same for all jobs.
    let is_on_command_line = setting.mistake.kind == FailureKind::Usage;
    let identity = if is_on_command_line {
        &text
    } else {
        &setting.mistake.message
    };

    let mut notification = Notification::new(HookEvent::Misconfigured, &text, report);
    notification
        .fingerprints
        .push(Fingerprint::of_error(identity));
    notification
}
