use super::{log_readers, receivers};
use crate::process::table::snapshot::{Process, Snapshot};
use crate::sys::process_table::{PipeId, State};
use crate::sys::{Pid, Signal, SignalSet};

/// Each row holds a description, the job's process tree, a signal, and the processes expected to
/// receive that signal, in order.
///
/// Leading dots give a process's depth in the tree. Its name may be followed by these markers:
///
/// - `&`: a script started the process with `&`, so it ignores SIGINT and SIGQUIT.
/// - `!`: the process ignores SIGTERM and SIGHUP.
/// - `~`: the process has a handler for SIGHUP.
/// - `#`: the process belongs to another user, so we may not signal it.
/// - `%`: the process has its own process group.
/// - `@`: the process has its own process group and its own session.
/// - `<p`, `>p`, `^p`: the process's stdin, stdout or stderr, respectively, is the pipe `p`.
///
/// In the last column, `celery(worker)` means that `worker` is signalled too if `celery` dies.
#[rustfmt::skip]
const JOBS: [(&str, &str, Signal, &str); 40] = [
    ("a program", "sleep", Signal::TERM, "sleep"),
    ("one with workers", "celery .worker ..helper", Signal::TERM, "celery(worker helper)"),
    ("one that ignores the signal", "watch! .work", Signal::HUP, "watch work"),
    ("^C", "make .cc .ld", Signal::INT, "make ld cc"),
    ("^C for a nested run", "inner .lock-guard:1 ..work", Signal::INT, "inner(lock-guard:1 work)"),
    ("a script", "sh .sleep", Signal::TERM, "sh sleep"),
    ("scripts in scripts", "sh .bash ..celery ...worker", Signal::TERM, "sh bash celery(worker)"),
    ("$(work)", "sh>p .dash>q ..sleep>q", Signal::TERM, "sh dash sleep"),
    ("tunnel & work", "sh .tunnel& .work", Signal::TERM, "sh work"),
    ("tunnel & work, ^C", "sh .tunnel& .work", Signal::INT, "sh work"),
    ("(cd x; tunnel) & work", "sh .dash& ..tunnel& .work", Signal::TERM, "sh work"),
    ("system(3)", "sh .perl& ..sleep", Signal::TERM, "sh perl(sleep)"),
    ("a shell in system(3)", "vi& .sh ..sleep", Signal::TERM, "vi(sh sleep)"),
    ("set -m", "bash .sleep%", Signal::TERM, "bash"),
    ("set -m; timeout 9 work", "bash .timeout% ..work", Signal::TERM, "bash work"),
    ("timeout 9 work", "timeout% .work", Signal::TERM, "work"),
    ("timeout, just before its end", "timeout%", Signal::TERM, "timeout"),
    ("setsid --wait work", "sh .setsid ..work@", Signal::TERM, "sh setsid(work)"),
    ("setsid work &", "sh .work@& .sleep", Signal::TERM, "sh sleep"),
    ("sudo, with a terminal of its own", "sh .sudo ..sudo@ ...work%", Signal::TERM, "sh work"),
    ("a user's sudo", "sudo .sh# ..work#", Signal::TERM, "sudo(sh work)"),
    ("a user's sudo, SIGINT", "sudo .work#", Signal::INT, "sudo(work)"),
    ("a user's sudo with use_pty", "sh .sudo ..sudo@ ...work%#", Signal::TERM, "sh sudo(sudo work)"),
    ("timeout 9 sudo work", "timeout% .sudo ..work#", Signal::TERM, "sudo(work)"),
    ("root's sudo-rs", "sudo-rs .sh ..work", Signal::TERM, "sh work"),
    ("a user's su", "su .work@#", Signal::TERM, "su(work)"),
    ("a user's doas", "doas .work#", Signal::TERM, "doas(work)"),
    ("su -c 'work; true'", "su .bash@ ..work", Signal::TERM, "bash work"),
    ("pg_dump | psql", "sh .pg_dump>p .psql<p", Signal::TERM, "sh psql pg_dump"),
    ("timeout 9 dump > >(upload)", "timeout~>p .upload<p .dump>p", Signal::HUP, "upload dump"),
    ("server > >(stamp), reload", "server~>p .stamp<p", Signal::HUP, "server(stamp)"),
    ("sudo server > >(stamp), reload", "sudo~>p .stamp<p .server#>p", Signal::HUP, "sudo(stamp server)"),
    ("deploy 2>&1 | tee log", "sh .deploy>p^p .tee<p", Signal::TERM, "sh deploy"),
    ("exec > >(tee log)", "bash>p .tee<p .deploy>p", Signal::TERM, "bash deploy"),
    ("exec > >(tee log) 2>&1", "bash>p^p .tee<p .deploy>p^p", Signal::INT, "bash deploy"),
    ("exec > >(sed | tee log) 2>&1", "bash>p^p .sed<p>q .tee<q", Signal::TERM, "bash"),
    ("exec 2> >(while read; do date; done)", "bash^p .dash<p ..date", Signal::TERM, "bash"),
    (
        "find 2>&1 | while read; do work; done",
        "sh .find>p^p .dash<p ..work<p",
        Signal::TERM,
        "sh find",
    ),
    (
        "while read; do work; done < <(find 2>&1)",
        "bash<p .find>p^p .work",
        Signal::TERM,
        "bash work find",
    ),
    ("a program with a log", "python^p .tee<p .work^p", Signal::TERM, "python(tee work)"),
];

const COMMAND: i32 = 2;

fn pid(number: i32) -> Pid {
    Pid::new(number).unwrap()
}

/// Parses one process written in the notation of [`JOBS`], with the leading dots already removed.
fn process(pid: Pid, notation: &str, parent: Option<&Process>) -> Process {
    let marks = notation.trim_start_matches(|c: char| c.is_alphanumeric() || "_-:".contains(c));
    let program = notation.strip_suffix(marks).unwrap();

    let mut ignored_signals = SignalSet::default();
    for (mark, signals) in [
        ('&', [Signal::INT, Signal::QUIT]),
        ('!', [Signal::TERM, Signal::HUP]),
    ] {
        if marks.contains(mark) {
            ignored_signals.insert(signals[0]);
            ignored_signals.insert(signals[1]);
        }
    }
    let mut caught_signals = SignalSet::default();
    if marks.contains('~') {
        caught_signals.insert(Signal::HUP);
    }
    let pipe = |mark| {
        let (_, rest) = marks.split_once(mark)?;
        let inode = rest.chars().next()?.into();
        Some(PipeId(0, inode))
    };

    let mut process = Process {
        pid,
        parent: parent.map(|parent| parent.pid),
        group: Some(pid),
        session: Some(pid),
        state: State::Running,
        program: program.to_owned(),
        script: None,
        caught_signals,
        reads_null: false,
        may_be_signalled: !marks.contains('#'),
        ignored_signals,
        stdin: pipe('<'),
        stdout: pipe('>'),
        stderr: pipe('^'),
        is_suspect: false,
    };
    if let Some(parent) = parent {
        if !marks.contains(['%', '@']) {
            process.group = parent.group;
        }
        if !marks.contains('@') {
            process.session = parent.session;
        }
    }
    process
}

/// Parses a job in the notation of [`JOBS`].
fn tree(job: &str) -> Snapshot {
    let mut tree = Snapshot::default();
    let mut lineage: Vec<Process> = Vec::new();
    for (number, word) in (COMMAND..).zip(job.split(' ')) {
        let notation = word.trim_start_matches('.');
        lineage.truncate(word.len() - notation.len());

        let process = process(pid(number), notation, lineage.last());
        tree.push(process.clone());
        lineage.push(process);
    }
    tree
}

#[test]
fn each_job_gets_a_signal_where_it_can_react() {
    for (job, processes, signal, expected) in JOBS {
        let tree = tree(processes);
        let name = |pid: &Pid| tree.get(*pid).unwrap().program.as_str();

        let mut names = Vec::new();
        for receiver in receivers(
            &tree,
            &[pid(COMMAND)],
            &log_readers(&tree, |_| true),
            signal,
        ) {
            let dependents: Vec<_> = receiver.dependents.iter().map(name).collect();
            if receiver.is_bypassed {
                continue;
            } else if dependents.is_empty() {
                names.push(receiver.process.program.clone());
            } else {
                names.push(format!(
                    "{}({})",
                    receiver.process.program,
                    dependents.join(" ")
                ));
            }
        }
        assert_eq!(names.join(" "), expected, "{job}: {processes}");
    }
}
