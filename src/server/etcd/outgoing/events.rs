//! Encodes watch responses. Events that several streams send are encoded once, while the node has
//! memory for that. Only the header and the watch's id are then encoded for each stream. Other
//! events are encoded one at a time, as the client reads them.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use bytes::{BufMut, Bytes, BytesMut};
use quorate_actors::shared::budget::{Budgets, Share};
use quorate_etcd::watch::{Message, event};
use quorate_etcd::{Error, json};
use quorate_state::kv::{KeyChange, LargeValues, Lost, Value};
use quorate_state::watch::SharedEvents;

use super::{MANY, Outgoing, Parts, elsewhere, sizes};
use crate::etcd::{Call, Encoding};

/// The number of the field `events` of a watch's response.
const EVENTS_FIELD: u32 = 11;
/// The size of a piece. Thousands of streams may each hold one, so it is small.
const PIECE_BYTES: usize = 16 << 10;
/// Shared events of more bytes than this are encoded on another thread.
const MANY_BYTES: usize = 4 << 20;

/// What is left to encode of a response.
struct Events {
    encoding: Encoding,
    revisions: VecDeque<Arc<SharedEvents>>,
    /// How many events of the first revision are done.
    done: usize,
    /// Whether any event is done.
    has_begun: bool,
}

/// Encoded events, which count towards the node's budget while any stream has them.
struct Counted(Bytes, #[expect(dead_code, reason = "held until it is dropped")] Share);

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Outgoing {
    /// Prepares a watch's response.
    pub(in crate::etcd) async fn events(
        call: &Call,
        encoding: Encoding,
        message: Message,
    ) -> Result<Self, Error> {
        let budgets = &call.gateway().budgets;
        let (held, outgoing) = if message.shared.iter().any(|it| takes_long(it, encoding)) {
            let budgets = Arc::clone(budgets);
            let turn = Box::pin(quorate_actors::runtime::value_reads::turn()).await;
            let prepare = move || {
                let _held = turn;
                Self::of_events(encoding, message, &budgets)
            };
            Box::pin(elsewhere(prepare)).await?
        } else {
            Self::of_events(encoding, message, budgets)
        };
        if held <= 2 * PIECE_BYTES {
            return Ok(outgoing);
        }
        // A watch must not fail because the node is busy, so this waits for as long as it takes.
        let turn = call.gateway().budgets.responses.take(call.client.owner(), held);
        let turn = call.client.charged(call.client.waiting(turn).await?, held);
        Ok(Self { turn: Some(turn), ..outgoing })
    }

    /// Builds a watch's response. Also returns the most memory that it holds, not counting shared
    /// events.
    pub(super) fn of_events(
        encoding: Encoding,
        Message { response, shared }: Message,
        budgets: &Budgets,
    ) -> (usize, Self) {
        let head = encoding.encode(&response);
        if shared.is_empty() {
            return (head.len(), head.into());
        }
        let mut length = 0;
        let mut longest = 0;
        for events in &shared {
            let encoded = encode_for_all(events, encoding, budgets);
            let sizes = encoded.is_none().then(|| sizes_of(events, encoding)).into_iter().flatten();
            length += sizes.inspect(|size| longest = longest.max(*size)).sum::<usize>();
            length += encoded.map_or(0, Bytes::len);
        }
        // In JSON, each event except the first follows a comma. Concatenated protobuf messages are
        // read as one, with their lists joined.
        let head = match encoding {
            Encoding::Json => [&head[..head.len() - 1], br#","events":["#].concat().into(),
            Encoding::Protobuf => head,
        };
        length += usize::from(encoding == Encoding::Json) * (b"]}".len() - 1);
        let parts = Events { encoding, revisions: shared.into(), done: 0, has_begun: false };
        (longest, Self { piece_bytes: PIECE_BYTES, ..Self::of_parts(head, parts, length) })
    }
}

impl Parts for Events {
    fn next_part(&mut self, piece: &mut BytesMut) -> Result<Option<Bytes>, Lost> {
        let Some(events) = self.revisions.front() else {
            assert!(self.encoding == Encoding::Json, "a response is shorter than it was measured");
            return Ok(Some(Bytes::from_static(b"]}")));
        };
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        let comma = usize::from(is_first && self.encoding == Encoding::Json);
        let encoded = slot(events, self.encoding).get().and_then(Option::as_ref);
        let whole = encoded.filter(|_| self.done == 0).map(|encoded| encoded.slice(comma..));
        if whole.is_none() {
            encode(
                &events.changes[self.done],
                events.with_previous,
                self.encoding,
                is_first,
                piece,
            )?;
        }
        self.done += 1;
        if whole.is_some() || self.done == events.changes.len() {
            self.revisions.pop_front();
            self.done = 0;
        }
        Ok(whole)
    }

    fn values_on_disk(&self, bytes: usize) -> Option<LargeValues> {
        let next = self.revisions.iter().scan((self.done, Some(bytes)), |(done, left), events| {
            let room = (*left)?;
            let done = std::mem::take(done);
            let is_encoded =
                done == 0 && matches!(slot(events, self.encoding).get(), Some(Some(_)));
            let values = events.values(if is_encoded { events.changes.len() } else { done }, room);
            *left = room.checked_sub(values.clone().map(Value::len).sum());
            Some(values)
        });
        LargeValues::on_disk(next.flatten())
    }
}

fn slot(events: &SharedEvents, encoding: Encoding) -> &OnceLock<Option<Bytes>> {
    if encoding == Encoding::Json { &events.json } else { &events.protobuf }
}

/// Whether it takes long to measure these events, or to encode them for all streams.
fn takes_long(events: &Arc<SharedEvents>, encoding: Encoding) -> bool {
    let is_encoded = matches!(slot(events, encoding).get(), Some(Some(_)));
    let needs_file =
        || Arc::strong_count(events) > 1 && events.values(0, usize::MAX).any(Value::needs_file);
    !is_encoded && (events.changes.len() > MANY || events.bytes > MANY_BYTES || needs_file())
}

/// The encoded events, if other streams have them too and the node has room.
fn encode_for_all<'a>(
    events: &'a Arc<SharedEvents>,
    encoding: Encoding,
    budgets: &Budgets,
) -> Option<&'a Bytes> {
    let encoded = slot(events, encoding).get_or_init(|| {
        let length = (Arc::strong_count(events) > 1).then(|| sizes_of(events, encoding).sum())?;
        let share = budgets.share_events(length)?;
        let mut all = BytesMut::with_capacity(length);
        for change in &events.changes {
            encode(change, events.with_previous, encoding, false, &mut all).ok()?;
        }
        Some(Bytes::from_owner(Counted(all.freeze(), share)))
    });
    encoded.as_ref()
}

/// The size of each event, with its comma.
fn sizes_of(events: &SharedEvents, encoding: Encoding) -> impl Iterator<Item = usize> {
    events.changes.iter().map(move |change| {
        let values = change.values(events.with_previous).map(|value| value.map_or(0, Value::len));
        let bare = event(&change.event_without_values(events.with_previous));
        sizes::event(encoding, &bare, values) + usize::from(encoding == Encoding::Json)
    })
}

fn encode(
    change: &KeyChange,
    with_previous: bool,
    encoding: Encoding,
    is_first: bool,
    out: &mut BytesMut,
) -> Result<(), Lost> {
    let event = event(&change.read_event(with_previous)?);
    if encoding == Encoding::Protobuf {
        out.reserve(prost::encoding::message::encoded_len(EVENTS_FIELD, &event));
        prost::encoding::message::encode(EVENTS_FIELD, &event, out);
        return Ok(());
    }
    out.put_bytes(b',', usize::from(!is_first));
    out.extend_from_slice(&json::encode(&event));
    Ok(())
}
