//! Encodes watch responses. Events that several streams send are encoded once, while the node has
//! memory for that. Only the header and the watch's id are then encoded for each stream. Other
//! events are encoded as the client reads them.

use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use quorate_actors::budget::{Budgets, Share};
use quorate_actors::gateway::answer::{Body, ChargedAnswer, Form};
use quorate_actors::runtime::value_reads;
use quorate_etcd::Error;
use quorate_etcd::watch::{Message, event};
use quorate_state::kv::{KeyChange, Value};
use quorate_state::watch::SharedEvents;

use super::elements::put_event;
use super::responses::EVENTS;
use super::{MANY, elsewhere, in_pieces};
use crate::etcd::{Call, Encoding};

/// Events up to this size are written at once. Thousands of streams may each hold them, so it is
/// small.
const FEW_BYTES: usize = 2 << 10;
/// Shared events of more bytes than this are encoded on another thread.
const MANY_BYTES: usize = 4 << 20;

/// Encoded events, which count towards the node's budget while any stream has them.
struct Counted(Bytes, #[expect(dead_code, reason = "held until it is dropped")] Share);

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Prepares a watch's response.
pub(in crate::etcd) async fn events(
    call: &Call,
    encoding: Encoding,
    message: Message,
) -> Result<ChargedAnswer, Error> {
    if message.shared.is_empty() {
        return Box::pin(in_pieces(call, encoding, message.response)).await;
    }
    let budgets = &call.gateway().budgets;
    let body = if message.shared.iter().any(|it| takes_long(it, encoding)) {
        let budgets = Arc::clone(budgets);
        let turn = Box::pin(value_reads::turn()).await;
        let prepare = move || {
            let _held = turn;
            describe(encoding, message, &budgets)
        };
        Box::pin(elsewhere(prepare)).await?
    } else {
        describe(encoding, message, budgets)
    };
    Ok(call.client.answer(body))
}

/// Describes a response that has shared events. They are its last field.
pub(super) fn describe(encoding: Encoding, message: Message, budgets: &Budgets) -> Body {
    let Message { response, shared } = message;
    let bytes: usize = shared.iter().map(|events| events.bytes).sum();
    let is_few = bytes <= FEW_BYTES;
    let head = encoding.encode(&response);
    let room = head.len() + 16 + if is_few { bytes } else { 0 };
    let mut out = Body::from(BytesMut::with_capacity(room));
    match encoding {
        Encoding::Protobuf => out.put(head),
        Encoding::Json => {
            out.put(&head[..head.len() - 1]);
            out.put(r#","events":["#);
        }
    }
    for (position, events) in shared.into_iter().enumerate() {
        match encode_for_all(&events, encoding, budgets) {
            Some(encoded) => {
                // In JSON, these begin with a comma.
                let start = usize::from(position == 0 && encoding == Encoding::Json);
                if is_few {
                    out.put(&encoded[start..]);
                } else {
                    out.shared(encoded.slice(start..), Form::Raw);
                }
            }
            None if is_few => {
                let changes = (position..).zip(&events.changes);
                changes.for_each(|(at, it)| put_change(encoding, at, it, &events, &mut out));
            }
            None => {
                let length = measure(&events, encoding, position);
                out.owns(size_of::<SharedEvents>());
                out.list(0..events.changes.len(), length, move |at, out| {
                    put_change(encoding, position + at, &events.changes[at], &events, out);
                });
            }
        }
    }
    if encoding == Encoding::Json {
        out.put("]}");
    }
    out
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
        let length = (Arc::strong_count(events) > 1).then(|| measure(events, encoding, 1))?;
        let share = budgets.share_events(length)?;
        let mut all = Body::shareable(length);
        for change in &events.changes {
            let event = event(&change.read_event(events.with_previous).ok()?);
            put_event(encoding, EVENTS, 1, (&event, [None; 2]), &mut all);
        }
        Some(Bytes::from_owner(Counted(all.encoded.freeze(), share)))
    });
    encoded.as_ref()
}

/// The size of the events, if the first has this position in the response.
fn measure(events: &SharedEvents, encoding: Encoding, position: usize) -> usize {
    let changes = (position..).zip(&events.changes);
    Body::measure(changes, |(at, change), out| put_change(encoding, at, change, events, out))
}

/// Only whether `position` is 0 matters.
fn put_change(
    encoding: Encoding,
    position: usize,
    change: &KeyChange,
    of: &SharedEvents,
    out: &mut Body,
) {
    let bare = event(&change.event_without_values(of.with_previous));
    put_event(encoding, EVENTS, position, (&bare, change.values(of.with_previous)), out);
}
