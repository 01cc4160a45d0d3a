//! Tracks which calls are unsent or unanswered, and in what order to send them.
//!
//! The caller knows a call by its token, and the node knows it by its id. Each call is in exactly
//! one state: `fresh` or `renewals` (no id yet), `resend` (a write with an id, to be sent again), or
//! waiting for a reply. `unanswered` holds every id that must not be acknowledged yet.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::link::payload_bytes;
use super::write_window::WriteWindow;
use crate::types::Moment;
use crate::wire::client::{ErrorCode, Failure, LeaseOp, Op};

mod given_up;

/// A refused write is not resent this close to its deadline (at most a quarter of its total time).
/// A late reply would turn a certain "not executed" into "unknown".
const LAST_CHANCE: Duration = Duration::from_millis(100);

/// The token of the session's internal first write, which is sent alone before all others.
pub(super) const FIRST: u64 = 0;

/// A call that has not ended.
#[derive(Debug)]
pub(super) struct Call {
    /// The requested operation.
    pub(super) op: Op,
    /// When the call times out.
    deadline: Moment,
    /// From this time on, a write that was certainly not executed is not resent.
    last_chance: Moment,
    /// The newest refusal.
    refusal: Option<Box<Failure>>,
    /// The request id. A write keeps it across retries.
    id: Option<u64>,
    /// Sent on this connection and not answered.
    waiting: bool,
    /// Whether an earlier attempt of this write or operator's command may have been executed.
    doubt: bool,
    /// The size of a write's keys and values; 0 for other calls.
    bytes: u64,
}

impl Call {
    pub(super) fn id(&self) -> Option<u64> {
        self.id
    }
}

/// The kind of request that an id was assigned to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// The call with this token.
    Call(u64),
    /// A ping that keeps the session alive.
    Ping,
    /// A write that has already been reported to its caller as unknown.
    GivenUp,
}

/// All calls of a session.
#[derive(Debug)]
pub(super) struct PendingCalls {
    calls: BTreeMap<u64, Call>,
    /// The tokens of calls without an id, in order of submission.
    fresh: BTreeSet<u64>,
    /// Like `fresh`, for the renewals of leases, which are sent first.
    renewals: BTreeSet<u64>,
    /// The newest renewal that has been sent. Those up to it are retries.
    last_renewal: u64,
    /// Whether the calls in `fresh` must wait.
    pub(super) holds_back: bool,
    /// Ids and tokens of writes to be sent again, in the order of their ids.
    resend: BTreeMap<u64, u64>,
    /// Whether resending may proceed, because no later write is still in flight.
    resends: bool,
    unanswered: BTreeMap<u64, Owner>,
    /// For each unanswered or given-up write, the number of writes that got an id before it.
    ordinals: BTreeMap<u64, u64>,
    deadlines: BTreeSet<(Moment, u64)>,
    /// How many calls wait for an answer on this connection.
    waiting: usize,
    /// The size of each request, by id, that this connection has yet to answer although its call has
    /// ended.
    abandoned: BTreeMap<u64, u64>,
    /// The ids of the writes that this connection has refused, and that were not sent again.
    refused: BTreeSet<u64>,
    room: WriteWindow,
    /// The ping on this connection that has no answer.
    ping: Option<u64>,
    /// How many writes have been given ids.
    writes: u64,
    next_token: u64,
    next_id: u64,
}

impl PendingCalls {
    pub(super) fn new(next_id: u64) -> Self {
        Self {
            calls: BTreeMap::new(),
            fresh: BTreeSet::new(),
            renewals: BTreeSet::new(),
            last_renewal: FIRST,
            holds_back: false,
            resend: BTreeMap::new(),
            resends: false,
            unanswered: BTreeMap::new(),
            ordinals: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            waiting: 0,
            abandoned: BTreeMap::new(),
            refused: BTreeSet::new(),
            room: WriteWindow::default(),
            ping: None,
            writes: 0,
            next_token: FIRST + 1,
            next_id,
        }
    }

    pub(super) fn add(&mut self, op: Op, now: Moment, deadline: Moment) -> u64 {
        let token = self.next_token;
        self.next_token += 1;
        let margin = (deadline.since(now) / 4).min(LAST_CHANCE);
        let last_chance = now + (deadline.since(now) - margin);
        let refusal = None;
        let id = None;
        let waiting = false;
        let doubt = false;
        let bytes = if op.is_write() { payload_bytes(&op) } else { 0 };
        let call = Call { op, deadline, last_chance, refusal, id, waiting, doubt, bytes };
        self.calls.insert(token, call);
        self.deadlines.insert((deadline, token));
        self.enqueue(token);
        token
    }

    fn enqueue(&mut self, token: u64) {
        let renews = self.calls.get(&token).is_some_and(|call| is_renewal(&call.op));
        let queue = if renews { &mut self.renewals } else { &mut self.fresh };
        queue.insert(token);
    }

    /// Adds the session's internal first write, which has no deadline.
    pub(super) fn add_first(&mut self, op: Op) {
        let refusal = None;
        let id = None;
        let waiting = false;
        let doubt = false;
        let bytes = 0;
        let deadline = Moment(u64::MAX);
        let last_chance = Moment(u64::MAX);
        let call = Call { op, deadline, last_chance, refusal, id, waiting, doubt, bytes };
        self.calls.insert(FIRST, call);
        self.fresh.insert(FIRST);
    }

    pub(super) fn call(&self, token: u64) -> Option<&Call> {
        self.calls.get(&token)
    }

    /// Forgets a call; its id counts as answered.
    pub(super) fn remove(&mut self, token: u64) -> Option<Call> {
        let call = self.calls.remove(&token)?;
        self.deadlines.remove(&(call.deadline, token));
        self.fresh.remove(&token);
        self.renewals.remove(&token);
        if call.waiting {
            self.waiting -= 1;
            self.room.ended(call.bytes, true);
        }
        if let Some(id) = call.id {
            self.settle(id);
            self.resend.remove(&id);
        }
        Some(call)
    }

    /// Marks an id as no longer needing a reply.
    pub(super) fn settle(&mut self, id: u64) {
        self.unanswered.remove(&id);
        self.ordinals.remove(&id);
        if self.ping == Some(id) {
            self.ping = None;
        }
    }

    pub(super) fn owner(&self, id: u64) -> Option<Owner> {
        self.unanswered.get(&id).copied()
    }

    /// The highest id up to which no request needs a reply.
    pub(super) fn acked(&self) -> u64 {
        let first = self.unanswered.keys().next();
        first.map_or(self.next_id, |id| *id) - 1
    }

    pub(super) fn next_id(&self) -> u64 {
        self.next_id
    }

    /// Ensures that all future ids are at least `id`.
    pub(super) fn go_on_from(&mut self, id: u64) {
        self.next_id = self.next_id.max(id);
    }

    /// The id and token of the next renewal to send. During a pause, retries wait.
    pub(super) fn next_renewal(&mut self, is_paused: bool) -> Option<(u64, u64)> {
        let after = if is_paused { self.last_renewal } else { FIRST };
        let token = *self.renewals.range(after + 1..).next()?;
        if self.calls.contains_key(&FIRST) {
            return None;
        }
        self.renewals.remove(&token);
        self.last_renewal = self.last_renewal.max(token);
        self.start(token)
    }

    /// The id and token of the next other call. Resends come first, together and in id order.
    /// While a resend is due, nothing is sent until the later writes in flight have been answered.
    pub(super) fn next(&mut self, window: u64) -> Option<(u64, u64)> {
        if self.awaits(FIRST) {
            return None;
        }
        if !self.resend.is_empty() {
            self.resends = self.resends || !self.awaits_write_after_refused();
            let next = self.resend.first_key_value().map(|(_, token)| *token);
            if !self.resends || !next.is_some_and(|token| self.has_bytes_for(token)) {
                return None;
            }
            let (id, token) = self.resend.pop_first()?;
            self.refused.remove(&id);
            self.wait(token);
            return Some((id, token));
        }
        let token = *self.fresh.first().filter(|_| !self.holds_back)?;
        let is_write = self.calls.get(&token)?.op.is_write();
        let waiting = u64::try_from(self.waiting).unwrap_or(u64::MAX);
        if waiting >= window.max(1)
            || (is_write && !(self.has_room(window) && self.has_bytes_for(token)))
        {
            return None;
        }
        self.fresh.remove(&token);
        if is_write {
            self.ordinals.insert(self.next_id, self.writes);
            self.writes += 1;
        }
        self.start(token)
    }

    /// Gives a call the next id, and waits for its reply.
    fn start(&mut self, token: u64) -> Option<(u64, u64)> {
        let id = self.take_id(Owner::Call(token));
        self.calls.get_mut(&token)?.id = Some(id);
        self.wait(token);
        Some((id, token))
    }

    /// Whether a write is in flight that was sent after one that must be resent. The node will
    /// refuse that write too.
    fn awaits_write_after_refused(&self) -> bool {
        let Some((lowest, _)) = self.resend.first_key_value() else { return false };
        let mut later = self.unanswered.range(lowest..).rev();
        later.any(|(_, owner)| match owner {
            Owner::Call(token) => {
                self.calls.get(token).is_some_and(|call| call.waiting && call.op.is_write())
            }
            Owner::Ping | Owner::GivenUp => false,
        })
    }

    fn has_bytes_for(&self, token: u64) -> bool {
        self.calls.get(&token).is_none_or(|call| self.room.has(call.bytes))
    }

    fn wait(&mut self, token: u64) {
        if let Some(call) = self.calls.get_mut(&token) {
            call.waiting = true;
            self.waiting += 1;
            self.room.sent(call.bytes);
        }
    }

    fn take_id(&mut self, owner: Owner) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.unanswered.insert(id, owner);
        id
    }

    /// Whether another write fits in the window. Given-up writes are evicted to make room.
    fn has_room(&mut self, window: u64) -> bool {
        while let Some((id, ordinal)) = self.ordinals.first_key_value() {
            if self.writes - ordinal < window.max(1) {
                return true;
            }
            let id = *id;
            if self.owner(id) != Some(Owner::GivenUp) {
                return false;
            }
            self.settle(id);
        }
        true
    }

    /// Assigns an id to a new ping, unless a ping is already unanswered.
    pub(super) fn ping(&mut self) -> Option<u64> {
        if self.ping.is_some() {
            return None;
        }
        self.ping = Some(self.take_id(Owner::Ping));
        self.ping
    }

    pub(super) fn is_pinging(&self) -> bool {
        self.ping.is_some()
    }

    /// Queues a call to be sent again. A write keeps its id, and other calls get a new one. `doubt`
    /// says that the last attempt may have been executed.
    pub(super) fn retry(&mut self, token: u64, doubt: bool) {
        let Some(call) = self.calls.get_mut(&token) else { return };
        if std::mem::take(&mut call.waiting) {
            self.waiting -= 1;
            self.room.ended(call.bytes, false);
        }
        let Some(id) = call.id else { return };
        if call.op.is_write() {
            call.doubt |= doubt;
            self.resend.insert(id, token);
            self.refused.insert(id);
            self.resends = false;
        } else {
            call.doubt |= doubt && call.op.has_effect();
            call.id = None;
            self.enqueue(token);
            self.settle(id);
        }
    }

    /// Records a refusal, and retries the call like [`PendingCalls::retry`]. This attempt was not
    /// executed.
    pub(super) fn refuse(&mut self, token: u64, failure: &Failure) {
        if let Some(call) = self.calls.get_mut(&token) {
            call.refusal = Some(Box::new(failure.clone()));
            let first = call.op.is_write() && (self.resends || self.resend.is_empty());
            if let Some(id) = call.id.filter(|_| first && failure.code == ErrorCode::Overloaded) {
                self.room.refused(self.taken_before(id));
            }
        }
        self.retry(token, false);
    }

    /// The bytes of earlier writes that the node has accepted and not yet answered.
    fn taken_before(&self, id: u64) -> u64 {
        let before = self.unanswered.range(..id).filter_map(|(_, owner)| match owner {
            Owner::Call(token) => self.calls.get(token).filter(|call| call.waiting),
            Owner::Ping | Owner::GivenUp => None,
        });
        before.map(|call| call.bytes).sum()
    }

    /// Returns a write's last refusal if the write should not be resent: it was certainly not
    /// executed, and there is too little time left for another reply.
    pub(super) fn too_late(&self, token: u64, now: Moment) -> Option<&Failure> {
        let call = self.calls.get(&token)?;
        let risked = call.op.has_effect() && !call.doubt && now >= call.last_chance;
        call.refusal.as_deref().filter(|_| risked)
    }

    /// Requeues all waiting calls after a lost connection. Returns the writes, which are now in
    /// doubt.
    pub(super) fn lose(&mut self) -> Vec<u64> {
        if let Some(id) = self.ping.take() {
            self.settle(id);
        }
        let waiting: Vec<u64> =
            self.calls.iter().filter(|(_, call)| call.waiting).map(|(token, _)| *token).collect();
        for token in &waiting {
            self.retry(*token, true);
        }
        self.room.ended(std::mem::take(&mut self.abandoned).values().sum(), false);
        self.refused.clear();
        waiting
            .into_iter()
            .filter(|token| self.in_doubt(*token) && !self.is_admin(*token))
            .collect()
    }

    /// Discards all ids after the session has ended, so that the remaining calls are sent as new.
    /// No call may be waiting or in doubt.
    pub(super) fn renew(&mut self) {
        for token in std::mem::take(&mut self.resend).into_values() {
            if let Some(call) = self.calls.get_mut(&token) {
                call.id = None;
                self.fresh.insert(token);
            }
        }
        self.unanswered.clear();
        self.ordinals.clear();
    }

    /// All calls that have not ended.
    pub(super) fn tokens(&self) -> Vec<u64> {
        self.calls.keys().copied().collect()
    }

    /// Whether a call is an operator's command, of which the session keeps no record.
    pub(super) fn is_admin(&self, token: u64) -> bool {
        self.calls.get(&token).is_some_and(|call| matches!(call.op, Op::Admin(_)))
    }

    /// Whether a call has an effect, and may have been executed.
    pub(super) fn in_doubt(&self, token: u64) -> bool {
        self.calls
            .get(&token)
            .is_some_and(|call| call.op.has_effect() && (call.waiting || call.doubt))
    }

    /// Whether a call was sent on this connection and is not answered.
    pub(super) fn awaits(&self, token: u64) -> bool {
        self.calls.get(&token).is_some_and(|call| call.waiting)
    }

    /// Whether an attempt before the latest one may have been executed.
    pub(super) fn was_in_doubt(&self, token: u64) -> bool {
        self.calls.get(&token).is_some_and(|call| call.doubt)
    }

    /// A call whose deadline has passed, if any.
    pub(super) fn due(&self, now: Moment) -> Option<u64> {
        self.deadlines.first().filter(|(deadline, _)| *deadline <= now).map(|(_, token)| *token)
    }

    pub(super) fn first_deadline(&self) -> Option<Moment> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Whether the node owes an answer.
    pub(super) fn owes(&self) -> bool {
        self.is_waiting() || self.ping.is_some()
    }

    /// Whether the node owes an answer to a call, even to one that was given up.
    pub(super) fn is_waiting(&self) -> bool {
        self.in_flight() > 0
    }

    pub(super) fn in_flight(&self) -> u64 {
        (self.waiting + self.abandoned.len()) as u64
    }

    /// The size of the writes that wait for an answer.
    pub(super) fn bytes_in_flight(&self) -> u64 {
        self.room.in_flight()
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.fresh.is_empty() || !self.resend.is_empty() || !self.renewals.is_empty()
    }

    /// How many calls wait to be sent before this one.
    pub(super) fn queued_before(&self, op: &Op) -> usize {
        if is_renewal(op) { self.renewals.len() } else { self.fresh.len() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }
}

fn is_renewal(op: &Op) -> bool {
    matches!(op, Op::Lease(LeaseOp::KeepAlive(_)))
}
