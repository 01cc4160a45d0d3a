//! Outgoing messages for watches. Each event is encoded once, however many watches receive it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{Previous, SharedEvents, StreamNotice};
use crate::kv::KeyChange;
use crate::wire::client::{Events, Failure, OpResult, encode_event};

/// A message for a connection. It is sent with a request id or a watch id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The answer to a `watch` or `unwatch` request.
    Answer(OpResult),
    /// A watch's events, already encoded except for the id.
    Event(Bytes),
    /// The failure that ends a watch.
    End(Failure),
    /// A message that native clients never get.
    Stream(StreamNotice),
}

/// Notices by connection, each with its id, in the order in which they are to be sent.
#[derive(Debug, Default)]
pub struct Notices(BTreeMap<u64, Vec<(u64, Notice)>>);

impl Notices {
    pub(super) fn has_any_for(&self, connection: u64) -> bool {
        self.0.contains_key(&connection)
    }

    pub(super) fn add(&mut self, connection: u64, id: u64, notice: Notice) {
        self.0.entry(connection).or_default().push((id, notice));
    }
}

impl IntoIterator for Notices {
    type Item = (u64, Vec<(u64, Notice)>);
    type IntoIter = std::collections::btree_map::IntoIter<u64, Vec<(u64, Notice)>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// The approximate size limit of one event reply. Clients accept websocket messages of 64 MiB, and
/// a message may hold several replies.
const EVENT_BYTES: usize = 16 << 20;

/// Encodes the changes of one revision, and caches the results.
pub(super) struct EventEncoder<'a> {
    changes: &'a [&'a KeyChange],
    /// The encodings of each selection of changes: first without, then with the previous entries.
    encoded: BTreeMap<Vec<usize>, [Option<Bytes>; 2]>,
    /// The same selections for streams.
    shared: BTreeMap<(Vec<usize>, bool), Arc<SharedEvents>>,
}

impl<'a> EventEncoder<'a> {
    pub(super) fn of(changes: &'a [&'a KeyChange]) -> Self {
        Self { changes, encoded: BTreeMap::new(), shared: BTreeMap::new() }
    }

    /// The changes at the positions `places`, for a stream to encode.
    pub(super) fn shared(&mut self, places: &[usize], previous: Previous) -> Arc<SharedEvents> {
        let with_previous = previous != Previous::Never;
        let shared = self.shared.entry((places.to_vec(), with_previous)).or_insert_with(|| {
            let changes = places.iter().filter_map(|place| self.changes.get(*place).copied());
            Arc::new(SharedEvents::of(&changes.collect::<Vec<_>>(), with_previous))
        });
        Arc::clone(shared)
    }

    /// Encodes the changes at the positions `places`. Returns `None` if the result would be too
    /// long.
    pub(super) fn event(&mut self, places: &[usize], previous: Previous) -> Option<Bytes> {
        let event = self.encode(places, previous != Previous::Never);
        if previous == Previous::IfTheyFit {
            event.or_else(|| self.encode(places, false))
        } else {
            event
        }
    }

    fn encode(&mut self, places: &[usize], with_previous: bool) -> Option<Bytes> {
        let which = usize::from(with_previous);
        let known = self.encoded.get(places).and_then(|both| both.get(which)?.clone());
        let changes = || places.iter().filter_map(|place| self.changes.get(*place));
        if known.is_none()
            && changes().map(|change| change.told_bytes(with_previous)).sum::<usize>() > EVENT_BYTES
        {
            return None;
        }
        Some(known.unwrap_or_else(|| {
            let changes = changes();
            let revision = self.changes.first().map_or(0, |change| change.revision());
            let events = changes.map(|change| change.event(with_previous)).collect();
            let encoded = encode_event(&Events { revision, events });
            let both = self.encoded.entry(places.to_vec()).or_default();
            if let Some(place) = both.get_mut(which) {
                *place = Some(encoded.clone());
            }
            encoded
        }))
    }
}
