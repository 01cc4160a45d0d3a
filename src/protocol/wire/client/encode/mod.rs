//! Encodes results, replies and requests directly into the output buffer.
//!
//! A result can be encoded once and then sent under several ids. Optional arguments and fields are
//! omitted if they have their default, so each request has exactly one encoding.

use bytes::{Bytes, BytesMut};

use super::{
    Admin, Begin, Consistency, Events, Expect, Failure, KeyValue, Leader, Limits, Op, OpResult,
    Resolved, Success, Watch, WatchOp, Watched, Welcome,
};
use crate::types::StoreId;
use crate::wire::pack;

mod access;
mod hello;
mod lease;
mod multi_key;
mod queue;
mod wait;

pub use hello::encode_hello_answer;
pub use queue::encode_queue_item;
pub use wait::encode_notice;

/// The `result` map of a reply: `{ok: {...}}` or `{error: {...}}`.
#[must_use]
pub fn encode_result(result: &OpResult) -> Bytes {
    let mut out = BytesMut::with_capacity(64);
    put_result(&mut out, result);
    out.freeze()
}

fn put_result(out: &mut BytesMut, result: &OpResult) {
    pack::map(out, 1);
    match result {
        Ok(success) => {
            pack::text(out, "ok");
            put_success(out, success);
        }
        Err(failure) => {
            pack::text(out, "error");
            put_failure(out, failure, None, StoreId::UNKNOWN);
        }
    }
}

/// Appends the reply `[id, result]` to `out`.
pub fn encode_answer(out: &mut BytesMut, id: u64, result: &OpResult) {
    pack::array(out, 2);
    pack::uint(out, id);
    put_result(out, result);
}

/// Appends the reply to `watch` or `unwatch`. A successful `watch` also reports the store id.
pub fn encode_watch_answer(out: &mut BytesMut, id: u64, result: &OpResult, store: StoreId) {
    let Ok(Success::Watch { watch, revision }) = result else {
        return encode_answer(out, id, result);
    };
    pack::array(out, 2);
    pack::uint(out, id);
    pack::map(out, 1);
    pack::text(out, "ok");
    put_begun(out, *watch, *revision, store);
}

/// Appends the reply `[id, result]`, with a `result` from [`encode_result`].
pub fn encode_reply(out: &mut BytesMut, id: u64, result: &[u8]) {
    out.reserve(10 + result.len());
    pack::array(out, 2);
    pack::uint(out, id);
    out.extend_from_slice(result);
}

/// Appends the request `[id, op]`, or `[id, op, acked]` if `acked` is not 0.
pub fn encode_request(out: &mut BytesMut, id: u64, op: &Op, acked: u64) {
    pack::array(out, if acked == 0 { 2 } else { 3 });
    pack::uint(out, id);
    put_op(out, op);
    if acked != 0 {
        pack::uint(out, acked);
    }
}

/// An operation's name and its arguments.
fn put_op(out: &mut BytesMut, op: &Op) {
    pack::map(out, 1);
    pack::text(out, op.name());
    put_arguments(out, op);
}

/// Writes the map of an operation's arguments.
fn put_arguments(out: &mut BytesMut, op: &Op) {
    match op {
        Op::Ping | Op::Bye | Op::Status | Op::Members | Op::Tokens => pack::map(out, 0),
        Op::Access(op) => access::put_op(out, op),
        Op::Admin(admin) => put_admin(out, admin),
        Op::Watch(WatchOp::Begin(begin)) => put_watch(out, begin),
        Op::Watch(WatchOp::Wait(wait)) => wait::put_wait(out, wait),
        Op::Watch(WatchOp::End(watch)) => {
            pack::map(out, 1);
            uint(out, "watch", *watch);
        }
        Op::Hello(hello) => hello::arguments(out, hello),
        Op::Put(put) => {
            pack::map(out, 2 + count([put.lease != 0, put.return_previous]));
            binary(out, "key", &put.key);
            binary(out, "value", &put.value);
            uint_unless_0(out, "lease", put.lease);
            flag(out, "return_previous", put.return_previous);
        }
        Op::Append(append) => {
            pack::map(out, 2);
            binary(out, "key", &append.key);
            binary(out, "value", &append.value);
        }
        Op::Get(get) => put_get(out, get),
        Op::Delete(delete) => {
            pack::map(out, 1 + count([delete.return_previous]));
            binary(out, "key", &delete.key);
            flag(out, "return_previous", delete.return_previous);
        }
        Op::CompareAndSwap(swap) => {
            pack::map(out, 3);
            binary(out, "key", &swap.key);
            pack::text(out, "expect");
            put_expect(out, &swap.expect);
            pack::text(out, "value");
            match &swap.value {
                None => pack::nil(out),
                Some(value) => pack::binary(out, value),
            }
        }
        Op::Increment(increment) => {
            pack::map(out, 1 + count([increment.by != 1]));
            binary(out, "key", &increment.key);
            if increment.by != 1 {
                pack::text(out, "by");
                pack::int(out, increment.by);
            }
        }
        Op::Range(range) => multi_key::put_range(out, range),
        Op::DeleteRange(delete) => multi_key::put_delete_range(out, delete),
        Op::Transaction(transaction) => multi_key::put_transaction(out, transaction),
        Op::Expiring { write, ttl_ms } => {
            let head = out.len();
            put_arguments(out, &write.plain());
            // The first byte of a small map holds the number of its entries.
            out.get_mut(head).into_iter().for_each(|entries| *entries += 1);
            uint(out, "ttl_ms", *ttl_ms);
        }
        Op::Touch { key, ttl_ms } => {
            pack::map(out, 1 + count([ttl_ms.is_some()]));
            binary(out, "key", key);
            ttl_ms.iter().for_each(|ttl_ms| uint(out, "ttl_ms", *ttl_ms));
        }
        Op::Ttl { key } => {
            pack::map(out, 1);
            binary(out, "key", key);
        }
        Op::Queue(op) => queue::put_op(out, op),
        Op::Queues(queues) => queue::put_queues(out, queues),
        Op::QueueItems(items) => queue::put_items(out, items),
        Op::Lease(op) => lease::put_op(out, op),
        Op::Resolve { session, id } => {
            pack::map(out, 2);
            uint(out, "session", *session);
            uint(out, "id", *id);
        }
        Op::Compact { revision } => {
            pack::map(out, 1);
            uint(out, "revision", *revision);
        }
    }
}

fn put_admin(out: &mut BytesMut, admin: &Admin) {
    match admin {
        Admin::AddMember { id, peer, client, standby } => {
            pack::map(out, 3 + count([*standby]));
            uint(out, "id", id.0);
            text(out, "peer", peer);
            text(out, "client", client);
            flag(out, "standby", *standby);
        }
        Admin::PromoteMember { id, force } | Admin::RemoveMember { id, force } => {
            pack::map(out, 1 + count([*force]));
            uint(out, "id", id.0);
            flag(out, "force", *force);
        }
        Admin::MoveMember { id, peer, client } => {
            pack::map(out, 1 + count([peer.is_some(), client.is_some()]));
            uint(out, "id", id.0);
            for (name, address) in [("peer", peer), ("client", client)] {
                if let Some(address) = address {
                    text(out, name, address);
                }
            }
        }
        Admin::TransferLeadership { to } => {
            pack::map(out, count([to.0 != 0]));
            uint_unless_0(out, "to", to.0);
        }
        Admin::Snapshot => pack::map(out, 0),
    }
}

fn put_watch(out: &mut BytesMut, begin: &Begin) {
    let Begin { watch, omit_long_previous, shared_progress } = begin;
    let Watch { keys, from_revision, filters, return_previous, progress_ms } = watch;
    let optional = [
        *from_revision != 0,
        !filters.is_empty(),
        *return_previous,
        *omit_long_previous,
        *progress_ms != 0,
        *shared_progress,
    ];
    let which = if matches!(keys, Watched::Range { .. }) { 2 } else { 1 };
    pack::map(out, which + count(optional));
    match keys {
        Watched::Key(key) => binary(out, "key", key),
        Watched::Prefix(prefix) => binary(out, "prefix", prefix),
        Watched::Range { start, end } => {
            binary(out, "start", start);
            binary(out, "end", end);
        }
    }
    uint_unless_0(out, "from_revision", *from_revision);
    if !filters.is_empty() {
        pack::text(out, "filters");
        pack::array(out, filters.len());
        filters.iter().for_each(|kind| pack::text(out, kind.as_str()));
    }
    flag(out, "return_previous", *return_previous);
    flag(out, "omit_long_previous", *omit_long_previous);
    uint_unless_0(out, "progress_ms", *progress_ms);
    flag(out, "shared_progress", *shared_progress);
}

/// Encodes a watch's events as a `result` map: `{event: {...}}`.
#[must_use]
pub fn encode_event(events: &Events) -> Bytes {
    let mut out = BytesMut::with_capacity(256);
    put_event_head(&mut out, events.revision, StoreId::UNKNOWN, false);
    pack::array(&mut out, events.events.len());
    for event in &events.events {
        pack::map(&mut out, 2 + count([event.previous.is_some()]));
        text(&mut out, "kind", event.kind.as_str());
        put_entry(&mut out, "entry", Some(&event.entry));
        put_previous(&mut out, event.previous.as_ref());
    }
    out.freeze()
}

/// Encodes a progress report: an empty event list, meaning that all events up to `revision` were
/// sent. With `is_for_all`, that holds for every watch of the connection.
#[must_use]
pub fn encode_progress(revision: u64, store: StoreId, is_for_all: bool) -> Bytes {
    let mut out = BytesMut::with_capacity(64);
    put_event_head(&mut out, revision, store, is_for_all);
    pack::array(&mut out, 0);
    out.freeze()
}

/// Writes the part of an event result that precedes the list of events.
fn put_event_head(out: &mut BytesMut, revision: u64, store: StoreId, is_for_all: bool) {
    pack::map(out, 1);
    pack::text(out, "event");
    pack::map(out, 2 + count([store.is_known(), is_for_all]));
    uint(out, "revision", revision);
    uint_unless_0(out, "store", store.0);
    flag(out, "all", is_for_all);
    pack::text(out, "events");
}

fn put_get(out: &mut BytesMut, get: &super::Get) {
    let named = get.consistency != Consistency::default();
    let optional = [named, get.revision != 0, get.min_revision != 0, get.max_age_ms.is_some()];
    pack::map(out, 1 + count(optional));
    binary(out, "key", &get.key);
    if named {
        pack::text(out, "consistency");
        pack::text(out, get.consistency.as_str());
    }
    uint_unless_0(out, "revision", get.revision);
    uint_unless_0(out, "min_revision", get.min_revision);
    if let Some(age) = get.max_age_ms {
        uint(out, "max_age_ms", age);
    }
}

fn put_expect(out: &mut BytesMut, expect: &Expect) {
    match expect {
        Expect::Absent => pack::nil(out),
        Expect::Value(value) => {
            pack::map(out, 1);
            binary(out, "value", value);
        }
        Expect::ModRevision(revision) => {
            pack::map(out, 1);
            uint(out, "mod_revision", *revision);
        }
    }
}

/// Writes the `ok` map of a reply.
fn put_success(out: &mut BytesMut, success: &Success) {
    match success {
        Success::Hello(welcome) => put_welcome(out, welcome, &[]),
        Success::Empty => pack::map(out, 0),
        Success::Put { revision, index, previous } => {
            place(out, count([previous.is_some()]), *revision, *index);
            put_previous(out, previous.as_ref());
        }
        Success::Append { revision, index, length } => {
            place(out, 1, *revision, *index);
            uint(out, "length", *length);
        }
        Success::Get { revision, index, entry } => {
            place(out, 1, *revision, *index);
            put_entry(out, "entry", entry.as_ref());
        }
        Success::Delete { revision, index, deleted, previous } => {
            place(out, 1 + count([previous.is_some()]), *revision, *index);
            uint(out, "deleted", *deleted);
            put_previous(out, previous.as_ref());
        }
        Success::CompareAndSwap { revision, index, swapped, entry } => {
            place(out, 2, *revision, *index);
            pack::text(out, "swapped");
            pack::boolean(out, *swapped);
            put_entry(out, "entry", entry.as_ref());
        }
        Success::Increment { revision, index, number } => {
            place(out, 1, *revision, *index);
            pack::text(out, "number");
            pack::int(out, *number);
        }
        Success::Range { .. } | Success::DeleteRange { .. } | Success::Transaction { .. } => {
            multi_key::put_success(out, success);
        }
        Success::Queue { revision, index, item, dead, more } => {
            queue::put_written(out, (*revision, *index), item.as_deref(), *dead, *more);
        }
        Success::Queues { revision, index, queues, more } => {
            queue::put_page(out, (*revision, *index), "queues", queues, *more);
        }
        Success::QueueItems { revision, index, items, more } => {
            queue::put_page(out, (*revision, *index), "items", items, *more);
        }
        Success::Lease(lease) => lease::put_lease(out, lease),
        Success::Leases(leases) => {
            pack::map(out, 1);
            pack::text(out, "leases");
            pack::array(out, leases.len());
            leases.iter().for_each(|lease| lease::put_lease(out, lease));
        }
        Success::Resolved(resolved) => {
            let reply =
                if let Resolved::Executed(reply) = &**resolved { Some(reply) } else { None };
            pack::map(out, 1 + count([reply.is_some()]));
            text(out, "state", resolved.as_str());
            if let Some(reply) = reply {
                pack::text(out, "reply");
                put_result(out, reply);
            }
        }
        Success::Compact { revision, index, oldest } => {
            place(out, 1, *revision, *index);
            uint(out, "oldest", *oldest);
        }
        Success::Tokens(tokens) => access::put_tokens(out, tokens),
        Success::Status(status) => {
            let named = rmp_serde::to_vec_named(status).expect("a status can always be encoded");
            out.extend_from_slice(&named);
        }
        Success::Members(members) => {
            let named = rmp_serde::to_vec_named(members).expect("members can always be encoded");
            pack::map(out, 1);
            pack::text(out, "members");
            out.extend_from_slice(&named);
        }
        Success::Wait(state) => wait::put_state(out, *state),
        Success::Watch { watch, revision } => put_begun(out, *watch, *revision, StoreId::UNKNOWN),
    }
}

fn put_begun(out: &mut BytesMut, watch: u64, revision: u64, store: StoreId) {
    pack::map(out, 2 + count([store.is_known()]));
    uint(out, "watch", watch);
    uint(out, "revision", revision);
    uint_unless_0(out, "store", store.0);
}

/// Starts a map with `revision` and `index`. The caller must add `more` further fields.
fn place(out: &mut BytesMut, more: usize, revision: u64, index: u64) {
    pack::map(out, 2 + more);
    uint(out, "revision", revision);
    uint(out, "index", index);
}

fn put_previous(out: &mut BytesMut, previous: Option<&Option<KeyValue>>) {
    if let Some(previous) = previous {
        put_entry(out, "previous", previous.as_ref());
    }
}

fn put_entry(out: &mut BytesMut, name: &str, entry: Option<&KeyValue>) {
    pack::text(out, name);
    match entry {
        Some(entry) => put_key_value(out, entry),
        None => pack::nil(out),
    }
}

fn put_key_value(out: &mut BytesMut, entry: &KeyValue) {
    pack::map(out, 5 + count([entry.lease != 0]));
    binary(out, "key", &entry.key);
    binary(out, "value", &entry.value);
    uint(out, "create_revision", entry.create_revision);
    uint(out, "mod_revision", entry.mod_revision);
    uint(out, "version", entry.version);
    uint_unless_0(out, "lease", entry.lease);
}

/// Writes a welcome, with the members' client addresses if there are any.
fn put_welcome(out: &mut BytesMut, welcome: &Welcome, members: &[String]) {
    pack::map(out, 6 + count([welcome.store != 0, welcome.next_id != 0, !members.is_empty()]));
    uint(out, "session", welcome.session);
    uint(out, "node", welcome.node.0);
    pack::text(out, "leader");
    match &welcome.leader {
        None => pack::nil(out),
        Some(leader) => put_leader(out, leader),
    }
    for (name, text) in [("cluster", &welcome.cluster), ("version", &welcome.version)] {
        pack::text(out, name);
        pack::text(out, text);
    }
    pack::text(out, "limits");
    let Limits { key_bytes, value_bytes, request_bytes, window, session_ttl_ms, txn_ops } =
        welcome.limits;
    pack::map(out, 6);
    uint(out, "key_bytes", key_bytes);
    uint(out, "value_bytes", value_bytes);
    uint(out, "request_bytes", request_bytes);
    uint(out, "window", window);
    uint(out, "session_ttl_ms", session_ttl_ms);
    uint(out, "txn_ops", txn_ops);
    uint_unless_0(out, "store", welcome.store);
    uint_unless_0(out, "next_id", welcome.next_id);
    if !members.is_empty() {
        pack::text(out, "members");
        pack::array(out, members.len());
        members.iter().for_each(|address| pack::text(out, address));
    }
}

fn put_leader(out: &mut BytesMut, leader: &Leader) {
    pack::map(out, 2);
    uint(out, "id", leader.id.0);
    pack::text(out, "address");
    pack::text(out, &leader.address);
}

fn put_failure(out: &mut BytesMut, failure: &Failure, cluster: Option<&str>, store: StoreId) {
    let optional = [failure.leader.is_some(), failure.revision.is_some(), cluster.is_some()];
    pack::map(out, 2 + count(optional) + usize::from(store.is_known()));
    pack::text(out, "code");
    pack::text(out, failure.code.as_str());
    pack::text(out, "message");
    pack::text(out, &super::shortened(&failure.message));
    if let Some(leader) = &failure.leader {
        pack::text(out, "leader");
        put_leader(out, leader);
    }
    if let Some(revision) = failure.revision {
        uint(out, "revision", revision);
    }
    if let Some(cluster) = cluster {
        pack::text(out, "cluster");
        pack::text(out, cluster);
    }
    uint_unless_0(out, "store", store.0);
}

fn count<const N: usize>(present: [bool; N]) -> usize {
    present.into_iter().filter(|present| *present).count()
}

fn uint(out: &mut BytesMut, name: &str, number: u64) {
    pack::text(out, name);
    pack::uint(out, number);
}

fn uint_unless_0(out: &mut BytesMut, name: &str, number: u64) {
    if number != 0 {
        uint(out, name, number);
    }
}

fn text(out: &mut BytesMut, name: &str, value: &str) {
    pack::text(out, name);
    pack::text(out, value);
}

fn flag(out: &mut BytesMut, name: &str, set: bool) {
    if set {
        pack::text(out, name);
        pack::boolean(out, true);
    }
}

fn binary(out: &mut BytesMut, name: &str, bytes: &[u8]) {
    out.reserve(16 + bytes.len());
    pack::text(out, name);
    pack::binary(out, bytes);
}
