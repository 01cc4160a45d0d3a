//! A session's waits, for items of queues and for turns in locks and elections.
//!
//! A wait is sent like a read that has no deadline. After its reply it is *open*: the node owes
//! nothing, and may send notices. It ends with the connection, so it is then sent again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::pending_calls::{CallToken, RequestId};
use super::{Action, Outcome, Session};
use crate::types::Moment;
use crate::wire::client::{Failure, Op, Wait, WaitState, WatchOp, decode_notice};

/// A client with an open wait pings after this much silence. Otherwise it would stay at a node that
/// is frozen or cut off, and never be woken.
const LONGEST_SILENCE: Duration = Duration::from_secs(1);

/// The waits that have not ended. Each is either open, or a pending call with the same token.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// Each wait, with its id if it is open.
    all: BTreeMap<CallToken, (Wait, Option<RequestId>)>,
    open: BTreeMap<RequestId, CallToken>,
    /// The pending `unwatch` calls, for which no caller waits.
    cancellations: BTreeSet<CallToken>,
}

impl Waits {
    pub(super) fn is_open(&self, id: RequestId) -> bool {
        self.open.contains_key(&id)
    }

    /// How long the node may be silent before it gets a ping.
    pub(super) fn longest_silence(&self) -> Option<Duration> {
        (!self.open.is_empty()).then_some(LONGEST_SILENCE)
    }

    /// Whether this call belongs to a wait, and not to a caller of [`Session::submit`].
    pub(super) fn owns(&self, token: CallToken) -> bool {
        self.all.contains_key(&token) || self.cancellations.contains(&token)
    }

    fn remove(&mut self, token: CallToken) {
        if let Some((_, Some(id))) = self.all.remove(&token) {
            self.open.remove(&id);
        }
    }
}

impl Session {
    /// Begins a wait, which lasts through outages. Returns the token of its [`Action::Waited`].
    pub fn wait(&mut self, now: Moment, wait: Wait) -> u64 {
        self.advance(now);
        self.ended = false;
        let token = self.pending.add_lasting(Op::Watch(WatchOp::Wait(wait.clone())));
        self.waits.all.insert(token, (wait, None));
        token.0
    }

    /// Cancels a wait, unless it has ended. No action follows for it.
    pub fn end_wait(&mut self, now: Moment, token: u64) {
        self.advance(now);
        self.actions.retain(|it| !matches!(it, Action::Waited { token: own, .. } if *own == token));
        let token = CallToken(token);
        let Some((_, open)) = self.waits.all.get(&token) else { return };
        let id = open.or_else(|| self.pending.call(token)?.id());
        self.waits.remove(token);
        self.pending.abandon(token);
        self.pending.remove(token);
        if let Some(id) = id {
            let cancellation = self.pending.add_lasting(Op::Watch(WatchOp::End(id.0)));
            self.waits.cancellations.insert(cancellation);
        }
    }

    /// Handles the reply to a wait.
    pub(super) fn wait_answered(&mut self, token: CallToken, state: WaitState) {
        let id = self.pending.call(token).and_then(|call| call.id());
        self.pending.remove(token);
        if let Some((id, (_, open))) = id.zip(self.waits.all.get_mut(&token)) {
            *open = Some(id);
            self.waits.open.insert(id, token);
        }
        self.report_wait(token, Ok(state));
    }

    /// Handles a notice for an open wait, or the failure with which the node has ended it.
    pub(super) fn wait_noticed(&mut self, id: RequestId, notice: Result<Bytes, Failure>) {
        let Some(token) = self.waits.open.get(&id).copied() else { return };
        match notice.map(|event| decode_notice(&event)) {
            Ok(Ok(state)) => self.report_wait(token, Ok(state)),
            Ok(Err(what)) => self.protocol_error(&format!("a wait's notice: {what}")),
            Err(failure) => {
                self.waits.open.remove(&id);
                self.wait_again(token);
                self.refused(token, failure);
            }
        }
    }

    /// Handles the end of a call that [belongs to a wait](Waits::owns).
    pub(super) fn wait_call_ended(&mut self, token: CallToken, outcome: Outcome) {
        // Without a deadline and without an effect, a wait's call ends in no other way.
        if !self.waits.cancellations.remove(&token)
            && let Outcome::NotExecuted(failure) = outcome
        {
            self.report_wait(token, Err(failure));
        }
    }

    /// Queues the open waits for the next connection, because theirs has ended.
    pub(super) fn reopen_waits(&mut self) {
        for cancellation in std::mem::take(&mut self.waits.cancellations) {
            self.pending.remove(cancellation);
        }
        for token in std::mem::take(&mut self.waits.open).into_values() {
            self.wait_again(token);
        }
    }

    fn wait_again(&mut self, token: CallToken) {
        if let Some((wait, open)) = self.waits.all.get_mut(&token) {
            *open = None;
            self.pending.insert_lasting(token, Op::Watch(WatchOp::Wait(wait.clone())));
        }
    }

    fn report_wait(&mut self, token: CallToken, result: Result<WaitState, Failure>) {
        if !result.as_ref().is_ok_and(|state| !state.is_final()) {
            self.waits.remove(token);
        }
        self.actions.push_back(Action::Waited { token: token.0, result });
    }
}
