//! Turns the options of a run into the shell script that starts it.

use jiff::{SignedDuration, Timestamp};

use super::history::{History, Run};
use super::site::LOCK;
use super::step::{Flag, Store};

/// The ordinary users have the IDs after this one, which no account is likely to have.
const USER_IDS: u32 = 61_000;

/// The script runs in the scenario's directory. It notes its process ID in the journal, and then
/// becomes tasklock, or the job if the run uses `acquire --while`.
pub(super) fn start_script(history: &History, run: &Run, program: &str, url: &str) -> String {
    let name = &run.name;
    let options = tasklock_options(run).join(" ");
    let options = format!("--url '{url}' --holder {name} --log-format json {options}");
    let job = if run.has(Flag::Stubborn) {
        format!("sh job.sh {name} stubborn")
    } else {
        format!("sh job.sh {name}")
    };

    // `acquire --while` takes its ttl only from the environment or a configuration file.
    let mut environment = "env".to_owned();
    if run.has(Flag::ClearedEnvironment) {
        environment += r#" -i "PATH=$PATH" "HOME=$HOME""#;
    }
    if history.store == Store::RedisWithShortLeases {
        environment += &format!(" TASKLOCK_TTL={}", history.pace.short_lease().as_secs());
    }
    let tasklock = format!("{environment} '{program}'");

    let command = if run.has(Flag::Script) {
        format!("{tasklock} acquire {LOCK} --while $$ {options} || exit\nexec {job}")
    } else {
        format!("exec {tasklock} --name {LOCK} {options} -- {job}")
    };
    format!("exec 2>>{name}.log 3<&-\necho \"pid {name} $$ $PPID\" >>journal\n{command}\n")
}

/// A shell command that runs the start script, and notes the exit code in the journal.
pub(super) fn launch_command(run: &Run) -> String {
    let name = &run.name;
    let become_user = run.options.number(Flag::User).map(|number| {
        let id = USER_IDS + number;
        format!("setpriv --reuid={id} --regid={id} --clear-groups ")
    });
    let become_user = become_user.unwrap_or_default();
    format!("{become_user}sh {name}.start; echo \"exit {name} $?\" >>journal")
}

fn tasklock_options(run: &Run) -> Vec<String> {
    let mut options = Vec::new();
    for flag in run.options.flags() {
        let value = match flag {
            Flag::Wait | Flag::MinHold => "1h".to_owned(),
            Flag::OncePer => "1d".to_owned(),
            Flag::OnceSince => {
                let an_hour_ago = Timestamp::now() - SignedDuration::from_hours(1);
                an_hour_ago.strftime("'%H:%M UTC'").to_string()
            }
            Flag::Notify => format!("'echo \"notify {} $TASKLOCK_MESSAGE\" >>journal'", run.name),
            Flag::Stubborn => {
                options.push("--kill-after=300ms".to_owned());
                continue;
            }
            Flag::Inside | Flag::ClearedEnvironment | Flag::Script | Flag::User => continue,
            _ => run.options.value(flag).unwrap().to_owned(),
        };
        options.push(format!("{}={value}", flag.word()));
    }
    options
}
