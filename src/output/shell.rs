//! Quotes arguments for commands that tasklock suggests to the user.

use crate::text::printable::escape;

/// Whether an argument that contains `c` has to be quoted in a shell.
pub fn needs_quotes(c: char) -> bool {
    !c.is_ascii_alphanumeric() && !"-_./:@%+,".contains(c)
}

/// Quotes `arg` where necessary, so that a shell reads it as a single word.
///
/// Unprintable characters are shown as escape sequences, to protect the user's terminal. The shell
/// won't convert those back, so such an argument is readable but can't be pasted.
pub fn quote(arg: &str) -> String {
    let arg = escape(arg);
    if arg.is_empty() || arg.contains(needs_quotes) {
        // A single quote can't be escaped inside single quotes, so close them and reopen them.
        format!("'{}'", arg.replace('\'', r"'\''"))
    } else {
        arg
    }
}

/// Builds `tasklock SUBCOMMAND NAME` for a chat message. An empty pair of quotes, which the shell
/// removes, keeps a name such as `backup@here` from pinging anyone.
pub fn command_for_chat(subcommand: &str, name: &str) -> String {
    let end_of_options = if name.starts_with('-') { "-- " } else { "" };

    let mut quoted = quote(name);
    for special in ["@", "<", "`"] {
        quoted = quoted.replace(special, &format!("{special}''"));
    }
    format!("tasklock {subcommand} {end_of_options}{quoted}")
}
