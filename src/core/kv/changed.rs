//! Copies of the records that a checkpoint is to write.
//!
//! A point in time is not free while it lives: what it shares is copied when it is changed. With a
//! million keys that was more than a kilobyte for every put. So a checkpoint of changes takes them
//! out of it, which is a matter of milliseconds, lets it go, and then writes at leisure.

use std::sync::Arc;

use bytes::Bytes;

use super::changes::Changes;
use super::history::{Chunk, History};
use super::item::Item;
use super::keyed::Slot;
use super::record::{self, Record};
use super::small_bytes::SmallBytes;
use super::state::StateMachine;
use crate::wire::client::OpResult;

/// What became of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// It is this now.
    Now(Record),
    /// The one of that name is gone.
    Gone(Bytes),
}

/// The records that changed, in no order, each once.
#[derive(Debug)]
pub struct Changed {
    /// As they are in the state: with short values that is one allocation for all of them, and
    /// long ones are shared.
    keys: Vec<(SmallBytes, Item)>,
    /// As they are in the state, too: the values in them may be long, and are shared.
    replies: Vec<(u64, u64, Option<OpResult>)>,
    /// Shared with the state, and encoded one at a time.
    parts: Vec<(u64, Option<Arc<Chunk>>)>,
    others: Vec<Change>,
}

impl Changes {
    /// About how many bytes of the history there are to write, beside the records.
    #[must_use]
    pub fn history_bytes(&self, state: &StateMachine) -> u64 {
        state.history().bytes_from(self.parts.1.saturating_sub(1))
    }

    /// The parts of the history that changed or are gone: the last one may have grown.
    fn changed_parts(&self, now: &History) -> Vec<u64> {
        let (first, end) = self.parts;
        let (now_first, now_end) = now.chunk_numbers();
        let gone = first..now_first.min(end);
        gone.chain(end.saturating_sub(1).max(now_first)..now_end).collect()
    }

    /// Copies of the records that changed, the header's among them. `state` is as it was when
    /// these changes were taken; it is of no more use to them afterwards.
    #[must_use]
    pub fn records(mut self, state: &StateMachine) -> Changed {
        self.slots.sort_unstable();
        self.slots.dedup();
        self.sessions.sort_unstable();
        self.sessions.dedup();
        self.leases.sort_unstable();
        self.leases.dedup();
        let parts = self.changed_parts(state.history());
        let mut replies = self.gone;
        for session in &self.sessions {
            replies.extend(state.sessions.replies_of_period(*session, self.period));
        }
        replies.sort_unstable();
        replies.dedup();
        let named = [&self.sessions[..], &self.leases, &parts];
        Changed::of(state, &self.slots, &self.removed, named, &replies)
    }
}

impl Changed {
    /// Of these slots, keys that were removed, sessions, leases, parts of the history, and replies.
    fn of(
        state: &StateMachine,
        slots: &[Slot],
        removed: &[Bytes],
        [sessions, leases, parts]: [&[u64]; 3],
        replies: &[(u64, u64)],
    ) -> Self {
        let mut keys = Vec::with_capacity(slots.len());
        let map = state.data.map();
        let there = slots.iter().filter_map(|slot| map.at(*slot));
        keys.extend(there.map(|(key, record)| (key.clone(), record.clone())));
        let header = std::iter::once(record::header_name());
        // One that is there again was written, so it is among the slots.
        let removed = removed.iter().filter(|key| map.get(key).is_none());
        let removed = removed.map(|key| record::key_name(key));
        let sessions = sessions.iter().map(|id| record::session_name(*id));
        let leases = leases.iter().map(|number| record::lease_name(*number));
        let parts = parts.iter().map(|part| (*part, state.history().chunk(*part).cloned()));
        let names = header.chain(removed).chain(sessions).chain(leases);
        let others = names.map(|name| match state.record(&name) {
            Some(record) => Change::Now(record),
            None => Change::Gone(name),
        });
        let others = others.collect();
        let reply = |(of, id): &(u64, u64)| (*of, *id, state.sessions.reply(*of, *id).cloned());
        let replies = replies.iter().map(reply).collect();
        Self { keys, replies, parts: parts.collect(), others }
    }
}

impl IntoIterator for Changed {
    type Item = Change;
    type IntoIter = Box<dyn Iterator<Item = Change>>;

    fn into_iter(self) -> Self::IntoIter {
        let keys = self.keys.into_iter().map(|(key, record)| {
            let name = record::key_name(&key);
            let value = record.encode();
            Change::Now(Record { name, value })
        });
        let replies = self.replies.into_iter().map(|(of, id, reply)| {
            let name = record::reply_name(of, id);
            match reply {
                Some(reply) => Change::Now(Record { name, value: record::encode_reply(&reply) }),
                None => Change::Gone(name),
            }
        });
        let parts = self.parts.into_iter().map(|(part, chunk)| {
            let name = record::history_name(part);
            match chunk {
                Some(chunk) => Change::Now(Record { name, value: chunk.encode() }),
                None => Change::Gone(name),
            }
        });
        Box::new(self.others.into_iter().chain(keys).chain(replies).chain(parts))
    }
}
