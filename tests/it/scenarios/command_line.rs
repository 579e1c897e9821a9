//! Turns the options of a run into the shell script that starts it.

use jiff::{SignedDuration, Timestamp};

use super::history::{History, PlayedRun};
use super::step::{Flag, StoreSetup};
use super::store::LOCK;

/// The ordinary users have the IDs after this one, which no account is likely to have.
const USER_IDS: u32 = 61_000;

/// The script runs in the scenario's directory. It notes its process ID in the journal, and then
/// becomes tasklock, or the job if the run uses `acquire --while`.
pub(super) fn start_script(history: &History, run: &PlayedRun, program: &str, url: &str) -> String {
    let name = &run.name;
    let (tasklock, options, job) = (
        program_with_environment(history, run, program),
        options(run, url),
        job(run),
    );

    let command = if run.has(Flag::Script) {
        format!("{tasklock} acquire {LOCK} --while $$ {options} || exit\nexec {job}")
    } else {
        format!("exec {tasklock} --name {LOCK} {options} -- {job}")
    };
    format!("exec 2>>{name}.log 3<&-\necho \"pid {name} $$ $PPID\" >>journal\n{command}\n")
}

/// A script that makes a dry run. The last line of its log is the exit code.
pub(super) fn dry_run_script(
    history: &History,
    run: &PlayedRun,
    program: &str,
    url: &str,
) -> String {
    let name = &run.name;
    let (tasklock, options, job) = (
        program_with_environment(history, run, program),
        options(run, url),
        job(run),
    );

    let command = format!("{tasklock} --dry-run --name {LOCK} {options} -- {job}");
    format!("exec 2>>{name}.dry-log 3<&-\n{command}\necho $? >&2\n")
}

/// A shell command that runs the start script, and notes the exit code in the journal.
pub(super) fn launch_command(run: &PlayedRun) -> String {
    let name = &run.name;
    format!(
        "{} {name}.start; echo \"exit {name} $?\" >>journal",
        shell(run)
    )
}

/// The command that starts a shell as the run's user.
pub(super) fn shell(run: &PlayedRun) -> String {
    let Some(number) = run.options.number(Flag::User) else {
        return "sh".to_owned();
    };
    let id = USER_IDS + number;
    format!("setpriv --reuid={id} --regid={id} --clear-groups sh")
}

fn program_with_environment(history: &History, run: &PlayedRun, program: &str) -> String {
    let mut environment = "env".to_owned();
    if run.has(Flag::ClearedEnvironment) {
        environment += r#" -i "PATH=$PATH" "HOME=$HOME""#;
    }

    // `acquire --while` takes its ttl only from the environment or a configuration file.
    if history.store == StoreSetup::RedisWithShortLeases {
        environment += &format!(" TASKLOCK_TTL={}", history.pace.short_lease().as_secs());
    }
    format!("{environment} '{program}'")
}

fn job(run: &PlayedRun) -> String {
    let manner = if run.has(Flag::Stubborn) {
        " stubborn"
    } else {
        ""
    };
    format!("sh job.sh {}{manner}", run.name)
}

fn options(run: &PlayedRun, url: &str) -> String {
    let mut options = vec![format!(
        "--url '{url}' --holder {} --log-format json",
        run.name
    )];
    for flag in run.options.flags() {
        let value = match flag {
            Flag::Wait | Flag::MinHold => "1h".to_owned(),
            Flag::OncePer => "1d".to_owned(),
            Flag::OnceSince => {
                let an_hour_ago = Timestamp::now() - SignedDuration::from_hours(1);
                an_hour_ago.strftime("'%H:%M UTC'").to_string()
            }
            Flag::Notify | Flag::NotifyAll => {
                let line = format!("notify {} $TASKLOCK_EVENT $TASKLOCK_MESSAGE", run.name);
                format!("'echo \"{line}\" >>journal'")
            }
            Flag::Rerun => {
                options.push(flag.word().to_owned());
                continue;
            }
            Flag::Stubborn => {
                options.push("--kill-after=300ms".to_owned());
                continue;
            }
            Flag::Inside
            | Flag::ClearedEnvironment
            | Flag::Script
            | Flag::User
            | Flag::AfterDryRun => continue,
            _ => run.options.value(flag).unwrap().to_owned(),
        };
        options.push(format!("{}={value}", flag.word()));
    }
    options.join(" ")
}
