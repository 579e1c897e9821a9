//! Saves the end of the command's output in the store, for `--record-output`.
//!
//! Recording must never harm the job. The uploads therefore have a thread and a connection of their
//! own, and an error is only logged, at the level that `--verbose` shows.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tracing::info;

use crate::model::{
    Claim, EventCode, Grant, LockName, Outcome, OutputChange, RunOutcome, SAVED_OUTPUT_BYTES,
    SavedOutput, Summary,
};
use crate::process::{Tail, TailSource};
use crate::store::Location;
use crate::sys::{self, Tick};
use crate::text::Excerpt;
use crate::text::secrets::KnownSecrets;

const UPLOAD_INTERVAL: Duration = Duration::from_secs(10);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the end of a run may be delayed. Up to half of it goes to an upload that is under way.
const FINISH_TIME: Duration = Duration::from_secs(2);

/// Records the output of one run, from the grant onwards.
pub struct Recorder {
    destination: Destination,
    uploader: Option<Uploader>,
    latest: LatestOutput,
}

/// The output that the recorder's thread has read last. A notification quotes this copy, because someone
/// else may have replaced the one in the store.
#[derive(Clone, Default)]
pub struct LatestOutput(Arc<Mutex<Excerpt>>);

impl LatestOutput {
    pub fn get(&self) -> Excerpt {
        self.0
            .lock()
            .map(|latest| latest.clone())
            .unwrap_or_default()
    }

    fn set(&self, excerpt: Excerpt) {
        if let Ok(mut latest) = self.0.lock() {
            *latest = excerpt;
        }
    }
}

/// The main thread's handle to the thread that uploads.
struct Uploader {
    /// A message asks for an upload, and dropping this tells the thread to exit.
    requests: Sender<()>,
    /// Gets a message before the first upload, and is disconnected when the thread exits.
    activity: Receiver<()>,
}

impl Recorder {
    /// Call this as soon as `grant` has arrived.
    pub fn new(location: &Location, claim: &Claim, grant: &Grant) -> Recorder {
        Recorder {
            destination: Destination {
                location: location.clone(),
                name: claim.name.clone(),
                empty_record: SavedOutput {
                    fence: grant.fence,
                    who: claim.holder.who.clone(),
                    ..SavedOutput::default()
                },
                granted_at: Tick::now(),
                has_live_record: grant.slot == 0,
            },
            uploader: None,
            latest: LatestOutput::default(),
        }
    }

    pub fn latest_output(&self) -> LatestOutput {
        self.latest.clone()
    }

    /// Starts the uploads. This starts a thread, so the run must have forked its helpers.
    pub fn start(&mut self, source: TailSource) {
        let (requests, requested) = mpsc::channel();
        let (active, activity) = mpsc::channel();
        let destination = self.destination.clone();
        let latest = self.latest_output();
        let upload = move || destination.upload_regularly(&source, &latest, &requested, active);

        match sys::thread::spawn("recorder", upload) {
            Ok(_) => self.uploader = Some(Uploader { requests, activity }),
            Err(error) => log_error(&error),
        }
    }

    /// Reads and uploads any new output without waiting for the next interval. This doesn't block.
    pub fn upload_now(&self) {
        if let Some(uploader) = &self.uploader {
            let _ = uploader.requests.send(());
        }
    }

    /// Deletes the live record of a run that has succeeded.
    pub fn succeed(mut self) {
        let deadline = Tick::now() + FINISH_TIME;
        let fence = self.destination.empty_record.fence;

        if self.stop_uploads() {
            let timeout = deadline.since(Tick::now());
            self.destination
                .send(&OutputChange::Succeed { fence }, timeout);
        }
    }

    /// Saves the output of a run that hasn't succeeded. Returns whether that has worked.
    pub fn fail(mut self, summary: &Summary, mut tail: Tail) -> bool {
        let deadline = Tick::now() + FINISH_TIME;
        self.stop_uploads();

        let outcome = match &summary.outcome {
            Outcome::Ran(outcome) => *outcome,
            // The command couldn't be started, so tasklock's message is all there is to read.
            Outcome::Failed(failure) => {
                tail.excerpt = Excerpt::of(
                    failure.message.as_bytes(),
                    &KnownSecrets::default(),
                    SAVED_OUTPUT_BYTES,
                );
                RunOutcome::NotStarted
            }
            _ => return false,
        };

        let destination = &self.destination;
        let record = destination.record(tail, Some(outcome), summary.ran_for);
        destination.send(&OutputChange::Fail { record }, deadline.since(Tick::now()))
    }

    /// Returns whether the run may have a live record.
    fn stop_uploads(&mut self) -> bool {
        let Some(Uploader { requests, activity }) = self.uploader.take() else {
            return false;
        };
        drop(requests);

        // Wait for the thread to exit, so that an upload doesn't arrive after the run's result.
        let deadline = Tick::now() + FINISH_TIME / 2;
        let mut has_uploaded = false;
        while activity.recv_timeout(deadline.since(Tick::now())).is_ok() {
            has_uploaded = true;
        }
        has_uploaded
    }
}

/// Where a run's output goes, and what its records say about the run.
#[derive(Clone)]
struct Destination {
    location: Location,
    name: LockName,
    empty_record: SavedOutput,
    granted_at: Tick,
    /// Only the holder of slot 0 uploads while it runs, because a lock has only one live record.
    has_live_record: bool,
}

impl Destination {
    fn upload_regularly(
        &self,
        source: &TailSource,
        latest: &LatestOutput,
        requests: &Receiver<()>,
        active: Sender<()>,
    ) {
        let mut known_bytes = 0;
        let mut has_announced = false;

        while requests.recv_timeout(UPLOAD_INTERVAL) != Err(RecvTimeoutError::Disconnected) {
            let Some(tail) = source.read_if_longer_than(known_bytes) else {
                continue;
            };
            let total_bytes = tail.total_bytes;
            latest.set(tail.excerpt.clone());
            if !self.has_live_record {
                known_bytes = total_bytes;
                continue;
            }

            if !has_announced {
                has_announced = true;
                let _ = active.send(());
            }

            let record = self.record(tail, None, Tick::now().since(self.granted_at));
            if self.send(&OutputChange::Upload { record }, UPLOAD_TIMEOUT) {
                known_bytes = total_bytes;
            }
        }
    }

    /// Builds the record of a run that has held the lock for `age`.
    fn record(&self, tail: Tail, outcome: Option<RunOutcome>, age: Duration) -> SavedOutput {
        // Count from the fencing token, so that the hosts' clocks needn't agree with the store's.
        let saved_at = self.empty_record.started_at() + age;

        let record = SavedOutput {
            saved_at,
            written_at: tail.idle.map(|idle| saved_at - idle),
            outcome,
            is_stderr_only: tail.is_stderr_only,
            ..self.empty_record.clone()
        };
        record.with_text(tail.excerpt)
    }

    /// Sends `change` on a new connection, which follows any failover since the previous change.
    /// Returns whether that has worked.
    fn send(&self, change: &OutputChange, timeout: Duration) -> bool {
        // The run's own connection has already shown any warning about the store.
        let mut store = self.location.open(|_warning| ());

        let result = store.admin().change_output(&self.name, change, timeout);
        result.inspect_err(|error| log_error(error)).is_ok()
    }
}

fn log_error(error: &dyn std::error::Error) {
    info!(
        event = EventCode::OutputNotSaved.as_str(),
        "cannot save the command's output: {error}"
    );
}
