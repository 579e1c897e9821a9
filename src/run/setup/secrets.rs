//! Collects what has to be masked in a job's recorded output.

use std::env;
use std::ffi::OsString;
use std::path::Path;

use crate::cli::{CommandLine, RunArgs, options};
use crate::config::Settings;
use crate::model::{Plan, Token};
use crate::notify::Webhook;
use crate::text::secrets::{CommandWords, KnownSecrets, secret_values};
use crate::text::shell;

/// The secrets that the command can find in its arguments, its environment or the configuration,
/// and may therefore print.
pub fn collect(args: &RunArgs, plan: &Plan, settings: &Settings) -> KnownSecrets {
    let mut secrets = Vec::new();
    for text in shell_texts(args) {
        secrets.extend(shell::lines_with_arguments(&text.to_string_lossy()));
    }

    secrets.push(plan.claim.token.as_str().to_owned());

    for hook in settings.all_hooks() {
        if let Ok(Some(webhook)) = Webhook::parse(hook) {
            secrets.extend(webhook.secrets());
        }
    }
    // A very short line or query is no secret, and masking it would garble the output.
    secrets.retain(|secret| secret.len() >= Token::MIN_LENGTH);

    if let Some((_, password)) = settings.location.password_file() {
        secrets.extend(password.lines().map(str::to_owned));
        secrets.extend(secret_values::of_variable("PASSWORD", password));
    }
    for (name, value) in env::vars_os() {
        secrets.extend(secret_values::of_variable(
            &name.to_string_lossy(),
            &value.to_string_lossy(),
        ));
    }
    let argv = Vec::from_iter(
        args.argv()
            .iter()
            .map(|arg| arg.to_string_lossy().into_owned()),
    );
    secrets.extend(secret_values::assigned_in(&argv, |name| {
        env::var(name).ok()
    }));

    KnownSecrets {
        values: secrets,
        command_words: CommandWords::of(&argv),
    }
}

/// The text of our own `-c`, or of the `-c` of a tasklock in our command.
fn shell_texts(args: &RunArgs) -> Vec<OsString> {
    let mut texts = Vec::from_iter(args.shell_text().map(OsString::from));

    let argv = args.argv();
    for (position, arg) in argv.iter().enumerate() {
        if Path::new(arg).ends_with("tasklock") {
            let nested = CommandLine::new(&argv[position + 1..]).option_values();
            let text = nested
                .into_iter()
                .find(|(option, _)| **option == options::COMMAND);
            texts.extend(text.map(|(_, text)| text));
        }
    }
    texts
}
