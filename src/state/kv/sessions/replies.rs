//! A session's cached replies, by request id.
//!
//! Ids arrive nearly in order and are dropped in order, so this is a queue instead of a map. A
//! clone shares the queue until the first change copies it. The session's window bounds the size of
//! that copy.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::kept::Kept;
use super::request_hash::RequestHash;
use crate::kv::digest::Tally;
use crate::kv::record;

/// A queue with room for this many replies is not made smaller.
const SPARE: usize = 8;

/// A cached reply and its bookkeeping.
#[derive(Clone, Debug)]
pub(in crate::kv) struct Reply {
    pub(in crate::kv) id: u64,
    pub(in crate::kv) request: RequestHash,
    pub(in crate::kv) result: Kept,
    pub(in crate::kv) tally: Tally,
    /// The period in which the reply was cached (see [`Changes`](crate::kv::Changes)), or 0 if it
    /// was loaded from a checkpoint.
    pub(in crate::kv) period: u64,
}

impl Reply {
    pub(in crate::kv) fn encode(&self) -> Bytes {
        record::encode_cached_reply(self.request.0, &self.result.get())
    }

    /// By how much the packed result or the failure's message exceeds the counted size.
    pub(super) fn uncounted_bytes(&self) -> u64 {
        self.result.own_bytes().saturating_sub(self.tally.bytes)
    }
}

/// Replies in order of their ids.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Replies(Arc<VecDeque<Reply>>);

impl Replies {
    pub(in crate::kv) fn len(&self) -> u64 {
        self.0.len() as u64
    }

    pub(in crate::kv) fn get(&self, id: u64) -> Option<&Reply> {
        let place = self.place(id).ok()?;
        self.0.get(place)
    }

    pub(in crate::kv) fn first(&self) -> Option<&Reply> {
        self.0.front()
    }

    pub(in crate::kv) fn last(&self) -> Option<&Reply> {
        self.0.back()
    }

    pub(in crate::kv) fn iter(&self) -> impl Iterator<Item = &Reply> {
        self.0.iter()
    }

    /// Iterates over the replies with ids greater than `id`.
    pub(in crate::kv) fn after(&self, id: u64) -> impl Iterator<Item = &Reply> {
        let start = self.place(id).map_or_else(|place| place, |found| found + 1);
        self.0.range(start..)
    }

    /// Inserts a reply, replacing any reply with the same id.
    pub(in crate::kv) fn insert(&mut self, reply: Reply) {
        let place = self.place(reply.id);
        let replies = Arc::make_mut(&mut self.0);
        match place {
            Err(place) if place == replies.len() => replies.push_back(reply),
            Err(place) => replies.insert(place, reply),
            Ok(place) => drop(replies.get_mut(place).map(|there| *there = reply)),
        }
    }

    /// Forgets the reply with the smallest id.
    pub(super) fn pop_first(&mut self) -> Option<Reply> {
        let replies = Arc::make_mut(&mut self.0);
        // Shrink a queue that was once long, because its spare capacity does not count towards the
        // quota.
        if replies.capacity() > SPARE && replies.len() < replies.capacity() / 4 {
            replies.shrink_to(replies.len() * 2);
        }
        replies.pop_front()
    }

    /// Finds the position of `id`, or where to insert it. New ids are the common case, so the last
    /// reply is checked first.
    fn place(&self, id: u64) -> Result<usize, usize> {
        match self.0.back() {
            Some(last) if last.id >= id => self.0.binary_search_by_key(&id, |reply| reply.id),
            Some(_) | None => Err(self.0.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use quorate_protocol::wire::client::Success;

    fn reply(id: u64, period: u64) -> Reply {
        let request = RequestHash::UNKNOWN;
        let result = Kept::of(&Ok(Success::Empty));
        Reply { id, request, result, tally: Tally::default(), period }
    }

    proptest! {
        #[test]
        fn behave_as_a_map(ops in prop::collection::vec((0..20u64, 0..9u64), 0..200)) {
            let mut replies = Replies::default();
            let mut model = BTreeMap::new();
            let mut before = (replies.clone(), model.clone());
            for (id, period) in ops {
                match period {
                    0 => {
                        let popped = replies.pop_first().map(|reply| (reply.id, reply.period));
                        prop_assert_eq!(popped, model.pop_first());
                    }
                    1 => before = (replies.clone(), model.clone()),
                    _ => {
                        replies.insert(reply(id, period));
                        model.insert(id, period);
                    }
                }
                prop_assert_eq!(replies.get(id).map(|reply| reply.period), model.get(&id).copied());
                prop_assert_eq!(replies.first().map(|reply| reply.id), model.keys().next().copied());
                let after: Vec<u64> = replies.after(id).map(|reply| reply.id).collect();
                let expected: Vec<u64> = model.range(id + 1..).map(|(id, _)| *id).collect();
                prop_assert_eq!(after, expected);
            }
            for (replies, model) in [before, (replies, model)] {
                prop_assert_eq!(replies.len(), model.len() as u64);
                let all: Vec<_> = replies.iter().map(|reply| (reply.id, reply.period)).collect();
                prop_assert_eq!(all, model.into_iter().collect::<Vec<_>>());
            }
        }
    }
}
