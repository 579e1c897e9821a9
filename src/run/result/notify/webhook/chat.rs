//! Turns a notification into the text of a chat message.

use crate::model::Excerpt;
use crate::output::shell;
use crate::run::result::notify::notification::Notification;

/// Discord refuses more than 2,000 characters.
const MAX_BYTES: usize = 1_899;

/// What a very long name or reason has to leave for the job's output.
const MIN_OUTPUT_BYTES: usize = 600;

const ELLIPSIS: &str = "…";

pub(super) fn text(notification: &Notification) -> String {
    let Notification {
        name, text, output, ..
    } = notification;
    if output.text.is_empty() {
        return shorten(without_mentions(text), MAX_BYTES);
    }

    let end_of_options = if name.starts_with('-') { "-- " } else { "" };
    let name = shell::quote(name);
    let heading =
        format!("{text}\nLast output (for more, run: tasklock logs {end_of_options}{name}):");
    let heading = shorten(without_mentions(&heading), MAX_BYTES - MIN_OUTPUT_BYTES) + "\n";

    let lines = last_lines(output, MAX_BYTES - heading.len());
    heading + &lines
}

fn last_lines(output: &Excerpt, max_bytes: usize) -> String {
    // The zero-width spaces take room too, so ask for less until the result fits.
    let mut room = max_bytes;
    loop {
        let lines = without_mentions(&output.last_lines(room));
        if lines.len() <= max_bytes {
            return lines;
        }
        room = room * 3 / 4;
    }
}

/// Breaks up `@everyone` and `<!channel>` with a zero-width space, so that they ping nobody. Escaping
/// them would take a different syntax for each service.
fn without_mentions(text: &str) -> String {
    text.replace('@', "@\u{200b}").replace('<', "<\u{200b}")
}

fn shorten(mut text: String, max_bytes: usize) -> String {
    if text.len() > max_bytes {
        text.truncate(text.floor_char_boundary(max_bytes - ELLIPSIS.len()));
        text += ELLIPSIS;
    }
    text
}
