//! The `acquire` line and its traps, in scripts that are unlike the manual's example.

use nix::sys::signal::Signal;
use rstest::rstest;

use super::{expect_last_import, rest_of_a_script};
use crate::recipes::manual::{block, exact_blocks, inline_code};
use crate::recipes::shell::{adapt, bash, hold, stub};
use crate::recipes::surroundings::Surroundings::{self, Alone, InAnotherRun, SkipsSucceed};
use crate::support::rights::needs_tools;
use crate::support::{Host, LockFiles, Redis, Store};

/// A host with `script` in `import.sh`, which doesn't wait for its lock. Each step of the manual's scripts
/// prints its name, and so does `rm`, which adds whether the lock is held.
fn host_with_script(store: Store, script: &str) -> Host {
    let host = Host::new(store);
    let script = adapt(&host, &script.replace("--wait 10m", ""));
    host.work.write("import.sh", script);

    for step in ["fetch", "load", "report"] {
        stub(&host, &format!("{step}.sh"), &format!("echo {step}"));
    }
    stub(
        &host,
        "rm",
        "tasklock check import && echo rm under the lock",
    );
    host
}

/// The recipe for a script with an `EXIT` trap of its own, which calls `rm`.
fn with_cleanup() -> String {
    let [_, recipe] = exact_blocks("docs/scripts.md", "The rest of a script");
    recipe
}

/// The shell ignores `set -e` wherever a status is tested.
#[rstest]
#[case::rest(rest_of_a_script(), "")]
#[case::cleanup(with_cleanup() + "./load.sh\n", "")]
#[case::few_lines(block("docs/scripts.md", "A few lines of a script"), "fetch\n")]
fn a_skipped_script_does_no_work_even_where_its_status_is_tested(
    #[case] recipe: String,
    #[case] output: &str,
    #[values("(\nRECIPE) || exit", "work() {\nRECIPE}\nwork || exit")] script: &str,
    #[values("sh", "bash")] shell: &str,
) {
    let host = host_with_script(LockFiles, &script.replace("RECIPE", &recipe));
    let _other = hold(&host, "import");

    let run = SkipsSucceed
        .bash(&host, &format!("{shell} import.sh"))
        .run();

    run.expect_code(75).expect_exact_stdout(output);
}

#[rstest]
fn an_empty_variable_as_the_name_ends_the_script_before_its_work_and_its_cleanup(
    #[values("$EMPTY", "\"$EMPTY\"")] name: &str,
    #[values(rest_of_a_script(), with_cleanup())] recipe: String,
) {
    let script = recipe.replace("acquire import", &format!("acquire {name}")) + "./load.sh\n";
    let host = host_with_script(LockFiles, &script.replace("set -e", ""));

    let run = bash(&host, "sh import.sh").run();

    run.expect_code(64).expect_exact_stdout("");
}

#[rstest]
#[case::success("true", 0, "ok")]
#[case::exit("exit 3", 3, "exit 3")]
#[case::failed_step("set -e; (exit 4); ./load.sh", 4, "exit 4")]
#[case::sigterm("kill $$; ./load.sh", 143, "exit 143")]
fn a_scripts_own_cleanup_runs_under_the_lock_and_keeps_the_exit_code(
    #[case] work: &str,
    #[case] code: i32,
    #[case] outcome: &str,
    #[values(("sh", LockFiles, Alone), ("bash", Redis, Alone), ("bash", LockFiles, InAnotherRun))]
    setup: (&str, Store, Surroundings),
) {
    let (shell, store, surroundings) = setup;
    let host = host_with_script(store, &(with_cleanup() + work));

    let run = surroundings
        .bash(&host, &format!("{shell} import.sh"))
        .run();

    run.expect_code(code)
        .expect_exact_stdout("rm under the lock\n");
    expect_last_import(&host, outcome);
}

/// The recipe for a few lines, with the `EXIT` trap that the manual offers for it.
fn few_lines_with_exit_trap() -> String {
    let rest = rest_of_a_script();
    let trap = rest.lines().find(|line| line.ends_with(" EXIT")).unwrap();
    block("docs/scripts.md", "A few lines of a script")
        .replace("./load.sh", &format!("{trap}\n./load.sh\ntrap - EXIT"))
}

/// As in `import.sh | head -n 1`. Without a trap for SIGPIPE, bash runs the `EXIT` trap with 0 in `$?`.
#[rstest]
#[case::rest(rest_of_a_script())]
#[case::cleanup(with_cleanup().replace("rm -rf", ": ") + "./load.sh\n")]
#[case::few_lines(few_lines_with_exit_trap())]
fn a_script_whose_reader_has_gone_records_a_failure(
    #[case] recipe: String,
    #[values(("sh", LockFiles, Alone), ("bash", Redis, Alone), ("bash", LockFiles, InAnotherRun))]
    setup: (&str, Store, Surroundings),
) {
    let (shell, store, surroundings) = setup;
    let work = "echo started; read _ <gate; echo progress; touch finished";
    let host = host_with_script(store, &recipe.replace("./load.sh", work));
    let _gate = host.work.gate("gate");
    let pipeline = format!("{shell} import.sh | {{ grep -q started; exec <&-; echo >gate; }}");

    surroundings.bash(&host, &pipeline).run();

    assert!(!host.work.file("finished").exists());
    expect_last_import(&host, "exit 143");
}

/// The recipe with `fetch.sh` in the background, as the manual advises. Its trap says when it runs.
fn with_background_process() -> String {
    let start = inline_code("docs/scripts.md", "work & ").replace("work", "./fetch.sh");
    let trap = inline_code("docs/scripts.md", "'wait $pid").replace("'wait", "'echo trap; wait");
    let lines = format!("{start}\ntrap {trap} HUP INT PIPE TERM\necho up; wait $pid");
    rest_of_a_script().replace("./fetch.sh", &lines)
}

/// If the trap were set before `$pid`, its `wait` would wait for `cat`, which waits for the script.
#[test]
fn a_script_with_a_logger_exits_after_a_sigterm_before_its_background_process() {
    let script = with_background_process().replace("./fetch.sh", "kill $$; ./fetch.sh");
    let host = host_with_script(LockFiles, &format!("exec > >(cat)\n{script}"));

    bash(&host, "bash import.sh").run().expect_code(143);

    expect_last_import(&host, "exit 143");
}

#[rstest]
fn after_sigterm_a_script_keeps_the_lock_for_its_background_process(
    #[values("sh", "bash")] shell: &str,
) {
    let host = host_with_script(LockFiles, &with_background_process());
    let mut gate = host.work.gate("gate");
    stub(
        &host,
        "fetch.sh",
        "read _ <gate; tasklock check import && echo fetched",
    );
    let mut run = bash(&host, &format!("exec {shell} import.sh")).start();
    run.wait_for_stdout("up\n");

    run.signal(Signal::SIGTERM);
    run.wait_for_stdout("trap\n");
    host.expect_held("import");
    gate.open();

    run.wait()
        .expect_code(143)
        .expect_exact_stdout("up\ntrap\nfetched\n");
    expect_last_import(&host, "exit 143");
}

/// Converts `( flock 9; … ) 9>FILE` as docs/from-flock.md says, with the ID that begins with `pid` for `$$`.
fn expect_subshell_to_keep_its_status(shell: &str, pid: &str, surroundings: Surroundings) {
    let pid = inline_code("docs/from-flock.md", pid);
    let subshell = rest_of_a_script().replace("$$", &pid);
    let script = format!("(\n{subshell})\necho $?; tasklock --name import echo free");
    let host = host_with_script(LockFiles, &script);
    let run = || {
        surroundings
            .bash(&host, &format!("{shell} import.sh"))
            .run()
    };

    stub(&host, "load.sh", "tasklock check import && exit 3");
    run().expect_exact_stdout("fetch\n3\nfree\n");
    let history = host.tasklock("history import").run();
    history.expect_in_stdout("exit 3");

    let _other = hold(&host, "import");
    run().expect_exact_stdout("75\n");
}

#[rstest]
#[case("bash", "$BASHPID")]
#[case("sh", "$(exec")]
fn a_subshell_holds_the_lock_until_it_exits_and_keeps_its_status(
    #[case] shell: &str,
    #[case] pid: &str,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    expect_subshell_to_keep_its_status(shell, pid, surroundings);
}

#[test]
fn a_subshell_of_zsh_holds_the_lock_until_it_exits_and_keeps_its_status() {
    needs_tools!("zsh");
    expect_subshell_to_keep_its_status("zsh", "$(exec", Alone);
}

/// The script is called by another, which must not go on either. The subshell has a cleanup of its own.
#[rstest]
#[case::bash("bash", "$BASHPID", "RECIPE")]
#[case::sh("sh", "$(exec", "RECIPE")]
#[case::a_loop_in_a_pipeline(
    "bash",
    "$BASHPID",
    "seq 2 | while read _; do\nRECIPE\n./report.sh; done"
)]
fn ctrl_c_in_a_subshell_cleans_up_and_ends_the_whole_script(
    #[case] shell: &str,
    #[case] pid: &str,
    #[case] script: &str,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    let [_, _, trap] = exact_blocks("docs/from-flock.md", "1. Replace flock on one host");
    let subshell = with_cleanup().replace("$$", &inline_code("docs/from-flock.md", pid));
    let recipe = format!("{trap}(\n{subshell}./load.sh\n)");
    let script = script.replace("RECIPE", &recipe) + "\n./report.sh";
    let host = host_with_script(LockFiles, &script);
    stub(&host, "load.sh", "echo up; exec sleep 600");
    let caller = format!("{shell} import.sh; echo caller");
    let mut terminal = surroundings.bash(&host, &caller).on_terminal();
    terminal.wait_for("up");

    terminal.type_keys("\x03");

    terminal.wait();
    let screen = terminal.screen();
    assert!(!screen.contains("report"), "{screen}");
    assert!(!screen.contains("caller"), "{screen}");
    assert!(screen.contains("rm under the lock"), "{screen}");
    expect_last_import(&host, "exit 143");
}

/// The script has the manual's `acquire` line and first trap, below an `EXIT` trap of its own.
#[rstest]
fn an_own_exit_trap_that_stays_in_place_runs_under_the_lock_and_after_a_skip(
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    let host = Host::new(Redis);
    let recipe = rest_of_a_script().replace("--wait 10m", "");
    let lines = Vec::from_iter(
        recipe
            .lines()
            .filter(|line| !line.contains("tasklock release")),
    );
    let script = format!(
        "trap 'tasklock check import 2>/dev/null && echo held || echo skipped' EXIT\n{}",
        lines.join("\n")
    );
    for step in ["fetch.sh", "load.sh"] {
        stub(&host, step, "true");
    }

    let finished = surroundings.bash(&host, &script).run();
    finished.expect_code(0).expect_exact_stdout("held\n");
    host.wait_until_free("import");

    let _other = hold(&host, "import");
    surroundings
        .bash(&host, &script)
        .run()
        .expect_code(75)
        .expect_exact_stdout("skipped\n");
}

#[rstest]
fn a_script_that_ends_in_exec_records_its_result_under_the_advised_line(
    #[values((0, "ok"), (3, "exit 3"))] result: (i32, &str),
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    let (code, outcome) = result;
    let line = inline_code("docs/scripts.md", "exec tasklock --name import");
    let host = host_with_script(LockFiles, &line);
    stub(&host, "load.sh", &format!("exit {code}"));

    let run = surroundings.bash(&host, "sh import.sh").run();

    run.expect_code(code);
    expect_last_import(&host, outcome);
}

/// The `EXIT` trap runs after the function has returned.
#[rstest]
#[case::global("", 0)]
#[case::local("local", 79)]
fn a_variable_in_the_name_has_to_be_global(
    #[case] declaration: &str,
    #[case] code: i32,
    #[values(Alone, InAnotherRun)] surroundings: Surroundings,
) {
    let recipe = rest_of_a_script().replace(" import ", " import$site ");
    let script = format!("main() {{\n{declaration} site=-east\n{recipe}}}\nmain");
    let host = host_with_script(Redis, &script);

    let run = surroundings.bash(&host, "bash import.sh").run();

    run.expect_code(code).expect_exact_stdout("fetch\nload\n");
}
