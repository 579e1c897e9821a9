//! Completes lock names at a terminal: types, presses Tab and Enter, and checks the arguments that arrive.

use std::fs;

use rstest::rstest;

use super::{HOSTILE_NAMES, expect_no_marker};
use crate::support::pty::Terminal;
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles};

const BASH_COMPLETION: &str = "/usr/share/bash-completion/bash_completion";

/// An interactive shell in which `tasklock` is a function that writes its arguments to a file.
struct Prompt {
    terminal: Terminal,
    host: Host,
}

impl Prompt {
    fn new(shell: &str) -> Prompt {
        let function = r#"tasklock() { printf '[%s]' "$@" >args; echo >>args; }"#;
        let (flag, setup) = match shell {
            "bash" => ("--norc", format!(". ./completion; {function}")),
            "zsh" => (
                "-f",
                format!("autoload -U compinit; compinit -u -D; . ./completion; {function}"),
            ),
            _ => (
                "--no-config",
                "set fish_autosuggestion_enabled 0; source completion
                function tasklock; printf '[%s]' $argv >args; echo >>args; end"
                    .to_owned(),
            ),
        };

        let host = Host::new(LockFiles);
        let completion = host.tasklock("completions").arg(shell).run();
        host.work.write("completion", &completion.stdout);
        host.work.write("setup", setup);

        let shell = host.command(shell).args([flag, "-i"]);
        let mut terminal = shell
            .env("TERM", "dumb")
            .env("LC_ALL", "C.UTF-8")
            .on_terminal();
        terminal.type_line("source ./setup; echo >ready");
        host.work.wait_for_line("ready");
        Prompt { terminal, host }
    }

    fn set_locks(&self, names: &[&str]) {
        self.host.lose_data();
        for name in names {
            let run = self.host.tasklock("").arg(format!("--name={name}"));
            run.arg("true").run().expect_code(0);
        }
    }

    #[track_caller]
    fn expect_args(&mut self, keys: &str, expected: &str) {
        self.terminal.type_line(keys);

        let args = self.host.work.wait_for_line("args");
        expect_no_marker(&self.host, keys);
        assert_eq!(args.trim_end(), expected, "{keys:?}");
        fs::remove_file(self.host.work.file("args")).unwrap();
    }
}

#[rstest]
#[case::current("")]
#[case::with_the_builtins_of_version_3("enable -n mapfile readarray compopt; . ./completion")]
fn pressing_tab_in_bash_runs_no_name_and_hides_none(#[case] setup: &str) {
    let mut prompt = Prompt::new("bash");
    prompt.terminal.type_line(setup);
    prompt.host.work.write("file;>marker", "");
    prompt.set_locks(&["a;>marker", "deploy-$(>marker)", "o'brien", "poll"]);

    prompt.expect_args("tasklock status po\t", "[status][poll]");
    prompt.expect_args("tasklock status a\t", "[status][a;>marker]");
    prompt.expect_args("tasklock hist\t", "[history]");
    prompt.expect_args("tasklock --config fil\t", "[--config][file;>marker]");
    prompt.expect_args("tasklock -- cat fil\t", "[--][cat][file;>marker]");
    assert!(!prompt.terminal.screen().contains("not found"));
}

#[rstest]
#[ignore = "slow"]
fn any_name_arrives_as_one_argument(
    #[values("bash", "zsh", "fish")] shell: &str,
    #[values("", "'", "\"")] quote: &str,
) {
    needs!(LinuxHost);
    needs_tools!(shell);
    let mut prompt = Prompt::new(shell);

    for name in HOSTILE_NAMES.into_iter().chain([" two  spaces ", "end\\"]) {
        // A name that looks like an option is never offered, which leaves a single candidate.
        let mut names = vec![name, "--notify=touch marker"];
        // Neither is a name that fish can't insert correctly.
        if shell == "fish" && name.starts_with('~') {
            names.insert(0, "plain");
        }

        prompt.set_locks(&names);
        prompt.expect_args(
            &format!("tasklock status {quote}\t"),
            &format!("[status][{}]", names[0]),
        );
    }
}

#[rstest]
#[ignore = "slow"]
fn a_partly_typed_name_is_completed(#[values("bash", "zsh", "fish")] shell: &str) {
    needs!(LinuxHost);
    needs_tools!(shell);
    let mut prompt = Prompt::new(shell);
    prompt.set_locks(&[
        "nightly backup",
        "db:main:eu",
        "größe 深夜",
        "me@web1",
        "o'a x",
        "o'b y",
    ]);

    for (typed, expected) in [
        ("stop nig\t", "[stop][nightly backup]"),
        ("stop nightly\\ b\t", "[stop][nightly backup]"),
        ("stop 'nightly b\t", "[stop][nightly backup]"),
        ("stop \"nightly b\t", "[stop][nightly backup]"),
        ("stop 'nightly 'b\t", "[stop][nightly backup]"),
        ("stop db:\t", "[stop][db:main:eu]"),
        ("stop db:main:e\t", "[stop][db:main:eu]"),
        ("stop 'db:m\t", "[stop][db:main:eu]"),
        ("stop grö\t", "[stop][größe 深夜]"),
        ("stop \"größe 深\t", "[stop][größe 深夜]"),
        ("stop me@w\t", "[stop][me@web1]"),
        ("stop o\tb\t", "[stop][o'b y]"),
        ("stop 'o\tb\t", "[stop][o'b y]"),
        ("--name db:m\t", "[--name][db:main:eu]"),
        ("run --name=db:m\t", "[run][--name=db:main:eu]"),
        ("--name='nig\t", "[--name=nightly backup]"),
    ] {
        prompt.expect_args(&format!("tasklock {typed}"), expected);
    }
}

/// bash-completion rewrites the command line for the program after a wrapper such as `time` or `sudo`.
#[test]
#[ignore = "slow"]
fn bash_completes_a_name_after_a_wrapper() {
    needs!(LinuxHost);
    needs_tools!(BASH_COMPLETION);
    let mut prompt = Prompt::new("bash");
    prompt.set_locks(&["db:a';>marker"]);
    prompt
        .terminal
        .type_line(&format!(". {BASH_COMPLETION}; nohup() {{ \"$@\"; }}"));

    for typed in ["d", "db:", "'db:a"] {
        prompt.expect_args(
            &format!("nohup tasklock stop {typed}\t"),
            "[stop][db:a';>marker]",
        );
    }
}

#[test]
fn bash_completes_a_value_that_version_3_leaves_attached_to_its_option() {
    let host = Host::new(LockFiles);
    let script = r#"eval "$(tasklock completions bash)"
        COMP_LINE='tasklock --on-lost=c' COMP_WORDS=(tasklock --on-lost=c) COMP_CWORD=1
        _tasklock; echo "${COMPREPLY[@]}""#;

    let completed = host.command("bash").args(["-c", script]).run();

    completed.expect_exact_stdout("continue\n");
}
