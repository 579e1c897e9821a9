//! Runs [`Shutdown`] against simulated jobs: random trees of processes that fork, exit and react to
//! signals in random ways.

use std::os::unix::process::ExitStatusExt;

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::sys::process_table::PipeId;

const SESSION: i32 = 2;
const MAIN: i32 = 10;

/// The programs that the simulation uses. Of these, only `tee` is known to do nothing but log.
const PROGRAMS: [&str; 10] = [
    "make", "sh", "bash", "work", "deploy", "timeout", "tee", "sudo", "sudo-rs", "doas",
];

/// These programs run their children as another user, and pass their signals on to those children.
const RELAYS: [&str; 3] = ["sudo", "sudo-rs", "doas"];

/// How a new process differs from its parent.
#[derive(Clone, Debug)]
struct Spawn {
    parent: Index,
    program: &'static str,
    /// Whether it survives termination signals, and only exits in a [`Step::Exit`].
    handles_signals: bool,
    ignored: Option<Signal>,
    has_own_group: bool,
    has_own_session: bool,
    is_suspect: bool,
    /// The numbers of the pipes on stdin, stdout and stderr.
    pipes: [Option<u64>; 3],
}

#[derive(Clone, Debug)]
enum Step {
    Pass(Duration),
    Spawn(Spawn),
    /// A process exits by itself with this code.
    Exit(Index, i32),
    /// Someone signals tasklock alone.
    Signal(Signal),
    /// Someone signals the process group that tasklock shares with the main process.
    SignalGroup(Signal),
    /// Someone signals the main process alone.
    SignalMain(Signal),
    /// tasklock stops the job by force.
    Force,
}

fn spawns() -> impl Strategy<Value = Spawn> {
    let rarely = || prop::bool::weighted(0.12);
    let pipe = || prop::option::of(0..2u64);
    let ignored = prop::option::weighted(0.3, select(vec![Signal::INT, Signal::HUP]));
    let behaviour = (select(&PROGRAMS[..]), any::<bool>(), ignored);
    let place = (any::<Index>(), rarely(), rarely(), rarely());

    (behaviour, place, [pipe(), pipe(), pipe()]).prop_map(|(behaviour, place, pipes)| {
        let (program, handles_signals, ignored) = behaviour;
        let (parent, has_own_group, has_own_session, is_suspect) = place;
        Spawn {
            parent,
            program,
            handles_signals,
            ignored,
            has_own_group,
            has_own_session,
            is_suspect,
            pipes,
        }
    })
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let signals = || select(vec![Signal::TERM, Signal::INT, Signal::HUP]);
    let step = prop_oneof![
        6 => select(vec![5, 60, 1100]).prop_map(|ms| Step::Pass(Duration::from_millis(ms))),
        3 => spawns().prop_map(Step::Spawn),
        4 => (any::<Index>(), select(vec![0, 1, 143])).prop_map(|(who, code)| Step::Exit(who, code)),
        4 => signals().prop_map(Step::Signal),
        2 => signals().prop_map(Step::SignalGroup),
        2 => signals().prop_map(Step::SignalMain),
        1 => Just(Step::Force),
    ];
    prop::collection::vec(step, 1..25)
}

fn pid(number: i32) -> Pid {
    Pid::new(number).unwrap()
}

struct Simulated {
    process: Process,
    handles_signals: bool,
    /// How many termination signals tasklock has sent to the process.
    signals_from_tasklock: usize,
    /// Whether the process has received a termination signal that it doesn't ignore.
    is_told_to_exit: bool,
    /// Whether tasklock has told the user that it may not signal the process.
    is_reported: bool,
}

struct World {
    shutdown: Shutdown,
    now: Tick,
    /// The living processes, each parent before its children.
    living: Vec<Simulated>,
    next_pid: i32,
    main_status: Option<ExitStatus>,
    /// How often someone has asked the job to exit.
    requests: usize,
    was_told_to_stop: bool,
    is_forced: bool,
    is_released: bool,
}

impl World {
    fn new(tree: Vec<Spawn>) -> World {
        let mut world = World {
            shutdown: Shutdown::new(
                pid(MAIN),
                MainProcess::Program,
                Some(pid(SESSION)),
                SignalSet::default(),
            ),
            now: Tick(Duration::from_secs(1000)),
            living: Vec::new(),
            next_pid: MAIN,
            main_status: None,
            requests: 0,
            was_told_to_stop: false,
            is_forced: false,
            is_released: false,
        };
        for spawn in tree {
            world.spawn(&spawn);
        }
        world
    }

    fn spawn(&mut self, spawn: &Spawn) {
        let own = pid(self.next_pid);
        self.next_pid += 1;

        let [stdin, stdout, stderr] = spawn.pipes.map(|pipe| Some(PipeId(0, pipe?)));
        let mut process = Process {
            pid: own,
            parent: None,
            group: Some(pid(SESSION)),
            session: Some(pid(SESSION)),
            state: State::Running,
            program: spawn.program.to_owned(),
            script: None,
            caught_signals: SignalSet::default(),
            reads_null: false,
            may_be_signalled: true,
            ignored_signals: SignalSet::from_iter(spawn.ignored),
            stdin,
            stdout,
            stderr,
            is_suspect: false,
        };

        if own != pid(MAIN) {
            let parent = &spawn.parent.get(&self.living).process;
            let leads_group = spawn.has_own_group || spawn.has_own_session;
            process.parent = Some(parent.pid);
            process.group = if leads_group { Some(own) } else { parent.group };
            process.session = if spawn.has_own_session {
                Some(own)
            } else {
                parent.session
            };
            process.is_suspect = spawn.is_suspect || parent.is_suspect;
            process.may_be_signalled =
                parent.may_be_signalled && !RELAYS.contains(&parent.program.as_str());
        }

        self.living.push(Simulated {
            process,
            handles_signals: spawn.handles_signals,
            signals_from_tasklock: 0,
            is_told_to_exit: false,
            is_reported: false,
        });
    }

    fn exit(&mut self, exited: Pid, raw_status: i32) {
        self.living.retain(|other| other.process.pid != exited);
        for other in &mut self.living {
            other.process.parent.take_if(|parent| *parent == exited);
        }
        if exited == pid(MAIN) {
            self.main_status = Some(ExitStatus::from_raw(raw_status));
        }
    }

    fn find(&mut self, pid: Pid) -> Option<&mut Simulated> {
        self.living
            .iter_mut()
            .find(|other| other.process.pid == pid)
    }

    fn deliver(&mut self, signal: Signal, pid: Pid) {
        let Some(target) = self
            .find(pid)
            .filter(|target| !target.process.ignores(signal))
        else {
            return;
        };
        target.is_told_to_exit = true;
        let dies = !target.handles_signals;

        if RELAYS.contains(&target.process.program.as_str()) {
            for child in self.snapshot().children(pid) {
                self.deliver(signal, child.pid);
            }
        }
        if dies {
            self.exit(pid, signal.number());
        }
    }

    fn snapshot(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        for simulated in &self.living {
            snapshot.push(simulated.process.clone());
        }
        snapshot
    }

    fn request(&mut self, signal: Signal, recipients: Recipients) {
        self.requests += 1;
        self.was_told_to_stop |= signal == Signal::TERM && self.main_status.is_none();
        self.shutdown.signal_received(signal, self.now);
        self.shutdown.terminate(signal, recipients);
    }

    fn step(&mut self, step: &Step) {
        if self.is_released {
            return;
        }

        match *step {
            Step::Pass(duration) => self.now = self.now + duration,
            Step::Spawn(ref spawn) => self.spawn(spawn),
            Step::Exit(who, code) => self.exit(who.get(&self.living).process.pid, code << 8),
            Step::Signal(signal) => self.request(signal, Recipients::Nobody),
            Step::SignalGroup(signal) => {
                let group = Some(pid(SESSION));
                self.request(signal, Recipients::Group(group));
                for process in self
                    .snapshot()
                    .iter()
                    .filter(|process| process.group == group)
                {
                    self.deliver(signal, process.pid);
                }
            }
            Step::SignalMain(signal) => self.deliver(signal, pid(MAIN)),
            Step::Force => {
                self.is_forced = true;
                self.shutdown.force();
                self.request(Signal::TERM, Recipients::Nobody);
            }
        }

        // Like the event loop, decide again whenever a process has exited.
        loop {
            let count = self.living.len();
            self.poll();
            if self.is_released || self.living.len() == count {
                return;
            }
        }
    }

    /// Does what `Job::poll` does, and releases the lock if the decision allows that.
    fn poll(&mut self) {
        let has_main_exited = self.main_status.is_some();
        if has_main_exited {
            self.shutdown.main_exited(self.main_status, self.now);
        }

        let mut decision = Decision::default();
        if self.shutdown.needs_snapshot() {
            decision = self.shutdown.decide(&self.snapshot(), self.now);
        }

        if has_main_exited && decision.leftover.is_none() {
            self.is_released = true;
            self.check_release();
        }
        let processes = self.snapshot();
        for (signal, pid) in decision.signals {
            self.check_signal(pid);

            let target = processes.get(pid).unwrap();
            if target.may_be_signalled {
                self.deliver(signal, pid);
            } else if let Some(simulated) = self.find(pid) {
                let parent = target.parent.and_then(|parent| processes.get(parent));
                // A relay passes the signal on to its command, but not to the reader of its output.
                let reads_parent = parent
                    .is_some_and(|parent| parent.stdout.is_some() && parent.stdout == target.stdin);
                assert!(
                    reads_parent || parent.is_none_or(|parent| !parent.may_be_signalled),
                    "the relay of {pid} is bypassed"
                );
                simulated.is_reported = true;
            }
        }
    }

    fn is_cancelled(&self) -> bool {
        let is_killed = self
            .main_status
            .is_some_and(|status| status.signal().is_some());
        self.main_status.is_some() && (self.was_told_to_stop || self.is_forced || is_killed)
    }

    fn check_signal(&mut self, pid: Pid) {
        let requests = self.requests;
        assert!(
            requests > 0 || self.is_cancelled(),
            "a signal for a job that nobody has cancelled"
        );

        if let Some(target) = self.find(pid) {
            assert!(
                !target.process.is_suspect,
                "a signal for a process that may not be the job's"
            );

            // The extra signal is the SIGTERM for a leftover.
            target.signals_from_tasklock += 1;
            assert!(
                target.signals_from_tasklock <= requests + 1,
                "{pid} is signalled too often"
            );
        }
    }

    /// Checks that a cancelled job has no process left, apart from the documented exceptions.
    fn check_release(&self) {
        if !self.is_cancelled() {
            return;
        }

        let processes = self.snapshot();
        for orphan in processes.iter().filter(|process| process.parent.is_none()) {
            assert!(
                self.may_outlive_lock(orphan, &processes),
                "released while {orphan:?} is running"
            );
        }
    }

    fn may_outlive_lock(&self, orphan: &Process, processes: &Snapshot) -> bool {
        let is_hangup =
            self.main_status.and_then(|status| status.signal()) == Some(Signal::HUP.number());
        let is_daemon = orphan.session != Some(pid(SESSION));
        let is_under_nohup = is_hangup && !self.was_told_to_stop && orphan.ignores(Signal::HUP);

        // A logger may stay for as long as another survivor writes to it.
        let only_logs = orphan.program == "tee" && processes.children(orphan.pid).next().is_none();
        let has_writer = processes.iter().any(|other| {
            other.pid != orphan.pid
                && orphan.stdin.is_some()
                && [other.stdout, other.stderr].contains(&orphan.stdin)
        });

        !self.is_forced && (is_daemon || is_under_nohup || (only_logs && has_writer))
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn a_cancelled_job_keeps_its_lock_until_its_processes_have_exited(
        tree in prop::collection::vec(spawns(), 1..10),
        steps in steps(),
    ) {
        let mut world = World::new(tree);
        for step in &steps {
            world.step(step);
        }

        // The lock must not wait for a process that nobody has told to exit. Each link in a chain of
        // log readers may take its time.
        for _ in 0..2 * world.living.len() {
            world.step(&Step::Pass(TIME_TO_FLUSH));
        }
        if world.is_cancelled() && !world.is_released {
            let is_reason = |other: &Simulated| {
                other.is_told_to_exit
                    || other.is_reported
                    || other.process.is_suspect
                    || other.process.program == "timeout"
            };
            prop_assert!(world.living.iter().any(is_reason), "{:?}", world.shutdown);
        }
    }

    #[test]
    fn a_job_that_exits_by_itself_is_released_at_once_and_left_alone(
        tree in prop::collection::vec(spawns(), 1..10),
        code in 0..100,
    ) {
        let mut world = World::new(tree);

        world.exit(pid(MAIN), code << 8);
        world.poll();

        prop_assert!(world.is_released);
        prop_assert!(world.living.iter().all(|other| other.signals_from_tasklock == 0));
    }
}
