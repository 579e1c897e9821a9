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

/// The strings to mask for the assignments in a command's `args`. `environment` looks up a variable.
pub fn assigned_in(args: &[String], environment: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let mut secrets = Vec::new();

    for (position, arg) in args.iter().enumerate() {
        for (index, _) in arg.match_indices('=') {
            let before = &arg[..index];
            let after = &arg[index + 1..];

            // The argument may be a shell command, as in `sh -c TEXT`. After a stray space, the shell
            // takes the secret for a program, and names it in an error.
            let word = first_word(after.trim_start_matches([' ', '\t']));
            let expanded = referenced_variable(&word).and_then(&environment);
            let mut values = Vec::from_iter(expanded.as_deref());
            values.push(&word);

            // The argument may also be a single assignment, as for env(1), which no shell has split.
            let is_first_word = !before.contains(char::is_whitespace);
            if is_first_word && after.is_empty() {
                values.extend(args.get(position + 1).map(String::as_str));
            } else if is_first_word {
                values.push(after);
            }

            let name = before.rsplit(is_outside_name).next().unwrap_or_default();
            for value in values {
                secrets.extend(of_variable(name, value));
            }
        }
    }
    secrets
}

/// The name in a `word` such as `$NAME` or `${NAME:?}`.
fn referenced_variable(word: &str) -> Option<&str> {
    let reference = word.strip_prefix('$')?.trim_start_matches('{');
    reference.split(is_outside_name).next()
}

fn is_outside_name(character: char) -> bool {
    !character.is_ascii_alphanumeric() && character != '_'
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
