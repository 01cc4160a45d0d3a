//! Decides what follows from an answer: a result, another attempt, or another session.

use super::call::AttemptOutcome;
use super::own_results::{Stage, missed};
use super::{Call, Close, Finished, Forwarder, Opening, PAUSE};
use crate::wire::forward::Answer;
use quorate_protocol::types::{Index, Moment, Position, Term, TokenId};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_state::kv::Command;

impl<W> Forwarder<W> {
    /// Handles the answer to one attempt. `remote` is the term of the node that answered, or `None`
    /// if this node answered. Answers from former leaders are valid too.
    pub fn answered(&mut self, now: Moment, answer: Answer, remote: Option<Term>) {
        let tag = answer.tag;
        if let Some(opening) = self.openings.remove(&tag) {
            return self.opened(now, &opening, answer);
        }
        if let Some(close) = self.unconfirmed.remove(&tag) {
            if let Err(AttemptOutcome::Refused | AttemptOutcome::Unknown) =
                answer.result.as_ref().map_err(AttemptOutcome::of)
            {
                self.unconfirmed.insert(tag, Close { due: now + PAUSE, ..close });
            }
            return;
        }
        let Some(pending) = self.calls.get(&tag) else { return };
        match (pending.stage(), remote) {
            _ if answer.result.is_ok() => self.finish(now, answer, remote),
            (_, Some(term)) if answer.is_short() => {
                self.executed(now, tag, Position { term, index: answer.index });
            }
            (Stage::Sent, _) => self.failed(now, answer, remote),
            (Stage::Recalled, None) => self.fail(now, tag, missed()),
            // One attempt has succeeded, so the failure of another means nothing.
            (Stage::Executed | Stage::Recalled, _) => {}
        }
    }

    /// Handles a short answer. The call keeps its id, so that the session keeps the reply.
    fn executed(&mut self, now: Moment, tag: u64, position: Position) {
        let Some(own) = self.calls.get_mut(&tag).and_then(|pending| pending.own.as_mut()) else {
            return self.fail(now, tag, missed());
        };
        if own.executed() {
            self.awaited.push((position.index, tag));
            self.note_committed(position);
        }
    }

    fn note_committed(&mut self, position: Position) {
        if self.out.committed.is_none_or(|known| known.index < position.index) {
            self.out.committed = Some(position);
        }
    }

    fn failed(&mut self, now: Moment, answer: Answer, remote: Option<Term>) {
        let tag = answer.tag;
        let (Some(pending), Err(failure)) = (self.calls.get_mut(&tag), &answer.result) else {
            return;
        };
        let is_opening =
            matches!(pending.call, Call::Command { command: Command::OpenSession { .. }, .. });
        let is_forgotten =
            failure.code == ErrorCode::StaleRequest && matches!(pending.call, Call::Write { .. });
        match AttemptOutcome::of(failure) {
            // The cluster dropped the reply from this node's session. The client does not know that
            // session, so report an unknown outcome.
            AttemptOutcome::Final if is_forgotten => {
                let text =
                    "the write may have taken effect, but the cluster no longer has its reply";
                self.fail(now, tag, Failure::new(ErrorCode::UnknownOutcome, text));
            }
            AttemptOutcome::Final => self.finish(now, answer, remote),
            AttemptOutcome::Unknown if pending.may_send() => pending.due = now + PAUSE,
            AttemptOutcome::Unknown => self.fail(now, tag, failure.clone()),
            // The state has no room for the client's session, and each attempt would cost an entry.
            AttemptOutcome::Refused if answer.index > Index(0) && is_opening => {
                self.finish(now, answer, remote);
            }
            AttemptOutcome::Refused => {
                pending.unsettled = pending.unsettled.saturating_sub(1);
                pending.due = now + PAUSE;
                let is_overload = failure.code == ErrorCode::Overloaded;
                pending.overload = is_overload.then(|| Box::new(failure.clone()));
            }
            AttemptOutcome::Denied => self.denied(now, tag, failure.clone()),
        }
    }

    fn finish(&mut self, now: Moment, answer: Answer, remote: Option<Term>) {
        let Answer { tag, index, result } = answer;
        let Some(pending) = self.remove(now, tag) else { return };
        let deadline = pending.deadline();
        // A node may never apply an operator's command, such as its own removal.
        let is_write = pending.call.write().is_some();
        let finished = Finished { waiter: pending.waiter, index, result };
        match remote.filter(|_| is_write && index > Index(0)) {
            Some(term) => {
                self.note_committed(Position { term, index });
                self.held.push((deadline, finished));
            }
            None => self.out.finished.push(finished),
        }
    }

    /// Ends a call that cannot be repeated as it is. If only this node's session was the problem,
    /// and no attempt can have been executed, the write starts over in a new session.
    fn denied(&mut self, now: Moment, tag: u64, failure: Failure) {
        let Some(pending) = self.calls.get_mut(&tag) else { return };
        pending.unsettled = pending.unsettled.saturating_sub(1);
        let is_in_doubt = pending.unsettled > 0;
        if let (Call::Write { token, .. }, Some((session, _))) = (&pending.call, pending.identity)
            && failure.code == ErrorCode::SessionExpired
        {
            // Close the session: it still exists if the real cause was a revoked token.
            self.closing.extend(self.sessions.remove(*token, session).then_some(session.get()));
            if !is_in_doubt {
                pending.identity = None;
                pending.own = None;
                pending.due = now;
                return;
            }
        }
        if is_in_doubt {
            let text =
                format!("the request may have taken effect, and its retry failed: {failure}");
            return self.fail(now, tag, Failure::new(ErrorCode::UnknownOutcome, text));
        }
        self.fail(now, tag, failure);
    }

    fn opened(&mut self, now: Moment, opening: &Opening, answer: Answer) {
        let Opening { token, number: session, .. } = *opening;
        let Err(failure) = answer.result else {
            if self.sessions.has(token) {
                return self.closing.push(session.get());
            }
            self.sessions.add(now, token, session);
            self.next_check = now;
            return;
        };
        match AttemptOutcome::of(&failure) {
            AttemptOutcome::Refused if answer.index > Index(0) => {
                self.go_without_session(now, token);
            }
            AttemptOutcome::Refused => {}
            AttemptOutcome::Unknown => self.closing.push(session.get()),
            AttemptOutcome::Denied | AttemptOutcome::Final => {
                for tag in self.waiting_for_session(token) {
                    self.fail(now, tag, failure.clone());
                }
            }
        }
    }

    /// The state has no room for another session. The waiting writes are still executed at most
    /// once, but a failover leaves their outcome unknown.
    fn go_without_session(&mut self, now: Moment, token: Option<TokenId>) {
        for tag in self.waiting_for_session(token) {
            if let Some(pending) = self.calls.get_mut(&tag)
                && let Call::Write { op, .. } = pending.call.clone()
            {
                let value_bytes = self.config.value_bytes;
                let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes, op };
                pending.call = Call::Command { token, command };
            }
        }
        self.next_check = now;
    }

    fn waiting_for_session(&self, of: Option<TokenId>) -> Vec<u64> {
        let waiting = self.calls.iter().filter(|(_, pending)| {
            pending.identity.is_none()
                && matches!(pending.call, Call::Write { token, .. } if token == of)
        });
        waiting.map(|(tag, _)| *tag).collect()
    }
}
