//! Finds the secrets that a job is given in variables, so that they can be masked wherever the job
//! prints them, as `set -x` does.

use super::redact::is_secret_name;

/// Masking a shorter value, such as `1` or `true`, would garble the rest of the output.
const MIN_LENGTH: usize = 6;

/// The strings to mask for the variable `name`, or none if it doesn't hold a secret.
pub fn of_variable(name: &str, value: &str) -> Vec<String> {
    // PWD is the working directory, unlike MYSQL_PWD.
    if name == "PWD" || !is_secret_name(name) {
        return Vec::new();
    }

    // Output is masked line by line, and a private key has several lines.
    let lines = value.lines().map(str::trim);
    let mut secrets = Vec::new();
    for line in lines.filter(|line| line.len() >= MIN_LENGTH) {
        secrets.push(line.to_owned());

        // bash and zsh put a traced value in single quotes.
        if line.contains('\'') {
            secrets.push(line.replace('\'', r"'\''"));
        }
    }
    secrets
}

/// The strings to mask for the assignments in the shell command `text`.
pub fn assigned_in(text: &str) -> Vec<String> {
    let mut secrets = Vec::new();
    for (index, _) in text.match_indices('=') {
        let is_name_character = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let name = text[..index].rsplit(|c| !is_name_character(c)).next();

        // After a stray space, the shell takes the secret for a program, and names it in an error.
        let value = first_word(text[index + 1..].trim_start_matches([' ', '\t']));
        secrets.extend(of_variable(name.unwrap_or_default(), &value));
    }
    secrets
}

/// The first word of `text`, with its quotes and backslashes removed as by a shell. Nothing is expanded.
fn first_word(text: &str) -> String {
    let mut word = String::new();
    let mut quote = None;
    let mut characters = text.chars().peekable();

    while let Some(character) = characters.next() {
        match (character, quote) {
            (_, Some(open)) if character == open => quote = None,
            ('\'' | '"', None) => quote = Some(character),
            ('\\', None) => word.extend(characters.next()),
            ('\\', Some('"')) => word.push(
                characters
                    .next_if(|&next| "$`\"\\".contains(next))
                    .unwrap_or('\\'),
            ),
            (_, None) if character.is_whitespace() || ";&|<>()".contains(character) => break,
            _ => word.push(character),
        }
    }
    word
}
