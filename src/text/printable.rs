//! Makes untrusted text safe to put into a message.
//!
//! Names, reasons and error replies come from other users, hosts and programs. They must not be able
//! to control the reader's terminal, forge a log line, or flood the output.

use std::fmt;
use std::path::Path;

use unicode_segmentation::UnicodeSegmentation;
use unicode_width::UnicodeWidthStr;

use super::secrets::redact::hide_secrets;

/// Whether `c` can be printed as it is. This rules out control characters, line separators, and
/// invisible characters such as those that reverse the text direction.
pub fn is_printable(c: char) -> bool {
    // Joiners and variation selectors are invisible, but emoji and some scripts depend on them.
    let is_modifier = matches!(c, '\u{200c}' | '\u{200d}' | '\u{fe00}'..='\u{fe0f}');
    let is_line_separator = matches!(c, '\u{2028}' | '\u{2029}');
    !c.is_control() && !is_line_separator && (!is_invisible(c) || is_modifier)
}

/// Whether `c` is a Unicode formatting character that has no width of its own.
pub fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{ad}'
            | '\u{34f}'
            | '\u{61c}'
            | '\u{180e}'
            | '\u{200b}'..='\u{200f}'
            | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | '\u{fe00}'..='\u{fe0f}'
            | '\u{feff}'
    )
}

/// Replaces unprintable characters with escape sequences such as `\n`. Long text is truncated,
/// because a stored value could be megabytes long.
pub fn escape(text: &str) -> String {
    // This is Linux's `PATH_MAX`, so a valid path is never truncated.
    const MAX_BYTES: usize = 4096;

    let (kept, dropped) = text.split_at(text.floor_char_boundary(MAX_BYTES));
    let mut escaped = escape_with(kept, |c| c.escape_default().to_string());
    if !dropped.is_empty() {
        escaped.push('…');
    }
    escaped
}

/// Replaces each unprintable character with whatever `escape_char` returns for it.
pub fn escape_with(text: &str, escape_char: fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_printable(c) {
            escaped.push(c);
        } else {
            escaped += &escape_char(c);
        }
    }
    escaped
}

/// How many terminal columns `text` takes up. East Asian characters and emoji take two columns each.
///
/// Text is always measured and cut by *grapheme*, which is what a reader sees as one character. The
/// widths of a grapheme's code points don't add up to its own: `⬆️` has two columns, but consists of
/// an arrow with one column and a modifier with none.
pub fn width(text: &str) -> usize {
    // Most cells of a large table are ASCII, which doesn't need the slower segmentation.
    if text.is_ascii() {
        return text.len();
    }
    text.graphemes(true).map(UnicodeWidthStr::width).sum()
}

/// Shortens `text` to at most `columns` terminal columns. Shortened text ends with `ellipsis`, which
/// must be one column wide. The ellipsis is added even if `columns` is zero.
pub fn truncate(text: &str, columns: usize, ellipsis: char) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }

    let mut truncated = String::new();
    let mut used_columns = 0;
    for grapheme in text.graphemes(true) {
        used_columns += width(grapheme);

        // Keep the last column free for the ellipsis.
        if used_columns >= columns {
            break;
        }
        truncated += grapheme;
    }
    truncated.push(ellipsis);
    truncated
}

/// Shortens `text` to the maximum length that we store in a lock's records.
pub fn shorten_for_record(text: &str) -> String {
    const MAX_CHARS: usize = 200;

    let mut chars = 0;
    let fits = |grapheme: &&str| {
        chars += grapheme.chars().count();
        chars <= MAX_CHARS
    };
    text.graphemes(true).take_while(fits).collect()
}

/// Formats an invalid value from the user for an error message. The result is escaped, shortened,
/// and cut off before anything that looks like a secret.
pub fn user_value(value: &str) -> String {
    // This leaves 100 columns for the value, and one for the ellipsis.
    const MAX_COLUMNS: usize = 101;
    truncate(&hide_secrets(&escape(value)), MAX_COLUMNS, '…')
}

/// Formats a path for a message. An existing path is shown in full, so that it can be copied. Any
/// other path is shortened, because it may really be a secret that was pasted in the wrong place.
pub fn path(path: &Path) -> String {
    let text = path.to_string_lossy();
    if path.symlink_metadata().is_ok() {
        hide_secrets(&escape(&text))
    } else {
        user_value(&text)
    }
}

/// What to tell someone whose path starts with `~/`. We don't expand it, because under sudo(8) it could
/// mean either user's home directory.
pub const TILDE_ADVICE: &str = "~ is not expanded here, so write the full path";

/// Returns a clause with [`TILDE_ADVICE`] if `path` leads through a missing directory named `~`, and
/// otherwise an empty string. The `~` needn't come first, because the path may have been made absolute.
pub fn tilde_hint(path: &Path) -> String {
    let is_missing_tilde = |part: &Path| part.ends_with("~") && part.symlink_metadata().is_err();
    if path.ancestors().any(is_missing_tilde) {
        format!("; {TILDE_ADVICE}")
    } else {
        String::new()
    }
}

/// Formats an I/O error so that it fits in the middle of a sentence. The result is lowercase and
/// has no error number, as in `no such file or directory`.
pub fn io_error(error: &impl fmt::Display) -> String {
    // The standard library provides the description only as part of the formatted message.
    let text = error.to_string();
    let description = text.split(" (os error").next().unwrap_or_default();

    let mut chars = description.chars();
    match chars.next() {
        Some(first) => first.to_lowercase().chain(chars).collect(),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        for (columns, text) in [(8, "深夜備份"), (7, "深夜備…"), (6, "深夜…"), (1, "…")]
        {
            assert_eq!(truncate("深夜備份", columns, '…'), text);
        }
        for (columns, text) in [(7, "⬆️🇩🇪👩‍🔬e\u{301}"), (6, "⬆️🇩🇪…"), (4, "⬆️…"), (2, "…")]
        {
            assert_eq!(truncate("⬆️🇩🇪👩‍🔬e\u{301}", columns, '…'), text);
        }

        let start = "x".repeat(199);
        assert_eq!(shorten_for_record(&format!("{start}🇩🇪")), start);
    }
}
