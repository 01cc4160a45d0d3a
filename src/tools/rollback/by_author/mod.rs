//! Undoes the writes of one token or user, and leaves those of the others.
//!
//! All changes of the period are read once, in order. Only the keys that the author has written are
//! remembered, and their earlier values go to a file.
//!
//! | a key's changes in the period | the key |
//! |---|---|
//! | author, author | goes back to what it was before the first |
//! | author, other | is left alone |
//! | author, other, author | goes back to what the other wrote |
//! | author, the end of its lease | goes back too, because nobody has written it |
//!
//! The keys of a queue's item are judged together, in `items.rs`, and so are the items of a move, in
//! `moves.rs`.

use std::collections::BTreeMap;
use std::fs::File;

use bytes::Bytes;
use quorate_client::EventKind;
use quorate_protocol::wire::client::{QueueKey, QueuePart};
use quorate_state::kv::PastChange;

use self::items::{ItemChange, has_value};
use self::moves::{Group, Moves};
use self::saved_values::{Saved, SavedValues};
use super::selection::Wanted;
use crate::text::escape;
use crate::{Cause, Error};

mod items;
mod moves;
pub(super) mod plan;
mod saved_values;
#[cfg(test)]
mod tests;

/// The prefix of all queues.
const QUEUES: &[u8] = b"queue/";

/// The writes to undo.
#[derive(Clone, Debug)]
pub struct Author {
    /// The name of the token or user.
    pub name: String,
    /// The first revision.
    pub since: u64,
    /// The last revision. The author's later writes count as those of others.
    pub until: u64,
}

/// Who has made a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Author,
    LeaseEnd,
    Other,
}

impl Author {
    fn origin(&self, change: &PastChange) -> Result<Origin, Error> {
        let is_in_period = change.revision <= self.until;
        match &change.stamp {
            Some(stamp) if is_in_period && *stamp.by == *self.name => Ok(Origin::Author),
            _ if change.ended_lease.is_some() => Ok(Origin::LeaseEnd),
            None if is_in_period => {
                let text = format!(
                    "revision {} has no recorded author, so \"{}\" may have written it: begin \
                     later, with --since. Nothing was written",
                    change.revision,
                    escape(self.name.as_bytes())
                );
                Err(Error::new(Cause::Refused, text))
            }
            _ => Ok(Origin::Other),
        }
    }
}

/// Collects what an author has written, and what others did to those keys afterwards.
pub struct AuthorWrites {
    pub(super) author: Author,
    pub(super) wanted: Wanted,
    values: SavedValues,
    keys: BTreeMap<Bytes, KeyWrites>,
    /// The changes of each item since the author's first, by the item's own key.
    items: BTreeMap<Bytes, Vec<ItemChange>>,
}

/// The author's writes to one key. A *run* is a series of them with no other write between.
#[derive(Default)]
struct KeyWrites {
    /// What the key held before the last run.
    earlier: Option<Saved>,
    /// The revisions of the last run, unless another has written the key since.
    run: Vec<u64>,
    /// The revisions of the runs that others have written after.
    overtaken: Vec<u64>,
    /// The key's `mod_revision` after its last change; 0 if it was deleted.
    last: u64,
    /// Whether the author has drawn the number of a queue's item from it.
    is_counter: bool,
}

/// Keys that are undone together, or not at all.
struct Undo {
    keys: Vec<KeyUndo>,
    verdict: Verdict,
    /// The revisions that it undoes, and those on its keys that stay.
    undone: Vec<u64>,
    kept: Vec<u64>,
}

struct KeyUndo {
    key: Bytes,
    earlier: Option<Saved>,
    /// See [`KeyWrites::last`].
    last: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// Only the author has written since the earlier state.
    Own,
    /// The same, but that state is what another wrote after one of the author's writes.
    Shared,
    /// Another has written last.
    Overtaken,
    /// A worker holds the item, or has finished it.
    Worked,
}

impl AuthorWrites {
    /// `file` takes the earlier values. `name` is its folder, for messages.
    pub(super) fn new(author: Author, wanted: Wanted, file: File, name: String) -> Self {
        let values = SavedValues::new(file, name);
        Self { author, wanted, values, keys: BTreeMap::new(), items: BTreeMap::new() }
    }

    /// The prefixes whose changes are needed. If they have one queue, they have all, because an item
    /// may have been moved to any other.
    pub fn prefixes(&self) -> Vec<Bytes> {
        let widened = |prefix: Bytes| {
            if prefix.starts_with(QUEUES) { Bytes::from_static(QUEUES) } else { prefix }
        };
        let mut all: Vec<Bytes> = self.wanted.covering().into_iter().map(widened).collect();
        all.dedup();
        all
    }

    /// Takes a change of the period or a later one. Each key's changes must come in order, and the
    /// author's must have their previous entries.
    ///
    /// # Errors
    /// If the change has no recorded author, or a value cannot be saved.
    pub fn add(&mut self, change: &PastChange) -> Result<(), Error> {
        match QueueKey::parse(&change.key) {
            Some(key) => self.add_to_item(key, change),
            None if self.wanted.has(&change.key) => self.add_to_key(change),
            None => Ok(()),
        }
    }

    fn add_to_key(&mut self, change: &PastChange) -> Result<(), Error> {
        let origin = self.author.origin(change)?;
        let writes = match origin {
            Origin::Author => Some(self.keys.entry(change.key.clone()).or_default()),
            Origin::LeaseEnd | Origin::Other => self.keys.get_mut(&change.key),
        };
        let Some(writes) = writes else { return Ok(()) };
        writes.last = mod_revision_after(change);
        match origin {
            Origin::Author => {
                if writes.run.is_empty() {
                    writes.earlier = self.values.save_previous(change)?;
                }
                writes.run.push(change.revision);
            }
            Origin::Other => writes.overtaken.append(&mut writes.run),
            Origin::LeaseEnd => {}
        }
        Ok(())
    }

    fn add_to_item(&mut self, key: QueueKey<'_>, change: &PastChange) -> Result<(), Error> {
        let origin = self.author.origin(change);
        if matches!(origin, Ok(Origin::Author)) && change.is_new && has_value(key.part) {
            // A put writes the counter before the item.
            for counter in [QueueKey::counter(key.queue), QueueKey::folder(key.queue)] {
                self.keys.entry(counter).and_modify(|writes| writes.is_counter = true);
            }
        }
        // A pattern that selects an item selects all its keys.
        let item = QueueKey { part: QueuePart::Item, ..key }.to_bytes();
        if !self.wanted.has(&item) {
            // It is not undone, but may be the other end of a move.
            if matches!(origin, Ok(Origin::Author)) && has_value(key.part) {
                self.items
                    .entry(item)
                    .or_default()
                    .push(ItemChange::of(change, key.part, true, None));
            }
            return Ok(());
        }
        let is_own = origin? == Origin::Author;
        if is_own || self.items.contains_key(&item) {
            let previous = if is_own { self.values.save_previous(change)? } else { None };
            let added = ItemChange::of(change, key.part, is_own, previous);
            self.items.entry(item).or_default().push(added);
        }
        Ok(())
    }

    /// All that is to be undone, and the values for it.
    fn finish(self) -> (impl Iterator<Item = Group>, SavedValues) {
        let Self { wanted, values, keys, items, .. } = self;
        let keys = keys.into_iter().filter_map(|(key, writes)| writes.into_undo(key));
        let moves = Moves::of(items.values().flat_map(|it| items::ends(it)));
        let items = items.into_iter().filter(|(key, _)| wanted.has(key));
        let items = items.filter_map(|(key, it)| items::undo(&key, &it)).collect();
        (keys.map(Group::of).chain(moves.group(items)), values)
    }
}

impl KeyWrites {
    fn into_undo(self, key: Bytes) -> Option<Undo> {
        let Self { earlier, run, overtaken, last, is_counter } = self;
        // A queue must not give out a number twice, so its counter only comes back if it is missing.
        if is_counter && (last != 0 || run.is_empty()) {
            return None;
        }
        let verdict = match (run.is_empty(), overtaken.is_empty()) {
            (true, _) => Verdict::Overtaken,
            (false, true) => Verdict::Own,
            (false, false) => Verdict::Shared,
        };
        let keys = vec![KeyUndo { key, earlier, last }];
        Some(Undo { keys, verdict, undone: run, kept: overtaken })
    }
}

fn mod_revision_after(change: &PastChange) -> u64 {
    if change.kind == EventKind::Put { change.revision } else { 0 }
}
