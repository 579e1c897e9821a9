//! Finds the quoted strings in text of unknown syntax, such as JSON, a shell's trace or a sentence.

/// How bash and dash write an apostrophe inside single quotes.
pub(super) const APOSTROPHES: [&str; 2] = [r"'\''", r#"'"'"'"#];

/// A quoted string, as offsets into the text around it.
#[derive(Clone, Copy)]
pub(super) struct Quoted {
    pub quote: char,
    pub opens_at: usize,
    pub first_word_end: usize,
    pub closes_at: usize,
}

/// The quoted strings of a text. Each kind of quote has its own list, because the kinds can nest.
pub(super) struct Quotes([Vec<Quoted>; 3]);

impl Quotes {
    pub fn of(text: &str) -> Quotes {
        Quotes(['"', '\'', '`'].map(|quote| quoted_strings(text, quote)))
    }

    /// The innermost string that contains `position`.
    pub fn around(&self, position: usize) -> Option<Quoted> {
        let candidates = self.0.iter().filter_map(|strings| {
            let index = strings.partition_point(|string| string.closes_at < position);
            strings
                .get(index)
                .filter(|string| string.opens_at < position)
        });
        candidates.max_by_key(|string| string.opens_at).copied()
    }

    /// Returns `end`, or the closing quote of the string around `position` if that comes first.
    pub fn limit(&self, position: usize, end: usize) -> usize {
        self.around(position)
            .map_or(end, |string| string.closes_at.min(end))
    }
}

/// A quote only counts at the edge of a word. Elsewhere it is an apostrophe, or part of a password.
fn quoted_strings(text: &str, quote: char) -> Vec<Quoted> {
    let mut strings = Vec::new();
    let mut opening = None;
    let mut position = 0;

    while let Some(distance) = find_unescaped(&text[position..], quote) {
        let index = position + distance;
        position = index + 1;

        match opening {
            None if !text[..index].ends_with(char::is_alphanumeric) => opening = Some(index),
            Some(opens_at) if closes_string(text, index, quote) => {
                let first_space = text[opens_at..index].find(char::is_whitespace);
                strings.push(Quoted {
                    quote,
                    opens_at,
                    first_word_end: first_space.map_or(index, |length| opens_at + length),
                    closes_at: index,
                });
                opening = None;
            }
            _ => {}
        }
    }
    strings
}

/// Whether the `quote` at `index` closes the string that it is in.
fn closes_string(text: &str, index: usize, quote: char) -> bool {
    let after = &text[index + 1..];

    let opens_value = text[..index].ends_with('=') && starts_with_value(after, quote);
    can_follow_string(after) && !after.starts_with(quote) && !opens_value
}

/// Whether `text`, which follows `=` and a `quote`, is a value up to the next quote. Python doesn't escape
/// the inner quotes of `Command 'db --password='>abc' shop'`, and a password can start with any punctuation.
fn starts_with_value(text: &str, quote: char) -> bool {
    let Some(end) = find_unescaped(text, quote) else {
        return false;
    };
    let value = &text[..end];
    let after_value = &text[end + 1..];

    // In `grep 'TOKEN=' .env | tr -d ' '` and in `["TOKEN=","."]`, the quotes belong to separate strings.
    let is_between_strings = value.trim() != value || matches!(value, "," | ":");
    !is_between_strings
        && (can_follow_string(after_value) || after_value.starts_with(['|', '&', ';']))
}

/// Whether `text` looks like what comes after a closing quote: any closing punctuation, and then a
/// separator. In `'?token='"abc"`, the word goes on instead.
pub(super) fn can_follow_string(text: &str) -> bool {
    const LOOKAHEAD: usize = 8;

    let next = text
        .chars()
        .take(LOOKAHEAD)
        .find(|&c| !".;)]}/\"'".contains(c));
    next.is_none_or(|c| c.is_whitespace() || ",:<>".contains(c))
}

/// Finds the first `quote` that isn't escaped, either by a backslash or as one of the [`APOSTROPHES`].
pub(super) fn find_unescaped(text: &str, quote: char) -> Option<usize> {
    let mut position = 0;
    loop {
        position += text[position..].find([quote, '\\', '\''])?;
        let rest = &text[position..];

        if let Some(apostrophe) = APOSTROPHES.iter().find(|form| rest.starts_with(**form)) {
            position += apostrophe.len();
        } else if rest.starts_with(quote) {
            return Some(position);
        } else if rest.starts_with('\\') {
            position = text.ceil_char_boundary(position + 2);
        } else {
            position += 1;
        }
    }
}
