//! Turns a notification into the text of a chat message.
//!
//! Chat services render Markdown and ping people, so a job's output can't be sent as it is. It goes
//! into a code block, and zero-width spaces break up whatever could close that block or ping someone.

use crate::notify::notification::{Body, Notification};
use crate::output::shell;
use crate::text::Excerpt;

/// Discord refuses more than 2,000 characters.
const MAX_BYTES: usize = 1_899;

/// What a very long name or reason has to leave for the job's output.
const MIN_OUTPUT_BYTES: usize = 600;

/// The notes can quote a store's error, which may be of any length.
const MAX_NOTES_BYTES: usize = 700;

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
    let mut notes = String::new();
    if !notification.notes.is_empty() {
        notes = format!(
            "\n{}",
            shorten(&notification.notes.join("; "), MAX_NOTES_BYTES, escaping)
        );
    }
    let room = MAX_BYTES - notes.len();

    let output = &notification.output;
    if output.text.is_empty() {
        let command = notification.next_step.as_ref();
        let next_step =
            command.map(|command| format!("\nFor details, run: {}", defuse(command, escaping)));
        let next_step = next_step.unwrap_or_default();
        return body(notification, room.saturating_sub(next_step.len()), escaping)
            + &next_step
            + &notes;
    }

    let heading = if notification.is_output_saved {
        let command = defuse(
            &shell::command_for_chat("logs", &notification.name),
            escaping,
        );
        format!("\nLast output (for more, run: {command}):\n")
    } else {
        "\nLast output:\n".to_owned()
    };
    let room_for_body = room.saturating_sub(MIN_OUTPUT_BYTES + heading.len());
    let start = body(notification, room_for_body, escaping) + &heading + FENCE + "\n";
    let end = format!("\n{FENCE}{notes}");

    let room = MAX_BYTES.saturating_sub(start.len() + end.len());
    start + &last_lines(output, room, escaping) + &end
}

fn body(notification: &Notification, max_bytes: usize, escaping: Escaping) -> String {
    match &notification.body {
        Body::Line(line) => shorten(line, max_bytes, escaping),
        Body::Checks(checklist) => fit(max_bytes, |room| {
            defuse(&checklist.render("\n", room), escaping)
        }),
    }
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
