//! Lets a follower serve a client's connection in the leader's place.
//!
//! At `hello` the connection is bound to a *tunnel*: one ordered link to one leader. Its commands
//! keep the client's session and id, and the leader treats them as it treats those of a direct
//! connection, including their [order](crate::write_order). Unlike [`forward`](crate::forward), the
//! follower never sends anything twice.
//!
//! When the leader or the link changes, the tunnel ends and its connections are closed. Their
//! clients reconnect and resend, as after any lost connection. If a connection moved on to the next
//! tunnel instead, its next write could overtake a write that was lost in the old tunnel.
//!
//! A result is held back until this node has applied its entry, so that a stale read on the same
//! connection sees the write. A large result is [this node's own](crate::forward::own_results).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::forward::own_results::{OwnResult, Stamp, missed};
use crate::forward::{Expected, Finished, Route, TIMEOUT};
use crate::wire::forward::{Answer, Request};
use quorate_protocol::types::{Index, Moment, Position, Term};
use quorate_protocol::wire::client::{ErrorCode, Failure};

mod keepalives;
mod relay_or_redirect;
#[cfg(test)]
mod tests;

pub use keepalives::Keepalives;
pub use relay_or_redirect::{Admission, Situation};

/// A follower that applies an entry this much later than the leader only slows its clients down.
const LONGEST_LAG: Duration = Duration::from_secs(1);
/// A link that is slower than this counts as broken.
const SLOWEST_BYTES_PER_MS: u64 = 32;
/// The upper limit of the extra time that large requests get for their transfer.
const LONGEST_TRANSFER: Duration = Duration::from_secs(30);

/// How long this many bytes may take on a link that works.
#[must_use]
pub fn transfer_time(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 / SLOWEST_BYTES_PER_MS).min(LONGEST_TRANSFER)
}

/// A follower's tunnels, of which at most one is open. `W` identifies a client's request.
#[derive(Debug)]
pub struct Tunnels<W> {
    route: Option<Route>,
    /// The number of the current tunnel. Each tunnel gets a new number, even on a route that was
    /// used before.
    number: u64,
    last_tag: u64,
    sent: BTreeMap<u64, Sent<W>>,
    /// Results that wait for this node to apply their entry, each with its time of arrival.
    held: Vec<(Moment, Sent<W>, Answer)>,
    /// The short answers that wait for the same, each as its time of arrival, index and tag. Their
    /// requests stay in `sent`.
    awaited: Vec<(Moment, Index, u64)>,
    /// The size of the commands in `sent` and `held`.
    bytes: usize,
    /// When a request last finished, or the wait began.
    progress: Moment,
    finished: Vec<Finished<W>>,
    /// After a stuck tunnel or a snapshot, clients are redirected to the leader until this moment.
    suspended_until: Moment,
}

#[derive(Debug)]
struct Sent<W> {
    waiter: W,
    /// The size of its command; 0 if it has no entry of its own.
    bytes: usize,
    own: Option<OwnResult>,
}

impl<W> Default for Tunnels<W> {
    fn default() -> Self {
        Self {
            route: None,
            number: 0,
            last_tag: 0,
            sent: BTreeMap::new(),
            held: Vec::new(),
            awaited: Vec::new(),
            bytes: 0,
            progress: Moment(0),
            finished: Vec::new(),
            suspended_until: Moment(0),
        }
    }
}

impl<W> Tunnels<W> {
    /// The number of the open tunnel, which is never 0.
    #[must_use]
    pub fn open(&self) -> Option<u64> {
        self.route.map(|_| self.number)
    }

    /// The route of the open tunnel.
    #[must_use]
    pub fn route(&self) -> Option<Route> {
        self.route
    }

    /// Suspends relaying for a while if the tunnel is stuck, or the node receives a snapshot. Call
    /// it before [`Self::follow`]. Returns whether the tunnel is stuck.
    pub fn review(&mut self, now: Moment, write_delay: Duration, receives_snapshot: bool) -> bool {
        let is_stuck = self.is_stuck(now, write_delay);
        if is_stuck || receives_snapshot {
            self.suspended_until = now + TIMEOUT;
        }
        is_stuck
    }

    /// Whether the node may have a tunnel. `is_kept_up` is
    /// [`Status::is_kept_up`](quorate_raft::Status::is_kept_up).
    #[must_use]
    pub fn may_relay(&self, now: Moment, is_kept_up: bool) -> bool {
        is_kept_up && now >= self.suspended_until
    }

    /// Updates the route to the leader, which must be another node. If that ends a tunnel, returns
    /// the old route. The caller must then close that tunnel's connections.
    pub fn follow(&mut self, route: Option<Route>) -> Option<Route> {
        if self.route == route {
            return None;
        }
        self.number += 1;
        self.awaited.clear();
        // Held results count as lost too: this node must not acknowledge what it has not applied.
        let held = std::mem::take(&mut self.held).into_iter().map(|(_, sent, _)| sent);
        for sent in held.chain(std::mem::take(&mut self.sent).into_values()) {
            self.lose(sent);
        }
        std::mem::replace(&mut self.route, route)
    }

    /// Accepts a request of a connection that is bound to `tunnel`. Returns the tag to send it
    /// under, or `None` if it is refused.
    pub fn send(&mut self, now: Moment, tunnel: u64, request: &Request, waiter: W) -> Option<u64> {
        if self.open() != Some(tunnel) {
            let text = "the route to the leader has changed: nothing was done, connect again";
            self.fail(waiter, Failure::new(ErrorCode::NoLeader, text));
            return None;
        }
        if self.waiting() == 0 {
            self.progress = now;
        }
        let bytes = request.command_bytes();
        self.bytes += bytes;
        self.last_tag += 1;
        self.sent.insert(self.last_tag, Sent { waiter, bytes, own: None });
        Some(self.last_tag)
    }

    /// Prepares an accepted request for its way to the leader, which may change its command. Pass
    /// the result to [`Forwarded::expect`](crate::forward::Forwarded::expect) before sending it.
    /// `salt` is a random number of this process.
    pub fn prepare(&mut self, tag: u64, request: &mut Request, salt: u64) -> Option<Expected> {
        let Request::Ordered { command, .. } = request else { return None };
        let sent = self.sent.get_mut(&tag)?;
        let own = sent.own.insert(OwnResult::of_encoded(command, Stamp { salt, tag })?);
        *command = own.command();
        Some(own.expected())
    }

    /// Takes an answer of the leader, whose term is `remote`, or a result from this node's own
    /// state. Returns a committed position that this node has to apply and report.
    pub fn answered(
        &mut self,
        now: Moment,
        answer: Answer,
        remote: Option<Term>,
    ) -> Option<Position> {
        let index = answer.index;
        if let Some(term) = remote.filter(|_| answer.is_short()) {
            self.sent.get(&answer.tag)?;
            self.awaited.push((now, index, answer.tag));
            return Some(Position { term, index });
        }
        let sent = self.sent.remove(&answer.tag)?;
        if let Some(term) = remote.filter(|_| sent.bytes > 0 && index > Index(0)) {
            self.held.push((now, sent, answer));
            return Some(Position { term, index });
        }
        self.progress = now;
        self.finish(sent, answer);
        None
    }

    /// Notes that this node has applied the log up to `index`. Returns the tags and commands to
    /// answer with [`recall_missed`](crate::forward::recall_missed).
    #[must_use]
    pub fn applied(&mut self, now: Moment, index: Index) -> Vec<(u64, Bytes)> {
        let ready: Vec<_> = self.held.extract_if(.., |(_, _, it)| it.index <= index).collect();
        for (_, sent, answer) in ready {
            self.progress = now;
            self.finish(sent, answer);
        }
        let due: Vec<_> = self.awaited.extract_if(.., |(_, it, _)| *it <= index).collect();
        due.into_iter().filter_map(|(_, _, tag)| Some((tag, self.recall(now, tag)?))).collect()
    }

    fn recall(&mut self, now: Moment, tag: u64) -> Option<Bytes> {
        let command = self.sent.get_mut(&tag)?.own.as_mut().map(OwnResult::recall);
        if command.is_none() {
            self.answered(now, Answer { tag, index: Index(0), result: Err(missed()) }, None);
        }
        command
    }

    /// Whether the tunnel should be given up, because nothing finishes or this node lags. A [write
    /// delay](quorate_raft::Status::write_delay) extends the limits, because writes would be just as
    /// slow at another node.
    fn is_stuck(&self, now: Moment, write_delay: Duration) -> bool {
        let extra = transfer_time(self.bytes) + write_delay * 2;
        let is_over = |since, limit| now.since(since) >= limit + extra;
        let oldest = [self.held.first().map(|it| it.0), self.awaited.first().map(|it| it.0)];
        let lags = oldest.into_iter().flatten().any(|since| is_over(since, LONGEST_LAG));
        lags || (self.waiting() > 0 && is_over(self.progress, TIMEOUT))
    }

    /// How many requests have no answer yet.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.sent.len() + self.held.len()
    }

    /// The size of their commands.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The answers to hand to the clients. Each request gets exactly one.
    pub fn drain(&mut self) -> Vec<Finished<W>> {
        std::mem::take(&mut self.finished)
    }

    fn finish(&mut self, sent: Sent<W>, Answer { index, result, .. }: Answer) {
        self.bytes -= sent.bytes;
        self.finished.push(Finished { waiter: sent.waiter, index, result });
    }

    fn lose(&mut self, sent: Sent<W>) {
        self.bytes -= sent.bytes;
        let text = "the leader was lost before it answered: retry with the same session and id";
        self.fail(sent.waiter, Failure::new(ErrorCode::UnknownOutcome, text));
    }

    fn fail(&mut self, waiter: W, failure: Failure) {
        self.finished.push(Finished { waiter, index: Index(0), result: Err(failure) });
    }
}
