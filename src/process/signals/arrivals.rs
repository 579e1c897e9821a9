//! Decides, for each signal that reaches tasklock, whether the job has received it too.
//!
//! If so, tasklock must not forward the signal: a second SIGTERM makes Celery drop its tasks and
//! makes Terraform leave its state locked. A signal doesn't say who else got it, so we go by whether
//! one of our helper processes did. When in doubt, we forward the signal, because a duplicate does
//! less harm than a lost request to stop.
//!
//! | The signal went to | Evidence | When we know |
//! |---|---|---|
//! | every process | a service manager has sent it to the guard too | after [`MANAGER_DELAY`], because a manager signals one process after another |
//! | our process group | it came from the terminal, or the witness has it too | when the witness replies, because a group is signalled at once |

use std::collections::VecDeque;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use super::shutdown::Recipients;
use crate::process::helpers::witness::{NotKnownUntil, Witness};
use crate::process::table::managers;
use crate::sys::{Delivery, Pid, Sender, Signal, SignalInbox, Tick};

/// The longest delay that we expect between a service manager's signals to tasklock and to the guard.
const MANAGER_DELAY: Duration = Duration::from_millis(30);

/// The signals that haven't been reported to the supervisor yet, and the evidence about them.
#[derive(Default)]
pub struct Arrivals {
    queue: VecDeque<Arrival>,
    shares_terminal: bool,
    witness: Option<Witness>,
    /// The signals that a service manager has recently sent to the guard, and when we heard of them.
    guard_signals: Vec<(Signal, Tick)>,
}

#[derive(Clone, Copy)]
struct Arrival {
    delivery: Delivery,
    arrived_at: Tick,
    /// Whether the job can't have received the signal, so that there is no need to find out.
    has_missed_job: bool,
}

impl Arrivals {
    pub fn new(shares_terminal: bool, witness: Option<Witness>) -> Arrivals {
        Arrivals {
            shares_terminal,
            witness,
            ..Arrivals::default()
        }
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn wake_fd(&self) -> Option<BorrowedFd<'_>> {
        self.witness.as_ref()?.wake_fd()
    }

    pub fn push(&mut self, delivery: Delivery, has_missed_job: bool) {
        self.queue.push_back(Arrival {
            delivery,
            arrived_at: Tick::now(),
            has_missed_job,
        });
    }

    pub fn manager_signalled_guard(&mut self, signal: Signal) {
        self.guard_signals.push((signal, Tick::now()));
    }

    /// Takes the oldest signal, once we know who else has received it. `list_job` lists the processes
    /// that the lock covers, if it can. It is only called when necessary, because that takes time.
    pub fn take(
        &mut self,
        inbox: &mut SignalInbox,
        has_guard: bool,
        list_job: impl FnOnce() -> Option<Vec<Pid>>,
    ) -> Result<Option<(Delivery, Recipients)>, NotKnownUntil> {
        if let Some(witness) = &mut self.witness {
            witness.read_reports();
        }

        let Some(&arrival) = self.queue.front() else {
            // A signal for the whole group is in our inbox by the time the witness reports it. Any
            // other signal was for the witness alone, and must not be mistaken for a later one.
            if let Some(witness) = &mut self.witness {
                witness.keep_only(|signal| inbox.has(|queued| queued == signal));
            }
            return Ok(None);
        };

        // It doesn't matter who else got SIGCONT, because only stopped processes react to it.
        let recipients = if arrival.has_missed_job || arrival.delivery.signal == Signal::CONT {
            Recipients::Nobody
        } else if has_guard
            && self.has_manager_signalled_both(arrival)?
            && list_job().is_some_and(|pids| !pids.into_iter().any(managers::is_out_of_reach))
        {
            Recipients::Everybody
        } else if self.shares_terminal && self.was_sent_to_group(arrival.delivery)? {
            Recipients::Group(Pid::current().group())
        } else {
            Recipients::Nobody
        };

        self.queue.pop_front();
        Ok(Some((arrival.delivery, recipients)))
    }

    /// Whether a service manager has sent the signal to both tasklock and the guard. Other senders
    /// don't count, because they may have signalled just those two processes, as `pkill -P` does.
    fn has_manager_signalled_both(&mut self, arrival: Arrival) -> Result<bool, NotKnownUntil> {
        let Delivery { signal, sender, .. } = arrival.delivery;
        if !managers::is_manager(sender) {
            return Ok(false);
        }

        self.guard_signals
            .retain(|&(_, heard_at)| arrival.arrived_at < heard_at + MANAGER_DELAY);
        let is_heard = self.guard_signals.iter().any(|&(sent, _)| sent == signal);

        let deadline = arrival.arrived_at + MANAGER_DELAY;
        if !is_heard && Tick::now() < deadline {
            return Err(NotKnownUntil(deadline));
        }
        Ok(is_heard)
    }

    fn was_sent_to_group(&mut self, delivery: Delivery) -> Result<bool, NotKnownUntil> {
        let Delivery { signal, sender, .. } = delivery;
        let is_witnessed = match &mut self.witness {
            Some(witness) => witness.has_received(signal)?,
            None => false,
        };

        // The kernel sends the terminal's signals to the whole group. The exceptions are SIGHUP,
        // which only the session leader gets, and SIGALRM from a timer that tasklock has inherited.
        let is_from_terminal =
            sender == Sender::Kernel && !matches!(signal, Signal::HUP | Signal::ALRM);
        Ok(is_witnessed || is_from_terminal)
    }
}
