//! The little that tasklock knows about shell syntax.

use std::path::Path;
use std::{iter, mem};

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

/// Whether `text` certainly has the operator `&>`, which bash reads as a redirection, but dash as `&` and `>`.
pub fn has_ampersand_redirection(text: &str) -> bool {
    let operators = certain_operators(text, Substitutions::Split);
    operators.replace("&&", " ").contains("&>")
}

/// Whether `text` certainly starts a command with `&`, and has no word that could take care of it.
pub fn abandons_background_command(text: &str) -> bool {
    const CARETAKERS: [&str; 5] = ["wait", "kill", "pkill", "killall", "setsid"];
    const OTHER_OPERATORS: [&str; 6] = ["&&", ">&", "<&", "|&", ";&", "&>"];

    // Such a word also counts in quotes, as in `trap 'kill 0' EXIT`.
    let mut words = text.split(|c: char| c.is_whitespace() || ";&|<>()`'\"\\".contains(c));
    let has_caretaker = words.any(|word| {
        CARETAKERS
            .iter()
            .any(|name| Path::new(word).ends_with(name))
    });
    if has_caretaker || text.contains("$!") || text.contains("${!}") {
        return false;
    }

    // A command substitution waits until its background commands have closed their output.
    let mut operators = certain_operators(text, Substitutions::KeepWhole);
    for operator in OTHER_OPERATORS {
        operators = operators.replace(operator, " ");
    }
    operators.contains('&')
}

/// The runs of operators in `text`, separated by spaces, as far as its syntax can be followed. That
/// ends at `<<` too, because a here-document may be a script for another shell.
fn certain_operators(text: &str, substitutions: Substitutions) -> String {
    let mut runs = Vec::new();
    for token in tokens(text, substitutions) {
        match token {
            Token::Operators(run) if run.contains("<<") => break,
            Token::Operators(run) => runs.push(run),
            Token::Word(_) => {}
            Token::Unclear => break,
        }
    }
    runs.join(" ")
}

/// The words of all commands in `text`, without their quotes.
fn unquoted_words(text: &str) -> Vec<String> {
    let words = tokens(text, Substitutions::Split)
        .into_iter()
        .filter_map(|token| match token {
            Token::Word(word) if !word.is_empty() => Some(word),
            _ => None,
        });
    words.collect()
}

enum Token {
    /// A word without its quotes, which may be empty.
    Word(String),
    /// Operators that have nothing between them, as in `&&>`.
    Operators(String),
    /// Syntax with quoting rules of its own begins here, so the remaining tokens may be wrong.
    Unclear,
}

/// What to do with a command substitution that isn't in quotes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Substitutions {
    Split,
    KeepWhole,
}

/// Splits the shell command `text` into words and operators. Comments are left out, and nothing is expanded.
fn tokens(text: &str, substitutions: Substitutions) -> Vec<Token> {
    let is_operator = |character: &char| ";&|<>".contains(*character);
    let keeps_whole = substitutions == Substitutions::KeepWhole;

    let mut tokens = Vec::new();
    let mut word = String::new();
    // The characters that close the open quotes and expansions, innermost last. Quotes nest in `"$(echo "a b")"`.
    let mut closers = Vec::new();
    let mut characters = text.chars().peekable();

    while let Some(character) = characters.next() {
        match (character, closers.last()) {
            (_, Some(&closer)) if character == closer => closers.truncate(closers.len() - 1),
            (_, Some('\'')) => word.push(character),
            ('\\', _) => word.extend(characters.next().filter(|&next| next != '\n')),

            // Shells disagree about quotes in `${…}` and about `$'…'`, and `$[…]` and `=~` have their own
            // syntax. In a substitution, a comment can have a lone quote, and a `case` has a lone `)`.
            ('\'' | '"' | '`' | '(', Some('}')) | ('#', Some(')')) => tokens.push(Token::Unclear),
            ('$', None | Some(')')) if matches!(characters.peek(), Some('\'' | '[')) => {
                tokens.push(Token::Unclear)
            }
            ('~', None) if word == "=" => tokens.push(Token::Unclear),
            (' ', Some(')')) if word.ends_with("case") => tokens.push(Token::Unclear),

            ('\'' | '"', None | Some(')')) | ('`', Some('"')) => closers.push(character),
            ('$', _) if characters.next_if_eq(&'{').is_some() => {
                word.push(character);
                closers.push('}');
            }
            ('(', None) if characters.next_if_eq(&'(').is_some() => closers.extend([')', ')']),
            ('(', None) if keeps_whole && !word.is_empty() => closers.push(')'),
            ('`', None) if keeps_whole => closers.push(character),
            ('$', Some('"')) if characters.next_if_eq(&'(').is_some() => closers.push(')'),
            ('(', Some(')')) => closers.push(')'),
            ('#', None) if word.is_empty() => {
                while characters.next_if(|&next| next != '\n').is_some() {}
            }
            (_, None) if character.is_ascii_whitespace() || "()".contains(character) => {
                tokens.push(Token::Word(mem::take(&mut word)));
            }
            (_, None) if is_operator(&character) => {
                let mut run = String::from(character);
                run.extend(iter::from_fn(|| characters.next_if(is_operator)));
                tokens.push(Token::Word(mem::take(&mut word)));
                tokens.push(Token::Operators(run));
            }
            _ => word.push(character),
        }
    }

    tokens.push(Token::Word(word));
    tokens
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
