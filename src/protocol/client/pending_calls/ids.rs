//! The ids of a session's requests. An id is recorded here until it may be acknowledged.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

use super::CallToken;

/// The number by which the node knows a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId(pub(crate) u64);

/// The kind of request that an id was assigned to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    Call(CallToken),
    /// A ping that keeps the session alive.
    Ping,
    /// A write that has already been reported to its caller as unknown.
    GivenUp,
}

#[derive(Debug)]
struct Write {
    /// `None` once the write is given up.
    call: Option<CallToken>,
    /// How many writes got an id before this one.
    ordinal: u64,
}

/// The unanswered ids. Each is in one of `writes`, `others` and `ping`.
#[derive(Debug, Default)]
pub(crate) struct Ids {
    writes: BTreeMap<RequestId, Write>,
    others: BTreeMap<RequestId, CallToken>,
    pub(super) ping: Option<RequestId>,
    /// How many writes have been given ids.
    write_count: u64,
    next: u64,
}

impl Ids {
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// Ensures that all future ids are at least `id`.
    pub(crate) fn go_on_from(&mut self, id: u64) {
        self.next = self.next.max(id);
    }

    pub(super) fn assign(&mut self, token: CallToken, is_write: bool) -> RequestId {
        let id = RequestId(self.next);
        self.next += 1;
        if is_write {
            self.writes.insert(id, Write { call: Some(token), ordinal: self.write_count });
            self.write_count += 1;
        } else {
            self.others.insert(id, token);
        }
        id
    }

    /// Assigns an id to a new ping, unless a ping is already unanswered.
    pub(crate) fn ping(&mut self) -> Option<RequestId> {
        if self.is_pinging() {
            return None;
        }
        self.ping = Some(RequestId(self.next));
        self.next += 1;
        self.ping
    }

    pub(crate) fn is_pinging(&self) -> bool {
        self.ping.is_some()
    }

    /// Passes a write's id to another call, or to none.
    pub(super) fn hand_over(&mut self, id: RequestId, call: Option<CallToken>) {
        self.writes.entry(id).and_modify(|write| write.call = call);
    }

    /// Marks an id as no longer needing a reply.
    pub(crate) fn settle(&mut self, id: RequestId) {
        if self.writes.remove(&id).is_none() && self.others.remove(&id).is_none() {
            self.ping.take_if(|ping| *ping == id);
        }
    }

    pub(super) fn settle_all(&mut self) {
        *self = Self { next: self.next, ..Self::default() };
    }

    pub(crate) fn owner(&self, id: RequestId) -> Option<Owner> {
        if let Some(write) = self.writes.get(&id) {
            return Some(write.call.map_or(Owner::GivenUp, Owner::Call));
        }
        let other = self.others.get(&id).copied().map(Owner::Call);
        other.or((self.ping == Some(id)).then_some(Owner::Ping))
    }

    /// The highest id up to which no request needs a reply.
    pub(crate) fn acked(&self) -> u64 {
        let firsts = [self.writes.keys().next(), self.others.keys().next(), self.ping.as_ref()];
        firsts.into_iter().flatten().min().map_or(self.next, |id| id.0) - 1
    }

    /// The writes with these ids, except those that were given up.
    pub(super) fn writes(
        &self,
        ids: impl RangeBounds<RequestId>,
    ) -> impl DoubleEndedIterator<Item = CallToken> {
        self.writes.range(ids).filter_map(|(_, write)| write.call)
    }

    /// All calls that have an id.
    pub(super) fn calls(&self) -> impl Iterator<Item = CallToken> {
        self.writes(..).chain(self.others.values().copied())
    }

    pub(super) fn given_up(&self) -> impl Iterator<Item = &RequestId> {
        self.writes.iter().filter(|(_, write)| write.call.is_none()).map(|(id, _)| id)
    }

    /// Whether another write fits in the window. Given-up writes are evicted to make room.
    pub(super) fn has_room(&mut self, window: u64) -> bool {
        while let Some(oldest) = self.writes.first_entry()
            && self.write_count - oldest.get().ordinal >= window
        {
            if oldest.get().call.is_some() {
                return false;
            }
            oldest.remove();
        }
        true
    }
}
