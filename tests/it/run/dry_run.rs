//! `--dry-run` finds the mistakes in a job's setup.

use rstest::rstest;

use crate::support::rights::needs;
use crate::support::{Host, LockFiles};

#[rstest]
#[case::found("#!/usr/bin/env sh", 0, "would run")]
#[case::split("#!/usr/bin/env -S sh -e", 0, "would run")]
#[case::assignment("#!/usr/bin/env -S A=1 sh", 0, "would run")]
#[case::no_shebang("true", 0, "would run")]
#[case::missing("#!/usr/bin/env no-node", 127, "\"no-node\" is not in PATH (/")]
#[case::split_and_missing("#! /usr/bin/env -S no-node -x", 127, "\"no-node\" is not")]
#[case::windows("#!/usr/bin/env sh\r", 127, "Windows line endings")]
#[case::denied_to_env("#!/usr/bin/env ./data", 126, "permission denied")]
#[case::denied("#!./data", 126, "permission denied")]
#[case::relative("#!sh", 127, "does not exist")]
fn a_script_gets_the_exit_code_of_the_real_run(
    #[case] first_line: &str,
    #[case] code: i32,
    #[case] message: &str,
) {
    let host = Host::new(LockFiles);
    host.work.program("job", format!("{first_line}\n"));
    host.work.write("data", "");

    let dry_run = host.tasklock("--dry-run --name job ./job").run();

    dry_run.expect_code(code).expect_in_stderr(message);
    assert_eq!(dry_run.stderr.contains("would run"), code == 0);
    host.tasklock("--name job ./job").run().expect_code(code);
}

#[rstest]
#[case::no_permission("chmod 555 locks")]
#[case::no_lock_file("tasklock --name job true; rm locks/job.lock; chmod 555 locks")]
#[case::read_only("mount -t tmpfs -o ro tmpfs locks")]
fn an_unwritable_lock_directory_gives_the_exit_code_of_the_real_run(#[case] setup: &str) {
    needs!(Root, Namespaces);

    // setpriv takes away root's right to ignore file permissions.
    for option in ["--dry-run", ""] {
        let script = format!(
            "mkdir locks; export TASKLOCK_URL=local:$PWD/locks; {setup}
             setpriv --bounding-set -dac_override tasklock {option} --name job true"
        );
        let host = Host::new(LockFiles);

        let run = host.shell(&script).under(["unshare", "--mount"]).run();

        run.expect_error(77, "cannot create ");
    }
}

/// The shell truncates the file even if the run is skipped, which would destroy the holder's output.
#[rstest]
#[case::truncated("dry_run >out", true)]
#[case::with_stderr("dry_run >out 2>&1; cat out >&2", true)]
#[case::appended("dry_run >>out", false)]
#[case::shared("{ echo header; dry_run; } >out", false)]
#[case::discarded("dry_run >/dev/null", false)]
#[case::piped("dry_run | cat", false)]
fn only_a_redirection_that_truncates_gets_a_warning(#[case] script: &str, #[case] warns: bool) {
    let host = Host::new(LockFiles);
    let function = "dry_run() { tasklock --dry-run -q --name job true; }";

    let run = host.shell(&format!("{function}; {script}")).run();

    run.expect_code(0).expect_in_stderr("would run");
    assert_eq!(run.stderr.contains("-c 'COMMAND >FILE'"), warns);
}

#[test]
fn with_c_the_shell_is_checked_and_the_text_is_not() {
    let host = Host::new(LockFiles);
    let dry_run = |shell| {
        host.tasklock("--dry-run --name job -c ./secret")
            .env("SHELL", shell)
            .run()
    };

    dry_run("/bin/sh")
        .expect_code(0)
        .expect_in_stderr("command /bin/sh; the text of -c was not checked")
        .expect_not_printed("secret");
    dry_run("/no/shell").expect_error(127, "cannot run /no/shell");
}
