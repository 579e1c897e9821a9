//! A run of the program, and its result.

use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Child;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rstest::rstest;
use serde_json::Value;

use super::rights::IS_PORTABLE;
use super::scratch::Scratch;
use super::{Cmd, process, some_within, tools, wait_for_some};

/// A run that takes longer counts as hung.
pub(super) const WATCHDOG: Duration = Duration::from_secs(120);

/// The environment variables that identify the processes of the run in `home`.
///
/// In portable mode, a helper process overwrites its first few environment variables with its title, and
/// a shell may put any variable first. So there are two more variables, each longer than a title, of which
/// at least one survives.
pub(super) fn markers(home: &Path) -> Vec<(&'static str, String)> {
    let home = home.display().to_string();
    let padded = format!("{home:.<300}");

    let mut markers = vec![("HOME", home)];
    if IS_PORTABLE {
        markers.push(("TEST_MARKER_1", padded.clone()));
        markers.push(("TEST_MARKER_2", padded));
    }
    markers
}

/// The directory of a run. When dropped, kills the processes that have one of its [`markers`].
#[derive(Debug)]
pub(super) struct Home {
    pub(super) files: Scratch,
    command_line: String,
    /// The newest process that existed before the run, which shortens the search for its processes.
    last_pid: i32,
}

impl Home {
    pub(super) fn new(command_line: String) -> Home {
        Home {
            files: Scratch::new(),
            command_line,
            last_pid: process::last_pid(),
        }
    }

    pub(super) fn processes(&self) -> Vec<i32> {
        process::with_environment_since(&self.marker_entries(), self.last_pid)
    }

    /// Waits until `is_met`, and fails as soon as the program `has_exited` without that `output`.
    #[track_caller]
    pub(super) fn wait_for_output(
        &self,
        output: &str,
        mut has_exited: impl FnMut() -> bool,
        is_met: impl Fn() -> bool,
    ) {
        let found = some_within(WATCHDOG, || {
            // Read the output last, because the process may write and exit between the two checks.
            let has_exited = has_exited();
            let found = is_met();
            (found || has_exited).then_some(found)
        });

        let command = &self.command_line;
        match found {
            Some(true) => {}
            Some(false) => panic!("{command} exited without {output}"),
            None => panic!("timed out waiting for {output} from {command}"),
        }
    }

    fn marker_entries(&self) -> Vec<String> {
        markers(self.files.path())
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect()
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        if thread::panicking() {
            println!("--- {}", self.command_line);
            for stream in ["stdout", "stderr"] {
                // Some tests produce megabytes of output.
                println!("{stream}: {:.4000}", self.files.read(stream));
            }
        }

        process::kill_with_environment(&self.marker_entries(), self.last_pid);
        tools::expect_no_undeclared_use();
    }
}

/// When dropped, kills all processes of the run.
#[derive(Debug)]
pub(crate) struct Running {
    pub(super) child: Guard,
    pub(super) home: Home,
    pub(super) started: Instant,
}

impl Running {
    /// The program, or the one that [`Cmd::under`](super::cmd::Cmd::under) named.
    pub(crate) fn pid(&self) -> i32 {
        self.child.0.id() as i32
    }

    /// For a run under [`process::pid_one`], the pid that its PID 1 has outside the container.
    #[track_caller]
    pub(crate) fn pid_of_container_init(&self) -> i32 {
        wait_for_some!(process::descendants(self.pid()).first().copied())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        process::send(self.pid(), signal);
    }

    pub(crate) fn signal_group(&self, signal: Signal) {
        process::send(-self.pid(), signal);
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.0.try_wait().unwrap().is_none()
    }

    /// All living processes of the run, in whatever group or session.
    pub(crate) fn processes(&self) -> Vec<i32> {
        self.home.processes()
    }

    pub(crate) fn stdout(&self) -> String {
        self.home.files.read("stdout")
    }

    pub(crate) fn stderr(&self) -> String {
        self.home.files.read("stderr")
    }

    #[track_caller]
    pub(crate) fn wait_for_stdout(&mut self, fragment: &str) {
        self.wait_for_output("stdout", fragment);
    }

    #[track_caller]
    pub(crate) fn wait_for_stderr(&mut self, fragment: &str) {
        self.wait_for_output("stderr", fragment);
    }

    /// Waits for a condition on the program's output, but no longer than the program runs.
    #[track_caller]
    pub(crate) fn wait_until(&self, is_met: impl Fn() -> bool) {
        self.home.wait_for_output(
            "the expected output",
            || process::has_ended(self.pid()),
            is_met,
        );
    }

    #[track_caller]
    fn wait_for_output(&mut self, stream: &str, fragment: &str) {
        self.home.wait_for_output(
            &format!("{fragment:?} on {stream}"),
            || self.child.0.try_wait().unwrap().is_some(),
            || self.home.files.read(stream).contains(fragment),
        );
    }

    #[track_caller]
    pub(crate) fn wait(mut self) -> Finished {
        let Some(status) = some_within(WATCHDOG, || self.child.0.try_wait().unwrap()) else {
            panic!("timed out waiting for {} to exit", self.home.command_line);
        };
        let elapsed = self.started.elapsed();
        let (stdout, stderr) = (self.stdout(), self.stderr());
        Finished {
            code: status.code(),
            signal: status.signal(),
            stdout,
            stderr,
            elapsed,
            home: self.home,
        }
    }
}

/// Kills the child when dropped.
#[derive(Debug)]
pub(super) struct Guard(pub(super) Child);

impl Drop for Guard {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            // The group first: until the child is reaped, its pid belongs to no other process.
            process::send(-(self.0.id() as i32), Signal::SIGKILL);
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }
}

/// A run that has ended. When dropped, kills the processes that it left behind.
#[derive(Debug)]
pub(crate) struct Finished {
    pub(crate) code: Option<i32>,
    pub(crate) signal: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    pub(crate) elapsed: Duration,
    home: Home,
}

impl Finished {
    #[track_caller]
    pub(crate) fn expect_code(&self, code: i32) -> &Finished {
        assert_eq!(self.code, Some(code), "{self}");
        self
    }

    #[track_caller]
    pub(crate) fn expect_signal(&self, signal: Signal) -> &Finished {
        assert_eq!(self.signal, Some(signal as i32), "{self}");
        self
    }

    #[track_caller]
    pub(crate) fn expect_in_stderr(&self, fragment: &str) -> &Finished {
        assert!(self.stderr.contains(fragment), "no {fragment:?}: {self}");
        self
    }

    #[track_caller]
    pub(crate) fn expect_in_stdout(&self, fragment: &str) -> &Finished {
        assert!(self.stdout.contains(fragment), "no {fragment:?}: {self}");
        self
    }

    #[track_caller]
    pub(crate) fn expect_exact_stdout(&self, text: &str) -> &Finished {
        assert_eq!(self.stdout, text, "{self}");
        self
    }

    #[track_caller]
    pub(crate) fn expect_silent(&self) -> &Finished {
        assert_eq!(self.stderr, "", "{self}");
        self
    }

    /// Expects how tasklock rejects bad input: with `code`, no standard output, and a single message
    /// that contains `fragment`.
    #[track_caller]
    pub(crate) fn expect_error(&self, code: i32, fragment: &str) -> &Finished {
        self.expect_code(code).expect_exact_stdout("");
        assert_eq!(self.stderr.lines().count(), 1, "{self}");
        assert!(self.stderr.starts_with("tasklock: "), "{self}");
        self.expect_in_stderr(fragment)
    }

    /// Expects success, no standard output, and a single message that contains `fragment`.
    #[track_caller]
    pub(crate) fn expect_warning(&self, fragment: &str) -> &Finished {
        self.expect_error(0, fragment)
    }

    /// Expects that neither standard output nor standard error contains `fragment`.
    #[track_caller]
    pub(crate) fn expect_not_printed(&self, fragment: &str) -> &Finished {
        let is_printed = self.stdout.contains(fragment) || self.stderr.contains(fragment);
        assert!(!is_printed, "unexpected {fragment:?}: {self}");
        self
    }

    /// What a shell would have in `$?`.
    pub(crate) fn shell_status(&self) -> i32 {
        self.code.unwrap_or_else(|| 128 + self.signal.unwrap())
    }

    /// Standard output, parsed as one JSON value.
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self}"))
    }

    /// The messages of `--log-format json`.
    #[track_caller]
    pub(crate) fn log_events(&self) -> Vec<Value> {
        let mut events = Vec::new();
        for line in self.stderr.lines() {
            let event: Value =
                serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {self}"));
            for key in ["time", "event", "message"] {
                assert!(event[key].is_string(), "no {key}: {self}");
            }
            events.push(event);
        }
        events
    }

    /// Standard error, including what surviving processes have written since the exit.
    pub(crate) fn stderr_now(&self) -> String {
        self.home.files.read("stderr")
    }

    pub(crate) fn stdout_now(&self) -> String {
        self.home.files.read("stdout")
    }

    /// Waits for a condition on the output of the surviving processes, but no longer than they run.
    #[track_caller]
    pub(crate) fn wait_until(&self, is_met: impl Fn() -> bool) {
        self.home.wait_for_output(
            "the expected output",
            || self.survivors().is_empty(),
            is_met,
        );
    }

    /// Waits for a message from a surviving process, such as the background holder of `acquire --while`.
    #[track_caller]
    pub(crate) fn wait_for_stderr(&self, fragment: &str) {
        self.home.wait_for_output(
            &format!("{fragment:?} on stderr"),
            || self.survivors().is_empty(),
            || self.stderr_now().contains(fragment),
        );
    }

    pub(crate) fn survivors(&self) -> Vec<i32> {
        self.home.processes()
    }
}

impl fmt::Display for Finished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.code, self.signal) {
            (Some(code), _) => writeln!(f, "exit code {code} after {:?}", self.elapsed)?,
            (_, signal) => writeln!(f, "signal {signal:?} after {:?}", self.elapsed)?,
        }
        write!(f, "stdout:\n{}stderr:\n{}", self.stdout, self.stderr)
    }
}

#[rstest]
#[case::text(|run: Cmd| run.start().wait_for_stdout("never"))]
#[case::condition(|run: Cmd| run.start().wait_until(|| false))]
#[case::survivors(|run: Cmd| run.run().wait_until(|| false))]
#[case::terminal(|run: Cmd| drop(run.on_terminal().wait_for("never")))]
#[should_panic(expected = "exited without")]
fn a_wait_for_output_fails_when_the_program_exits(#[case] wait: fn(Cmd)) {
    wait(Cmd::new("true"));
}
