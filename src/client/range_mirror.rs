//! A local copy of a range that reports each change to the caller.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{Event, EventKind, Events, KeyRange, KeyValue, Watch};

use crate::watching::{Watching, watched};
use crate::{Client, Error};

pub(crate) type Entries = BTreeMap<Bytes, KeyValue>;

/// A local copy of a range, and its changes; see [`Store::follow`](crate::Store::follow).
///
/// The copy survives lost connections and failed nodes. If the changes that it needs have been
/// compacted, or the store has been replaced, it reads the range again and reports the difference.
#[derive(Debug)]
pub struct Following {
    client: Client,
    keys: KeyRange,
    entries: Entries,
    watching: Watching,
}

impl Following {
    pub(crate) async fn begin(client: Client, keys: KeyRange) -> Result<Self, Error> {
        let (entries, _, watching) = load(&client, &keys, 0).await?;
        Ok(Self { client, keys, entries, watching })
    }

    /// The entries of the range, including every change that [`changed`](Self::changed) has
    /// returned.
    #[must_use]
    pub fn entries(&self) -> &BTreeMap<Bytes, KeyValue> {
        &self.entries
    }

    /// Waits for at least one change, and returns the changes in the order in which they happened.
    ///
    /// # Errors
    /// If reloading the range fails; see [`Client::call`]. Call this method again to continue.
    pub async fn changed(&mut self) -> Result<Vec<Event>, Error> {
        loop {
            let events = match self.watching.next().await {
                Ok(events) => apply(&mut self.entries, events),
                Err(_) => self.reload().await?,
            };
            if !events.is_empty() {
                return Ok(events);
            }
        }
    }

    async fn reload(&mut self) -> Result<Vec<Event>, Error> {
        let (entries, _, watching) = load(&self.client, &self.keys, 0).await?;
        self.watching = watching;
        let before = std::mem::replace(&mut self.entries, entries);
        Ok(difference(&before, &self.entries))
    }
}

/// Reads the range at one revision and starts a watch from the next. The watch reports its progress
/// every `progress_ms`.
pub(crate) async fn load(
    client: &Client,
    keys: &KeyRange,
    progress_ms: u64,
) -> Result<(Entries, u64, Watching), Error> {
    let watch = Watch { progress_ms, ..Watch::of(watched(keys.clone())) };
    loop {
        match client.list_and_watch(watch.clone()).await {
            Ok(present) => return Ok((present.entries, present.revision, present.changes)),
            // The watch could not keep up with the changes, or the store was replaced.
            Err(Error::Compacted { .. }) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Applies and returns the events that are newer than the stored entries.
pub(crate) fn apply(entries: &mut Entries, events: Events) -> Vec<Event> {
    let Events { revision, events } = events;
    // An entry at this revision already reflects all events of the revision.
    let is_new = |event: &Event| {
        entries.get(&event.entry.key).is_none_or(|entry| entry.mod_revision < revision)
    };
    let mut events: Vec<Event> = events.into_iter().filter(is_new).collect();
    events.retain(|Event { kind, entry, .. }| match kind {
        EventKind::Put => {
            entries.insert(entry.key.clone(), entry.clone());
            true
        }
        EventKind::Delete => entries.remove(&entry.key).is_some(),
    });
    events
}

/// The events that turn `before` into `after`.
fn difference(before: &Entries, after: &Entries) -> Vec<Event> {
    let event = |kind, entry: &KeyValue| Event { kind, entry: entry.clone(), previous: None };
    let gone = before.values().filter(|entry| !after.contains_key(&entry.key));
    let gone = gone.map(|entry| event(EventKind::Delete, entry));
    let written = after.values().filter(|entry| before.get(&entry.key) != Some(entry));
    gone.chain(written.map(|entry| event(EventKind::Put, entry))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &'static str, mod_revision: u64) -> KeyValue {
        let key = key.into();
        let value = "x".into();
        KeyValue { key, value, create_revision: 1, mod_revision, version: 1, lease: 0 }
    }

    fn events(revision: u64, of: &[(EventKind, &'static str)]) -> Events {
        let event = |(kind, key): &(EventKind, &'static str)| Event {
            kind: *kind,
            entry: entry(key, revision),
            previous: None,
        };
        Events { revision, events: of.iter().map(event).collect() }
    }

    #[test]
    fn only_what_is_newer_than_the_page_is_applied() {
        let mut entries = Entries::from([("a".into(), entry("a", 5)), ("b".into(), entry("b", 3))]);
        let old = events(4, &[(EventKind::Delete, "a"), (EventKind::Put, "b")]);
        assert_eq!(apply(&mut entries, old).len(), 1, "a was written again after its removal");
        let both =
            events(6, &[(EventKind::Put, "c"), (EventKind::Delete, "c"), (EventKind::Delete, "d")]);
        assert_eq!(apply(&mut entries, both).len(), 2, "one revision may write and remove");
        let revisions: Vec<u64> = entries.values().map(|entry| entry.mod_revision).collect();
        assert_eq!(revisions, [5, 4]);
    }

    #[test]
    fn the_difference_of_two_views_is_what_happened_in_between() {
        let before = Entries::from([("a".into(), entry("a", 1)), ("b".into(), entry("b", 1))]);
        let after = Entries::from([("b".into(), entry("b", 2)), ("c".into(), entry("c", 3))]);
        let events: Vec<_> = difference(&before, &after)
            .into_iter()
            .map(|event| (event.kind, event.entry.key))
            .collect();
        let expected = [(EventKind::Delete, "a"), (EventKind::Put, "b"), (EventKind::Put, "c")];
        assert_eq!(events, expected.map(|(kind, key)| (kind, Bytes::from(key))));
    }
}
