//! Simulates many waiting runs in one process, so that `benches/scale` can measure the load on Redis.
//!
//! Usage: `cargo run --release --example waiters -- URL COUNT`
//!
//! The program prints a line once all runs are queued for the lock `job`, and exits when none of them
//! is waiting any more.
#![allow(clippy::print_stdout, reason = "benches/scale reads the output")]
#![allow(clippy::disallowed_methods, reason = "this program never forks")]

use std::sync::Barrier;
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::{Result, anyhow, bail};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tasklock::config::url::{self, PasswordFile, TlsFiles};
use tasklock::model::{Acquire, Attempt, Claim, Holder, Token, random_id};
use tasklock::store::{Location, LockClient};

const THREADS: usize = 50;
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE_AFTER_ERROR: Duration = Duration::from_secs(1);

fn main() -> Result<()> {
    let args: Vec<String> = env::args().skip(1).collect();
    let [url, count] = &args[..] else {
        bail!("usage: waiters URL COUNT");
    };
    let location = url::parse(url, &TlsFiles::default(), &PasswordFile::None, "task_lock:")?;
    let count: usize = count.parse()?;

    let started_at = Instant::now();
    let mut groups: Vec<Vec<Waiter>> = (0..THREADS).map(|_| Vec::new()).collect();
    for index in 0..count {
        groups[index % THREADS].push(Waiter::new(&location, started_at)?);
    }

    let all_queued = &Barrier::new(THREADS);
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for mut waiters in groups {
            threads.push(scope.spawn(move || {
                waiters.retain_mut(Waiter::keep_waiting);
                if all_queued.wait().is_leader() {
                    println!("{count} runs wait after {:.1?}", started_at.elapsed());
                }
                wait_until_done(waiters)
            }));
        }

        for thread in threads {
            thread.join().map_err(|_| anyhow!("a thread panicked"))??;
        }
        Ok(())
    })
}

struct Waiter {
    client: Box<dyn LockClient>,
    claim: Claim,
    started_at: Instant,
    next_attempt_at: Instant,
}

impl Waiter {
    fn new(location: &Location, started_at: Instant) -> Result<Waiter> {
        let id = random_id()?;
        let holder = Holder {
            who: format!("root@{id}"),
            id,
            ..Holder::default()
        };

        // With `once_since`, all waiters give up as soon as the holder has succeeded.
        let claim = Claim {
            holder,
            once_since: Some(Duration::from_hours(1)),
            ..Claim::new("job".parse()?, Token::random()?, Duration::from_mins(1))
        };

        Ok(Waiter {
            client: location.open(drop),
            claim,
            started_at,
            next_attempt_at: started_at,
        })
    }

    /// Tries to acquire the lock, and returns whether the run has to keep waiting.
    fn keep_waiting(&mut self) -> bool {
        let attempt = Attempt {
            waits: true,
            waited: self.started_at.elapsed(),
            follows_failure: false,
        };

        let retry_in = match self.client.acquire(&self.claim, attempt, STORE_TIMEOUT) {
            Ok(Acquire::Queued(queued)) => queued.retry_in,
            Ok(_) => return false,
            Err(_) => PAUSE_AFTER_ERROR,
        };
        self.next_attempt_at = Instant::now() + retry_in;
        true
    }
}

fn wait_until_done(mut waiters: Vec<Waiter>) -> Result<()> {
    while let Some(next_attempt_at) = waiters.iter().map(|waiter| waiter.next_attempt_at).min() {
        let woken = wait_for_messages(&waiters, next_attempt_at)?;
        let now = Instant::now();

        let mut remaining = Vec::new();
        for (index, mut waiter) in waiters.into_iter().enumerate() {
            let is_due = woken.contains(&index) || waiter.next_attempt_at <= now;
            if !is_due || waiter.keep_waiting() {
                remaining.push(waiter);
            }
        }
        waiters = remaining;
    }
    Ok(())
}

/// Sleeps until a message arrives or `deadline` passes. Returns the indices of the waiters that got
/// a message.
fn wait_for_messages(waiters: &[Waiter], deadline: Instant) -> Result<Vec<usize>> {
    let mut indices = Vec::new();
    let mut fds = Vec::new();
    for (index, waiter) in waiters.iter().enumerate() {
        if let Some(fd) = waiter.client.wake_fd() {
            indices.push(index);
            fds.push(PollFd::new(fd, PollFlags::POLLIN));
        }
    }

    // `poll` counts whole milliseconds, so add one in order not to wake up too early.
    let timeout = deadline.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
    poll(&mut fds, PollTimeout::try_from(timeout)?)?;

    let results = indices.into_iter().zip(&fds);
    Ok(results
        .filter(|(_, fd)| fd.any() == Some(true))
        .map(|(index, _)| index)
        .collect())
}
