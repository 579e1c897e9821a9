//! The descriptions and examples for the main command and each subcommand. They appear in `--help`,
//! the man page and the reference.

/// The help text for the main command or a subcommand, excluding the options.
#[derive(Debug)]
pub struct Topic {
    /// The line shown by `-h` and in the list of subcommands. It has no full stop.
    pub summary: &'static str,
    /// The paragraphs that `--help` shows below the summary.
    pub description: &'static [&'static str],
    pub examples: &'static [Example],
}

#[derive(Debug)]
pub struct Example {
    /// What the example achieves, without a full stop.
    pub purpose: &'static str,
    /// A one-line shell command.
    pub command: &'static str,
}

/// The name and the topic of each subcommand, in the order in which the help lists them.
pub const SUBCOMMANDS: [(&str, &Topic); 17] = [
    ("status", &STATUS),
    ("list", &LIST),
    ("history", &HISTORY),
    ("logs", &LOGS),
    ("stats", &STATS),
    ("stop", &STOP),
    ("pause", &PAUSE),
    ("resume", &RESUME),
    ("forget", &FORGET),
    ("acquire", &ACQUIRE),
    ("refresh", &REFRESH),
    ("release", &RELEASE),
    ("check", &CHECK),
    ("config", &CONFIG),
    ("doctor", &DOCTOR),
    ("completions", &COMPLETIONS),
    ("man", &MAN),
];

/// The aliases that the help lists after the subcommands, each with its summary.
pub const ALIASES: [(&str, &str); 3] = [
    ("run", "Run a command under a lock (the default)"),
    ("ls", "Another name for list"),
    ("unlock", "Another name for stop"),
];

/// Looks up a subcommand's help text by name. Aliases aren't recognized.
pub fn find(subcommand: &str) -> Option<&'static Topic> {
    let (_, topic) = SUBCOMMANDS
        .into_iter()
        .find(|(name, _)| *name == subcommand)?;
    Some(topic)
}

pub const RUN: Topic = Topic {
    summary: "Run a command while holding a lock, on one host or across many",
    description: &[
        "tasklock acquires the lock NAME, runs COMMAND, and releases the lock when COMMAND exits. \
         If another run already holds the lock, tasklock says who holds it, runs nothing, and \
         exits with 75. Locks are kept either in Redis or Valkey, where they apply to every host \
         that uses the same server, or in lock files on the local host.",
        "COMMAND is executed directly, without a shell. For a job with pipes, redirections or `&&`, \
         use `-c` instead. Most options can also be set in a configuration file; see \
         tasklock.toml(5).",
        "You can also write `tasklock run --name NAME COMMAND`, which means the same.",
    ],
    examples: &[
        Example {
            purpose: "Run a backup, unless one is already running",
            command: "tasklock --name backup -- ./backup.sh",
        },
        Example {
            purpose: "Run a whole pipeline under the lock",
            command: "tasklock --name export -c './export.sh | gzip >export.gz'",
        },
        Example {
            purpose: "Wait up to ten minutes for the lock, and tell others why it is held",
            command: r#"tasklock --name deploy --wait 10m --reason "release 1.4" -- ./deploy.sh"#,
        },
        Example {
            purpose: "Run a nightly job on one of several hosts, with the others as fallbacks",
            command: "tasklock -q --name nightly --once-since 01:00 --wait 6h -- ./nightly.sh",
        },
        Example {
            purpose: "Allow four exports in parallel, and stop any that runs for over an hour",
            command: "tasklock --name export --slots 4 --max-runtime 1h -- ./export.sh",
        },
    ],
};

pub const STATUS: Topic = Topic {
    summary: "Show who holds a lock and how its last run went",
    description: &[
        "For each lock, `status` shows the current holder, the waiting runs, the last run, the \
         highest --sequence numbers, and the hosts whose runs were skipped. It exits with 0 if all \
         the locks are free, and with 75 if any of them is held, reserved, paused or in its \
         minimum hold. With --max-age or --min-hosts, `status` acts as a monitoring check instead, \
         and exits with 1 if the check fails.",
    ],
    examples: &[
        Example {
            purpose: "See who holds a lock",
            command: "tasklock status backup",
        },
        Example {
            purpose: "Warn if the backup hasn't succeeded in the last 26 hours",
            command: "tasklock status --max-age 26h backup",
        },
        Example {
            purpose: "Warn unless a worker is running and another host is standing by",
            command: "tasklock status --min-hosts 2 worker",
        },
    ],
};

pub const LIST: Topic = Topic {
    summary: "List all locks in the store",
    description: &[
        "By default, `list` prints a table with one row per lock, with the held locks first. The \
         table shows each lock's state, its holder, how many runs are waiting or were skipped, and \
         how the last run went. `tasklock ls` is another name for this subcommand.",
    ],
    examples: &[
        Example {
            purpose: "See which jobs are running right now",
            command: "tasklock list --held",
        },
        Example {
            purpose: "Print Prometheus metrics for all backup locks",
            command: "tasklock list --format prometheus 'backup-*'",
        },
    ],
};

pub const HISTORY: Topic = Topic {
    summary: "Show past runs as a chart or a table",
    description: &[
        "The history shows when each run started, how long it waited and took, how it finished and \
         who ran it. The store keeps the last 100 runs of each lock. To see a failed job's output, \
         use `tasklock logs`.",
    ],
    examples: &[
        Example {
            purpose: "See what ran in the last 24 hours",
            command: "tasklock history",
        },
        Example {
            purpose: "List the last week's runs of one lock",
            command: "tasklock history --since 7d backup",
        },
    ],
};

pub const LOGS: Topic = Topic {
    summary: "Show a failed or running job's last output",
    description: &[
        "`logs` shows the end of the latest failure's output, even if the job has succeeded since, \
         and then the end of the running job's output. It works from any host, but only for jobs \
         that run with --record-output. If no output is saved, `logs` says where the job last ran, \
         and exits with 1.",
    ],
    examples: &[Example {
        purpose: "Find out why the backup failed, or what it is doing",
        command: "tasklock logs backup",
    }],
};

pub const STATS: Topic = Topic {
    summary: "Show which jobs fail most, take longest or wait longest",
    description: &[
        "For each lock, `stats` shows how many runs finished, failed and were skipped, the median \
         duration of the successful runs, the latest duration, and the longest time that a run \
         waited before it got the lock. A crash counts as a failure, but a run that someone \
         stopped doesn't.",
        "The store keeps only the last 100 runs of each lock, so the PERIOD column says how far \
         back the figures go. At a terminal, the TREND column draws the durations of the latest \
         runs, oldest first, and marks the runs that failed or left no result.",
    ],
    examples: &[
        Example {
            purpose: "See which jobs failed most often in the last week",
            command: "tasklock stats --since 7d --sort failures",
        },
        Example {
            purpose: "Find the slowest backups",
            command: "tasklock stats --sort duration 'backup-*'",
        },
    ],
};

pub const STOP: Topic = Topic {
    summary: "Stop the job that holds a lock",
    description: &[
        "`stop` asks the holder to stop its command, on whichever host it runs, and waits until \
         the lock has been released. The holder sends its stop signal (SIGTERM by default), kills \
         the command if it doesn't exit within the grace period, and exits with 79.",
        "If the lock has several holders (--slots), `stop` stops all of them, unless you add --slot.",
        "`stop` also cancels a reservation made by --step-of. It leaves a minimum hold \
         (--min-hold) in place unless you add --force.",
        "`tasklock unlock` is another name for this subcommand.",
    ],
    examples: &[
        Example {
            purpose: "Stop a backup that hangs",
            command: "tasklock stop backup",
        },
        Example {
            purpose: "Stop all running imports without asking for confirmation",
            command: "tasklock stop --yes 'import-*'",
        },
    ],
};

pub const PAUSE: Topic = Topic {
    summary: "Block new runs temporarily, for example during maintenance",
    description: &[
        "While a lock is paused, new runs are skipped, and runs with --wait keep waiting. Jobs \
         that are already running aren't interrupted. The pause ends by itself after TIME, or \
         earlier if you run `tasklock resume`.",
        "If you use lock files, note that flock(1) ignores pauses, and that a reboot ends a pause \
         if the lock directory is in memory, as `/run/lock` is.",
    ],
    examples: &[
        Example {
            purpose: "Block backups until 18:00",
            command: r#"tasklock pause --reason "disk replacement" backup 18:00"#,
        },
        Example {
            purpose: "Pause all locks for two hours, and upgrade once the running jobs finish",
            command: "tasklock pause --wait 30m '*' 2h && ./upgrade.sh",
        },
    ],
};

pub const RESUME: Topic = Topic {
    summary: "End a pause early",
    description: &[
        "`resume` ends every pause on the given locks, no matter who started it. Waiting runs can \
         then start, but runs that were skipped during the pause aren't repeated.",
    ],
    examples: &[
        Example {
            purpose: "Allow backups again",
            command: "tasklock resume backup",
        },
        Example {
            purpose: "Resume all locks",
            command: "tasklock resume '*'",
        },
    ],
};

pub const FORGET: Topic = Topic {
    summary: "Delete the records of locks that are no longer in use",
    description: &[
        "`forget` deletes a lock's history and its record of past successes, so a job that uses \
         --once-since, --once-per or --once-key can run again. It also deletes the lock's \
         --sequence numbers. If a run is holding or waiting for the lock, the records are kept and \
         `forget` exits with 75. Forgetting a lock doesn't end its pause.",
    ],
    examples: &[
        Example {
            purpose: "Delete the records of old branch deployments",
            command: "tasklock forget 'deploy-*'",
        },
        Example {
            purpose: "Stop reporting a retired host as missing",
            command: "tasklock forget --host web1 '*'",
        },
    ],
};

pub const ACQUIRE: Topic = Topic {
    summary: "Acquire a lock for the rest of a script",
    description: &[
        "Use `acquire` when the work can't be wrapped in a single command. With --while, the lock \
         is held for as long as a given process lives, usually the calling script. With --ttl, \
         `acquire` prints a secret token instead, which later steps pass to `refresh`, `check` and \
         `release`. You must give either --while or --ttl.",
        "`acquire` exits with 0 once it has the lock, and with 75 if it can't get it. The options \
         that stop a command, such as --max-runtime, require --while and apply to the process that \
         --while names.",
    ],
    examples: &[
        Example {
            purpose: "Lock the rest of a script, waiting up to ten minutes for the lock",
            command: "tasklock acquire import --while $$ --wait 10m || exit",
        },
        Example {
            purpose: "Hold a lock for 30 minutes, and export its token for later commands",
            command: "lock=$(tasklock acquire deploy --ttl 30m --format env) && export $lock",
        },
    ],
};

pub const REFRESH: Topic = Topic {
    summary: "Renew a lock that was acquired with a token",
    description: &[
        "A lock from `tasklock acquire --ttl` expires unless you renew it in time. `refresh` \
         renews the lock. It exits with 79 if the lock has already been lost, or if someone has \
         asked its holder to stop. Locks held by a run or by `acquire --while` are renewed \
         automatically and don't need this subcommand.",
    ],
    examples: &[Example {
        purpose: "Keep the lock for another 30 minutes",
        command: r#"tasklock refresh deploy --token "$token" --ttl 30m"#,
    }],
};

pub const RELEASE: Topic = Topic {
    summary: "Release a lock from acquire, or a pipeline's reservation",
    description: &[
        "`release` frees the lock and adds the result to the lock's history. It exits with 79 if \
         the caller no longer holds the lock. A lock from `acquire --while` is also freed when \
         the script exits, but the history then can't show whether the script succeeded.",
        "With --step-of, `release` instead frees a lock that is reserved for the next step of a \
         pipeline.",
    ],
    examples: &[
        Example {
            purpose: "Release a script's lock when the script exits, and record its exit code",
            command: "trap 'tasklock release import --exit-code $?' EXIT",
        },
        Example {
            purpose: "Release a lock that is held by a token",
            command: r#"tasklock release deploy --token "$token""#,
        },
        Example {
            purpose: "Free the lock that a cancelled pipeline has left reserved",
            command: "tasklock release production --step-of 4711",
        },
    ],
};

pub const CHECK: Topic = Topic {
    summary: "Check that the caller still holds its lock",
    description: &[
        "Call `check` before a step that must not run without the lock. It exits with 0 if the \
         lock is still held, and with 79 if the lock has been lost or someone has asked its holder \
         to stop. Inside a command started by tasklock, it needs no arguments.",
    ],
    examples: &[Example {
        purpose: "Exit from a script if its lock has been lost",
        command: "tasklock check import || exit",
    }],
};

pub const CONFIG: Topic = Topic {
    summary: "Show the settings in effect and where they come from",
    description: &[
        "`config` combines the configuration files, the environment variables and the command \
         line, and prints each setting with its source. It also reports invalid settings and \
         warns about likely mistakes. Passwords are never shown.",
    ],
    examples: &[Example {
        purpose: "Show the settings that the backup job would use",
        command: "tasklock config backup",
    }],
};

pub const DOCTOR: Topic = Topic {
    summary: "Check the store and suggest fixes",
    description: &[
        "`doctor` rehearses a run with a temporary lock, and then looks for problems that would \
         only show up later, such as a Redis server that evicts keys or doesn't save its data. \
         Run it after you set up tasklock, as the user who runs the jobs.",
        "`doctor` exits with 0 if all is well and with 1 if it has warnings. If runs can't work at \
         all, `doctor` exits with the code that a run would exit with, such as 69 for an \
         unreachable store.",
    ],
    examples: &[Example {
        purpose: "Check the configured store",
        command: "tasklock doctor",
    }],
};

pub const COMPLETIONS: Topic = Topic {
    summary: "Print a completion script for bash, zsh or fish",
    description: &[
        "The script completes subcommands, options, lock names and the command that tasklock runs. \
         The deb and rpm packages already install the script, so you need this subcommand only if \
         you installed the binary by itself.",
    ],
    examples: &[Example {
        purpose: "Enable completion in the current bash session",
        command: "source <(tasklock completions bash)",
    }],
};

pub const MAN: Topic = Topic {
    summary: "Show the man page",
    description: &[
        "The man page is built into the binary, so you can read it even if no man pages are \
         installed. At a terminal, tasklock opens the page with man(1). Into a pipe or a file, it \
         prints the page's roff source.",
    ],
    examples: &[Example {
        purpose: "Save the man page",
        command: "tasklock man > tasklock.1",
    }],
};
