//! Streams are the connections of etcd's API. They differ from native connections in three ways:
//! they encode their events themselves, every answer has the node's revision, and one stream may
//! hold all watches of the node.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{Event, Failure, Watch};

use super::queues::{NOTICE_BYTES, REPLAYED_BYTES};
use super::{Notice, Notices, WatchId, Watches};
use crate::kv::{History, KeyChange, Lost, Value};

/// A request of a stream. Each gets exactly one [`StreamNotice::Answer`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamOp {
    /// Starts a watch with this id.
    Begin(u64, Watch),
    /// Ends the watch with this id, if it exists.
    End(u64),
    /// Asks for a [`StreamNotice::AllProgress`].
    Progress,
    /// Only asks for the revision.
    Revision,
}

/// A message for a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamNotice {
    /// The answer to a [`StreamOp`].
    Answer {
        /// The node's revision.
        revision: u64,
        /// Why the watch did not start.
        refusal: Option<Failure>,
    },
    /// A watch's events of a new revision.
    Live(Arc<SharedEvents>),
    /// A watch's events of a revision from the history.
    Replayed(Arc<SharedEvents>),
    /// The history has been replayed to a watch up to this revision.
    ReplayedTo(u64),
    /// A watch's periodic progress report. It counts as a queued event of no bytes.
    Progress(u64),
    /// Every watch of the connection has been sent all its events up to this revision.
    AllProgress(u64),
}

/// Events of one revision, shared by all watches that want exactly these events. Their values are
/// read only when they are sent, so a queue keeps no values in memory.
#[derive(Debug)]
pub struct SharedEvents {
    /// The revision.
    pub revision: u64,
    /// The changes, in the order in which they happened.
    pub changes: Vec<KeyChange>,
    /// Whether the events have the previous entries.
    pub with_previous: bool,
    /// Their estimated size, which counts towards [`Bounds::lag_bytes`](super::Bounds).
    pub bytes: usize,
    /// The events as JSON. The first stream that needs them encodes them for all others, or leaves
    /// `None` if the node has no memory for that.
    pub json: OnceLock<Option<Bytes>>,
    /// The same for protocol buffers.
    pub protobuf: OnceLock<Option<Bytes>>,
}

impl SharedEvents {
    /// The events for some changes of one revision. The history must be open from that revision on.
    #[must_use]
    pub fn of(changes: &[&KeyChange], with_previous: bool) -> Self {
        Self {
            revision: super::revision_of(changes),
            changes: changes.iter().copied().cloned().collect(),
            with_previous,
            bytes: changes.iter().map(|change| change.event_bytes(with_previous)).sum(),
            json: OnceLock::new(),
            protobuf: OnceLock::new(),
        }
    }

    /// The values of the events after the first `skipped` events. They cover at least the next
    /// `bytes` bytes of output, in any encoding.
    pub fn values(&self, skipped: usize, bytes: usize) -> impl Iterator<Item = &Value> + Clone {
        let changes = self.changes.iter().skip(skipped);
        let next = changes.scan(0, move |before, change| {
            let values = change.values(self.with_previous).into_iter().flatten();
            let own = change.key().len() + values.clone().map(Value::len).sum::<usize>();
            (std::mem::replace(before, *before + own) <= bytes).then_some(values)
        });
        next.flatten()
    }

    /// The events after the first `skipped`. Each may read its values from files.
    pub fn read_events(&self, skipped: usize) -> impl Iterator<Item = Result<Event, Lost>> {
        self.changes.iter().skip(skipped).map(|change| change.read_event(self.with_previous))
    }

    /// Like [`read_events`](Self::read_events), for tests and the simulator; see [`KeyChange::event`].
    pub fn events(&self, skipped: usize) -> impl Iterator<Item = Event> {
        self.changes.iter().skip(skipped).map(|change| change.event(self.with_previous))
    }
}

impl PartialEq for SharedEvents {
    fn eq(&self, other: &Self) -> bool {
        self.revision == other.revision && self.read_events(0).eq(other.read_events(0))
    }
}

impl Eq for SharedEvents {}

impl Watches {
    /// See [`Publisher::stream_request`](super::Publisher::stream_request).
    pub(super) fn stream_request(
        &mut self,
        connection: u64,
        op: StreamOp,
        now: Moment,
        history: &History,
        out: &mut Notices,
    ) {
        self.connections.entry(connection).or_default().is_stream = true;
        let revision = self.applied;
        let mut refusal = None;
        match op {
            StreamOp::Begin(id, watch) => {
                refusal = self.begin((connection, id), &watch.into(), now, history).err();
            }
            StreamOp::End(id) => drop(self.remove((connection, id))),
            StreamOp::Progress => self.ask_progress(connection, revision, out),
            StreamOp::Revision => {}
        }
        out.add(connection, 0, Notice::Stream(StreamNotice::Answer { revision, refusal }));
    }

    pub(super) fn is_stream(&self, connection: u64) -> bool {
        self.connections.get(&connection).is_some_and(|connection| connection.is_stream)
    }

    pub(super) fn send_shared(
        &mut self,
        name: WatchId,
        events: Arc<SharedEvents>,
        is_replayed: bool,
        out: &mut Notices,
    ) {
        // Only the first stream is charged for the changes. The encoder holds the other reference.
        let is_first = Arc::strong_count(&events) <= 2;
        let further = if is_first { events.changes.len() - 1 } else { 0 };
        let notice = if is_replayed { REPLAYED_BYTES } else { NOTICE_BYTES };
        let size = (events.bytes, notice + further * size_of::<KeyChange>());
        let notice = if is_replayed { StreamNotice::Replayed } else { StreamNotice::Live };
        self.queue_notice(name, Notice::Stream(notice(events)), size, out);
    }
}
