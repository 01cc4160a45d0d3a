//! The fields of each response that can have keys or values.

use prost::Message;
use quorate_actors::gateway::answer::Body;
use quorate_etcd::messages::{
    AuthRoleGetResponse, DeleteRangeResponse, Event, LeaderResponse, LeaseLeasesResponse,
    LeaseTimeToLiveResponse, PutResponse, RangeResponse, RangeStreamResponse, ResponseOp,
    TxnResponse, WatchResponse,
};
use serde::Serialize;

use super::elements::{Field, begin_element, put_event, put_string};
use super::fields::Fields;
use crate::etcd::Encoding;

/// The events of a watch's response, which are its last field.
pub(super) const EVENTS: Field = Field(11, "events");

/// A response that may be too long to be encoded at once.
pub(in crate::etcd) trait InPieces: Message + Serialize + 'static {
    /// How many elements its lists have.
    fn entries(&self) -> usize;

    /// Writes its fields, in their order.
    fn write(self, out: &mut Fields<'_>);
}

impl InPieces for RangeResponse {
    fn entries(&self) -> usize {
        self.kvs.len()
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { header, kvs, more, count } = self;
        out.some(&Self { header, ..Self::default() });
        out.entries(Field(2, "kvs"), kvs);
        out.some(&Self { more, count, ..Self::default() });
    }
}

impl InPieces for RangeStreamResponse {
    fn entries(&self) -> usize {
        self.range_response.as_ref().map_or(0, InPieces::entries)
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { range_response } = self;
        out.message(Field(1, "range_response"), range_response);
    }
}

impl InPieces for PutResponse {
    fn entries(&self) -> usize {
        1
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { header, prev_kv } = self;
        out.some(&Self { header, prev_kv: None });
        out.entry(Field(2, "prev_kv"), prev_kv);
    }
}

impl InPieces for DeleteRangeResponse {
    fn entries(&self) -> usize {
        self.prev_kvs.len()
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { header, deleted, prev_kvs } = self;
        out.some(&Self { header, deleted, prev_kvs: Vec::new() });
        out.entries(Field(3, "prev_kvs"), prev_kvs);
    }
}

impl InPieces for TxnResponse {
    fn entries(&self) -> usize {
        self.responses.iter().map(InPieces::entries).sum()
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { header, succeeded, responses } = self;
        out.some(&Self { header, succeeded, responses: Vec::new() });
        out.messages(Field(3, "responses"), responses);
    }
}

impl InPieces for ResponseOp {
    fn entries(&self) -> usize {
        1 + self.response_range.as_ref().map_or(0, InPieces::entries)
            + self.response_delete_range.as_ref().map_or(0, InPieces::entries)
            + self.response_txn.as_ref().map_or(0, InPieces::entries)
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { response_range, response_put, response_delete_range, response_txn } = self;
        out.message(Field(1, "response_range"), response_range);
        out.message(Field(2, "response_put"), response_put);
        out.message(Field(3, "response_delete_range"), response_delete_range);
        out.message(Field(4, "response_txn"), response_txn);
    }
}

impl InPieces for LeaderResponse {
    fn entries(&self) -> usize {
        1
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { header, kv } = self;
        out.some(&Self { header, kv: None });
        out.entry(Field(2, "kv"), kv);
    }
}

impl InPieces for LeaseTimeToLiveResponse {
    fn entries(&self) -> usize {
        self.keys.len()
    }

    fn write(mut self, out: &mut Fields<'_>) {
        let keys = std::mem::take(&mut self.keys);
        out.some(&self);
        out.list(
            Field(5, "keys"),
            keys,
            |key| vec![key],
            |encoding, field, at, key, out| {
                begin_element(encoding, field, at, || key.len(), out);
                put_string(encoding, out, |out, form| out.bytes(key, form));
            },
        );
    }
}

impl InPieces for LeaseLeasesResponse {
    fn entries(&self) -> usize {
        self.leases.len()
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { header, leases } = self;
        out.some(&Self { header, leases: Vec::new() });
        out.list(Field(2, "leases"), leases, |_| Vec::new(), put_short);
    }
}

impl InPieces for AuthRoleGetResponse {
    fn entries(&self) -> usize {
        self.perm.len()
    }

    fn write(self, out: &mut Fields<'_>) {
        let Self { header, perm } = self;
        out.some(&Self { header, perm: Vec::new() });
        out.list(Field(2, "perm"), perm, |it| vec![&it.key, &it.range_end], put_short);
    }
}

/// Only a fragment has events of its own.
impl InPieces for WatchResponse {
    fn entries(&self) -> usize {
        self.events.len()
    }

    fn write(mut self, out: &mut Fields<'_>) {
        let events = std::mem::take(&mut self.events);
        out.some(&self);
        out.list(EVENTS, events, keys_and_values, |encoding, field, at, event, out| {
            put_event(encoding, field, at, (event, [None; 2]), out);
        });
    }
}

/// Writes an element that has no value.
fn put_short<T: Message + Serialize>(
    encoding: Encoding,
    field: Field,
    position: usize,
    element: &T,
    out: &mut Body,
) {
    begin_element(encoding, field, position, || element.encoded_len(), out);
    out.put(encoding.encode(element));
}

fn keys_and_values(event: &Event) -> Vec<&bytes::Bytes> {
    event.kv.iter().chain(&event.prev_kv).flat_map(|entry| [&entry.key, &entry.value]).collect()
}
