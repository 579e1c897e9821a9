//! Environment variables that cron and sudo do not pass on.

use std::fs;

use rstest::rstest;

use super::set_mode;
use crate::support::container::Container;
use crate::support::rights::{needs, needs_tools};
use crate::support::{Host, LockFiles, NO_SERVER, OwnLock, TASKLOCK};

/// Starts a container with `entrypoint`, and returns the output of a cron job of `user`.
fn cron_job_output(entrypoint: &str, user: &str, job: &str) -> String {
    let container = Container::new();
    let binaries = TASKLOCK.strip_suffix("/tasklock").unwrap();
    container.start_job(user, &format!("PATH=$PATH:{binaries}; {job}"));

    let _cron = container.run(entrypoint).start();
    container.output()
}

/// cron doesn't pass the container's environment on, so its jobs would fall back to lock files.
/// tasklock therefore reads the settings that select the store from the environment of cron or PID
/// 1.
#[rstest]
#[case::cron_as_pid_1("exec cron -f", "cron")]
#[case::like_service_cron_start("env -i /usr/sbin/cron -f; exit", "pid 1")]
#[case::bcron("cp /usr/sbin/cron /run/bcron-exec; exec /run/bcron-exec -f", "cron")]
#[case::set_by_a_start_script(
    "url=$TASKLOCK_URL; unset TASKLOCK_URL; TASKLOCK_URL=$url cron -f; exit",
    "cron"
)]
fn a_cron_job_takes_the_store_but_not_the_ttl_from_its_container(
    #[case] start_cron: &str,
    #[case] source: &str,
) {
    needs!(Root, Namespaces);
    needs_tools!("/usr/sbin/cron");
    let environment = "TASKLOCK_URL=local:/run TASKLOCK_KEY_PREFIX=p: TASKLOCK_TTL=5m";
    let entrypoint = format!("{environment} exec sh -c '{start_cron}'");

    let config = cron_job_output(&entrypoint, "root", "tasklock config | tr -s ' '");

    for line in [
        &format!("url = \"local:/run\" # TASKLOCK_URL of {source}"),
        &format!("key-prefix = \"p:\" # TASKLOCK_KEY_PREFIX of {source}"),
        "ttl = \"60s\" # default",
    ] {
        assert!(config.contains(line), "{line}: {config}");
    }
}

/// cron doesn't pass its environment on, so tasklock reads these settings from cron's process. It
/// exports them, because a nested tasklock has to find the same lock even if it detaches from cron.
#[test]
fn the_command_of_a_cron_job_inherits_the_store_and_time_zone_but_not_the_ttl() {
    needs!(Root, Namespaces);
    needs_tools!("/usr/sbin/cron");
    let entrypoint = "TASKLOCK_URL=local:/run TASKLOCK_KEY_PREFIX=p: TASKLOCK_TTL=5m TZ=Asia/Tokyo \
        exec cron -f";
    let job = "tasklock --name a sh -c 'echo $TASKLOCK_URL $TASKLOCK_KEY_PREFIX $TASKLOCK_TTL $TZ'";

    let output = cron_job_output(entrypoint, "root", job);

    assert_eq!(output, "local:/run p: Asia/Tokyo\n");
}

/// tasklock reads `TASKLOCK_URL` from the environment of the container's cron only as a last
/// resort.
#[test]
fn an_option_variable_or_file_wins_over_the_store_of_the_container() {
    needs!(Root, Namespaces);
    needs_tools!("/usr/sbin/cron");
    let job = "tasklock config --url local:/option; \
        TASKLOCK_URL=local:/variable tasklock config; \
        mkdir /etc/tasklock; echo 'url = \"local:/file\"' >/etc/tasklock/config.toml; \
        tasklock config";

    let output = cron_job_output("TASKLOCK_URL=local:/run exec cron -f", "root", job);

    let stores: Vec<_> = output
        .lines()
        .filter_map(|line| line.strip_prefix("# store: "))
        .collect();
    assert_eq!(stores, ["local:/option", "local:/variable", "local:/file"]);
}

/// cron doesn't pass `TZ` on, so tasklock reads it from cron's process. Otherwise, cron and
/// `--once-since` would disagree about the time of day.
#[test]
fn a_cron_job_uses_the_time_zone_of_cron_unless_it_sets_tz() {
    needs!(Root, Namespaces);
    needs_tools!("/usr/sbin/cron");
    // `cut` removes the age, which changes between the calls.
    let show_start = "tasklock --url local:/run status a | grep started | cut -d '(' -f 1";
    let job = format!(
        "tasklock --url local:/run --name a true; \
         {show_start}; TZ=Asia/Tokyo {show_start}; TZ=UTC {show_start}"
    );

    let output = cron_job_output(
        "TASKLOCK_URL=local:/run TZ=Asia/Tokyo exec cron -f",
        "root",
        &job,
    );

    let [by_default, in_tokyo, in_utc] = Vec::from_iter(output.lines())[..] else {
        panic!("expected three lines: {output}");
    };
    assert_eq!(by_default, in_tokyo);
    assert_ne!(in_tokyo, in_utc);
}

/// cron doesn't pass `TASKLOCK_URL` on, and only root can read it from cron's process. The job of
/// another user falls back to lock files.
#[test]
fn a_job_that_may_not_read_cron_s_environment_runs_with_a_warning() {
    needs!(Root, Namespaces);
    needs_tools!("/usr/sbin/cron");
    let entrypoint = "TASKLOCK_URL=local:/run exec cron -f";

    let output = cron_job_output(entrypoint, "www-data", "tasklock --name a echo ran");

    let (warning, job_output) = output.split_once('\n').unwrap();
    assert_eq!(job_output, "ran\n");
    assert!(
        warning.starts_with("tasklock: no Redis is configured: "),
        "{warning}"
    );
    assert!(
        warning.contains("(set url in /etc/tasklock/config.toml to the URL of "),
        "{warning}"
    );
    assert!(warning.contains("; cron drops TASKLOCK_URL; "), "{warning}");
}

/// The parent has a `TASKLOCK_URL` with the password "secret", but clears the environment. The run
/// falls back to lock files, and chooses its hint by the parent's name.
#[rstest]
#[case::sudo("sudo", "sudo drops TASKLOCK_URL without --preserve-env=TASKLOCK_URL")]
#[case::su("su", "su drops TASKLOCK_URL")]
#[case::script_called_cron("cron", "cron drops TASKLOCK_URL")]
#[case::other(
    "script",
    "(set url in /etc/tasklock/config.toml, or pass --url local:)"
)]
fn a_url_that_the_parent_process_dropped_is_not_used_but_gets_a_hint(
    #[case] parent_name: &str,
    #[case] hint: &str,
) {
    needs!(LinuxHost); // Only Linux names a process after its script.
    let host = Host::with_url(NO_SERVER);
    let lock = OwnLock::new(&format!("{parent_name}-dropped"));
    let clear_environment = "#!/bin/sh\nenv -i HOME=\"$HOME\" PATH=\"$PATH\" \"$@\"\nexit $?\n";
    let parent = host.work.program(parent_name, clear_environment);

    // tasklock looks at all of its ancestors, and sudo or su may have started the tests. So the parent
    // waits at a gate until it has become an orphan, and `cat` waits for the run to finish.
    let gate = host.work.gate("gate");
    let as_orphan = r#"{
        ({ read -r _ <"$GATE"; "$@" || echo "exit code $?"; } &)
        echo >"$GATE"
    } | cat"#;

    let run = host
        .tasklock("--name")
        .args([&lock.0, "true"])
        .env("GATE", gate.path())
        .under(["sh", "-c", as_orphan, "sh", parent.to_str().unwrap()])
        .run();

    run.expect_warning("no Redis is configured: ")
        .expect_in_stderr("pass --url local:)")
        .expect_in_stderr(hint)
        .expect_exact_stdout("")
        .expect_not_printed("secret");
}

/// tasklock normally takes a missing URL from the environment of the cron that started it. A user
/// who may run tasklock as root must not be able to choose root's store that way.
#[test]
fn root_ignores_the_environment_of_a_user_s_program_that_is_called_cron() {
    needs!(LinuxHost, Root, SetuidPrograms);
    let host = Host::new(LockFiles);
    set_mode(host.work.path(), 0o755);
    let install = |original, name, mode| {
        set_mode(&host.work.program(name, fs::read(original).unwrap()), mode);
    };
    // `as-root` stands in for sudo, and two copies of the shell pose as cron.
    install("/usr/bin/setpriv", "as-root", 0o4755);
    install("/bin/sh", "cron", 0o755);
    install("/bin/sh", "crond", 0o4755);

    let as_nobody = "setpriv --reuid=65534 --regid=65530 --clear-groups";
    let config = format!("env -i HOME=/ {TASKLOCK} config; exit");
    for script in [
        format!("exec {as_nobody} ./cron -c './as-root --reuid=0 {config}'"),
        format!("exec {as_nobody} ./as-root --reuid=0 ./crond -c '{config}'"),
    ] {
        let run = host.shell(&script).env("TASKLOCK_URL", "local:/evil").run();

        run.expect_code(0);
        assert!(run.stdout.starts_with("# store: local:\n"), "{run}");
    }
}
