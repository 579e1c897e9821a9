//! Replaces or reports characters that are easily mistaken for plain ASCII: typographic quotes and
//! dashes, unusual spaces, and invisible characters.

use crate::text::printable::is_invisible;

const NO_BREAK_SPACE: char = '\u{a0}';

/// Maps a typographic character to its ASCII lookalike, and an invisible character to `None`. Any
/// other character is returned unchanged.
fn to_plain(character: char) -> Option<char> {
    match character {
        // These are Unicode's various hyphens, dashes and minus signs.
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe58}' | '\u{fe63}' | '\u{ff0d}' => Some('-'),
        '“' | '”' | '„' | '‟' | '«' | '»' | '＂' => Some('"'),
        '‘' | '’' | '‚' | '‛' | '‹' | '›' | '＇' => Some('\''),
        _ if character.is_whitespace() && !character.is_control() => Some(' '),
        _ if is_invisible(character) => None,
        _ => Some(character),
    }
}

/// Replaces typographic characters with their ASCII counterparts, and removes invisible characters.
pub fn plain(text: &str) -> String {
    text.chars().filter_map(to_plain).collect()
}

/// Removes whitespace and invisible characters from both ends of `text`.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|character: char| character.is_whitespace() || is_invisible(character))
}

/// Trims `text` and strips one pair of surrounding quotes. Such quotes end up in a value when it
/// comes from `docker run --env-file`, for example.
pub fn unquote(text: &str) -> &str {
    let text = trim(text);
    match split_quoted(text) {
        Some((inner, "")) => inner,
        _ => text,
    }
}

/// If `text` starts with a quoted string, returns the trimmed content of that string and the text after
/// it. Typographic quotes count as the ASCII quotes that they resemble.
pub fn split_quoted(text: &str) -> Option<(&str, &str)> {
    let mut characters = text.chars();
    let quote = to_plain(characters.next()?)?;
    if quote != '"' && quote != '\'' {
        return None;
    }

    let (inner, rest) = characters
        .as_str()
        .split_once(|character| to_plain(character) == Some(quote))?;
    Some((trim(inner), rest))
}

/// Names the first character that [`plain`] would change, as in `a no-break space (U+00A0)`.
pub fn describe(text: &str) -> Option<String> {
    let character = text
        .chars()
        .find(|&character| to_plain(character) != Some(character))?;
    let code_point = format!("U+{:04X}", u32::from(character));

    Some(match to_plain(character) {
        Some(' ') if character == NO_BREAK_SPACE => format!("a no-break space ({code_point})"),
        Some(' ') => format!("an unusual space ({code_point})"),
        Some(ascii) => format!("{character} ({code_point}) instead of {ascii}"),
        None => format!("an invisible character ({code_point})"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_are_removed_only_around_the_whole_text() {
        for (text, inner) in [
            ("\"a\"", "a"),
            (" “ a ” ", "a"),
            ("„a“", "a"),
            ("'it's'", "'it's'"),
            ("\"a\" b", "\"a\" b"),
            ("\"a'", "\"a'"),
            ("\"", "\""),
            ("\"\"", ""),
            ("\u{feff}a\u{200b}\r\n", "a"),
        ] {
            assert_eq!(unquote(text), inner, "{text:?}");
        }
    }
}
