//! Turns a notification into the text of a chat message.
//!
//! Chat services render Markdown and ping people, so a job's output can't be sent as it is. It goes
//! into a code block, and zero-width spaces break up whatever could close that block or ping someone.

use crate::notify::Notification;
use crate::output::shell;
use crate::text::Excerpt;

/// Discord refuses more than 2,000 characters.
const MAX_BYTES: usize = 1_899;

/// What a very long name or reason has to leave for the job's output.
const MIN_OUTPUT_BYTES: usize = 600;

const ELLIPSIS: &str = "…";
const FENCE: &str = "```";
const ZERO_WIDTH_SPACE: char = '\u{200b}';

/// How a service wants `&`, `<` and `>`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Escaping {
    /// Slack requires HTML entities.
    Entities,
    /// Other services, such as ntfy, would show those entities.
    None,
}

impl Escaping {
    pub(super) fn for_host(host: &str) -> Escaping {
        let host = host.to_ascii_lowercase();
        if host.ends_with(".slack.com") || host.ends_with(".slack-gov.com") {
            Escaping::Entities
        } else {
            Escaping::None
        }
    }
}

pub(super) fn text(notification: &Notification, escaping: Escaping) -> String {
    let Notification {
        name, text, output, ..
    } = notification;
    if notification.lines(MAX_BYTES).is_some() {
        let lines = |room| notification.lines(room).unwrap_or_default();
        return fit(MAX_BYTES, |room| defuse(&lines(room), escaping));
    }
    if output.text.is_empty() {
        return shorten(text, MAX_BYTES, escaping);
    }

    let heading = if notification.is_output_saved {
        let command = defuse(&shell::command_for_chat("logs", name), escaping);
        format!("\nLast output (for more, run: {command}):\n")
    } else {
        "\nLast output:\n".to_owned()
    };
    let room = (MAX_BYTES - MIN_OUTPUT_BYTES).saturating_sub(heading.len());
    let start = shorten(text, room, escaping) + &heading + FENCE + "\n";
    let end = format!("\n{FENCE}");

    let room = MAX_BYTES.saturating_sub(start.len() + end.len());
    start + &last_lines(output, room, escaping) + &end
}

fn last_lines(output: &Excerpt, max_bytes: usize, escaping: Escaping) -> String {
    fit(max_bytes, |room| defuse(&output.last_lines(room), escaping))
}

fn shorten(text: &str, max_bytes: usize, escaping: Escaping) -> String {
    fit(max_bytes, |room| {
        if text.len() <= room {
            return defuse(text, escaping);
        }
        let end = text.floor_char_boundary(room.saturating_sub(ELLIPSIS.len()));
        defuse(&text[..end], escaping) + ELLIPSIS
    })
}

/// Defusing a text makes it longer, so this offers `render` less and less room until the result fits.
fn fit(max_bytes: usize, render: impl Fn(usize) -> String) -> String {
    let mut room = max_bytes;
    loop {
        let text = render(room);
        if text.len() <= max_bytes || room == 0 {
            return text;
        }
        room = room * 3 / 4;
    }
}

/// Keeps `text` from pinging anyone, as `@everyone` and `<!channel>` would, and from opening or closing
/// a code block.
fn defuse(text: &str, escaping: Escaping) -> String {
    let mut defused = String::new();
    let mut characters = text.chars().peekable();

    while let Some(character) = characters.next() {
        match (character, escaping) {
            ('&', Escaping::Entities) => defused += "&amp;",
            ('<', Escaping::Entities) => defused += "&lt;",
            ('>', Escaping::Entities) => defused += "&gt;",
            _ => defused.push(character),
        }

        // No mention starts with a quote, which is what `shell::command_for_chat` relies on.
        let next = characters.peek().copied();
        let is_mention = (character == '@' || (character == '<' && escaping == Escaping::None))
            && next != Some('\'');
        if is_mention || (character == '`' && next == Some('`')) {
            defused.push(ZERO_WIDTH_SPACE);
        }
    }
    defused
}
