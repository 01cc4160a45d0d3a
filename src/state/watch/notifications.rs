//! Outgoing messages for watches. Each event is encoded once, however many watches receive it.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use quorate_protocol::wire::client::{Events, Failure, OpResult, WaitState, encode_event};

use super::{Previous, SharedEvents, StreamNotice, Watch, revision_of};
use crate::kv::{KeyChange, Value};

/// A message for a connection. It is sent with a request id or a watch id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The answer to a `watch`, `wait` or `unwatch` request.
    Answer(OpResult),
    /// A watch's events, already encoded except for the id.
    Event(Bytes),
    /// A wait's new state.
    Wait(WaitState),
    /// The failure that ends a watch or a wait.
    End(Failure),
    /// Asks the connection for a report as soon as it has sent all events before this notice.
    Report,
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

    /// Whether there is nothing to send.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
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

/// The events of large revisions that some stream still holds, each with its [`Selection::places`].
/// This lets streams share the events even if they catch up at different times.
#[derive(Debug, Default)]
pub(super) struct LargeEvents(Vec<(Arc<[usize]>, Weak<SharedEvents>)>);

impl LargeEvents {
    /// Revisions with fewer selected events than this are not worth looking up.
    const LEAST: usize = 1_024;

    fn find(
        &mut self,
        revision: u64,
        places: &Arc<[usize]>,
        with_previous: bool,
        new: impl FnOnce() -> Arc<SharedEvents>,
    ) -> Arc<SharedEvents> {
        if places.len() < Self::LEAST {
            return new();
        }
        self.forget_unused();
        let known = self.0.iter().find_map(|(own, events)| {
            let is_it = |it: &Arc<SharedEvents>| {
                it.revision == revision && it.with_previous == with_previous
            };
            events.upgrade().filter(|it| is_it(it) && own == places)
        });
        known.unwrap_or_else(|| {
            let events = new();
            self.0.push((Arc::clone(places), Arc::downgrade(&events)));
            events
        })
    }

    pub(super) fn forget_unused(&mut self) {
        self.0.retain(|(_, events)| events.strong_count() > 0);
    }
}

/// Some changes of one revision, as an index into [`EventEncoder::selections`].
#[derive(Clone, Copy)]
pub(super) struct Selected(usize);

/// Encodes the changes of one revision, and caches the results.
pub(super) struct EventEncoder<'a> {
    changes: &'a [&'a KeyChange],
    /// The positions of the changes, in the order of their keys.
    by_key: Vec<usize>,
    known: BTreeMap<Arc<[usize]>, Selected>,
    selections: Vec<Selection>,
}

/// Some changes of one revision. Each array caches two results, computed when first needed: one
/// without the previous entries, and one with them.
struct Selection {
    places: Arc<[usize]>,
    /// A cell holds `None` if the reply would be too long, or has a lost value.
    encoded: [OnceCell<Option<Bytes>>; 2],
    shared: [OnceCell<Arc<SharedEvents>>; 2],
    is_readable: [OnceCell<bool>; 2],
}

impl<'a> EventEncoder<'a> {
    pub(super) fn of(changes: &'a [&'a KeyChange]) -> Self {
        let mut by_key: Vec<usize> = (0..changes.len()).collect();
        by_key.sort_by_key(|place| changes.get(*place).map(|change| change.key()));
        Self { changes, by_key, known: BTreeMap::new(), selections: Vec::new() }
    }

    /// The changes that a watch wants, if there are any.
    pub(super) fn select(&mut self, watch: &Watch) -> Option<Selected> {
        let change = |place: &usize| self.changes.get(*place).copied();
        let is_before =
            |place: &usize| change(place).is_some_and(|it| it.key() < watch.keys.start());
        let from = self.by_key.get(self.by_key.partition_point(is_before)..)?.iter().copied();
        let covered =
            from.take_while(|at| change(at).is_some_and(|it| watch.keys.contain(it.key())));
        let mut places: Vec<usize> =
            covered.filter(|at| change(at).is_some_and(|it| watch.wants(it))).collect();
        if places.is_empty() {
            return None;
        }
        places.sort_unstable();
        let places: Arc<[usize]> = places.into();
        Some(*self.known.entry(Arc::clone(&places)).or_insert_with(|| {
            let (encoded, shared, is_readable) = Default::default();
            self.selections.push(Selection { places, encoded, shared, is_readable });
            Selected(self.selections.len() - 1)
        }))
    }

    /// The selected changes, for a stream to encode.
    pub(super) fn shared(
        &self,
        selected: Selected,
        previous: Previous,
        large: &mut LargeEvents,
    ) -> Arc<SharedEvents> {
        let with_previous = previous != Previous::Never;
        let selection = self.selection(selected);
        let new = || Arc::new(SharedEvents::of(&self.changes_of(selection), with_previous));
        let make = || large.find(revision_of(self.changes), &selection.places, with_previous, new);
        Arc::clone(form(&selection.shared, with_previous).get_or_init(make))
    }

    /// Whether all values of the selected changes can be read. A stream reads the values too late
    /// to end the watch cleanly, so they are verified here, unless that would take long.
    pub(super) fn is_readable(&self, selected: Selected, previous: Previous) -> bool {
        let with_previous = previous != Previous::Never;
        let selection = self.selection(selected);
        *form(&selection.is_readable, with_previous).get_or_init(|| {
            let changes = selection.places.iter().filter_map(|place| self.changes.get(*place));
            let mut values = changes.flat_map(|change| change.values(with_previous)).flatten();
            let is_brief = values.clone().map(Value::len).sum::<usize>() <= EVENT_BYTES;
            values.all(|value| if is_brief { value.verify().is_ok() } else { !value.is_lost() })
        })
    }

    /// Encodes the selected changes. Returns `None` if the result would be too long, or a value is lost.
    pub(super) fn event(&self, selected: Selected, previous: Previous) -> Option<Bytes> {
        let selection = self.selection(selected);
        let event = self.encode(selection, previous != Previous::Never);
        if previous == Previous::IfTheyFit {
            event.or_else(|| self.encode(selection, false))
        } else {
            event
        }
    }

    fn encode(&self, selection: &Selection, with_previous: bool) -> Option<Bytes> {
        let encode = || {
            let changes = self.changes_of(selection);
            let bytes: usize = changes.iter().map(|change| change.event_bytes(with_previous)).sum();
            if bytes > EVENT_BYTES {
                return None;
            }
            let events = changes.iter().map(|change| change.read_event(with_previous).ok());
            let events = events.collect::<Option<_>>()?;
            Some(encode_event(&Events { revision: revision_of(&changes), events }))
        };
        form(&selection.encoded, with_previous).get_or_init(encode).clone()
    }

    fn selection(&self, Selected(number): Selected) -> &Selection {
        self.selections.get(number).expect("this encoder has made the selection")
    }

    fn changes_of(&self, selection: &Selection) -> Vec<&'a KeyChange> {
        selection.places.iter().filter_map(|place| self.changes.get(*place).copied()).collect()
    }
}

fn form<T>([without, with]: &[T; 2], with_previous: bool) -> &T {
    if with_previous { with } else { without }
}
