//! The documented options, exit codes and environment variables are those that the program has.

use std::collections::BTreeSet;

use strum::IntoEnumIterator;
use tasklock::cli::environment::SET_FOR_COMMAND;
use tasklock::cli::exit_codes::EXIT_CODES;
use tasklock::exit::Code;

use super::{documents, options_in_help, run_and_subcommands, text};
use crate::support::{Host, LockFiles};

/// The file that lists the options of other programs that the documents mention, one per line.
const FOREIGN_OPTIONS: &str = "tests/it/docs/foreign-options.txt";

#[test]
fn the_documents_name_no_option_that_does_not_exist() {
    let mut known: BTreeSet<String> = run_and_subcommands().flat_map(options_in_help).collect();
    known.extend(["--help", "--version"].map(str::to_owned));
    let foreign = text(FOREIGN_OPTIONS);
    known.extend(foreign.lines().map(str::to_owned));

    let mut unknown = BTreeSet::new();
    for path in documents() {
        for option in long_options_in(&text(&path)) {
            if !known.contains(option) {
                unknown.insert(format!("{path}: {option}"));
            }
        }
    }
    assert!(
        unknown.is_empty(),
        "add options of other programs to {FOREIGN_OPTIONS}: {unknown:#?}"
    );
}

/// The words in `text` that look like long options. Prefixes, such as `--tls-*`, are left out, and so
/// are the anchors of links, such as `#--keep-dur`.
fn long_options_in(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_lowercase() && c != '-' && c != '#')
        .filter(|word| word.starts_with("--") && !word.ends_with('-'))
}

/// `Code` has tasklock's own exit codes, and the manual's table is generated from `EXIT_CODES`.
#[test]
fn every_exit_code_is_documented() {
    let documented = EXIT_CODES.map(|(code, _)| code);

    assert_eq!(Vec::from_iter(Code::iter()), documented);
}

/// The manual's table of these environment variables is generated from `SET_FOR_COMMAND`.
#[test]
fn the_environment_variables_that_a_command_gets_are_documented() {
    let host = Host::new(LockFiles);

    // Some environment variables are only set with these options.
    let run = host
        .tasklock("--name job --slots 2 --notify true")
        .url(&host.url)
        .arg("env")
        .run();

    // `TASKLOCK_URL` comes from the test's host.
    let received: BTreeSet<String> = run
        .expect_code(0)
        .stdout
        .lines()
        .filter_map(|line| Some(line.split_once('=')?.0.to_owned()))
        .filter(|name| name.contains("TASKLOCK_") && name != "TASKLOCK_URL")
        .collect();
    let documented = SET_FOR_COMMAND.map(|(name, _)| name.to_owned());
    assert_eq!(received, BTreeSet::from(documented));
}
