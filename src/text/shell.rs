//! The little that tasklock knows about shell syntax.

use std::mem;

/// Keywords and built-in commands, which only a shell can run.
const SHELL_WORDS: [&str; 15] = [
    ".", "case", "cd", "eval", "exec", "export", "for", "if", "set", "source", "trap", "ulimit",
    "umask", "until", "while",
];

/// Whether `word` belongs to the shell's language, instead of naming a program.
pub fn is_shell_word(word: &str) -> bool {
    SHELL_WORDS.contains(&word)
}

/// Returns the first program in the shell command `text`, skipping assignments and `cd DIR &&`.
///
/// The result is shown to other users, so it must never be part of an argument or an assignment,
/// which may be a password. Quotes, backslashes and substitutions make it hard to tell where a word
/// ends, so this function returns `None` as soon as it meets one.
pub fn first_program(text: &str) -> Option<&str> {
    let remaining = after_preamble(text);
    let program = remaining.first()?.split([';', '|', '&']).next()?;
    let is_plain = !program.is_empty() && program.chars().all(is_path_character);
    (is_plain && !is_shell_word(program)).then_some(program)
}

/// Whether the shell command `text` runs nothing after its first program, so that its exit status is
/// that program's. An operator in quotes counts too, which errs on the side of `false`.
pub fn is_single_command(text: &str) -> bool {
    let command = after_preamble(text).join(" ");
    let without_redirections = command.replace(">&", "").replace("&>", "");
    !without_redirections
        .trim_end_matches(';')
        .contains([';', '|', '&'])
        && !text.trim().contains('\n')
}

/// The words of `text`, from the first that is neither an assignment nor part of `cd DIR &&`.
fn after_preamble(text: &str) -> Vec<&str> {
    let words = text.split([' ', '\t', '\n']);
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));

    let mut remaining = words.as_slice();
    loop {
        remaining = match remaining {
            ["cd", directory, "&&", rest @ ..] if is_plain_value(directory) => rest,
            [word, rest @ ..] if is_plain_assignment(word) => rest,
            _ => return remaining.to_vec(),
        };
    }
}

/// The lines of the shell command `text` that may contain a password. A shell may repeat them, as fish
/// does after any error. A lone program name is left out, so that its own messages stay readable.
pub fn lines_with_arguments(text: &str) -> Vec<String> {
    let lines = text.lines().map(|line| line.trim().to_owned());
    lines
        .filter(|line| line.contains([' ', '\t', '=']))
        .collect()
}

/// Whether the shell command `text` assigns variables, and certainly runs no program.
pub fn only_assigns_variables(text: &str) -> bool {
    if text.contains("$(") || text.contains('`') {
        return false;
    }

    // After an unquoted `&`, a URL's parameter becomes a word of its own. `api-version=2` is no valid
    // assignment, but it is no program either.
    let is_name_character = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    let is_assignment = |word: &String| word.trim_start_matches(is_name_character).starts_with('=');

    let mut words = unquoted_words(text);
    words.retain(|word| word != "export");
    !words.is_empty() && words.iter().all(is_assignment)
}

/// The words of all commands in `text`, without their quotes. Operators and comments are left out, and
/// nothing is expanded.
fn unquoted_words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    let mut characters = text.chars();

    while let Some(character) = characters.next() {
        match (character, quote) {
            (_, Some(open)) if character == open => quote = None,
            ('\'' | '"', None) => quote = Some(character),
            ('\\', None | Some('"')) => word.extend(characters.next().filter(|&next| next != '\n')),
            ('#', None) if word.is_empty() => {
                let (_comment, rest) = characters.as_str().split_once('\n').unwrap_or_default();
                characters = rest.chars();
            }
            (_, None) if character.is_ascii_whitespace() || ";&|<>()".contains(character) => {
                words.push(mem::take(&mut word));
            }
            _ => word.push(character),
        }
    }

    words.push(word);
    words.retain(|word| !word.is_empty());
    words
}

fn is_plain_assignment(word: &str) -> bool {
    let Some((name, value)) = word.split_once('=') else {
        return false;
    };

    let is_name = name.starts_with(|c: char| !c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');

    // An empty value may be a stray space, which would make the real value look like the program.
    is_name && !value.is_empty() && is_plain_value(value)
}

/// Whether `value` certainly ends at the next space, as `$PATH:/opt/bin` does.
fn is_plain_value(value: &str) -> bool {
    value
        .chars()
        .all(|c| is_path_character(c) || "$:,=@".contains(c))
}

fn is_path_character(c: char) -> bool {
    c.is_alphanumeric() || "/._-+~".contains(c)
}
