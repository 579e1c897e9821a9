//! `tasklock logs`: shows the output that `--record-output` has saved.

use anyhow::Result;
use tracing::error;

use crate::cli::LogsArgs;
use crate::commands::Client;
use crate::config::Settings;
use crate::exit::Code;
use crate::model::{EventCode, History};
use crate::output::json::LogsView;
use crate::output::stdout::{print_json, print_lines};
use crate::output::{saved_output, tokens};

pub fn run(args: &LogsArgs, settings: &Settings) -> Result<Code> {
    let mut client = Client::open(settings);

    // Read the output first. If its run finishes in between, the history then has the result.
    let saved = client.send(|store, timeout| store.saved_output(&args.name, timeout))?;
    let history =
        client.send(|store, timeout| store.history(&args.name, History::WHOLE, timeout))?;
    let lock = &history.lock;
    let has_output = saved.latest_failure(&history).is_some() || saved.running(lock).is_some();

    // An unknown name may be a secret token that was passed in the wrong place.
    let name = if lock.is_recorded() || has_output {
        args.name.clone()
    } else {
        tokens::conceal(&args.name)
    };

    if args.json {
        print_json(&LogsView::new(&name, &saved, &history))?;
    } else if has_output {
        print_lines(saved_output::render(&saved, &history))?;
    }
    if has_output {
        return Ok(Code::Ok);
    }

    if lock.is_recorded() {
        error!(
            event = EventCode::NoOutput.as_str(),
            "{}",
            saved_output::explain_absence(&name, lock)
        );
    } else {
        let hint = client.unknown_name_hint(&name, lock);
        error!(
            event = EventCode::NoOutput.as_str(),
            "the store has no lock \"{name}\"{hint}"
        );
    }
    Ok(Code::Warning)
}
