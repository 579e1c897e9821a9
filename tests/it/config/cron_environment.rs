//! Variables that cron and sudo do not pass on.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use super::{Host, refused};
use crate::support::container::Container;
use crate::support::rights::needs;
use crate::support::{Cmd, OwnLock, TASKLOCK};

/// The output of a job of cron in a container with these variables, whose first process is `start`.
fn job_of_cron(user: &str, job: &str, start: &str) -> String {
    let container = Container::new();
    let path = TASKLOCK.strip_suffix("/tasklock").unwrap();
    container.start_job(user, &format!("PATH=$PATH:{path}; {job}"));
    let run = container
        .run(start)
        .env("TASKLOCK_URL", "local:/run")
        .env("TZ", "Asia/Tokyo");
    let _cron = run
        .env("TASKLOCK_KEY_PREFIX", "p:")
        .env("TASKLOCK_TTL", "5m")
        .start();
    container.output()
}

#[test]
fn jobs_of_cron_use_the_store_and_the_time_zone_of_their_container() {
    needs!(Root, Namespaces);
    let config = "tasklock config | grep -o -E '^(url|key-prefix|ttl) .*'";
    for (start, owner) in [
        ("exec cron -f", "cron"),
        // As `service cron start` does.
        ("env -i /usr/sbin/cron -f; exit", "pid 1"),
        (
            "cp /usr/sbin/cron /run/bcron-exec; exec /run/bcron-exec -f",
            "cron",
        ),
        // A start script that reads a secret.
        (
            "url=$TASKLOCK_URL; unset TASKLOCK_URL; TASKLOCK_URL=$url cron -f; exit",
            "cron",
        ),
    ] {
        let shown = job_of_cron("root", config, start);
        for line in [
            format!("url = \"local:/run\" # TASKLOCK_URL of {owner}"),
            format!("key-prefix = \"p:\" # TASKLOCK_KEY_PREFIX of {owner}"),
            "ttl = \"60s\" # default".to_owned(),
        ] {
            let shown = shown.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(shown.contains(&line), "{start}: {line}: {shown}");
        }
    }
    // The command finds the same lock, even if it leaves cron.
    let job = "tasklock --name a sh -c 'echo $TASKLOCK_URL $TASKLOCK_KEY_PREFIX $TASKLOCK_TTL $TZ'";
    assert_eq!(
        job_of_cron("root", job, "exec cron -f"),
        "local:/run p: Asia/Tokyo\n"
    );
}

#[test]
fn a_store_that_a_job_names_wins_over_that_of_its_container() {
    needs!(Root, Namespaces);
    let job = "tasklock config --url local:/a; TASKLOCK_URL=local:/b tasklock config
        mkdir /etc/tasklock; echo 'url = \"local:/c\"' >/etc/tasklock/config.toml; tasklock config";
    let job = format!("({}) | grep store:", job.replace('\n', ";"));
    let stores = ["a", "b", "c"]
        .map(|it| format!("# store: local:/{it}\n"))
        .concat();
    assert_eq!(job_of_cron("root", &job, "exec cron -f"), stores);
}

/// Otherwise, a repair in the morning could cancel the next night.
#[test]
fn times_of_day_are_on_the_clock_of_cron() {
    needs!(Root, Namespaces);
    let status = "tasklock --url local:/run status a | cut -d '(' -f 1";
    let job = format!(
        "tasklock --url local:/run --name a true; {status}; export TZ=Asia/Tokyo; {status}; TZ=UTC; {status}"
    );
    let shown = job_of_cron("root", &job, "exec cron -f");
    let lines: Vec<_> = shown
        .lines()
        .filter(|line| line.contains("started"))
        .collect();
    assert!(
        lines.len() == 3 && lines[0] == lines[1] && lines[1] != lines[2],
        "{shown}"
    );
}

#[test]
fn a_job_that_cannot_read_the_variables_of_cron_says_so() {
    needs!(Root, Namespaces);
    let job = job_of_cron("www-data", "tasklock --name a echo ran", "exec cron -f");
    let (message, ran) = job.split_once('\n').unwrap();
    assert_eq!(ran, "ran\n");
    assert!(
        message.starts_with("tasklock: no Redis is configured: "),
        "{message}"
    );
    assert!(
        message.contains("(set url in /etc/tasklock/config.toml to the URL of "),
        "{message}"
    );
    assert!(message.contains("; cron drops TASKLOCK_URL; "), "{message}");
}

#[test]
fn variables_that_were_dropped_on_purpose_do_not_count() {
    needs!(LinuxHost); // Only Linux names a process after its script.
    let (host, lock) = (Host::new(), OwnLock::new("dropped"));
    for (program, hint) in [
        (
            "sudo",
            "sudo drops TASKLOCK_URL without --preserve-env=TASKLOCK_URL",
        ),
        ("su", "su drops TASKLOCK_URL"),
        ("cron", "cron drops TASKLOCK_URL"),
        (
            "script",
            "(set url in /etc/tasklock/config.toml, or TASKLOCK_URL, to the URL of ",
        ),
    ] {
        let script = "#!/bin/sh\nenv -i HOME=\"$HOME\" PATH=\"$PATH\" \"$@\"\nexit $?\n";
        let program = host.home.program(program, script).display().to_string();
        let run = host
            .at_home()
            .env("TASKLOCK_URL", "redis://:hunter2@h")
            .under([program]);
        let run = run.args(["--name", &lock.0, "true"]).run();
        refused(&run, 0, &["no Redis is configured: ", hint]);
    }
}

/// A user who may run tasklock as root must not choose its settings.
#[test]
fn a_program_of_another_user_is_not_cron() {
    needs!(LinuxHost, Root, SetuidPrograms);
    let host = Host::new();
    let program = |name, path, mode| {
        let program = host.home.program(name, fs::read(path).unwrap());
        fs::set_permissions(&program, Permissions::from_mode(mode)).unwrap();
        program.display().to_string()
    };
    fs::set_permissions(host.home.path(), Permissions::from_mode(0o755)).unwrap();
    let as_root = program("as-root", "/usr/bin/setpriv", 0o4755);
    let as_root = [&*as_root, "--reuid=0"];
    let plain = program("cron", "/bin/sh", 0o755);
    // As sudo is.
    let setuid = program("crond", "/bin/sh", 0o4755);
    let drop = "env -i HOME=/ \"$@\"; exit $?";
    for words in [
        vec![&*plain, "-c", &format!("{} {drop}", as_root.join(" "))],
        [&as_root[..], &[&*setuid, "-c", drop]].concat(),
    ] {
        let user = [
            "setpriv",
            "--reuid=65534",
            "--regid=65530",
            "--clear-groups",
        ];
        let run = Cmd::tasklock()
            .env("TASKLOCK_URL", "local:/evil")
            .arg("config");
        let run = run.under(user.into_iter().chain(words).chain(["sh"])).run();
        run.expect_code(0);
        assert!(run.stdout.starts_with("# store: local:\n"), "{run}");
    }
}
