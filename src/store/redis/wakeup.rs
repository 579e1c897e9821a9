//! Wakes a run when something changes, so that it doesn't have to poll the server.
//!
//! Each run has a Pub/Sub channel. The scripts publish to it when it is a waiter's turn, or when a
//! holder is asked to stop. A message carries no information: it only makes a socket readable, and
//! the reply to the next request says what has happened. A run that can't subscribe therefore still
//! works, but takes longer to react.
//!
//! A holder subscribes only at its first renewal, because subscribing at the start would cost every
//! short job extra requests. A waiter replaces its subscription whenever its requests take a new
//! connection, which may lead to another server.

use std::mem;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use super::client::{Address, Connection, ConnectionId, Route};
use super::error::Result;
use super::request::Mode;
use crate::model::StoreErrorKind;
use crate::sys::poll::Wakeup;

/// A waiter doesn't test a subscription that has worked within this time.
const TEST_AFTER: Duration = Duration::from_secs(1);

/// After this many subscriptions in a row have been lost unnoticed, a waiter polls instead.
/// Something on the network evidently drops connections faster than the waiter uses them.
const SILENT_LOSSES_MAX: u32 = 3;

/// How long a holder waits before it tries again to subscribe. This doubles with each failure.
const FIRST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_hours(1);

/// The Pub/Sub subscription of a run that is waiting for the lock. It uses a dedicated connection,
/// so it doesn't require RESP3.
///
/// A subscription gives no sign when a load balancer drops it, or when a proxy sends our requests to
/// another server. So it only counts as long as the request connection stays the same, and the
/// waiter tests it with each regular request, which also keeps it from being idle.
#[derive(Default)]
pub struct WaiterSubscription {
    state: State,
    silent_losses: u32,
}

#[derive(Default)]
enum State {
    /// The run hasn't subscribed yet, or its subscription has ended.
    #[default]
    None,
    Active {
        subscriber: Connection,
        partner: Partner,
        worked_at: Instant,
    },
    /// We can't keep a subscription with the server at this address.
    Unavailable(Address),
}

/// The request connection that is known to lead to the same server as the subscription.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Partner {
    /// The connection that the waiter opens right after subscribing.
    Next,
    Open(ConnectionId),
    /// The waiter has closed its request connection on purpose.
    Closed,
}

/// The result of [`WaiterSubscription::check`].
#[derive(PartialEq, Eq)]
pub enum Health {
    /// The waiter can go to sleep.
    Settled,
    /// A message has arrived during the check, so the waiter has to repeat its request.
    Woken,
    /// The waiter has to subscribe, and then repeat its request.
    Missing,
}

impl WaiterSubscription {
    /// Takes the connection that has just carried a request and subscribes it to `channel`. Any
    /// earlier subscription is kept until then.
    pub fn start(&mut self, route: &mut Route, channel: &str, deadline: Instant) -> Result<()> {
        use StoreErrorKind::{Closed, Misconfigured};

        let address = route.server().address().clone();
        if self.silent_losses >= SILENT_LOSSES_MAX {
            self.silent_losses = 0;
            self.state = State::Unavailable(address);
            return Ok(());
        }
        let Some(mut subscriber) = route.take_connection() else {
            self.state = State::None;
            return Ok(());
        };

        self.state = match subscriber.subscribe(channel, deadline) {
            Ok(()) => State::Active {
                subscriber,
                partner: Partner::Next,
                worked_at: Instant::now(),
            },
            // The server has just run our script, so polling works whatever its reason for refusing
            // is. For example, Redis 8.8 refuses subscriptions while its memory is full.
            Err(error) if error.is_reply() => State::Unavailable(address),
            Err(error) => match error.kind() {
                Misconfigured => State::Unavailable(address),
                // Some proxies refuse a command by closing the connection. If the server itself is
                // down, the next request reports that.
                Closed => {
                    self.silent_losses += 1;
                    State::None
                }
                _ => return Err(error),
            },
        };
        Ok(())
    }

    /// Checks whether the server that has just answered a request on `route` can wake the waiter.
    pub fn check(&mut self, route: &Route, channel: &str, deadline: Instant) -> Health {
        let (subscriber, partner, worked_at) = match &mut self.state {
            State::Active {
                subscriber,
                partner,
                worked_at,
            } => (subscriber, partner, worked_at),
            State::Unavailable(address) if address == route.server().address() => {
                return Health::Settled;
            }
            State::Unavailable(_) | State::None => return Health::Missing,
        };

        let Some(connection) = route.connection() else {
            return Health::Missing;
        };
        let own = Partner::Open(connection.id());
        let is_new = *partner == Partner::Next;
        let is_same_address = connection.endpoint().address == subscriber.endpoint().address;
        if !is_same_address || !(is_new || *partner == own) {
            return Health::Missing;
        }

        *partner = own;
        if is_new || worked_at.elapsed() < TEST_AFTER || !route.has_time_for(1, deadline) {
            return Health::Settled;
        }

        // Unlike PING, a repeated SUBSCRIBE needs no further permission.
        let deadline = subscriber.idle_deadline(deadline);
        if subscriber.subscribe(channel, deadline).is_err() {
            self.silent_losses += 1;
            return Health::Missing;
        }

        self.silent_losses = 0;
        *worked_at = Instant::now();
        if subscriber.take_message() {
            Health::Woken
        } else {
            Health::Settled
        }
    }

    /// Closes the request connection of a waiter that is going to sleep for a long time. The
    /// connection of its next request will replace the subscription.
    pub fn close_partner(&mut self, route: &mut Route) {
        if let State::Active { partner, .. } = &mut self.state {
            *partner = Partner::Closed;
            route.take_connection();
        }
    }

    /// Discards any pending messages, and returns the mode for the next acquire request. Without a
    /// subscription, the mode is [`Mode::Look`], which tries the lock without joining the queue.
    pub fn next_mode(&mut self) -> Mode {
        let is_open = match &mut self.state {
            State::None => false,
            State::Active { subscriber, .. } => subscriber.drain(),
            State::Unavailable(_) => return Mode::Poll,
        };
        if is_open {
            return Mode::Queue;
        }

        // Drop a closed connection, because it would stay readable and wake the run again.
        self.state = State::None;
        Mode::Look
    }

    /// Discards any pending messages, which would otherwise wake the run again.
    pub fn drain(&mut self) {
        self.next_mode();
    }

    pub fn end(&mut self) {
        self.state = State::None;
    }

    pub fn has_started(&self) -> bool {
        !matches!(self.state, State::None)
    }

    pub fn socket(&self) -> Option<BorrowedFd<'_>> {
        match &self.state {
            State::Active { subscriber, .. } => Some(subscriber.as_fd()),
            State::None | State::Unavailable(_) => None,
        }
    }
}

/// The subscription of a holder, on the connection that it uses for its renewals.
///
/// Using one connection for both saves a connection per holder, and each renewal tests the
/// subscription. However, it requires RESP3. Some proxies accept the subscription and then fail the
/// next request, so subscribing has only worked once a renewal has succeeded on that connection.
#[derive(Default)]
pub struct HolderSubscription {
    /// Whether the last attempt to subscribe has worked. If so, one failure is probably an outage.
    has_worked: bool,
    /// How long to wait after the last attempt, if it has failed, and when that attempt was made.
    pause: Option<(Duration, Instant)>,
    /// Whether subscribing has been put off because the server was slow.
    is_postponed: bool,
    /// A descriptor that is always readable. While it exists, it makes the run renew again soon.
    reminder: Option<Wakeup>,
}

impl HolderSubscription {
    /// Whether the holder isn't subscribed and should try to subscribe.
    pub fn is_due(&self, route: &Route) -> bool {
        let is_paused = self
            .pause
            .is_some_and(|(length, since)| since.elapsed() < length);
        !is_paused && !is_listening(route)
    }

    /// Tries to subscribe the route's connection to `channel`. The caller has to renew the lease
    /// afterwards, to pick up any earlier stop request, and then call [`Self::confirm`].
    pub fn subscribe(&mut self, route: &mut Route, channel: &str, deadline: Instant) {
        // Without a connection, the caller's renewal opens one, and we subscribe after that.
        let result = route.on_connection(|connection| connection.listen(channel, deadline));
        self.is_postponed = false;

        if result.is_some() && !mem::take(&mut self.has_worked) {
            let length = match self.pause {
                Some((previous, _)) => LONGEST_PAUSE.min(previous * 2),
                None => FIRST_PAUSE,
            };
            self.pause = Some((length, Instant::now()));
        }
    }

    /// Records that a renewal has succeeded on `route`.
    pub fn confirm(&mut self, route: &Route) {
        if is_listening(route) {
            self.has_worked = true;
            self.pause = None;
        }
    }

    /// Puts off subscribing. The server may only have stalled for a moment, so the run renews again
    /// soon. If the server stays slow, subscribing waits for a regular renewal that is fast.
    pub fn postpone(&mut self) {
        if !mem::replace(&mut self.is_postponed, true) {
            self.remind();
        }
    }

    /// Has the run renew again soon, because this renewal had to leave something undone.
    pub fn remind(&mut self) {
        self.reminder = Wakeup::new().ok();
        if let Some(reminder) = &self.reminder {
            reminder.notify();
        }
    }

    pub fn cancel_reminder(&mut self) {
        self.reminder = None;
    }

    pub fn reminder(&self) -> Option<BorrowedFd<'_>> {
        self.reminder.as_ref().map(Wakeup::as_fd)
    }
}

fn is_listening(route: &Route) -> bool {
    route.connection().is_some_and(Connection::is_listening)
}
