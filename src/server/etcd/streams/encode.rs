//! Encodes watch responses. Events are encoded once for all streams, and only the header and the
//! watch's id are encoded for each.

use bytes::Bytes;
use quorate_core::watch::SharedEvents;
use quorate_etcd::messages::WatchResponse;
use quorate_etcd::watch::{Message, event};

use crate::etcd::encoding::Encoding;

pub(super) fn encode(message: &Message, encoding: Encoding) -> Bytes {
    let head = encoding.encode(&message.response);
    if message.shared.is_empty() {
        return head;
    }
    let mut parts: Vec<&[u8]> = Vec::new();
    match encoding {
        Encoding::Json => {
            parts.push(head.strip_suffix(b"}").expect("a response is a JSON object"));
            parts.push(br#","events":["#);
            parts.extend(message.shared.iter().flat_map(|events| [b",", json(events)]).skip(1));
            parts.push(b"]}");
        }
        // Concatenated messages are read as one, with their lists joined.
        Encoding::Protobuf => {
            parts.push(&head);
            parts.extend(message.shared.iter().map(|events| protobuf(events)));
        }
    }
    parts.concat().into()
}

/// The events, separated by commas.
fn json(shared: &SharedEvents) -> &[u8] {
    shared.json.get_or_init(|| {
        let list = quorate_etcd::json::encode(&shared.events.iter().map(event).collect::<Vec<_>>());
        list.slice(1..list.len() - 1)
    })
}

/// A response that has only the events.
fn protobuf(shared: &SharedEvents) -> &[u8] {
    shared.protobuf.get_or_init(|| {
        let events = shared.events.iter().map(event).collect();
        Encoding::Protobuf.encode(&WatchResponse { events, ..WatchResponse::default() })
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, OnceLock};

    use quorate_core::wire::client::{Event, EventKind, KeyValue};

    use super::*;

    fn two_events(revision: u64) -> Arc<SharedEvents> {
        let entry = KeyValue {
            key: "k".into(),
            value: "v".into(),
            create_revision: 2,
            mod_revision: revision,
            version: 1,
            lease: 0,
        };
        let events = vec![Event { kind: EventKind::Put, entry, previous: None }; 2];
        Arc::new(SharedEvents {
            revision,
            events,
            bytes: 0,
            json: OnceLock::new(),
            protobuf: OnceLock::new(),
        })
    }

    #[test]
    fn a_response_with_shared_events_is_encoded_like_a_whole_one() {
        let shared = vec![two_events(2), two_events(3)];
        let response = WatchResponse { watch_id: 7, ..WatchResponse::default() };
        let events = shared.iter().flat_map(|shared| &shared.events).map(event).collect();
        let whole = WatchResponse { events, ..response.clone() };
        let message = Message { response, shared };
        for encoding in [Encoding::Json, Encoding::Protobuf] {
            assert_eq!(encode(&message, encoding), encoding.encode(&whole));
        }
    }
}
