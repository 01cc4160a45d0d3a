//! Admits the [waits](super::waits), counts them like watches, and addresses their notices.

use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult, Success, Wait};

use super::waits::Woken;
use super::{Notice, Notices, WatchId, Watches};
use crate::kv::StateMachine;

/// Turns the refusal of a watch at a limit into that of a wait. Clients resend after `overloaded`,
/// and a lock's holder would then wait in silence, with its whole wait queue behind it.
#[must_use]
pub fn refused_wait(limit: Failure) -> Failure {
    let Failure { message, .. } = limit;
    Failure::new(ErrorCode::TooLarge, format!("wait: it counts as a watch, and {message}"))
}

impl Watches {
    pub(super) fn begin_wait(
        &mut self,
        name: WatchId,
        wait: &Wait,
        state: &StateMachine,
    ) -> OpResult {
        if state.damage().is_some() {
            return Err(wrong_state());
        }
        self.check_id(name)?;
        let first = self.waits.begin(name, wait, state)?;
        // A wait that has ended at once takes no room.
        if !first.is_final() {
            if let Err(limit) = self.check_room(name.0) {
                self.waits.remove(name);
                return Err(refused_wait(limit));
            }
            let connection = self.connections.entry(name.0).or_default();
            connection.waits += 1;
            self.count += 1;
            self.shares.add(connection.holder, 1);
        }
        Ok(Success::Wait(first))
    }

    /// Returns whether the wait existed.
    pub(super) fn remove_wait(&mut self, name: WatchId) -> bool {
        let existed = self.waits.remove(name);
        if existed {
            self.uncount_wait(name.0);
        }
        existed
    }

    pub(super) fn publish_waits(
        &mut self,
        state: &StateMachine,
        has_time: &mut dyn FnMut() -> bool,
        out: &mut Notices,
    ) {
        self.end_waits_if_damaged(state, out);
        let woken = self.waits.publish(state, has_time);
        self.address(woken, out);
    }

    pub(super) fn recheck_waits(&mut self, state: &StateMachine, now: Moment, out: &mut Notices) {
        self.end_waits_if_damaged(state, out);
        let woken = self.waits.recheck(state, now);
        self.address(woken, out);
    }

    /// Sends all waiters to another node, because this one's state is wrong.
    pub(super) fn end_all_waits(&mut self, out: &mut Notices) {
        for name in self.waits.names().collect::<Vec<_>>() {
            self.remove_wait(name);
            if self.connections.contains_key(&name.0) {
                out.add(name.0, name.1, Notice::End(wrong_state()));
            }
        }
    }

    fn end_waits_if_damaged(&mut self, state: &StateMachine, out: &mut Notices) {
        if state.damage().is_some() {
            self.end_all_waits(out);
        }
    }

    fn address(&mut self, woken: Woken, out: &mut Notices) {
        for ((connection, id), state) in woken {
            if state.is_final() {
                self.uncount_wait(connection);
            }
            if self.connections.contains_key(&connection) {
                out.add(connection, id, Notice::Wait(state));
            }
        }
    }

    /// The waits of a closed connection are no longer counted.
    fn uncount_wait(&mut self, connection: u64) {
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.waits -= 1;
            self.count -= 1;
            self.shares.remove(connection.holder, 1);
        }
    }
}

fn wrong_state() -> Failure {
    Failure::new(ErrorCode::NoLeader, "this node's state is wrong: wait at another node")
}
