//! Tracks which calls are unsent or unanswered, and in what order to send them.
//!
//! Each [`Call`] has one [`State`], by which [`ByState`] finds it. Two things can outlive a call:
//! its id, which [`Ids`] withholds from `acked`, and what the connection knows of that id.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::link::payload_bytes;
use super::write_window::WriteWindow;
use crate::types::Moment;
use crate::wire::client::{ErrorCode, Failure, Op};
pub(super) use call::CallToken;
use call::{ByState, Call, Earlier, State, is_renewal};
use ids::Ids;
pub(super) use ids::{Owner, RequestId};

mod call;
mod given_up;
mod ids;

/// A refused write is not resent this close to its deadline (at most a quarter of its total time).
/// A late reply would turn a certain "not executed" into "unknown".
const LAST_CHANCE: Duration = Duration::from_millis(100);

/// The token of the session's internal first write, which is sent alone before all others.
pub(super) const FIRST: CallToken = CallToken(0);

/// All calls of a session.
#[derive(Debug)]
pub(super) struct PendingCalls {
    calls: BTreeMap<CallToken, Call>,
    by_state: ByState,
    deadlines: BTreeSet<(Moment, CallToken)>,
    pub(super) ids: Ids,
    /// The size of each request that this connection has yet to answer although its call has ended.
    abandoned: BTreeMap<RequestId, u64>,
    /// The writes that this connection has refused, and that were not sent again.
    refused: BTreeSet<RequestId>,
    room: WriteWindow,
    last_token: CallToken,
    /// The newest renewal that has been sent. Those up to it are retries.
    last_renewal: CallToken,
    /// Whether unsent calls other than renewals must wait.
    pub(super) holds_back: bool,
    /// Whether resending may proceed, because no later write is still in flight.
    resends: bool,
    /// The calls that were sent since the driver last asked. `None` unless it counts attempts.
    pub(super) attempts: Option<Vec<CallToken>>,
}

impl PendingCalls {
    pub(super) fn new(next_id: u64) -> Self {
        let mut ids = Ids::default();
        ids.go_on_from(next_id);
        Self {
            calls: BTreeMap::new(),
            by_state: ByState::default(),
            deadlines: BTreeSet::new(),
            ids,
            abandoned: BTreeMap::new(),
            refused: BTreeSet::new(),
            room: WriteWindow::default(),
            last_token: FIRST,
            last_renewal: FIRST,
            holds_back: false,
            resends: false,
            attempts: None,
        }
    }

    pub(super) fn add(&mut self, op: Op, now: Moment, deadline: Moment) -> CallToken {
        self.last_token.0 += 1;
        let margin = (deadline.since(now) / 4).min(LAST_CHANCE);
        self.insert(self.last_token, op, now + (deadline.since(now) - margin), deadline);
        self.deadlines.insert((deadline, self.last_token));
        self.last_token
    }

    /// Adds the session's internal first write, which has no deadline.
    pub(super) fn add_first(&mut self, op: Op) {
        self.insert_lasting(FIRST, op);
    }

    /// Adds a call without a deadline.
    pub(super) fn add_lasting(&mut self, op: Op) -> CallToken {
        self.last_token.0 += 1;
        self.insert_lasting(self.last_token, op);
        self.last_token
    }

    /// Like [`Self::add_lasting`], with a token that no call has now.
    pub(super) fn insert_lasting(&mut self, token: CallToken, op: Op) {
        self.insert(token, op, Moment(u64::MAX), Moment(u64::MAX));
    }

    fn insert(&mut self, token: CallToken, op: Op, last_chance: Moment, deadline: Moment) {
        let bytes = if op.is_write() { payload_bytes(&op) } else { 0 };
        let earlier = Earlier::NoEffect(None);
        let call = Call { op, state: State::Unsent, earlier, deadline, last_chance, bytes };
        self.by_state.insert(token, &call);
        self.calls.insert(token, call);
    }

    pub(super) fn call(&self, token: CallToken) -> Option<&Call> {
        self.calls.get(&token)
    }

    /// Forgets a call; its id counts as answered.
    pub(super) fn remove(&mut self, token: CallToken) {
        if let Some(id) = self.forget(token) {
            self.ids.settle(id);
        }
    }

    /// Forgets a call, and returns its id, which is still unanswered.
    fn forget(&mut self, token: CallToken) -> Option<RequestId> {
        let call = self.calls.remove(&token)?;
        self.deadlines.remove(&(call.deadline, token));
        self.by_state.remove(token, &call);
        if call.is_sent() {
            self.room.ended(call.bytes, true);
        }
        call.id()
    }

    /// The next renewal to send. During a pause, retries wait.
    pub(super) fn next_renewal(&mut self, is_paused: bool) -> Option<(RequestId, CallToken)> {
        let after = if is_paused { self.last_renewal } else { FIRST };
        let token = *self.by_state.renewals.range(CallToken(after.0 + 1)..).next()?;
        if self.calls.contains_key(&FIRST) {
            return None;
        }
        self.last_renewal = self.last_renewal.max(token);
        self.send(token)
    }

    /// The next other call to send. Resends come first, together and in id order. While a resend is
    /// due, nothing is sent until the later writes in flight have been answered.
    pub(super) fn next(&mut self, window: u64) -> Option<(RequestId, CallToken)> {
        if self.awaits(FIRST) {
            return None;
        }
        if let Some((&id, &token)) = self.by_state.resend.first_key_value() {
            // The node refuses the writes that were sent after this one, too.
            self.resends = self.resends || !self.ids.writes(id..).rev().any(|it| self.awaits(it));
            if !self.resends || !self.room.has(self.calls.get(&token)?.bytes) {
                return None;
            }
            self.refused.remove(&id);
            return self.send(token);
        }
        let token = *self.by_state.fresh.first().filter(|_| !self.holds_back)?;
        let call = self.calls.get(&token)?;
        let window = window.max(1);
        if self.by_state.sent >= window
            || (call.op.is_write() && !(self.ids.has_room(window) && self.room.has(call.bytes)))
        {
            return None;
        }
        self.send(token)
    }

    /// Puts a call in flight, and gives it an id unless it has one.
    fn send(&mut self, token: CallToken) -> Option<(RequestId, CallToken)> {
        let call = self.calls.get_mut(&token)?;
        let id = call.id().unwrap_or_else(|| self.ids.assign(token, call.op.is_write()));
        self.by_state.shift(token, call, State::Sent(id));
        self.room.sent(call.bytes);
        if let Some(attempts) = &mut self.attempts {
            attempts.push(token);
        }
        Some((id, token))
    }

    /// Queues a call to be sent again. A write keeps its id, and other calls get a new one. `doubt`
    /// says that the last attempt may have been executed.
    pub(super) fn retry(&mut self, token: CallToken, doubt: bool) {
        let Some(call) = self.calls.get_mut(&token) else { return };
        let Some(id) = call.id() else { return };
        if call.is_sent() {
            self.room.ended(call.bytes, false);
        }
        if doubt && call.op.has_effect() {
            call.earlier = Earlier::InDoubt;
        }
        if call.op.is_write() {
            self.by_state.shift(token, call, State::Resend(id));
            self.refused.insert(id);
            self.resends = false;
        } else {
            self.by_state.shift(token, call, State::Unsent);
            self.ids.settle(id);
        }
    }

    /// Records a refusal, and retries the call like [`PendingCalls::retry`]. This attempt was not
    /// executed.
    pub(super) fn refuse(&mut self, token: CallToken, failure: &Failure) {
        let Some(call) = self.calls.get_mut(&token) else { return };
        if let Earlier::NoEffect(refusal) = &mut call.earlier {
            *refusal = Some(Box::new(failure.clone()));
        }
        let first = call.op.is_write() && (self.resends || self.by_state.resend.is_empty());
        if let Some(id) = call.id().filter(|_| first && failure.code == ErrorCode::Overloaded) {
            // The node has accepted the earlier writes that are still in flight.
            let before = self.ids.writes(..id).filter_map(|token| self.calls.get(&token));
            self.room.refused(before.filter(|call| call.is_sent()).map(|call| call.bytes).sum());
        }
        self.retry(token, false);
    }

    /// Returns a write's last refusal if the write should not be resent: it was certainly not
    /// executed, and there is too little time left for another reply.
    pub(super) fn too_late(&self, token: CallToken, now: Moment) -> Option<&Failure> {
        let call = self.calls.get(&token)?;
        let Earlier::NoEffect(refusal) = &call.earlier else { return None };
        refusal.as_deref().filter(|_| call.op.has_effect() && now >= call.last_chance)
    }

    /// Requeues all calls in flight after a lost connection. Returns the writes, which are now in
    /// doubt.
    pub(super) fn lose(&mut self) -> Vec<CallToken> {
        self.ids.ping = None;
        let mut lost = self.tokens();
        lost.retain(|token| self.awaits(*token));
        for token in &lost {
            self.retry(*token, true);
        }
        self.room.ended(std::mem::take(&mut self.abandoned).values().sum(), false);
        self.refused.clear();
        lost.retain(|token| self.in_doubt(*token) && !self.is_admin(*token));
        lost
    }

    /// Discards all ids after the session has ended, so that the remaining calls are sent as new.
    /// No call may be in flight or in doubt.
    pub(super) fn renew(&mut self) {
        for (token, call) in &mut self.calls {
            self.by_state.shift(*token, call, State::Unsent);
        }
        self.ids.settle_all();
    }

    /// All calls that have not ended.
    pub(super) fn tokens(&self) -> Vec<CallToken> {
        self.calls.keys().copied().collect()
    }

    /// Whether a call is an operator's command, of which the session keeps no record.
    pub(super) fn is_admin(&self, token: CallToken) -> bool {
        self.call(token).is_some_and(|call| matches!(call.op, Op::Admin(_)))
    }

    /// Whether a call has an effect, and may have been executed.
    pub(super) fn in_doubt(&self, token: CallToken) -> bool {
        self.was_in_doubt(token)
            || self.call(token).is_some_and(|call| call.op.has_effect() && call.is_sent())
    }

    /// Whether a call was sent on this connection and is not answered.
    pub(super) fn awaits(&self, token: CallToken) -> bool {
        self.call(token).is_some_and(Call::is_sent)
    }

    /// Whether an attempt before the latest one may have been executed.
    pub(super) fn was_in_doubt(&self, token: CallToken) -> bool {
        self.call(token).is_some_and(|call| call.earlier == Earlier::InDoubt)
    }

    /// A call whose deadline has passed, if any.
    pub(super) fn due(&self, now: Moment) -> Option<CallToken> {
        self.deadlines.first().filter(|(deadline, _)| *deadline <= now).map(|(_, token)| *token)
    }

    pub(super) fn first_deadline(&self) -> Option<Moment> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Whether the node owes an answer.
    pub(super) fn owes(&self) -> bool {
        self.is_waiting() || self.ids.is_pinging()
    }

    /// Whether the node owes an answer to a call, even to one that was given up.
    pub(super) fn is_waiting(&self) -> bool {
        self.in_flight() > 0
    }

    pub(super) fn in_flight(&self) -> u64 {
        self.by_state.sent + self.abandoned.len() as u64
    }

    /// The size of the writes that wait for an answer.
    pub(super) fn bytes_in_flight(&self) -> u64 {
        self.room.in_flight()
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.calls.len() as u64 > self.by_state.sent
    }

    /// How many calls wait to be sent before this one.
    pub(super) fn queued_before(&self, op: &Op) -> usize {
        if is_renewal(op) { self.by_state.renewals.len() } else { self.by_state.fresh.len() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }
}
