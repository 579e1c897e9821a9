//! A command line with one word missing or misspelled never runs or overwrites the wrong thing.

use std::ffi::OsString;
use std::fs;

use rstest::rstest;
use tasklock::cli::options::FOR_MONITORING;
use tasklock::cli::{CommandLine, Syntax};

use crate::support::rng::Rng;
use crate::support::tools::installed;
use crate::support::{Host, LockFiles};

/// Each script logs its start. Only a command that runs under a lock has `TASKLOCK_HELD`.
const SCRIPT: &str =
    "#!/bin/sh\necho \"${TASKLOCK_HELD:+under $TASKLOCK_NAME: }${0##*/} $*\" >>started\n";
const SCRIPTS: [&str; 4] = ["backup.sh", "restore.sh", "hook.sh", "bin/dump"];

/// A native program, which runs its arguments.
const WRAPPER: &str = "bin/nice";

const OPTIONS: &[&str] = &[
    "-q",
    "--wait 1m",
    "--reason nightly",
    "--once-key monday",
    "--replace waiting --wait 1m",
    "--notify ./hook.sh",
    "--notify-all ./hook.sh",
    "--report report.json",
];
const MONITORING: &[&str] = &[
    "--schedule @daily",
    "--schedule 5m --late-after 6h",
    "--notify-interval 12h",
    "--notify-interval=12h",
];

const PROGRAMS: &[&str] = &["./backup.sh", "dump", "./bin/nice dump", "nice ./backup.sh"];
const JOB_ARGUMENTS: &[&str] = &[
    "",
    "full",
    "./restore.sh",
    "--full -c backup.conf",
    "-c ./restore.sh",
    "-a -- /srv",
    "-- ./restore.sh",
    "--report ./restore.sh",
    "--notify ./restore.sh --late-after 1h",
];

/// A valid command line.
struct Line {
    args: Vec<String>,
    /// What the job's script logs.
    job: String,
}

impl Line {
    fn generate(rng: &mut Rng, name: &str) -> Line {
        let name = format!("--name {name}");
        let mut groups = vec![name.as_str()];
        for options in [OPTIONS, OPTIONS, MONITORING] {
            groups.insert(rng.below(groups.len() + 1), *rng.pick(options));
        }
        let options = groups.join(" ");
        let mut args = Vec::from_iter(options.split(' ').map(str::to_owned));

        let program = *rng.pick(PROGRAMS);
        let job_args = *rng.pick(JOB_ARGUMENTS);
        let command = format!("{program} {job_args}");
        match *rng.pick(&["-c", "--", "", ""]) {
            "-c" => args.extend(["-c".to_owned(), command]),
            separator => {
                let command = format!("{separator} {command}");
                args.extend(command.split_whitespace().map(str::to_owned));
            }
        }

        let script = program.rsplit([' ', '/']).next().unwrap();
        let job = format!("{script} {job_args}");
        Line { args, job }
    }

    /// Removes a word, as an unset variable does, or misspells it.
    fn with_mistake(&self, rng: &mut Rng) -> Vec<String> {
        let mut args = self.args.clone();
        let position = rng.below(args.len());
        if rng.one_in(4) {
            args[position] += "x";
        } else {
            args.remove(position);
        }
        args
    }
}

fn is_valid_for_clap(args: &[String]) -> bool {
    let definition = Syntax::run().definition().clone();
    definition.try_get_matches_from(args).is_ok()
}

fn options_outside_monitoring(args: &[String]) -> Vec<(&'static str, OsString)> {
    let args = Vec::from_iter(args.iter().map(OsString::from));
    let mut options = CommandLine::new(&args).option_values();
    options.retain(|(option, _)| !FOR_MONITORING.contains(option));
    Vec::from_iter(
        options
            .into_iter()
            .map(|(option, value)| (option.key, value)),
    )
}

fn host_with_programs() -> Host {
    let host = Host::new(LockFiles);
    fs::create_dir(host.work.file("bin")).unwrap();
    for script in SCRIPTS {
        host.work.program(script, SCRIPT);
    }
    // macOS may kill a copy of one of its own programs, so take the GNU tool that is first on the PATH.
    host.work.install(WRAPPER, &installed("nice").unwrap());
    host
}

fn contents_of_programs(host: &Host) -> Vec<Vec<u8>> {
    let programs = SCRIPTS.into_iter().chain([WRAPPER]);
    Vec::from_iter(programs.map(|program| fs::read(host.work.file(program)).unwrap()))
}

#[rstest]
fn a_wrong_word_starts_the_intended_job_or_nothing(#[values(1, 2, 3)] seed: u64) {
    let host = host_with_programs();
    let programs = contents_of_programs(&host);
    let path = format!("{}:/usr/bin:/bin", host.work.file("bin").display());
    let mut rng = Rng::new(seed, 0);
    let mut forgiven = 0;
    let mut refused = 0;

    for number in 0..150 {
        let name = format!("job{number}");
        let line = Line::generate(&mut rng, &name);
        if !is_valid_for_clap(&line.args) {
            // The line has both --notify and --notify-all.
            continue;
        }
        let args = line.with_mistake(&mut rng);
        host.work.write("started", "");

        let run = host.tasklock("").args(&args).env("PATH", &path).run();

        let context = format!("{args:?}: {run}");
        assert!(contents_of_programs(&host) == programs, "{context}");
        let started = host.work.read("started");
        if run.code == Some(64) {
            refused += 1;
            assert_eq!(started, "", "{context}");
        } else if !is_valid_for_clap(&args) {
            forgiven += 1;
            let jobs = started.lines().filter(|start| *start != "hook.sh ");
            let intended = format!("under {name}: {}", line.job);
            assert_eq!(Vec::from_iter(jobs), [intended], "{context}");
            assert_eq!(
                options_outside_monitoring(&args),
                options_outside_monitoring(&line.args),
                "{context}"
            );
        }
    }

    assert!(forgiven > 0 && refused > 0, "{forgiven} and {refused}");
}
