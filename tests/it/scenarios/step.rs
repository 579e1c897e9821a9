//! The steps of a scenario, and the text in which they are printed and pasted.
//!
//! ```text
//! on redis
//! run a --slots=2
//! lose-data &
//! run b --wait
//! succeed a
//! ```
//!
//! After each step, the driver waits until the rules hold, unless the step's line ends with `&`.

use std::collections::BTreeMap;
use std::fmt;

/// Defines an enum whose variants each have a word in the text of a scenario.
macro_rules! words {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $word:literal,)+ }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum $name {
            $($(#[$doc])* $variant,)+
        }

        impl $name {
            pub(super) fn word(self) -> &'static str {
                match self {
                    $($name::$variant => $word,)+
                }
            }

            pub(super) fn from_word(word: &str) -> Option<$name> {
                match word {
                    $($word => Some($name::$variant),)+
                    _ => None,
                }
            }
        }
    };
}

words! {
    StoreSetup {
        LockFiles = "lock-files",
        Redis = "redis",
        /// For mishaps after which the lock is only freed when a lease expires.
        RedisWithShortLeases = "redis-with-short-leases",
    }
}

impl StoreSetup {
    pub(super) fn is_redis(self) -> bool {
        self != StoreSetup::LockFiles
    }
}

words! {
    Verb {
        /// Starts the run that the step names. Its job runs until a later step lets it finish.
        Run = "run",
        Succeed = "succeed",
        Fail = "fail",
        /// Lets a script call `tasklock release` and exit.
        Release = "release",

        Stop = "stop",
        StopByForce = "stop-by-force",
        Pause = "pause",
        Resume = "resume",
        Forget = "forget",
        /// Runs `tasklock release --step-of` for the pipeline that the step names.
        ReleasePipeline = "release-pipeline",

        /// Sends SIGTERM to tasklock, or to a script.
        Terminate = "terminate",
        /// Sends SIGKILL to tasklock, or to a script, but spares the helper processes.
        Kill = "kill",
        /// Kills tasklock, its helper processes and its job, as a host crash would.
        Crash = "crash",
        /// Sends SIGSTOP to a waiter.
        Suspend = "suspend",
        Continue = "continue",

        DropConnections = "drop-connections",
        /// Redis carries out the next request of any run, but the reply never arrives.
        LoseReply = "lose-reply",
        /// The next request of any run is stuck in the network until `deliver-request`.
        DelayRequest = "delay-request",
        DeliverRequest = "deliver-request",
        /// Restarts Redis with its data.
        Restart = "restart",
        /// Restarts Redis without its data. If the step names a run, the other runs reconnect one by
        /// one, oldest first, and the named run comes last.
        LoseData = "lose-data",
        /// Saves a snapshot, waits until the leases in it have expired, and restarts Redis from it.
        RestoreSnapshot = "restore-snapshot",
        /// Runs FLUSHDB, once every holder has subscribed to its channel. It excuses no overlap.
        Flush = "flush",

        DeleteLockFiles = "delete-lock-files",
        DeleteStateFile = "delete-state-file",
        DeleteAllFiles = "delete-all-files",
    }
}

words! {
    /// An option of a run. The words with dashes are tasklock's own options.
    Flag {
        /// Waits for longer than any scenario takes.
        Wait = "--wait",
        Slots = "--slots",
        Replace = "--replace",
        /// Holds the lock for longer than any scenario takes.
        MinHold = "--min-hold",
        /// The whole scenario is in one period, as it is with `--once-per`.
        OnceSince = "--once-since",
        OncePer = "--once-per",
        OnceKey = "--once-key",
        Rerun = "--rerun",
        StepOf = "--step-of",
        /// The value is always 0. A reservation without it outlasts the scenario.
        Keep = "--keep",
        Sequence = "--sequence",
        Notify = "--notify",
        NotifyAll = "--notify-all",
        /// The job of the named run starts this run.
        Inside = "inside",
        /// The nested run doesn't inherit tasklock's environment variables, as under sudo.
        ClearedEnvironment = "cleared-environment",
        /// The job is a script that takes the lock with `acquire --while`.
        Script = "script",
        /// The run belongs to the ordinary user with this number, instead of root.
        User = "user",
        /// The same command line is first run with `--dry-run`, unless the lock may be about to change.
        AfterDryRun = "after-dry-run",
        /// The job ignores SIGTERM.
        Stubborn = "stubborn",
    }
}

/// The options of a run. A flag without a value has an empty one.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Options(BTreeMap<Flag, String>);

impl Options {
    pub(super) fn has(&self, flag: Flag) -> bool {
        self.0.contains_key(&flag)
    }

    pub(super) fn value(&self, flag: Flag) -> Option<&str> {
        self.0.get(&flag).map(String::as_str)
    }

    pub(super) fn number(&self, flag: Flag) -> Option<u32> {
        self.value(flag).map(|value| value.parse().unwrap())
    }

    pub(super) fn flags(&self) -> impl Iterator<Item = Flag> {
        self.0.keys().copied()
    }

    pub(super) fn with(&self, flag: Flag, value: &str) -> Options {
        let mut options = self.clone();
        options.0.insert(flag, value.to_owned());
        options
    }

    pub(super) fn without(&self, flag: Flag) -> Options {
        let mut options = self.clone();
        options.0.remove(&flag);
        options
    }

    /// Whether tasklock accepts this combination, and the driver can play it.
    pub(super) fn are_compatible(&self) -> bool {
        use Flag::{
            AfterDryRun, ClearedEnvironment, Inside, Keep, MinHold, Notify, NotifyAll, OnceKey,
            OncePer, OnceSince, Replace, Rerun, Script, Slots, StepOf, Stubborn, User, Wait,
        };
        const NEEDS: [(Flag, Flag); 3] = [
            (Replace, Wait),
            (Keep, StepOf),
            (ClearedEnvironment, Inside),
        ];
        const EXCLUDES: [(Flag, &[Flag]); 6] = [
            (AfterDryRun, &[Script]),
            (NotifyAll, &[Notify, Script]),
            (Slots, &[StepOf, OnceSince, OncePer, OnceKey]),
            (OnceSince, &[OncePer]),
            (Inside, &[StepOf, Script, User, Stubborn]),
            (
                Script,
                &[MinHold, OnceSince, OncePer, OnceKey, Rerun, StepOf, Notify],
            ),
        ];

        let lacks_one = NEEDS
            .iter()
            .any(|&(flag, needed)| self.has(flag) && !self.has(needed));
        let has_clash = EXCLUDES
            .iter()
            .any(|&(flag, others)| self.has(flag) && others.iter().any(|&other| self.has(other)));
        !lacks_one && !has_clash
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Step {
    pub(super) verb: Verb,
    /// The name of a run or a pipeline. It is empty if the step affects the whole lock.
    pub(super) target: String,
    pub(super) options: Options,
    /// The next step follows at once, so that it meets the effects of this step.
    pub(super) is_hurried: bool,
}

impl Step {
    pub(super) fn new(verb: Verb, target: &str) -> Step {
        Step {
            verb,
            target: target.to_owned(),
            options: Options::default(),
            is_hurried: false,
        }
    }

    pub(super) fn run(name: &str, options: Options) -> Step {
        Step {
            options,
            ..Step::new(Verb::Run, name)
        }
    }

    fn parse(line: &str) -> Step {
        let mut words = line.trim_end_matches('&').split_whitespace();
        let verb = words.next().and_then(Verb::from_word);
        let verb = verb.unwrap_or_else(|| panic!("unknown step: {line}"));
        let mut step = Step::new(verb, words.next().unwrap_or_default());
        step.is_hurried = line.ends_with('&');

        for word in words {
            let (flag, value) = word.split_once('=').unwrap_or((word, ""));
            let flag = Flag::from_word(flag).unwrap_or_else(|| panic!("unknown option: {word}"));
            step.options = step.options.with(flag, value);
        }
        step
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.verb.word())?;
        if !self.target.is_empty() {
            write!(f, " {}", self.target)?;
        }
        for (flag, value) in &self.options.0 {
            write!(f, " {}", flag.word())?;
            if !value.is_empty() {
                write!(f, "={value}")?;
            }
        }
        if self.is_hurried {
            f.write_str(" &")?;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Scenario {
    pub(super) store: StoreSetup,
    pub(super) steps: Vec<Step>,
}

impl Scenario {
    /// Reads the text that `Display` writes. Semicolons may take the place of line breaks.
    pub(super) fn parse(text: &str) -> Scenario {
        let lines = text.split(['\n', ';']).map(str::trim);
        let mut lines = lines.filter(|line| !line.is_empty());

        let store = lines.next().and_then(|line| line.strip_prefix("on "));
        let store = store.and_then(StoreSetup::from_word);
        Scenario {
            store: store.expect("a scenario begins with a line such as \"on redis\""),
            steps: lines.map(Step::parse).collect(),
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "    on {}", self.store.word())?;
        for step in &self.steps {
            writeln!(f, "    {step}")?;
        }
        Ok(())
    }
}
