//! Works out what someone meant when they typed a subcommand or an option that doesn't exist.

use clap::Arg;

use self::Equivalent::{Advice, Subcommand};
use self::Scope::{In, WithOption};
use super::topics::{ALIASES, SUBCOMMANDS};
use crate::output::spelling::{closest, is_typo};

/// What tasklock has in place of another tool's subcommand.
enum Equivalent {
    Subcommand(&'static str),
    Advice(&'static str),
}

const USE_WATCH: &str = "repeat the command with watch, as in: watch tasklock list";

/// Subcommand names from other tools, each paired with its tasklock equivalent.
const FOREIGN_SUBCOMMANDS: &[(&str, Equivalent)] = &[
    ("kill", Subcommand("stop")),
    ("cancel", Subcommand("stop")),
    ("abort", Subcommand("stop")),
    ("log", Subcommand("logs")),
    ("tail", Subcommand("logs")),
    ("ps", Subcommand("list")),
    ("exec", Subcommand("run")),
    ("lock", Subcommand("acquire")),
    ("unpause", Subcommand("resume")),
    ("statistics", Subcommand("stats")),
    ("top", Advice(USE_WATCH)),
    ("watch", Advice(USE_WATCH)),
    ("version", Advice("did you mean tasklock --version?")),
    (
        "delete",
        Advice("tasklock forget erases a lock's records, and tasklock stop stops its job"),
    ),
    (
        "ping",
        Advice("tasklock doctor checks that the store works"),
    ),
    (
        "who",
        Advice("tasklock list --held shows who holds each lock"),
    ),
    (
        "wait",
        Advice(
            "--name NAME --wait 10m COMMAND waits, but counts as a run of the job; to only wait, \
             repeat tasklock status NAME until it exits with 0",
        ),
    ),
];

/// An option that people know from other tools.
struct ForeignOption {
    names: &'static [&'static str],
    scope: Scope,
    hint: &'static str,
}

/// The command lines on which a hint can be followed.
enum Scope {
    /// A run or any subcommand, provided that it has this long option.
    WithOption(&'static str),
    /// These subcommands.
    In(&'static [&'static str]),
}

/// The first entry that applies is used.
const FOREIGN_OPTIONS: &[ForeignOption] = &[
    ForeignOption {
        names: &["--timeout"],
        scope: WithOption("max-runtime"),
        hint: "--max-runtime limits the command, and --wait the wait for the lock",
    },
    ForeignOption {
        names: &["-s", "--shared"],
        scope: WithOption("slots"),
        hint: "for a shared lock, give each reader --slots 100",
    },
    ForeignOption {
        names: &["--nb", "--nonblocking"],
        scope: WithOption("nonblock"),
        hint: "use -n or --nonblock",
    },
    ForeignOption {
        names: &["--no-wait"],
        scope: WithOption("nonblock"),
        hint: "not waiting is the default, and -n overrides a wait from a file",
    },
    ForeignOption {
        names: &["--webhook"],
        scope: WithOption("notify"),
        hint: "--notify URL reports problems to a webhook",
    },
    ForeignOption {
        names: &["--webhook"],
        scope: In(&["status"]),
        hint: "set notify in a configuration file, and use --alert",
    },
    ForeignOption {
        names: &["--redis", "--redis-url"],
        scope: WithOption("url"),
        hint: "--url URL or TASKLOCK_URL selects the Redis server",
    },
    ForeignOption {
        names: &["--ping"],
        scope: WithOption("command"),
        hint: "call curl inside the job, as in -c './job.sh && curl -fsS URL'",
    },
    ForeignOption {
        names: &["--for"],
        scope: In(&["pause"]),
        hint: "the duration comes last, as in: tasklock pause NAME DURATION",
    },
    ForeignOption {
        names: &["--failed"],
        scope: In(&["history"]),
        hint: "to see the jobs that are failing, run: tasklock status -q '*'",
    },
    ForeignOption {
        names: &["--unlock"],
        scope: WithOption("nonblock"),
        hint: "tasklock release NAME frees a lock that tasklock acquire has taken",
    },
    ForeignOption {
        names: &["--fcntl", "--start", "--length"],
        scope: WithOption("nonblock"),
        hint: "tasklock takes no fcntl(2) locks, so keep using flock for this file",
    },
    ForeignOption {
        names: &["-F", "--no-fork"],
        scope: WithOption("command"),
        hint: "leave it out, because tasklock has to keep running beside the command",
    },
    ForeignOption {
        names: &["--close"],
        scope: WithOption("command"),
        hint: "leave it out, because a daemon that the command leaves behind doesn't keep the lock",
    },
    ForeignOption {
        names: &["-o"],
        scope: WithOption("command"),
        hint: "flock's -o isn't needed, because a daemon that the command leaves behind doesn't keep \
               the lock; for JSON, use --report FILE",
    },
    ForeignOption {
        names: &["--skip-exit-code"],
        scope: WithOption("conflict-exit-code"),
        hint: "--conflict-exit-code N sets the exit code of a skipped run",
    },
    ForeignOption {
        names: &["--message", "-m"],
        scope: WithOption("reason"),
        hint: "--reason TEXT tells others why the lock is taken",
    },
    ForeignOption {
        names: &["--max"],
        scope: WithOption("slots"),
        hint: "--slots N limits the number of parallel runs, and --max-runtime their duration",
    },
    ForeignOption {
        names: &["--password"],
        scope: WithOption("url"),
        hint: "use --password-file FILE, or TASKLOCK_URL=redis://:PASSWORD@HOST",
    },
    ForeignOption {
        names: &["--host", "--port"],
        scope: WithOption("url"),
        hint: "--url redis://HOST:PORT selects the Redis server",
    },
    ForeignOption {
        names: &["-f", "--force"],
        scope: In(&["release"]),
        hint: "to free a lock without its token, use tasklock stop NAME",
    },
    ForeignOption {
        names: &["--retry", "--retries"],
        scope: WithOption("command"),
        hint: "--wait DUR waits for the lock, and -c 'job || { sleep 30; job; }' retries a job",
    },
    ForeignOption {
        names: &["--retry", "--retries"],
        scope: In(&["acquire"]),
        hint: "--wait DUR waits for the lock",
    },
    ForeignOption {
        names: &["-o", "--output", "--format"],
        scope: WithOption("json"),
        hint: "for JSON, use --json",
    },
    ForeignOption {
        names: &["-o", "--output", "--format"],
        scope: WithOption("report"),
        hint: "for JSON, use --report FILE in a run, or --json after a subcommand",
    },
    ForeignOption {
        names: &["--watch"],
        scope: In(&["status", "list", "history", "stats"]),
        hint: USE_WATCH,
    },
    ForeignOption {
        names: &["-f", "--follow", "--watch"],
        scope: In(&["logs"]),
        hint: "to follow the output, run: watch tasklock logs NAME",
    },
    ForeignOption {
        names: &["--timezone"],
        scope: WithOption("cron"),
        hint: "the zone follows the time, as in --cron '0 7 * * * Europe/Berlin'",
    },
    ForeignOption {
        names: &["--build"],
        scope: WithOption("sequence"),
        hint: "--sequence N refuses to run after a higher build number",
    },
    ForeignOption {
        names: &["--namespace"],
        scope: WithOption("key-prefix"),
        hint: "--key-prefix P keeps sets of locks apart in Redis",
    },
    ForeignOption {
        names: &["--fail-open"],
        scope: WithOption("on-unavailable"),
        hint: "--on-unavailable run starts the command without the lock if Redis is down",
    },
    ForeignOption {
        names: &["--late", "--max-age", "--min-hosts"],
        scope: In(&["check"]),
        hint: "the check for monitoring is tasklock status",
    },
    ForeignOption {
        names: &["--all"],
        scope: In(&["status", "pause", "resume"]),
        hint: "the pattern '*' matches all existing locks",
    },
];

impl Scope {
    fn includes(&self, definition: &clap::Command) -> bool {
        match self {
            WithOption(name) => long_options(definition).any(|option| option == *name),
            In(subcommands) => subcommands.contains(&definition.get_name()),
        }
    }
}

/// Says what to use instead of `word`, if it is another tool's subcommand or a typo.
pub(super) fn subcommand_hint(word: &str) -> Option<String> {
    let word = word.to_lowercase();
    let names = SUBCOMMANDS.iter().map(|(name, _)| *name);
    let aliases = ALIASES.iter().map(|(alias, _)| *alias);

    let subcommand = match FOREIGN_SUBCOMMANDS.iter().find(|(name, _)| *name == word) {
        Some((_, Advice(advice))) => return Some((*advice).to_owned()),
        Some((_, Subcommand(subcommand))) => *subcommand,
        None => closest(&word, names.chain(aliases))?,
    };
    Some(format!("did you mean tasklock {subcommand}?"))
}

/// Says what to use instead of `typed`, if it is another tool's option or a typo.
pub(super) fn option_hint(typed: &str, definition: &clap::Command) -> Option<String> {
    let foreign = FOREIGN_OPTIONS
        .iter()
        .find(|option| option.names.contains(&typed) && option.scope.includes(definition));
    if let Some(foreign) = foreign {
        return Some(foreign.hint.to_owned());
    }

    // Beyond a typo or an abbreviation, a similar name is more likely another tool's option with
    // another meaning.
    let typed = typed.strip_prefix("--")?;
    let similar = closest(typed, long_options(definition))?;
    (is_typo(typed, similar) || similar.starts_with(typed))
        .then(|| format!("did you mean --{similar}?"))
}

fn long_options(definition: &clap::Command) -> impl Iterator<Item = &str> {
    definition.get_arguments().filter_map(Arg::get_long)
}

/// Whether `arg` is a plain word, and so could be a subcommand. Returns false for paths and for
/// shell syntax, such as `KEY=secret` or a quoted command line.
pub(super) fn is_word(arg: &str) -> bool {
    !arg.is_empty()
        && arg
            .chars()
            .all(|c| c.is_alphanumeric() || "-_.".contains(c))
}
