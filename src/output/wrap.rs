//! Wraps long lines at a terminal. In a pipe, a line stays whole, because a script may read it.

use std::mem;

use super::style::Screen;
use super::tokens::without_tokens;
use super::width::width;

/// Breaks `text` into at least one line. The first line starts with `first_prefix`, and the others with
/// `prefix`. A word or a command that is too long for any line gets a line to itself.
pub fn wrap(text: &str, first_prefix: &str, prefix: &str, screen: Screen) -> Vec<String> {
    let Some(room) = screen.max_width().filter(|_| screen.is_terminal()) else {
        return vec![format!("{first_prefix}{text}")];
    };

    // Hiding a token afterwards would change the width.
    let text = without_tokens(text);
    let mut words = words_and_commands(&text).into_iter();
    let mut lines = Vec::new();
    let mut line = first_prefix.to_owned() + words.next().unwrap_or_default();

    for word in words {
        if width(&line) + 1 + width(word) <= room {
            line.push(' ');
        } else {
            lines.push(mem::replace(&mut line, prefix.to_owned()));
        }
        line += word;
    }
    lines.push(line);
    lines
}

/// Splits `text` at its spaces, but keeps each command whole so that it can be copied. A command is in
/// double quotes, or reaches from `, run:` to a semicolon outside its own quotes.
fn words_and_commands(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut start = 0;

    for (position, _) in text.match_indices(' ') {
        let word = &text[start..position];
        let is_open = |quote: char| word.matches(quote).count() % 2 == 1;
        let is_whole = if text[..start].ends_with(", run: ") {
            word.ends_with(';') && !is_open('\'')
        } else {
            !is_open('"') || !text[position..].contains('"')
        };

        if is_whole {
            words.push(word);
            start = position + 1;
        }
    }
    words.push(&text[start..]);
    words
}
