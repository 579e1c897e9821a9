//! Turns a notification into the text of a chat message.

use crate::run::notify::notification::Notification;

/// Discord refuses more than 2,000 characters.
const MAX_BYTES: usize = 1_899;

const ELLIPSIS: &str = "…";

pub(super) fn text(notification: &Notification) -> String {
    shorten(without_mentions(&notification.text), MAX_BYTES)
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
