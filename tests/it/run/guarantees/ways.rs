//! The ways of holding a lock, and a job that holds the lock `job` in any of them.

use std::thread;

use tasklock::model::Slot;

use crate::support::{Cmd, Finished, Gate, Host, Job, Running, process, wait_until};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    Plain,
    ShellText,
    MinHold,
    OncePer,
    OnceSince,
    OnceKey,
    /// The job has the second slot of a semaphore, and another job has the first.
    Slots,
    /// The job has a slot of a lock that its parent holds exclusively.
    Nested,
    FirstStep,
    LastStep,
    While,
    Token,
}

const WAYS: [Way; 12] = [
    Way::Plain,
    Way::ShellText,
    Way::MinHold,
    Way::OncePer,
    Way::OnceSince,
    Way::OnceKey,
    Way::Slots,
    Way::Nested,
    Way::FirstStep,
    Way::LastStep,
    Way::While,
    Way::Token,
];

/// Runs `test` in parallel for all ways but the `exceptions`. A failure names the way as its thread.
pub(super) fn for_each_way_except(exceptions: &[Way], test: impl Fn(Way) + Sync) {
    let test = &test;
    thread::scope(|scope| {
        for way in WAYS.into_iter().filter(|way| !exceptions.contains(way)) {
            let thread = thread::Builder::new().name(format!("{way:?}"));
            thread.spawn_scoped(scope, move || test(way)).unwrap();
        }
    });
}

impl Way {
    /// A shell script that runs `job.sh` under the lock.
    fn script(self, options: &str) -> String {
        let own = format!("--holder subject {options}");
        let run = |more: &str| format!("exec tasklock --name job {own} {more} sh job.sh");
        let rest_of_script = "trap 'tasklock release job --exit-code $? || exit' EXIT; . ./job.sh";

        match self {
            Way::Plain => run(""),
            Way::ShellText => format!("exec tasklock --name job {own} -c 'sh job.sh && true'"),
            Way::MinHold => run("--min-hold 1h"),
            Way::OncePer => run("--once-per 1h"),
            Way::OnceSince => run("--once-since 00:00"),
            Way::OnceKey => run("--once-key v1"),
            Way::Slots => run("--slots 2"),
            Way::Nested => format!(
                "exec tasklock --name job {options} -c '({}) && true'",
                run("--slots 2")
            ),
            Way::FirstStep => run("--step-of 1"),
            Way::LastStep => format!(
                "tasklock --name job --step-of 1 true && {}",
                run("--step-of 1 --keep 0")
            ),
            Way::While => {
                format!("tasklock acquire job {own} --while $$ || exit; {rest_of_script}")
            }
            Way::Token => format!(
                "export TASKLOCK_TOKEN=12345678
                tasklock acquire job {own} --token $TASKLOCK_TOKEN || exit; {rest_of_script}"
            ),
        }
    }
}

/// The job under test. It is a shell that carries out the test's orders.
pub(super) struct Subject<'a> {
    host: &'a Host,
    pub(super) running: Running,
    /// The pid of that shell.
    pub(super) shell: i32,
    orders: Gate,
    first_slot: Option<Job>,
}

impl<'a> Subject<'a> {
    pub(super) fn start(host: &'a Host, way: Way, options: &str) -> Subject<'a> {
        let first_slot =
            (way == Way::Slots).then(|| Job::start(host.tasklock("--name job --slots 2")));
        let orders = host.work.gate("orders");
        let job = r#"echo $$ > shell; while read -r order < orders; do eval "$order"; done"#;
        host.work.write("job.sh", job);

        let running = host.shell(&way.script(options)).start();
        Subject {
            host,
            running,
            shell: host.work.wait_for_pid("shell"),
            orders,
            first_slot,
        }
    }

    pub(super) fn order(&mut self, command: &str) {
        self.orders.send(command);
    }

    /// Has the job run a step that never finishes by itself, and returns the step's pid.
    pub(super) fn begin_step(&mut self, on_sigterm: &str) -> i32 {
        let step = format!("trap '{on_sigterm}' TERM; echo $$ > step; while :; do sleep 0.1; done");
        self.host.work.write("step.sh", step);
        self.order("sh step.sh");
        self.host.work.wait_for_pid("step")
    }

    /// Another run, which needs the subject's slot.
    pub(super) fn rival(&self) -> Cmd {
        match self.first_slot {
            Some(_) => self.host.tasklock("--name job --slots 2 true"),
            None => self.host.tasklock("--name job true"),
        }
    }

    #[track_caller]
    pub(super) fn expect_rival_is_skipped(&self) {
        self.rival()
            .run()
            .expect_code(75)
            .expect_in_stderr("held by");
    }

    /// The subject's slot, for as long as the store says that it is held.
    pub(super) fn slot(&self) -> Option<Slot> {
        self.holders()
            .into_iter()
            .find(|slot| slot.holder.who == "subject")
    }

    pub(super) fn holders(&self) -> Vec<Slot> {
        let status = self.host.client("observer").status();
        status.running().cloned().collect()
    }

    /// Waits until every holder is past its first second, and has subscribed to its channel.
    pub(super) fn wait_for_subscriptions(&self) {
        let holders = self.holders().len();
        wait_until!(self.host.redis().subscriber_count() == holders);
    }

    /// Keeps every holder from renewing its lease during `action`. The job itself keeps running.
    pub(super) fn without_renewals(&mut self, action: impl FnOnce(&mut Self)) {
        let holders = self.holders();
        for slot in &holders {
            process::freeze(slot.holder.pid as i32);
        }
        action(self);
        for slot in &holders {
            process::thaw(slot.holder.pid as i32);
        }
    }

    pub(super) fn wait(self) -> Finished {
        self.running.wait()
    }

    /// Waits until the job has exited, and expects that its success is in the history.
    #[track_caller]
    pub(super) fn expect_success(self) {
        let mut observer = self.host.client("observer");
        self.wait().expect_code(0);

        let history = observer.history();
        let run = history.iter().find(|run| run.holder.who == "subject");
        assert!(
            run.is_some_and(|run| run.outcome.is_success()),
            "{history:?}"
        );
    }

    #[track_caller]
    pub(super) fn succeed(mut self) {
        self.order("exit 0");
        self.expect_success();
    }
}
