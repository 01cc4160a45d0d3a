//! Handles replies: completes or retries each call, and decides whether to leave the node.

use bytes::Bytes;

use super::link::Link;
use super::pending_calls::{CallToken, Owner, RequestId};
use super::{Learning, Outcome, Session, Trouble};
use crate::types::StoreId;
use crate::wire::client::{
    ErrorCode, Failure, Hello, Introduction, Op, RawReply, Replies, Success, Welcome,
    decode_success,
};

impl Session {
    pub(super) fn receive(&mut self, frame: &Bytes) {
        for reply in Replies::new(frame) {
            match reply {
                Ok(reply) => self.reply(reply),
                Err(malformed) => return self.protocol_error(&malformed.to_string()),
            }
        }
    }

    /// Leaves a node that has violated the protocol.
    pub(super) fn protocol_error(&mut self, reason: &str) {
        let address = self.link.address().unwrap_or_default();
        self.trouble = Some(Trouble::Lost(format!("{address}: {reason}")));
        self.dialing.refused(address);
        self.depart(None);
    }

    fn reply(&mut self, reply: RawReply) {
        match &self.link {
            Link::Idle { .. } | Link::Connecting { .. } => {}
            Link::Greeting { .. } => self.greeted(reply),
            Link::Open { .. } if reply.event || self.waits.is_open(RequestId(reply.id)) => {
                self.wait_noticed(RequestId(reply.id), reply.result);
            }
            Link::Open { .. } => match self.pending.ids.owner(RequestId(reply.id)) {
                None | Some(Owner::GivenUp) => self.answered_late(reply),
                Some(Owner::Ping) => {
                    self.pending.ids.settle(RequestId(reply.id));
                    match reply.result {
                        Ok(_) => self.route.succeeded(),
                        Err(failure) => self.back_off(failure),
                    }
                }
                Some(Owner::Call(token)) => match reply.result {
                    Ok(ok) => self.succeeded(token, &ok),
                    Err(failure) => self.refused(token, failure),
                },
            },
        }
    }

    /// Handles the reply to a call that has ended. It says as much about the node as any other.
    fn answered_late(&mut self, RawReply { id, result, .. }: RawReply) {
        let id = RequestId(id);
        let is_write = self.pending.ids.owner(id).is_some();
        let was_owed = self.pending.end_abandoned(id, result.is_ok());
        match &result {
            Ok(_) if was_owed => {
                self.note_progress(is_write);
                self.search();
            }
            Err(failure) if was_owed && self.is_retried(failure) => {
                self.pending.refuse_given_up(id);
                self.back_off(failure.clone());
            }
            Ok(_) | Err(_) => {}
        }
        if is_write && self.unfinished.answered(id, result) {
            self.pending.ids.settle(id);
        }
    }

    /// Whether the failure is due to the node or the session, and not to the request.
    fn is_retried(&self, failure: &Failure) -> bool {
        use ErrorCode::{NoLeader, NotLeader, Overloaded, SessionExpired, Timeout, UnknownOutcome};
        let code = failure.code;
        code == NoLeader
            || (code == NotLeader && !self.config.pinned)
            || (code == Overloaded && !failure.is_out_of_space())
            || (matches!(code, SessionExpired | UnknownOutcome | Timeout)
                && !self.config.sessionless)
    }

    fn greeted(&mut self, reply: RawReply) {
        if reply.id != 0 {
            return self.protocol_error("another answer arrived before the answer to hello");
        }
        let ok = match reply.result {
            Ok(ok) => ok,
            Err(failure) => return self.not_greeted(failure),
        };
        match decode_success(&Op::Hello(Hello::default()), &ok) {
            Ok(Success::Hello(welcome)) => {
                if self.config.learns(Learning::Always) {
                    self.route.learn_members(Introduction::members_in(&ok).iter());
                }
                self.welcomed(welcome);
            }
            Ok(_) => self.protocol_error("the answer to hello is of the wrong kind"),
            Err(what) => self.protocol_error(&format!("hello's answer: {what}")),
        }
    }

    fn welcomed(&mut self, welcome: Welcome) {
        if self.meets_another_store(StoreId(welcome.store)) {
            return self.part(None, true);
        }
        self.inherit(welcome.next_id);
        let elsewhere = welcome.leader.clone().filter(|leader| leader.id != welcome.node);
        self.session = Some(welcome.session);
        // A follower without a store welcomes a sessionless client without serving it. A follower
        // that does relay sends a keepalive before its welcome.
        let may_relay =
            self.wish().is_some() && (welcome.session != 0 || self.time_limit.has_signs);
        let address = self.here();
        let welcome = self.welcome.insert(welcome);
        self.alive = self.now;
        if let Some(leader) = elsewhere.filter(|_| !self.config.pinned) {
            self.route.learn(&leader.address);
            if !may_relay {
                self.dialing.redirected(&address, leader.clone());
                return self.depart(Some(leader.address));
            }
        }
        if welcome.leader.is_some() {
            self.route.end_search();
        }
        self.dialing.welcomed(&address, welcome);
        self.link = Link::Open { address, leaving: None };
    }

    fn not_greeted(&mut self, failure: Failure) {
        match failure.code {
            ErrorCode::SessionExpired => self.part(None, true),
            // The refusal may be older than these calls, and tokens may have changed in between.
            ErrorCode::Unauthenticated if self.resumed_idle && !self.pending.is_empty() => {
                self.depart(None);
            }
            ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::BadRequest
            | ErrorCode::Unsupported
            | ErrorCode::TooLarge => {
                self.depart(None);
                self.turned_away(&failure);
            }
            ErrorCode::NotLeader
            | ErrorCode::NoLeader
            | ErrorCode::Overloaded
            | ErrorCode::UnknownOutcome
            | ErrorCode::Timeout
            | ErrorCode::StaleRequest
            | ErrorCode::Compacted
            | ErrorCode::NotFound
            | ErrorCode::Internal => {
                let next = self.hint(&failure);
                match failure.leader.clone().filter(|_| next.is_some()) {
                    Some(leader) => self.dialing.redirected(&self.here(), leader),
                    None => self.dialing.refused(&self.here()),
                }
                self.trouble = Some(Trouble::Refused(failure));
                self.depart(next);
            }
        }
    }

    /// Fails all calls because retrying cannot help, and stays disconnected until the next call.
    fn turned_away(&mut self, failure: &Failure) {
        for token in self.pending.tokens() {
            self.not_executed(token, failure.clone());
        }
        self.ended = true;
    }

    /// The leader's address from a refusal, unless the client is pinned or already connected to it.
    fn hint(&self, failure: &Failure) -> Option<String> {
        let address = failure.leader.as_ref().map(|leader| leader.address.clone())?;
        (!self.config.pinned && self.link.address() != Some(&address)).then_some(address)
    }

    fn succeeded(&mut self, token: CallToken, ok: &[u8]) {
        let Some(call) = self.pending.call(token) else { return };
        let is_write = call.op.is_write();
        let is_bye = call.op == Op::Bye;
        match decode_success(&call.op, ok) {
            Ok(Success::Wait(state)) => self.wait_answered(token, state),
            Ok(success) => {
                self.learn(&success);
                self.finish(token, Outcome::Done(success));
            }
            Err(what) if call.op.has_effect() => {
                self.give_up(token, &format!("unreadable answer: {what}"));
            }
            Err(what) => {
                let failure =
                    Failure::new(ErrorCode::Internal, format!("unreadable answer: {what}"));
                self.finish(token, Outcome::NotExecuted(failure));
            }
        }
        self.note_progress(is_write);
        if is_bye {
            self.ended = true;
            self.leave(None, !self.config.sessionless);
        }
        self.search();
    }

    fn note_progress(&mut self, is_write: bool) {
        self.route.succeeded();
        self.trouble = None;
        if is_write {
            self.time_limit.doublings = 0;
        }
    }

    fn learn(&mut self, success: &Success) {
        if let Success::Members(members) = success {
            self.route.learn_members(members.iter().map(|member| &member.client));
        }
    }

    pub(super) fn refused(&mut self, token: CallToken, failure: Failure) {
        let is_write = self.pending.call(token).is_some_and(|call| call.op.is_write());
        let is_admin = self.pending.is_admin(token);
        match failure.code {
            ErrorCode::NotLeader if self.config.pinned => self.not_executed(token, failure),
            _ if failure.is_out_of_space() => {
                self.not_executed(token, Failure { code: ErrorCode::Overloaded, ..failure });
            }
            ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::Overloaded => {
                self.pending.refuse(token, &failure);
                self.back_off(failure);
            }
            ErrorCode::UnknownOutcome | ErrorCode::Timeout => {
                if is_write && self.config.sessionless {
                    self.give_up(token, &failure.to_string());
                } else {
                    self.pending.retry(token, true);
                    self.back_off(failure);
                }
            }
            ErrorCode::SessionExpired if self.config.sessionless => {
                self.not_executed(token, failure);
            }
            ErrorCode::SessionExpired => {
                self.pending.retry(token, false);
                self.back_off(failure);
            }
            ErrorCode::StaleRequest | ErrorCode::Internal if is_write || is_admin => {
                self.give_up(token, &failure.to_string());
            }
            // The node closes the connection now, so a later write on it would end as unknown.
            ErrorCode::Unauthenticated => {
                self.not_executed(token, failure);
                self.leave(None, false);
            }
            // Tokens change and nodes are upgraded, so an earlier attempt may have been accepted.
            ErrorCode::PermissionDenied | ErrorCode::Unsupported => {
                self.not_executed(token, failure);
            }
            // An earlier attempt may be the cause, as in "node 4 is a member already".
            ErrorCode::BadRequest | ErrorCode::NotFound if is_admin => {
                self.not_executed(token, failure);
            }
            // The request itself is at fault, so any earlier attempt was refused too.
            ErrorCode::StaleRequest
            | ErrorCode::Internal
            | ErrorCode::BadRequest
            | ErrorCode::TooLarge
            | ErrorCode::Compacted
            | ErrorCode::NotFound => self.finish(token, Outcome::NotExecuted(failure)),
        }
    }

    /// Ends a call whose latest attempt was not executed. The outcome is unknown if an earlier
    /// attempt may have been.
    pub(super) fn not_executed(&mut self, token: CallToken, failure: Failure) {
        if self.pending.was_in_doubt(token) {
            self.give_up(token, &failure.to_string());
        } else {
            self.finish(token, Outcome::NotExecuted(failure));
        }
    }

    /// Backs off or switches nodes, depending on the refusal.
    fn back_off(&mut self, failure: Failure) {
        match failure.code {
            ErrorCode::NotLeader | ErrorCode::NoLeader => {
                let next = self.hint(&failure);
                if let Some(leader) = &failure.leader {
                    self.dialing.learn_leader(leader.clone());
                } else if self.welcome.as_ref().is_some_and(|welcome| welcome.leader.is_none()) {
                    self.dialing.refused(&self.here());
                }
                if next.is_none() {
                    self.pause();
                }
                if next.is_some() || (self.route.has_others() && !self.config.pinned) {
                    self.leave(next, false);
                }
            }
            ErrorCode::SessionExpired => self.leave(None, true),
            ErrorCode::Overloaded
            | ErrorCode::UnknownOutcome
            | ErrorCode::Timeout
            | ErrorCode::StaleRequest
            | ErrorCode::BadRequest
            | ErrorCode::TooLarge
            | ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::Compacted
            | ErrorCode::NotFound
            | ErrorCode::Unsupported
            | ErrorCode::Internal => self.pause(),
        }
        self.trouble = Some(Trouble::Refused(failure));
    }
}
