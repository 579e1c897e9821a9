//! Lock names that are easily mistaken for each other.

use rstest::rstest;

use crate::support::rights::IS_LINUX;
use crate::support::{Host, LockFiles, Redis, Store};

#[rstest]
fn names_that_look_alike_are_separate_locks_that_list_and_doctor_point_out(
    #[values(LockFiles, Redis)] store: Store,
) {
    let host = Host::new(store);
    let originals = ["backup", "Caf\u{e9}"];
    let mut lookalikes = vec![" backup", "back\u{200b}up", "“backup”"];
    // A Mac's file system treats both spellings of "Café" as one name.
    if IS_LINUX || store == Redis {
        lookalikes.push("Cafe\u{301}");
    }
    for name in originals.iter().chain(&lookalikes) {
        host.tasklock("--name")
            .args([name, "printenv", "TASKLOCK_NAME"])
            .run()
            .expect_code(0)
            .expect_silent()
            .expect_exact_stdout(&format!("{name}\n"));
    }

    let list = host.tasklock("list").run();
    list.expect_code(0)
        .expect_in_stderr("\"back\\u{200b}up\" look alike but are different locks");
    assert_eq!(list.stderr.lines().count(), lookalikes.len(), "{list}");
    host.tasklock("doctor")
        .run()
        .expect_code(1)
        .expect_in_stdout("warning  names");

    // These formats are used under cron, which would email every warning.
    for format in ["json", "prometheus"] {
        host.tasklock("list --format")
            .arg(format)
            .run()
            .expect_code(0)
            .expect_silent();
    }
}

#[rstest]
fn a_mistyped_name_gets_a_suggestion_and_creates_no_lock(#[values(LockFiles, Redis)] store: Store) {
    let host = Host::new(store);
    host.tasklock("--name backup true").run().expect_code(0);
    host.tasklock("--name 深夜バックアップ true")
        .run()
        .expect_code(0);

    host.tasklock("stop backup")
        .run()
        .expect_code(0)
        .expect_silent()
        .expect_exact_stdout("backup: free\n");
    for (name, suggestion) in [
        ("bakcup", ": did you mean backup?"),
        ("夜深バックアップ", ": did you mean 深夜バックアップ?"),
        ("nosuch", ""),
    ] {
        let expected = format!("{name}: free (no lock with this name was recorded{suggestion})\n");
        host.tasklock("stop")
            .arg(name)
            .run()
            .expect_code(0)
            .expect_silent()
            .expect_exact_stdout(&expected);
    }

    for args in ["status bakcup", "history bakcup"] {
        let run = host.tasklock(args).run();
        run.expect_code(0);
        assert!(run.stdout.ends_with(": did you mean backup?\n"), "{run}");
    }

    let list = host.tasklock("list --json").run();
    assert_eq!(list.stdout.lines().count(), 2, "{list}");
}

/// People who replace a flock command copy the name of its file. But tasklock adds `.lock` to a
/// name, so it would lock another file. Repeating the warning would make cron send an email for
/// every run.
#[rstest]
#[case::plain("backup", "use --name backup")]
#[case::escaped("top-10%", "keep flock in front of tasklock")]
fn only_the_first_run_that_is_named_after_a_lock_file_gets_a_warning(
    #[case] stem: &str,
    #[case] remedy: &str,
) {
    let host = Host::new(LockFiles);
    let file_name = format!("{stem}.lock");
    let file = host.locks.write(&file_name, "").display().to_string();

    for name in [&file_name, &file] {
        let job = host.tasklock("-q --name").args([name, "true"]);
        let warning = format!(
            "tasklock: \"{name}\" does not lock {file}: \
             to share that file with flock, {remedy}\n"
        );

        job.clone().run().expect_warning(&warning);
        job.run().expect_code(0).expect_silent();
    }

    host.tasklock("--name backup true")
        .run()
        .expect_code(0)
        .expect_silent();
}
