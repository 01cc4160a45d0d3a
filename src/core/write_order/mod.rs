//! Keeps a connection's writes in order when some of them are refused.
//!
//! If a node cannot accept a write now, it refuses it and the client resends it. Later writes must
//! not be executed first, or a program that writes a key twice would end up with the first value.
//! So after a refusal all writes with higher ids are refused too, until the lowest refused write
//! has been resent and accepted.
//!
//! ```text
//!   from the client    5   6   7   8   │   7   6   7   8
//!   to the log         5   -   -   -   │   -   6   7   8
//!                          ▲ refused       ▲ refused again, because 6 is awaited
//! ```
//!
//! The [replica](crate::replica) calls [`Order::admits`] before it proposes a write. It reports
//! each refusal to [`Order::refused`] before it proposes anything else. A connection has an
//! `Order` only after a refusal, so the normal case costs nothing.
//!
//! A client may give up on an awaited write, and reports that through `acked`. If it does not, the
//! write blocks later ones for [`HOLD_TIMEOUT`]. Writes on different connections are not ordered.
//! They need not be, because a client that reconnects resends all its unanswered writes.

mod committed;

pub(crate) use committed::Committed;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_raft::Refusal;

/// How long a write that is not resent blocks later ones. This exceeds both a client's pause
/// between retries and the time that it waits for a silent node.
pub const HOLD_TIMEOUT: Duration = Duration::from_secs(3);

/// A gap of this length between two writes may mean that the node was stalled.
const STALL: Duration = Duration::from_secs(1);

/// The time during which an awaited write has blocked later ones.
#[derive(Debug)]
struct Hold {
    since: Moment,
    /// When the latest blocked write arrived.
    latest: Moment,
    may_have_stalled: bool,
    restarted: bool,
}

impl Hold {
    fn new(now: Moment) -> Self {
        Self { since: now, latest: now, may_have_stalled: false, restarted: false }
    }

    /// Notes a blocked write, and returns whether [`HOLD_TIMEOUT`] has run out. A node that was
    /// stalled reads old writes late. So after a gap the wait restarts once, unless the client has
    /// resent a write (`repeats`).
    fn is_over(&mut self, repeats: bool, now: Moment) -> bool {
        self.may_have_stalled |= now.since(self.latest) >= STALL;
        self.latest = now;
        let over = now.since(self.since) >= HOLD_TIMEOUT;
        if over && !repeats && self.may_have_stalled && !self.restarted {
            self.since = now;
            self.restarted = true;
            return false;
        }
        over
    }
}

/// A write's position among the writes of its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct WritePosition {
    /// The write's request id.
    pub id: u64,
    /// The client expects no more answers for ids up to this one.
    pub acked: u64,
    /// The write belongs to a session, so it is resent even if its outcome is unknown.
    pub in_session: bool,
}

/// The refused writes of one connection that the client is expected to resend.
#[derive(Debug)]
pub struct Order {
    /// The awaited ids, each with the sequence number of its latest refusal.
    awaited: BTreeMap<u64, u64>,
    refusals: u64,
    /// Since when the lowest awaited id has blocked other writes.
    holds_up: Option<Hold>,
    /// Whether the client has resent any write.
    repeats: bool,
    /// The most ids that are awaited. If a client has more unanswered writes, it has given up the
    /// one with the lowest id.
    window: usize,
}

impl Order {
    /// An empty order, for a client that has at most `window` writes without a final answer.
    #[must_use]
    pub fn new(window: u64) -> Self {
        let window = usize::try_from(window).unwrap_or(usize::MAX).max(1);
        Self { awaited: BTreeMap::new(), refusals: 0, holds_up: None, repeats: false, window }
    }

    /// Whether no write is awaited, so that this value can be dropped.
    #[must_use]
    pub fn awaits_nothing(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Whether a write may be proposed: it may not while a lower id is awaited. Call
    /// [`Order::refused`] if this returns false or if Raft then refuses the write.
    pub fn admits(&mut self, place: WritePosition, now: Moment) -> bool {
        let WritePosition { id, acked, .. } = place;
        if self.lowest().is_some_and(|(lowest, _)| lowest <= acked) {
            self.awaited = self.awaited.split_off(&acked.saturating_add(1));
            self.holds_up = None;
        }
        let own = self.awaited.get(&id).copied();
        self.repeats |= own.is_some();
        while let Some((lowest, refusal)) = self.lowest()
            && lowest < id
        {
            if !self.is_given_up(refusal, own, now) {
                return false;
            }
            self.awaited.pop_first();
        }
        self.awaited.remove(&id);
        self.holds_up = None;
        true
    }

    /// Records a refusal. The write is awaited if clients resend after this kind of refusal.
    pub fn refused(&mut self, place: WritePosition, why: Refusal) {
        let comes_again = match why {
            Refusal::NotLeader(_)
            | Refusal::NoLeader
            | Refusal::Overloaded
            | Refusal::Transferring(_) => true,
            Refusal::Unknown => place.in_session,
            Refusal::Change(_) | Refusal::NoTarget | Refusal::TransferFailed => false,
        };
        if !comes_again {
            return;
        }
        self.refusals += 1;
        self.awaited.insert(place.id, self.refusals);
        if self.awaited.len() > self.window {
            self.awaited.pop_first();
        }
    }

    /// Records that a write has its final answer, so it will not come again.
    pub fn answered(&mut self, place: WritePosition) {
        if self.awaited.remove(&place.id).is_some() {
            self.holds_up = None;
        }
    }

    fn lowest(&self) -> Option<(u64, u64)> {
        self.awaited.first_key_value().map(|(id, refusal)| (*id, *refusal))
    }

    /// Whether the client has given up the write with refusal number `refusal`. `own` is the
    /// refusal number of the write that has just arrived, if it was refused before.
    ///
    /// Time alone is not proof: that write may have been sent before the client saw the refusal.
    /// But clients see refusals in order and resend in id order. So a client that resends a write
    /// with a later refusal has skipped the earlier one.
    fn is_given_up(&mut self, refusal: u64, own: Option<u64>, now: Moment) -> bool {
        let over = self.holds_up.get_or_insert_with(|| Hold::new(now)).is_over(self.repeats, now);
        let left_out = own.map_or(!self.repeats, |own| own > refusal);
        left_out && over
    }
}

#[cfg(test)]
mod tests;
