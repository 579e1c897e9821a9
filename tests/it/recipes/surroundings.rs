//! What may be around a recipe once someone has copied it.

use tasklock::model::random_id;

use crate::recipes::shell::bash;
use crate::support::{Cmd, Host, NO_SERVER};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Surroundings {
    Alone,
    /// Inside a run of an unrelated lock, with a store timeout that is longer than the test.
    InAnotherRun,
    /// With `conflict-exit-code = 0` at the top of the configuration file.
    SkipsSucceed,
}

impl Surroundings {
    /// A recipe as a bash script in these surroundings.
    pub(super) fn bash(self, host: &Host, recipe: &str) -> Cmd {
        let script = bash(host, recipe);
        let id = random_id().unwrap();
        let config = |text: &str| host.work.write(&format!("{id}.toml"), text);

        match self {
            Surroundings::Alone => script,
            Surroundings::InAnotherRun => script
                .env(
                    "TASKLOCK_CONFIG",
                    config("store-timeout = '10m'\nttl = '2h'"),
                )
                .under(unrelated_run(host, &id)),
            Surroundings::SkipsSucceed => {
                script.env("TASKLOCK_CONFIG", config("conflict-exit-code = 0"))
            }
        }
    }

    /// The exit code of a skipped run. `acquire` always exits with 75.
    pub(super) fn skip_code(self) -> i32 {
        match self {
            Surroundings::SkipsSucceed => 0,
            Surroundings::Alone | Surroundings::InAnotherRun => 75,
        }
    }
}

/// The start of a command line that holds the lock `name`, in the host's store if it has one.
fn unrelated_run(host: &Host, name: &str) -> Vec<String> {
    let url = match host.url.as_str() {
        NO_SERVER => format!("local:{}", host.locks.path().display()),
        url => url.to_owned(),
    };
    let restore_url = format!("TASKLOCK_URL={}", host.url);

    let args = [
        "tasklock",
        "--url",
        &url,
        "--name",
        name,
        "--",
        "env",
        &restore_url,
    ];
    args.map(str::to_owned).to_vec()
}
