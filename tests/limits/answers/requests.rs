//! The request of each row in its protocol, and the answer that it must get.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use prost::Message;
use quorate_etcd::messages as etcd;
use quorate_harness::grpc::{self, Grpc, Status, entry};
use quorate_harness::ops::put;
use quorate_protocol::wire::client::{
    Delete, DeleteRange, Get, KeyRange, KeyValue, LeaseOp, Op, Put, QueueAction, QueueItem,
    QueueItems, QueueKey, QueueOp, QueuePart, Queues, Range, Resolved, Retries, Success,
    Transaction, Watch, WatchOp, Watched,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::rows::{Call, Protocol, Row};
use super::store::{
    Entries, LEASE, LEASES, NAMES, TOKENS, failing_swap, long_name, permitted, token,
};

/// The key that transactions write beside their range.
const MARKER: &str = "marker";
/// About how much memory an entry takes beside its key and its value.
const ENTRY_BYTES: usize = 180;

/// Why a request did not get its answer.
#[derive(Clone, Debug)]
pub(super) enum Failed {
    /// The node says that it was not executed.
    Refused(String),
    /// It may have been executed. Any call can time out on a slow machine.
    Unknown(String),
    Wrong(String),
}

impl Failed {
    pub(super) fn wrong(error: impl std::fmt::Display) -> Self {
        Self::Wrong(error.to_string())
    }

    pub(super) fn into_text(self) -> String {
        let (Self::Refused(text) | Self::Unknown(text) | Self::Wrong(text)) = self;
        text
    }

    pub(super) fn of_etcd((code, text): Status) -> Self {
        match code {
            8 => Self::Refused(text),
            4 | 14 => Self::Unknown(text),
            // Calls may overtake each other, and a session keeps only a few large replies.
            9 if text.contains("[stale_request]") => Self::Unknown(text),
            _ => Self::Wrong(format!("code {code}: {text}")),
        }
    }
}

/// What a request is about.
#[derive(Clone, Copy, Default)]
pub(super) struct Target {
    pub(super) group: usize,
    /// How often the group has been overwritten.
    pub(super) version: usize,
    /// The revision to read at; 0 for the newest.
    pub(super) revision: u64,
    /// The session to resolve a request of.
    pub(super) session: u64,
    /// The store id.
    pub(super) store: u64,
}

pub(super) enum Wire {
    Native(Op),
    Etcd(EtcdCall),
    /// The path of a `GET`.
    Http(String),
}

type Start = dyn Fn(&Grpc, &str) -> Result<grpc::Call, Status>;

pub(super) struct EtcdCall {
    pub(super) grpc_path: &'static str,
    pub(super) json_path: &'static str,
    pub(super) json: String,
    /// Sends the request by gRPC, to a path.
    pub(super) start: Box<Start>,
    pub(super) decode: Box<dyn Fn(Encoded) -> Result<Entries, Failed>>,
}

/// A response of etcd's API.
pub(super) enum Encoded {
    Protobuf(Bytes),
    Json(Value),
}

pub(super) struct Request {
    pub(super) wire: Wire,
    call: Call,
    expected: Entries,
}

impl Request {
    pub(super) fn of(row: Row, target: Target) -> Self {
        let key = row.values.group(target.group, 0).remove(0).0;
        let prefix = match is_long(row.call) {
            true => "k/".to_owned(),
            false => format!("k/{}/", target.group),
        };
        let wire = match row.protocol {
            Protocol::Native => Wire::Native(native(row.call, key, prefix.into(), target)),
            Protocol::Grpc | Protocol::Json => Wire::Etcd(on_keys(row.call, key, &prefix, target)),
            Protocol::Http => Wire::Http(path(row.call, &key, &prefix, target)),
        };
        Self { wire, call: row.call, expected: expected(row, target) }
    }

    /// About how much memory a copy of the answer takes.
    pub(super) fn answer_bytes(&self) -> usize {
        content_bytes(&self.expected) + self.expected.len() * ENTRY_BYTES
    }

    /// Whether a stream that never ends has sent enough.
    pub(super) fn has_enough(&self, found: &Entries) -> bool {
        matches!(self.call, Call::Watch | Call::Observe) && found.len() >= self.expected.len()
    }

    /// The entries in a body of Quorate's own paths.
    pub(super) fn entries_by_http(&self, body: Vec<u8>) -> Result<Entries, Failed> {
        if self.call != Call::Range {
            return Ok(vec![(self.expected[0].0.clone(), body.into())]);
        }
        let page = parse_json(str::from_utf8(&body).map_err(Failed::wrong)?)?;
        let bytes = |text: &Value| Bytes::from(STANDARD.decode(text.as_str().unwrap()).unwrap());
        let entries = page["entries"].as_array().into_iter().flatten();
        Ok(entries.map(|it| (bytes(&it["key_base64"]), bytes(&it["value_base64"]))).collect())
    }

    pub(super) fn check(&self, mut found: Entries) -> Result<(), Failed> {
        let is_right = match self.call {
            // These have formats of their own, which other tests check.
            Call::Backup | Call::Log | Call::Usage | Call::Changes => {
                content_bytes(&found) >= content_bytes(&self.expected)
            }
            Call::Watch | Call::Observe => found.starts_with(&self.expected),
            Call::LeaseKeys | Call::Leases => {
                found.sort();
                found == self.expected
            }
            _ => found == self.expected,
        };
        let size = |it: &Entries| format!("{} entries of {} bytes", it.len(), content_bytes(it));
        let wrong = || format!("a wrong answer: {}, for {}", size(&found), size(&self.expected));
        if is_right { Ok(()) } else { Err(Failed::Wrong(wrong())) }
    }
}

pub(super) fn parse_json(text: &str) -> Result<Value, Failed> {
    text.parse().map_err(|error| Failed::Wrong(format!("{error}: {text:.200}")))
}

/// The path of the same write in the service `quorate.Retry`.
pub(super) fn with_retries(path: &str) -> String {
    path.replace("etcdserverpb.KV", "quorate.Retry")
}

fn content_bytes(entries: &Entries) -> usize {
    entries.iter().map(|(key, value)| key.len() + value.len()).sum()
}

fn is_long(call: Call) -> bool {
    use Call::{Backup, LongRange, LongReadTxn, LongWriteTxn, RangeStream, SortedRange};
    matches!(call, LongRange | SortedRange | RangeStream | LongReadTxn | LongWriteTxn | Backup)
}

fn named(names: impl IntoIterator<Item = impl Into<Bytes>>) -> Entries {
    names.into_iter().map(|name| (name.into(), Bytes::new())).collect()
}

/// Tokens are listed among users and roles.
fn without_tokens(names: Vec<String>) -> Entries {
    named(names.into_iter().filter(|name| !name.starts_with('t')))
}

fn lease_name(lease: u64) -> Vec<u8> {
    lease.to_be_bytes().to_vec()
}

fn expected(Row { call, values, .. }: Row, Target { group, version, .. }: Target) -> Entries {
    let mut entries = if is_long(call) { values.all() } else { values.group(group, version) };
    match call {
        Call::Get | Call::FailedSwap | Call::Put | Call::Delete => entries.truncate(1),
        Call::Leader | Call::Observe | Call::Resolve => entries.truncate(1),
        Call::SortedRange => entries.sort_by(|one, other| one.1.cmp(&other.1)),
        Call::LeaseKeys => return named(entries.into_iter().map(|(key, _)| key)),
        Call::Leases => return named((1..=LEASES).map(lease_name)),
        Call::Tokens => return named((0..TOKENS).flat_map(|it| token(it).grant.prefixes)),
        Call::Role => return named((0..NAMES).map(permitted)),
        Call::Take | Call::QueueItems => entries[0].0.clear(),
        Call::Roles | Call::User | Call::Users | Call::Queues => {
            return named((0..NAMES).map(long_name));
        }
        _ => {}
    }
    entries
}

fn native(call: Call, key: Bytes, prefix: Bytes, target: Target) -> Op {
    let Target { revision, session, group, .. } = target;
    let queue = group.to_string();
    let keys = KeyRange::Prefix(prefix.clone());
    let range = Op::Range(Range { revision, ..Range::of(keys.clone()) });
    let txn = |success| Op::Transaction(Transaction { success, ..Transaction::default() });
    match call {
        Call::Get => Op::Get(Get { key, revision, ..Get::default() }),
        Call::Range => range,
        Call::ReadTxn => txn(vec![range]),
        Call::WriteTxn => txn(vec![put(MARKER, "v"), range]),
        Call::FailedSwap => failing_swap(key),
        Call::Put => Op::Put(Put { key, return_previous: true, ..Put::default() }),
        Call::Delete => Op::Delete(Delete { key, return_previous: true }),
        Call::DeleteRange => Op::DeleteRange(DeleteRange { keys, return_previous: true }),
        Call::Watch => {
            let watch = Watch { from_revision: 2, ..Watch::of(Watched::Prefix(prefix)) };
            Op::Watch(WatchOp::Begin(watch.into()))
        }
        Call::Take => {
            let action = QueueAction::Take { ttl_ms: 3_600_000, retries: Retries::default() };
            QueueOp { queue, action }.into()
        }
        Call::QueueItems => {
            Op::QueueItems(QueueItems { queue, values: true, ..Default::default() })
        }
        Call::Queues => Op::Queues(Queues::Page { prefix: String::new(), after: None }),
        Call::Resolve => Op::Resolve { session, id: 1 },
        Call::LeaseKeys => Op::Lease(LeaseOp::Info(LEASE)),
        Call::Leases => Op::Lease(LeaseOp::List(0)),
        Call::Tokens => Op::Tokens,
        _ => panic!("{call:?} is not a native operation"),
    }
}

/// The write that gives a group its next value. A queue's item also loses its claim.
pub(super) fn overwrite(row: Row, group: usize, version: usize) -> Op {
    let (key, value) = row.values.group(group, version).remove(0);
    if !matches!(row.call, Call::Take | Call::QueueItems) {
        return Op::Put(Put { key, value, ..Put::default() });
    }
    let key = |part| QueueKey { queue: &group.to_string(), number: 1, part }.to_bytes();
    let success = vec![
        Op::Delete(Delete { key: key(QueuePart::Claim), return_previous: false }),
        Op::Put(Put { key: key(QueuePart::Item), value, ..Put::default() }),
    ];
    Op::Transaction(Transaction { success, ..Transaction::default() })
}

fn values_of(items: impl IntoIterator<Item = QueueItem>) -> Entries {
    items.into_iter().map(|item| (Bytes::new(), item.value.unwrap_or_default())).collect()
}

pub(super) fn pairs(entries: impl IntoIterator<Item = KeyValue>) -> Entries {
    entries.into_iter().map(|entry| (entry.key, entry.value)).collect()
}

/// All that a native result contains.
pub(super) fn entries_of(success: Success) -> Entries {
    match success {
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => pairs(entry),
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            pairs(previous.flatten())
        }
        Success::Range { entries, .. } => pairs(entries),
        Success::DeleteRange { previous, .. } => pairs(previous.into_iter().flatten()),
        Success::Transaction { results, .. } => results.into_iter().flat_map(entries_of).collect(),
        Success::Resolved(resolved) => match *resolved {
            Resolved::Executed(Ok(success)) => entries_of(success),
            _ => Entries::new(),
        },
        Success::Queue { item, .. } => values_of(item.map(|item| *item)),
        Success::QueueItems { items, .. } => values_of(items),
        Success::Queues { queues, .. } => named(queues.into_iter().map(|it| it.name)),
        Success::Lease(lease) => named(lease.keys.into_iter().flatten()),
        Success::Leases(leases) => named(leases.iter().map(|it| lease_name(it.lease))),
        Success::Tokens(all) => named(all.tokens.into_iter().flat_map(|it| it.grant.prefixes)),
        _ => Entries::new(),
    }
}

fn path(call: Call, key: &[u8], prefix: &str, Target { revision, store, .. }: Target) -> String {
    let key = String::from_utf8_lossy(key);
    match (call, revision) {
        (Call::Get, 0) => format!("/v1/kv/{key}"),
        (Call::Get, _) => format!("/v1/kv/{key}?revision={revision}"),
        (Call::Range, 0) => format!("/v1/kv?prefix={prefix}"),
        (Call::Range, _) => format!("/v1/kv?prefix={prefix}&revision={revision}"),
        (Call::Usage, _) => format!("/v1/usage?prefix={prefix}&limit=10000"),
        (Call::Changes, _) => format!("/v1/changes?prefix={prefix}&values=true&limit=10000"),
        (Call::Backup, _) => "/v1/backup".to_owned(),
        (Call::Log, _) => format!("/v1/log?store={store}&after=0"),
        _ => panic!("{call:?} has no path"),
    }
}

fn etcd_call<Response: Message + Default + DeserializeOwned + 'static>(
    [json_path, grpc_path]: [&'static str; 2],
    request: impl Message + Serialize + 'static,
    entries: fn(Response) -> Entries,
) -> EtcdCall {
    let json = serde_json::to_string(&request).unwrap();
    let start = Box::new(move |node: &Grpc, path: &str| node.try_start(path, &request));
    let decode = Box::new(move |encoded| match encoded {
        Encoded::Protobuf(bytes) => Response::decode(bytes).map(entries).map_err(Failed::wrong),
        Encoded::Json(value) => serde_json::from_value(value).map(entries).map_err(Failed::wrong),
    });
    EtcdCall { grpc_path, json_path, json, start, decode }
}

fn kvs(entries: impl IntoIterator<Item = etcd::KeyValue>) -> Entries {
    entries.into_iter().map(|entry| (entry.key, entry.value)).collect()
}

fn range_call(request: etcd::RangeRequest) -> EtcdCall {
    etcd_call(["/kv/range", grpc::RANGE], request, |it: etcd::RangeResponse| kvs(it.kvs))
}

fn txn_call(request: etcd::TxnRequest) -> EtcdCall {
    etcd_call(["/kv/txn", "/etcdserverpb.KV/Txn"], request, |it: etcd::TxnResponse| {
        kvs(it.responses.into_iter().filter_map(|it| it.response_range).flat_map(|it| it.kvs))
    })
}

fn on_keys(call: Call, key: Bytes, prefix: &str, Target { revision, .. }: Target) -> EtcdCall {
    let name = prefix.trim_end_matches('/');
    let (start, range_end) = (Bytes::from(prefix.to_owned()), Bytes::from(format!("{name}0")));
    let get = etcd::RangeRequest {
        key: key.clone(),
        revision: revision.cast_signed(),
        ..Default::default()
    };
    let range =
        etcd::RangeRequest { key: start.clone(), range_end: range_end.clone(), ..get.clone() };
    let read = |range| etcd::RequestOp { request_range: Some(range), ..Default::default() };
    let write = etcd::RequestOp { request_put: Some(entry(MARKER, 1)), ..Default::default() };
    let txn = |success| txn_call(etcd::TxnRequest { success, ..Default::default() });
    match call {
        Call::Get => range_call(get),
        Call::Range | Call::LongRange => range_call(range),
        Call::SortedRange => {
            let sort_order = etcd::SortOrder::Ascend as i32;
            let sort_target = etcd::SortTarget::Value as i32;
            range_call(etcd::RangeRequest { sort_order, sort_target, ..range })
        }
        Call::RangeStream => {
            let entries = |it: etcd::RangeStreamResponse| kvs(it.range_response.unwrap().kvs);
            etcd_call(["", "/etcdserverpb.KV/RangeStream"], range, entries)
        }
        Call::ReadTxn | Call::LongReadTxn => txn(vec![read(range)]),
        Call::WriteTxn | Call::LongWriteTxn => txn(vec![write, read(range)]),
        Call::FailedSwap => txn_call(etcd::TxnRequest {
            compare: vec![etcd::Compare { key, version: Some(0), ..Default::default() }],
            success: vec![write],
            failure: vec![read(get)],
        }),
        Call::Put => {
            let put = etcd::PutRequest { key, prev_kv: true, ..Default::default() };
            etcd_call(["/kv/put", grpc::PUT], put, |it: etcd::PutResponse| kvs(it.prev_kv))
        }
        Call::DeleteRange => {
            let delete = etcd::DeleteRangeRequest { key: start, range_end, prev_kv: true };
            let paths = ["/kv/deleterange", "/etcdserverpb.KV/DeleteRange"];
            etcd_call(paths, delete, |it: etcd::DeleteRangeResponse| kvs(it.prev_kvs))
        }
        Call::Watch => {
            let create = etcd::WatchCreateRequest {
                key: start,
                range_end,
                start_revision: 2,
                ..Default::default()
            };
            let watch = etcd::WatchRequest { create_request: Some(create), ..Default::default() };
            let events =
                |it: etcd::WatchResponse| kvs(it.events.into_iter().filter_map(|it| it.kv));
            etcd_call(["/watch", grpc::WATCH], watch, events)
        }
        Call::Leader | Call::Observe => {
            let paths = match call {
                Call::Leader => ["/election/leader", "/v3electionpb.Election/Leader"],
                _ => ["/election/observe", "/v3electionpb.Election/Observe"],
            };
            let election = etcd::LeaderRequest { name: name.to_owned().into() };
            etcd_call(paths, election, |it: etcd::LeaderResponse| kvs(it.kv))
        }
        _ => beside_keys(call),
    }
}

fn beside_keys(call: Call) -> EtcdCall {
    match call {
        Call::LeaseKeys => etcd_call(
            ["/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"],
            etcd::LeaseTimeToLiveRequest { id: LEASE.cast_signed(), keys: true },
            |it: etcd::LeaseTimeToLiveResponse| named(it.keys),
        ),
        Call::Leases => etcd_call(
            ["/lease/leases", "/etcdserverpb.Lease/LeaseLeases"],
            etcd::LeaseLeasesRequest {},
            |it: etcd::LeaseLeasesResponse| {
                named(it.leases.iter().map(|lease| lease_name(lease.id.cast_unsigned())))
            },
        ),
        Call::Role => etcd_call(
            ["/auth/role/get", "/etcdserverpb.Auth/RoleGet"],
            etcd::AuthRoleGetRequest { role: long_name(0) },
            |it: etcd::AuthRoleGetResponse| named(it.perm.into_iter().map(|it| it.key)),
        ),
        Call::Roles => etcd_call(
            ["/auth/role/list", "/etcdserverpb.Auth/RoleList"],
            etcd::AuthRoleListRequest {},
            |it: etcd::AuthRoleListResponse| without_tokens(it.roles),
        ),
        Call::User => etcd_call(
            ["/auth/user/get", "/etcdserverpb.Auth/UserGet"],
            etcd::AuthUserGetRequest { name: long_name(0) },
            |it: etcd::AuthUserGetResponse| named(it.roles),
        ),
        Call::Users => etcd_call(
            ["/auth/user/list", "/etcdserverpb.Auth/UserList"],
            etcd::AuthUserListRequest {},
            |it: etcd::AuthUserListResponse| without_tokens(it.users),
        ),
        Call::Backup => etcd_call(
            ["/maintenance/snapshot", "/etcdserverpb.Maintenance/Snapshot"],
            etcd::SnapshotRequest {},
            |it: etcd::SnapshotResponse| named([it.blob]),
        ),
        _ => panic!("{call:?} is not a call of etcd's"),
    }
}
