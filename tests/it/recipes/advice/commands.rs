//! Finds the commands for Redis in the manual.

use redis::Value;

use self::RedisCommand::{Prompt, Shell};
use crate::docs::{documents, text};
use crate::support::redis::Server;

/// Documents about how tasklock works, which advise nothing.
const INTERNAL: [&str; 5] = [
    "CONTRIBUTING.md",
    "CHANGELOG.md",
    "docs/comparison.md",
    "docs/design.md",
    "docs/formats.md",
];

#[derive(Debug)]
pub(super) enum RedisCommand {
    /// A shell command that calls `redis-cli`.
    Shell(String),
    /// A command to type at the prompt of `redis-cli`.
    Prompt(String),
}

impl RedisCommand {
    /// Parses a line, and fills in the placeholder `NAME`, which stands for a lock or a user.
    pub(super) fn parse(line: &str) -> RedisCommand {
        let line = line
            .replace("task_lock:NAME", "task_lock:backup")
            .replace("NAME", "tasklock");
        if line.contains("redis-cli") {
            Shell(line)
        } else {
            Prompt(line)
        }
    }

    pub(super) fn text(&self) -> &str {
        let (Shell(text) | Prompt(text)) = self;
        text
    }

    /// The password in the ACL rule `>PASSWORD`.
    pub(super) fn added_password(&self) -> Option<&str> {
        self.args_with_prefix('>').next()
    }

    /// The passwords in ACL rules of the form `<PASSWORD`.
    pub(super) fn removed_passwords(&self) -> impl Iterator<Item = &str> {
        self.args_with_prefix('<')
    }

    fn args_with_prefix(&self, prefix: char) -> impl Iterator<Item = &str> {
        let args = self.text().split([' ', '\'']);
        args.filter_map(move |arg| arg.strip_prefix(prefix).filter(|rest| !rest.is_empty()))
    }
}

/// The commands under one heading.
pub(super) struct Procedure {
    pub(super) place: String,
    pub(super) commands: Vec<RedisCommand>,
}

impl Procedure {
    pub(super) fn mentions(&self, fragment: &str) -> bool {
        self.commands
            .iter()
            .any(|command| command.text().contains(fragment))
    }
}

pub(super) fn procedures_in_the_manual() -> Vec<Procedure> {
    let server = Server::start();

    let mut procedures = Vec::new();
    for document in documents() {
        if INTERNAL.contains(&document.as_str()) {
            continue;
        }

        let markdown = text(&document);
        let found = commands_by_heading(&markdown, &server);
        for section in found.chunk_by(|(heading, _), (next, _)| heading == next) {
            let (heading, _) = section[0];
            let commands = section.iter().map(|(_, line)| RedisCommand::parse(line));
            procedures.push(Procedure {
                place: format!("{document}: {heading}"),
                commands: commands.collect(),
            });
        }
    }
    procedures
}

/// The heading and the text of each command in a code block or in inline code.
fn commands_by_heading<'a>(markdown: &'a str, server: &Server) -> Vec<(&'a str, &'a str)> {
    let mut found = Vec::new();
    let mut heading = "";
    let mut block_language = None;

    for line in markdown.lines() {
        if let Some(language) = line.strip_prefix("```") {
            block_language = block_language.is_none().then_some(language);
        } else if let Some(language) = block_language {
            if language == "redis" || calls_redis_cli(line) {
                found.push((heading, line));
            }
        } else if line.starts_with('#') {
            heading = line;
        } else {
            for inline_code in line.split('`').skip(1).step_by(2) {
                if is_redis_command(inline_code, server) || calls_redis_cli(inline_code) {
                    found.push((heading, inline_code));
                }
            }
        }
    }
    found
}

/// Whether `code` is a command that `server` knows, with arguments.
fn is_redis_command(code: &str, server: &Server) -> bool {
    let Some((name, _)) = code.split_once(' ') else {
        return false;
    };

    // In the manual, `SET NX` names a kind of lock, and `COPY` belongs in a Dockerfile.
    if code == "SET NX" || name == "COPY" || !name.chars().all(|c| c.is_ascii_uppercase()) {
        return false;
    }

    // Only a Sentinel knows the command `SENTINEL`.
    name == "SENTINEL"
        || server.command(&["COMMAND", "INFO", name]) != Value::Array(vec![Value::Nil])
}

fn calls_redis_cli(line: &str) -> bool {
    let is_call = line
        .trim_start()
        .trim_start_matches("while ")
        .starts_with("redis-cli ");
    assert!(
        is_call || !line.contains("redis-cli "),
        "to have it tested, put redis-cli on a line of its own: {line}"
    );
    is_call
}
