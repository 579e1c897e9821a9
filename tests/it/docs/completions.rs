//! The completions offer every option, and complete the command that tasklock runs.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::{env, fs};

use rstest::rstest;
use tasklock::cli::topics::{ALIASES, SUBCOMMANDS};

use super::{file, options_in_help, run_and_subcommands, text};
use crate::support::rights::{needs, needs_tools};
use crate::support::tools::expect_declared_in;
use crate::support::{Cmd, Host, LockFiles, PATIENCE, TASKLOCK, some_within};

/// What is typed, and what a TAB makes of it. `fruit` is a program with completions of its own.
const TYPED_AND_COMPLETED: [(&str, &str); 17] = [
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

// Each setup script loads the completions for tasklock and `fruit`, and defines the function `options`,
// which prints the candidates for its arguments. In bash and zsh, Ctrl-X Ctrl-P writes the line that
// is being edited to the file `line`.
const BASH_SETUP: &str = "
. /usr/share/bash-completion/bash_completion
. \"$COMPLETIONS/tasklock.bash\"
fruit() { COMPREPLY=($(compgen -W '--apple banana cherry' -- \"${COMP_WORDS[COMP_CWORD]}\")); }
complete -F fruit fruit
options() { COMP_WORDS=(\"$@\") COMP_CWORD=$(($# - 1)); _tasklock; printf '%s\\n' \"${COMPREPLY[@]}\"; }
show() { printf '[%s]\\n' \"$READLINE_LINE\" >line; }
[[ $- != *i* ]] || bind -x '\"\\C-x\\C-p\": show'
";

const ZSH_SETUP: &str = "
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

const FISH_SETUP: &str = "
source $COMPLETIONS/tasklock.fish
complete -c fruit -f -a 'banana cherry'; complete -c fruit -l apple
function options; complete -C \"$argv\" | string replace -r '\\t.*' ''; end
";

#[rstest]
#[case::bash("completions bash", "completions/tasklock.bash")]
#[case::zsh("completions zsh", "completions/_tasklock")]
#[case::fish("completions fish", "completions/tasklock.fish")]
#[case::man("man", "man/tasklock.1")]
fn the_binary_prints_the_packaged_file_despite_broken_settings(
    #[case] args: &str,
    #[case] path: &str,
) {
    let host = Host::with_url("wrong://");

    let run = host
        .tasklock(args)
        .env("TASKLOCK_CONFIG", "/no/such/file")
        .run();

    run.expect_code(0)
        .expect_silent()
        .expect_exact_stdout(&text(path));
}

#[rstest]
#[case::bash("bash", BASH_SETUP)]
#[case::zsh("zsh", ZSH_SETUP)]
#[case::fish("fish", FISH_SETUP)]
#[ignore = "slow"]
fn a_dash_completes_to_every_option_in_the_help(#[case] shell: &str, #[case] setup: &str) {
    needs!(LinuxHost);
    needs_tools!(shell);
    if shell == "bash" {
        needs_tools!("/usr/share/bash-completion/bash_completion");
    }
    let lines = Vec::from_iter(run_and_subcommands().map(|name| format!("tasklock {name} -")));

    let candidates = candidates_for_each(shell, setup, &lines);

    for (name, mut offered) in run_and_subcommands().zip(candidates) {
        offered.retain(|candidate| candidate.starts_with('-'));
        assert_eq!(offered, options_in_help(name), "tasklock {name}");
    }
}

/// `TYPED_AND_COMPLETED` pairs a partial command line with what TAB should make of it, both for
/// tasklock's own arguments and for the command that it runs.
#[test]
#[ignore = "slow"]
fn fish_completes_options_and_the_command() {
    needs_tools!("fish");
    let lines = TYPED_AND_COMPLETED.map(|(typed, _)| format!("'{typed}'"));

    let candidates = candidates_for_each("fish", FISH_SETUP, &lines);

    for ((typed, completed), offered) in TYPED_AND_COMPLETED.iter().zip(candidates) {
        let last_word = completed.trim_end().rsplit(' ').next().unwrap();
        assert!(offered.contains(last_word), "{typed:?}: {offered:?}");
    }
}

#[test]
fn fish_offers_subcommands_at_first_and_options_after_a_name() {
    needs_tools!("fish");
    let lines = ["'tasklock '", "'tasklock --name x '"].map(str::to_owned);

    let candidates = candidates_for_each("fish", FISH_SETUP, &lines);

    let mut subcommands = BTreeSet::from(SUBCOMMANDS.map(|(name, ..)| name.to_owned()));
    subcommands.extend(ALIASES.map(|(alias, _)| alias.to_owned()));
    let run_options = options_in_help("");
    assert_eq!(candidates, [subcommands, run_options]);
}

/// Types each partial command line at a terminal, presses TAB, and compares the result. The cases
/// cover tasklock's own arguments and the command that it runs.
#[test]
#[ignore = "slow"]
fn bash_completes_options_and_the_command() {
    needs!(LinuxHost);
    needs_tools!("/usr/share/bash-completion/bash_completion");
    expect_tab_completes(
        &["bash", "--norc", "--noprofile", "-i"],
        BASH_SETUP,
        &TYPED_AND_COMPLETED,
    );
}

/// Each case has a typed line and what TAB makes of it. `zz-fruit-stand` is a program in the
/// shell's working directory.
#[test]
#[ignore = "slow"]
fn bash_completes_options_and_files_without_the_bash_completion_package() {
    let setup = BASH_SETUP.replace(". /usr/share/bash-completion/bash_completion", "");
    assert_ne!(setup, BASH_SETUP);
    let cases = [
        ("tasklock --on-lost c", "tasklock --on-lost continue "),
        (
            "tasklock --name x -- ./zz-fru",
            "tasklock --name x -- ./zz-fruit-stand ",
        ),
    ];

    expect_tab_completes(&["bash", "--norc", "--noprofile", "-i"], &setup, &cases);
}

/// Types each partial command line at a terminal, presses TAB, and compares the result. The cases
/// cover tasklock's own arguments and the command that it runs.
#[test]
#[ignore = "slow"]
fn zsh_completes_options_and_the_command() {
    needs_tools!("zsh");
    expect_tab_completes(&["zsh", "-f", "-i"], ZSH_SETUP, &TYPED_AND_COMPLETED);
}

/// Prepares a shell that has the script `./setup`, the lock `backup`, and two programs to complete.
fn prepare_shell(host: &Host, argv: &[&str], setup: &str) -> Cmd {
    expect_declared_in(setup);
    host.work.write("setup", setup);
    host.tasklock("--name backup true").run().expect_code(0);
    for program in ["fruit", "zz-fruit-stand"] {
        host.work.program(program, "#!/bin/sh\n");
    }

    // This `PATH` replaces the host's, so it needs its own link to tasklock.
    let programs = host.work.file("my programs");
    fs::create_dir(&programs).unwrap();
    symlink(TASKLOCK, programs.join("tasklock")).unwrap();
    let path = format!(
        "{}:{}:{}",
        programs.display(),
        host.work.path().display(),
        env::var("PATH").unwrap()
    );

    // Without a UTF-8 locale, fish can't open a path with a non-ASCII letter, as the clone's may have.
    let completions = host.work.file("completions");
    symlink(file("completions"), &completions).unwrap();

    host.command(argv[0])
        .args(&argv[1..])
        .env("PATH", path)
        .env("COMPLETIONS", completions)
        .env("TERM", "dumb")
}

/// The completions that `shell` offers for each of the `lines`.
fn candidates_for_each(shell: &str, setup: &str, lines: &[String]) -> Vec<BTreeSet<String>> {
    let mut script = ". ./setup\n".to_owned();
    for line in lines {
        script += &format!("options {line}\necho END\n");
    }

    let host = Host::new(LockFiles);
    let run = prepare_shell(&host, &[shell, "-c", &script], setup).run();

    let mut candidates = Vec::new();
    for answer in run.stdout.trim_end().split_terminator("END") {
        let offered = answer.lines().filter(|line| !line.is_empty());
        candidates.push(offered.map(str::to_owned).collect());
    }
    assert_eq!(candidates.len(), lines.len(), "{run}");
    candidates
}

/// Types the first text of each case at a terminal, presses TAB, and expects the second text.
fn expect_tab_completes(argv: &[&str], setup: &str, cases: &[(&str, &str)]) {
    let host = Host::new(LockFiles);
    let mut terminal = prepare_shell(&host, argv, setup).on_terminal();
    let source = format!(". <(tasklock completions {})", argv[0]);
    // The quotes keep the terminal's echo of this line from matching.
    terminal.type_line(&format!(". ./setup && {source} && echo re''ady"));
    terminal.wait_for("ready");

    for (typed, completed) in cases {
        // Ctrl-U clears the previous line, and Ctrl-X Ctrl-P writes the result to a file.
        terminal.type_keys(&format!("\x15{typed}\t\x18\x10"));
        let written = || Some(host.work.read("line")).filter(|text| text.ends_with("]\n"));
        let shown = some_within(PATIENCE, written);
        let shown = shown.unwrap_or_else(|| panic!("{typed:?}:\n{}", terminal.screen()));
        assert_eq!(shown, format!("[{completed}]\n"));
        fs::remove_file(host.work.file("line")).unwrap();
    }

    // The second TAB lists the subcommands. If the list had all programs, the shell would ask first.
    terminal.type_keys("\x15tasklock \t\t");
    terminal.wait_for("refresh");
}
