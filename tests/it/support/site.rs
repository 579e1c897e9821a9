//! Locks and files of a host without Redis, and what the program prints there.

use std::fs;

use serde_json::Value;

use super::Cmd;
use super::running::Finished;
use super::scratch::Scratch;

/// A directory of locks, and one to work in.
pub(crate) struct Site {
    pub(crate) locks: Scratch,
    pub(crate) work: Scratch,
}

impl Site {
    pub(crate) fn new() -> Site {
        Site {
            locks: Scratch::new(),
            work: Scratch::new(),
        }
    }

    /// The local store in the directory of locks.
    pub(crate) fn url(&self) -> String {
        format!("local:{}", self.locks.path().display())
    }

    /// `tasklock --name job --url …`
    pub(crate) fn job(&self) -> Cmd {
        Cmd::lock("job", &self.url())
    }

    /// `run` fails with `code` and one line, which contains `fragment`. It neither starts a command
    /// nor creates a lock.
    #[track_caller]
    pub(crate) fn refuses(&self, run: Cmd, code: i32, fragment: &str) {
        let finished = run.args(["echo", "ran"]).run();
        refused(&finished, code, fragment);
        assert_eq!(
            fs::read_dir(self.locks.path()).unwrap().count(),
            0,
            "{finished}"
        );
    }
}

/// It printed one line without a password, and failed with `code`.
#[track_caller]
pub(crate) fn refused(finished: &Finished, code: i32, fragment: &str) {
    finished
        .expect_code(code)
        .expect_exact_stdout("")
        .expect_in_stderr(fragment);
    assert_eq!(finished.stderr.lines().count(), 1, "{finished}");
    assert!(finished.stderr.starts_with("tasklock: "), "{finished}");
    assert!(!finished.stderr.contains("secret"), "{finished}");
}

/// The lines on standard error, as JSON.
#[track_caller]
pub(crate) fn events(finished: &Finished) -> Vec<Value> {
    let lines = finished.stderr.lines().map(|line| {
        let event: Value = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {finished}"));
        for key in ["time", "event", "message"] {
            assert!(event[key].is_string(), "no {key}: {finished}");
        }
        event
    });
    lines.collect()
}
