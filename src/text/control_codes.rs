//! Reduces a line of a command's output to the text that a terminal would show.

use super::printable::is_printable;

const ESCAPE: char = '\u{1b}';
const BELL: char = '\u{7}';
const BACKSPACE: char = '\u{8}';

/// Returns what a terminal would finally show for `line`. A progress bar redraws itself after a
/// carriage return, so only its last state is kept.
pub(super) fn last_state(line: &str) -> String {
    let mut states = line.rsplit('\r').map(without_control_codes);
    states
        .find(|state| !state.trim().is_empty())
        .unwrap_or_default()
}

/// Strips escape sequences and all unprintable characters except tabs.
fn without_control_codes(line: &str) -> String {
    // Most text has nothing to strip, and a job can have megabytes of secrets that pass through here.
    if line.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return line.to_owned();
    }

    // U+009B is the short form of `ESC[`.
    let line = line.replace('\u{9b}', "\u{1b}[");
    let mut parts = line.split(ESCAPE);
    let first_part = parts.next();
    let texts = first_part
        .into_iter()
        .chain(parts.filter_map(after_escape_code));

    let mut plain = String::new();
    for character in texts.flat_map(str::chars) {
        if character == '\t' || is_printable(character) {
            plain.push(character);
        } else if character == BACKSPACE {
            plain.pop();
        } else if character == '\0' || character.is_whitespace() {
            plain.push(' ');
        }
    }
    plain
}

/// Returns the text in `part`, which is what follows an escape character.
fn after_escape_code(part: &str) -> Option<&str> {
    let mut characters = part.chars();
    let (_code, text) = match characters.next()? {
        // A colour or a cursor movement, such as `ESC[31m`.
        '[' => characters
            .as_str()
            .split_once(|c| ('@'..='~').contains(&c))?,
        // A link, a window title or an image. It ends with a bell, or with the sequence `ESC\`.
        ']' | 'P' | 'X' | '^' | '_' => characters.as_str().split_once(BELL)?,
        // A character set, such as `ESC(B`.
        ' '..='/' => characters
            .as_str()
            .split_once(|c| ('0'..='~').contains(&c))?,
        _ => ("", characters.as_str()),
    };
    Some(text)
}
