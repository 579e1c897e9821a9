//! Builds the commands that tasklock suggests, which have to be safe to paste into sh, bash, zsh and fish.
//!
//! A lock's name or a pipeline's ID may come from a stranger. Quotes alone don't make such a value safe,
//! because a message is masked after it is built, and a chat renders its Markdown. Either step can remove
//! a quote. So a [`Suggestion`] only shows a value that is sure to reach the shell whole and unchanged,
//! and has a placeholder such as `NAME` for any other value.

use std::fmt;

use crate::output::tokens::without_tokens;
use crate::text::printable::escape;
use crate::text::secrets::redact;

/// Some messages put a command in double quotes, where these characters stay active if the reader copies
/// those quotes too. fish also reads a backslash inside single quotes.
const ACTIVE_IN_QUOTES: [char; 5] = ['\\', '$', '`', '"', '!'];

/// What remains of text that was masked, shortened, or wasn't UTF-8.
const SIGNS_OF_CHANGE: [char; 2] = ['…', char::REPLACEMENT_CHARACTER];

/// A command for the user to paste.
pub struct Suggestion {
    command: String,
    operands: Vec<String>,
    options: Vec<String>,
}

impl Suggestion {
    /// `command` is written as it is, so it must be tasklock's own text.
    pub fn new(command: &str) -> Suggestion {
        Suggestion {
            command: command.to_owned(),
            operands: Vec::new(),
            options: Vec::new(),
        }
    }

    /// `tasklock SUBCOMMAND NAME` for a single lock.
    pub fn for_lock(subcommand: &str, name: &str) -> Suggestion {
        // A subcommand would take a name with a wildcard for a pattern, and act on other locks too.
        let name = if name.contains(['*', '?']) {
            "NAME"
        } else {
            name
        };
        Suggestion::new(&format!("tasklock {subcommand}")).operand(name, "NAME")
    }

    pub fn operand(mut self, value: &str, placeholder: &str) -> Suggestion {
        self.operands.push(shown(value, placeholder).to_owned());
        self
    }

    pub fn option(mut self, flag: &str, value: &str, placeholder: &str) -> Suggestion {
        let value = shown(value, placeholder);
        let separator = if value.starts_with('-') { '=' } else { ' ' };
        self.options
            .push(format!("{flag}{separator}{}", quote(value)));
        self
    }

    /// Adds options that are tasklock's own text.
    pub fn flags(mut self, flags: &'static str) -> Suggestion {
        self.options.push(flags.to_owned());
        self
    }
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operands = self.operands.iter().map(|operand| quote(operand));

        let mut args = vec![self.command.clone()];
        if self.operands.iter().any(|operand| operand.starts_with('-')) {
            args.extend_from_slice(&self.options);
            args.push("--".to_owned());
            args.extend(operands);
        } else {
            args.extend(operands);
            args.extend_from_slice(&self.options);
        }
        f.write_str(args.join(" ").trim_start())
    }
}

/// Returns `value` if it will reach the user's shell unchanged, and otherwise `placeholder`.
fn shown<'a>(value: &'a str, placeholder: &'a str) -> &'a str {
    let is_safe = !value.contains(ACTIVE_IN_QUOTES)
        && !value.contains(SIGNS_OF_CHANGE)
        && !redact::may_start_secret(value)
        && escape(&without_tokens(value)) == value;
    if is_safe { value } else { placeholder }
}

/// [`Suggestion::for_lock`] for a message that a chat may render.
pub fn command_for_chat(subcommand: &str, name: &str) -> String {
    /// A longer name would leave no room for the rest of the message.
    const MAX_NAME_BYTES: usize = 200;

    let is_safe = name.len() <= MAX_NAME_BYTES && !has_markup(name);
    let suggestion = Suggestion::for_lock(subcommand, if is_safe { name } else { "NAME" });

    // An empty pair of quotes, which the shell removes, keeps `backup@here` from pinging anyone.
    suggestion.to_string().replace('@', "@''")
}

/// Whether Markdown could change `name` once it is quoted. For example, `&#39;` turns into a quote, and
/// an escaped apostrophe loses its backslash. An underscore inside a word is safe.
fn has_markup(name: &str) -> bool {
    let mut words = name.split(|c: char| !c.is_alphanumeric() && c != '_');
    name.contains(['*', '~', '|', '[', '<', '&', '\''])
        || words.any(|word| word.starts_with('_') || word.ends_with('_'))
}

/// Whether an argument that contains `c` has to be quoted in a shell.
pub fn needs_quotes(c: char) -> bool {
    !c.is_ascii_alphanumeric() && !"-_./:@%+,".contains(c)
}

/// Quotes `arg` where necessary, so that it reads as a single word, and escapes unprintable characters.
/// That is enough to mention a path in a sentence, whereas a command needs a [`Suggestion`].
pub fn quote(arg: &str) -> String {
    let arg = escape(arg);

    // fish expands `%self`.
    if arg.is_empty() || arg.starts_with('%') || arg.contains(needs_quotes) {
        // A single quote can't be escaped inside single quotes, so close them and reopen them.
        format!("'{}'", arg.replace('\'', r"'\''"))
    } else {
        arg
    }
}
