//! The completions offer every option, and complete the command that tasklock runs.

use std::fs;
use std::os::unix::fs::symlink;

use tasklock::cli::topics::{ALIASES, SUBCOMMANDS};

use super::{Words, file, options, text};
use crate::support::rights::needs;
use crate::support::{Cmd, PATIENCE, Scratch, TASKLOCK, some_within};

/// What is typed, and what a TAB makes of it. `fruit` completes to words of its own.
const TYPED: [(&str, &str); 17] = [
    ("tasklock stop back", "tasklock stop backup "),
    ("tasklock stats --sort f", "tasklock stats --sort failures "),
    ("tasklock run --foreg", "tasklock run --foreground "),
    (
        "tasklock run --name x fruit che",
        "tasklock run --name x fruit cherry ",
    ),
    ("tasklock --on-lost c", "tasklock --on-lost continue "),
    ("tasklock --on-lost=c", "tasklock --on-lost=continue "),
    ("tasklock statu", "tasklock status "),
    ("tasklock unlock --fo", "tasklock unlock --force "),
    (
        "tasklock list --format p",
        "tasklock list --format prometheus ",
    ),
    ("tasklock status back", "tasklock status backup "),
    ("tasklock completions f", "tasklock completions fish "),
    (
        "tasklock --name x -- fruit che",
        "tasklock --name x -- fruit cherry ",
    ),
    (
        "tasklock --name x fruit che",
        "tasklock --name x fruit cherry ",
    ),
    (
        "tasklock -vE 3 --name=a:b -- fruit --app",
        "tasklock -vE 3 --name=a:b -- fruit --apple ",
    ),
    (
        "tasklock -u redis://h:1/2 --name x fruit b",
        "tasklock -u redis://h:1/2 --name x fruit banana ",
    ),
    (
        "tasklock --name x -- zz-fru",
        "tasklock --name x -- zz-fruit-stand ",
    ),
    ("tasklock zz-fru", "tasklock zz-fruit-stand "),
];

const BASH: &str = "
. /usr/share/bash-completion/bash_completion
. $COMPLETIONS/tasklock.bash
fruit() { COMPREPLY=($(compgen -W '--apple banana cherry' -- \"${COMP_WORDS[COMP_CWORD]}\")); }
complete -F fruit fruit
options() { COMP_WORDS=(\"$@\") COMP_CWORD=$(($# - 1)); _tasklock; printf '%s\\n' \"${COMPREPLY[@]}\"; }
show() { printf '[%s]\\n' \"$READLINE_LINE\" >line; }
[[ $- != *i* ]] || bind -x '\"\\C-x\\C-p\": show'
";

const ZSH: &str = "
fpath=($COMPLETIONS $fpath)
autoload -U compinit; compinit -u -D
fruit() { _arguments '--apple' '*:kind:(banana cherry)' }; compdef fruit fruit
options() {
  _arguments() { print -rl -- ${${(M)@:#\\*-*}%%[+=[]*} }
  words=(\"$@\") CURRENT=$#; _tasklock | sed 's/^.//'
}
show() { print -r -- \"[$BUFFER]\" >line }
zle -N show; bindkey -e; bindkey '^X^P' show; bindkey '^I' complete-word
";

const FISH: &str = "
source $COMPLETIONS/tasklock.fish
complete -c fruit -f -a 'banana cherry'; complete -c fruit -l apple
function options; complete -C \"$argv\" | string replace -r '\\t.*' ''; end
";

/// A directory with the setup of a shell, `tasklock`, and a program to complete.
fn site(setup: &str) -> Scratch {
    let scratch = Scratch::new();
    scratch.write("setup", setup);
    symlink(TASKLOCK, scratch.file("tasklock")).unwrap();
    for program in ["fruit", "zz-fruit-stand"] {
        scratch.program(program, "#!/bin/sh\n");
    }
    scratch.write("backup.tasklock", "{\"name\":\"backup\",\"skips\":1}\n");
    scratch
}

fn shell(site: &Scratch, words: &[&str]) -> Cmd {
    let here = site.path().display();
    let path = std::env::var("PATH").unwrap();
    Cmd::new(words[0])
        .args(&words[1..])
        .directory(site.path())
        .env("PATH", format!("{here}:{path}"))
        .env("TASKLOCK_URL", format!("local:{here}"))
        .env("COMPLETIONS", file("completions"))
        .env("TERM", "dumb")
}

#[test]
fn the_binary_contains_the_files_of_the_packages() {
    for (words, path) in [
        ("completions bash", "completions/tasklock.bash"),
        ("completions zsh", "completions/_tasklock"),
        ("completions fish", "completions/tasklock.fish"),
        ("man", "man/tasklock.1"),
    ] {
        let run = Cmd::tasklock()
            .args(words.split(' '))
            .env("TASKLOCK_URL", "wrong://");
        let run = run.env("TASKLOCK_CONFIG", "/no/such/file").run();
        run.expect_code(0)
            .expect_silent()
            .expect_exact_stdout(&text(path));
    }
}

#[test]
fn each_shell_offers_every_option() {
    needs!(LinuxHost);
    let names = || [""].into_iter().chain(SUBCOMMANDS.map(|(name, ..)| name));
    for (setup, command) in [(BASH, "bash"), (ZSH, "zsh"), (FISH, "fish")] {
        let lines: Vec<_> = names().map(|name| format!("tasklock {name} -")).collect();
        for (name, offered) in names().zip(complete(setup, command, &lines)) {
            let offered: Words = offered
                .into_iter()
                .filter(|it| it.starts_with('-'))
                .collect();
            assert_eq!(offered, options(name), "{command}: tasklock {name}");
        }
    }
}

#[test]
fn fish_completes_options_and_the_command() {
    let lines = TYPED.map(|(line, _)| format!("'{line}'"));
    for ((line, expected), offered) in TYPED.iter().zip(complete(FISH, "fish", &lines)) {
        let word = expected.trim_end().rsplit(' ').next().unwrap();
        assert!(offered.contains(word), "{line:?}: {offered:?}");
    }
    let lines = ["'tasklock '", "'tasklock --name x '"].map(str::to_owned);
    let mut subcommands = Words::from(SUBCOMMANDS.map(|(name, ..)| name.to_owned()));
    subcommands.extend(ALIASES.map(|(alias, _)| alias.to_owned()));
    assert_eq!(complete(FISH, "fish", &lines), [subcommands, options("")]);
}

/// What the function `options` of a shell says for each of these lines.
fn complete(setup: &str, command: &str, lines: &[String]) -> Vec<Words> {
    let each = lines
        .iter()
        .map(|line| format!("options {line}\necho END\n"));
    let script = format!(". ./setup\n{}", each.collect::<String>());
    let run = shell(&site(setup), &[command, "-c", &script]).run();
    let answers = run
        .stdout
        .trim_end()
        .split_terminator("END")
        .map(|answer| answer.lines());
    let answers = answers.map(|words| words.map(str::to_owned).filter(|it| !it.is_empty()));
    let answers: Vec<Words> = answers.map(Iterator::collect).collect();
    assert_eq!(answers.len(), lines.len(), "{run}");
    answers
}

#[test]
fn bash_completes_options_and_the_command() {
    needs!(LinuxHost);
    press_tab(
        &site(BASH),
        &["bash", "--norc", "--noprofile", "-i"],
        &TYPED,
    );
}

#[test]
fn bash_alone_completes_options_and_files() {
    let alone = BASH.replace(". /usr/share/bash-completion/bash_completion", "");
    let typed = [
        ("tasklock --on-lost c", "tasklock --on-lost continue "),
        (
            "tasklock --name x -- ./zz-fru",
            "tasklock --name x -- ./zz-fruit-stand ",
        ),
    ];
    press_tab(
        &site(&alone),
        &["bash", "--norc", "--noprofile", "-i"],
        &typed,
    );
}

#[test]
fn zsh_completes_options_and_the_command() {
    press_tab(&site(ZSH), &["zsh", "-f", "-i"], &TYPED);
}

/// Types each line at a terminal, presses TAB, and has the shell write down the result.
fn press_tab(site: &Scratch, words: &[&str], typed: &[(&str, &str)]) {
    let mut terminal = shell(site, words).on_terminal();
    let source = format!(". <(tasklock completions {})", words[0]);
    terminal.type_line(&format!(". ./setup && {source} && echo re''ady"));
    terminal.wait_for("ready");
    for (line, expected) in typed {
        // ^U removes the last line, ^X^P calls `show`.
        terminal.type_keys(&format!("\x15{line}\t\x18\x10"));
        let written = || Some(site.read("line")).filter(|text| text.ends_with("]\n"));
        let shown = some_within(PATIENCE, written);
        let shown = shown.unwrap_or_else(|| panic!("{line:?}:\n{}", terminal.screen()));
        assert_eq!(shown, format!("[{expected}]\n"));
        fs::remove_file(site.file("line")).unwrap();
    }
    // The second TAB lists the subcommands. If the list had all programs, the shell would ask first.
    terminal.type_keys("\x15tasklock \t\t");
    terminal.wait_for("refresh");
}
