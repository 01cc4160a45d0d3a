//! Remembers which large values a transaction has appended to, and makes those appends real at its commit.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyValue, Success};

use crate::kv::data::Data;
use crate::kv::history::Rewrite;
use crate::kv::item::Item;

#[derive(Default)]
pub(super) struct AppendLog {
    appended: BTreeSet<Bytes>,
    /// The keys whose large value was replaced or deleted, other than by a range.
    overwritten: BTreeSet<Bytes>,
}

impl AppendLog {
    /// Notes a write to a key that had a large value.
    pub(super) fn note(&mut self, key: Bytes, rewrite: Rewrite) {
        match rewrite {
            Rewrite::Extends => self.appended.insert(key),
            Rewrite::Replaces => self.overwritten.insert(key),
        };
    }

    /// What all writes together have done to a key. This decides the change's weight, so it depends only
    /// on the log.
    pub(super) fn rewrite_of(&self, key: &[u8], before: Option<&Item>, now: &Item) -> Rewrite {
        // A range delete is not noted, but the key is then created again.
        let is_same_key =
            before.is_some_and(|before| before.create_revision == now.create_revision);
        if is_same_key && !self.overwritten.contains(key) {
            Rewrite::Extends
        } else {
            Rewrite::Replaces
        }
    }

    /// Writes the tails into their values' buffers. The entries in `result` then share those too, and
    /// drop the copies that they were read from.
    pub(super) fn commit(&self, data: &mut Data, result: &mut Success) {
        if self.appended.is_empty() {
            return;
        }
        self.appended.iter().for_each(|key| data.commit_appends(key));
        for_each_entry(result, &mut |entry| {
            let now = data.map().get(&entry.key).filter(|_| self.appended.contains(&entry.key));
            let now = now.and_then(|item| item.value.in_memory());
            if let Some(now) = now.filter(|now| is_most_of(&entry.value, now)) {
                entry.value = now.slice(..entry.value.len());
            }
        });
    }
}

/// A much shorter entry would keep memory alive that nothing counts. Its copy is paid for by the tails.
fn is_most_of(part: &[u8], whole: &[u8]) -> bool {
    part.len() >= whole.len() / 8 * 7 && whole.starts_with(part)
}

fn for_each_entry(result: &mut Success, each: &mut impl FnMut(&mut KeyValue)) {
    match result {
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.iter_mut().flatten().for_each(each);
        }
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => {
            entry.iter_mut().for_each(each);
        }
        Success::Range { entries, .. } => entries.iter_mut().for_each(each),
        Success::DeleteRange { previous, .. } => previous.iter_mut().flatten().for_each(each),
        Success::Transaction { results, .. } => {
            results.iter_mut().for_each(|result| for_each_entry(result, each));
        }
        Success::Hello(_)
        | Success::Empty
        | Success::Append { .. }
        | Success::Increment { .. }
        | Success::Lease(_)
        | Success::Leases(_)
        | Success::Queue { .. }
        | Success::Queues { .. }
        | Success::QueueItems { .. }
        | Success::Resolved(_)
        | Success::Compact { .. }
        | Success::Status(_)
        | Success::Members(_)
        | Success::Tokens(_)
        | Success::Wait(_)
        | Success::Watch { .. } => {}
    }
}
