//! Decodes the replies that a client receives from a node.
//!
//! A reply is first split into its id and its undecoded `ok` map. That map's fields depend on the
//! operation, so the client looks up the request and then calls [`decode_success`].

use bytes::Bytes;

use super::decode::Malformed;
use super::{
    Admin, ErrorCode, Event, EventKind, Events, Failure, Grant, KeyValue, Leader, Lease, LeaseOp,
    Limits, MAX_DEPTH, MemberInfo, Mode, Op, Role, Status, Success, Tokens, WaitState, WatchOp,
    Welcome,
};
use crate::types::{NodeId, StoreId};
use crate::wire::deserialize;
use crate::wire::scan::{Reader, Token, value_len};

mod cluster_info;
mod multi_key;
mod queue;
mod resolve;

pub use cluster_info::Introduction;

/// A reply whose `ok` or `event` map is not decoded yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawReply {
    /// The request's id.
    pub id: u64,
    /// The encoded `ok` or `event` map, or the failure.
    pub result: Result<Bytes, Failure>,
    /// Whether this is a watch's event or a wait's notice, which has its id and completes no request.
    pub event: bool,
}

/// The replies of one websocket message, in order; ends after a [`Malformed`].
#[derive(Clone, Debug)]
pub struct Replies {
    frame: Bytes,
    at: usize,
}

impl Replies {
    /// The replies in `frame`. Their raw maps are slices of it.
    #[must_use]
    pub fn new(frame: &Bytes) -> Self {
        Self { frame: frame.clone(), at: 0 }
    }

    fn decode(&mut self) -> Result<RawReply, Malformed> {
        let mut reader = Reader::new(self.frame.get(self.at..).unwrap_or_default());
        self.at += value_len(reader.rest(), MAX_DEPTH)?;
        let wrong = |what: &str| Malformed::new(format!("a reply {what}"));
        let Token::Array(2..) = reader.token()? else {
            return Err(wrong("must be an array [id, result]"));
        };
        let id = reader.token()?.uint().ok_or_else(|| wrong("must have an unsigned id"))?;
        let Token::Map(pairs) = reader.token()? else {
            return Err(wrong("must have a map as its result"));
        };
        let (result, event) = match reader.pick(pairs, ["ok", "error", "event"], MAX_DEPTH)? {
            [_, Some(error), _] => (Err(failure(error).map_err(|what| wrong(&what))?), false),
            [Some(ok), None, _] => (Ok(self.frame.slice_ref(ok)), false),
            [None, None, Some(event)] => (Ok(self.frame.slice_ref(event)), true),
            [None, None, None] => return Err(wrong("must have `ok`, `error` or `event`")),
        };
        Ok(RawReply { id, result, event })
    }
}

impl Iterator for Replies {
    type Item = Result<RawReply, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.at >= self.frame.len() {
            return None;
        }
        let item = self.decode();
        if item.is_err() {
            self.at = self.frame.len();
        }
        Some(item)
    }
}

/// Decodes the `ok` map of a reply to `op`. Unknown keys are ignored.
///
/// # Errors
/// If a field is missing or has the wrong type.
pub fn decode_success(op: &Op, ok: &[u8]) -> Result<Success, String> {
    let whole = value_len(ok, MAX_DEPTH).map_err(|error| error.to_string())?;
    let ok = Map(ok.get(..whole).unwrap_or_default());
    match op {
        Op::Hello(_) => welcome(ok).map(Success::Hello),
        Op::Ping | Op::Bye => ok.pick([]).map(|[]| Success::Empty),
        Op::Put(_) => {
            let [revision, index, previous] = ok.pick(["revision", "index", "previous"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            Ok(Success::Put { revision, index, previous: previous_entry(previous)? })
        }
        Op::Append(_) => {
            let [revision, index, length] = ok.pick(["revision", "index", "length"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            Ok(Success::Append { revision, index, length: uint(length)? })
        }
        Op::Get(_) => {
            let [revision, index, value] = ok.pick(["revision", "index", "entry"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            Ok(Success::Get { revision, index, entry: entry(value)? })
        }
        Op::Delete(_) => {
            let [revision, index, deleted, previous] =
                ok.pick(["revision", "index", "deleted", "previous"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            let deleted = uint(deleted)?;
            let previous = previous_entry(previous)?;
            Ok(Success::Delete { revision, index, deleted, previous })
        }
        Op::CompareAndSwap(_) => {
            let [revision, index, swapped, value] =
                ok.pick(["revision", "index", "swapped", "entry"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            let Token::Bool(swapped) = swapped.token()? else {
                return Err(swapped.must_be("a boolean"));
            };
            Ok(Success::CompareAndSwap { revision, index, swapped, entry: entry(value)? })
        }
        Op::Increment(_) => {
            let [revision, index, number] = ok.pick(["revision", "index", "number"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            let number = number.token()?.int().ok_or_else(|| number.must_be("an integer"))?;
            Ok(Success::Increment { revision, index, number })
        }
        Op::Range(_) => multi_key::range(ok),
        Op::DeleteRange(_) => multi_key::delete_range(ok),
        Op::Transaction(transaction) => multi_key::transaction(transaction, ok),
        Op::Lease(LeaseOp::Revoke(_)) => {
            let [revision, index, deleted] = ok.pick(["revision", "index", "deleted"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            let deleted = uint(deleted)?;
            Ok(Success::Delete { revision, index, deleted, previous: None })
        }
        Op::Lease(LeaseOp::List(_)) => leases(ok),
        Op::Lease(_) | Op::Ttl { .. } => lease(ok).map(Success::Lease),
        Op::Expiring { write, .. } => decode_success(&write.plain(), ok.0),
        Op::Queue(_) => queue::written(ok),
        Op::Queues(_) => queue::queues(ok),
        Op::QueueItems(_) => queue::items(ok),
        Op::Resolve { .. } => resolve::resolved(ok),
        Op::Compact { .. } => {
            let [revision, index, oldest] = ok.pick(["revision", "index", "oldest"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            Ok(Success::Compact { revision, index, oldest: uint(oldest)? })
        }
        Op::Tokens => tokens(ok),
        Op::Access(_) | Op::Touch { .. } => {
            let [revision, index] = ok.pick(["revision", "index"])?;
            let revision = uint(revision)?;
            let index = uint(index)?;
            Ok(Success::Put { revision, index, previous: None })
        }
        Op::Status => {
            let status: Status =
                deserialize::from_slice(ok.0).map_err(|error| format!("status: {error}"))?;
            Ok(Success::Status(Box::new(status)))
        }
        Op::Admin(Admin::TransferLeadership { .. } | Admin::Snapshot) => {
            ok.pick([]).map(|[]| Success::Empty)
        }
        Op::Members | Op::Admin(_) => {
            let [members] = ok.pick(["members"])?;
            let rows: Vec<MemberInfo> = deserialize::from_slice(members.present()?)
                .map_err(|error| format!("members: {error}"))?;
            Ok(Success::Members(rows))
        }
        Op::Watch(WatchOp::Wait(_)) => decode_notice(ok.0).map(Success::Wait),
        Op::Watch(WatchOp::End(_)) => ok.pick([]).map(|[]| Success::Empty),
        Op::Watch(WatchOp::Begin(_)) => {
            let [watch, revision] = ok.pick(["watch", "revision"])?;
            Ok(Success::Watch { watch: uint(watch)?, revision: uint(revision)? })
        }
    }
}

/// Reads the store id from a reply to `hello` or `watch`, or from a progress report. Returns
/// [`StoreId::UNKNOWN`] if it is absent.
#[must_use]
pub fn store_of_reply(ok: &[u8]) -> StoreId {
    StoreId(Map(ok).pick(["store"]).and_then(|[store]| uint_or(store, 0)).unwrap_or(0))
}

/// Whether an `event` map is a progress report for all watches of its connection.
#[must_use]
pub fn is_shared_report(event: &[u8]) -> bool {
    Map(event).pick(["all"]).and_then(|[all]| truth(all)).unwrap_or(false)
}

/// Decodes an `event` map. Unknown keys are ignored.
///
/// # Errors
/// If a field is missing or has the wrong type.
pub fn decode_event(event: &[u8]) -> Result<Events, String> {
    let whole = value_len(event, MAX_DEPTH).map_err(|error| error.to_string())?;
    let [revision, events] =
        Map(event.get(..whole).unwrap_or_default()).pick(["revision", "events"])?;
    let mut reader = Reader::new(events.present()?);
    let Token::Array(count) = reader.token().map_err(|error| error.to_string())? else {
        return Err(events.must_be("an array"));
    };
    let one = |_| {
        let raw = reader.raw(MAX_DEPTH).map_err(|error| error.to_string())?;
        let [kind, received, previous] = Map(raw).pick(["kind", "entry", "previous"])?;
        let name = text(kind)?;
        let kind = EventKind::parse(&name).ok_or_else(|| kind.must_be("a known kind"))?;
        let entry = entry(received)?.ok_or_else(|| received.must_be("an entry"))?;
        Ok(Event { kind, entry, previous: previous_entry(previous)? })
    };
    let events = (0..count).map(one).collect::<Result<_, String>>()?;
    Ok(Events { revision: uint(revision)?, events })
}

/// Decodes the `event` map of a wait's notice.
///
/// # Errors
/// If it has no known state.
pub fn decode_notice(event: &[u8]) -> Result<WaitState, String> {
    let [state] = Map(event).pick(["state"])?;
    let name = text(state)?;
    let known = WaitState::ALL.into_iter().find(|known| known.as_str() == name);
    known.ok_or_else(|| state.must_be("a known state"))
}

/// The bytes of a value that should be a map.
#[derive(Clone, Copy)]
struct Map<'a>(&'a [u8]);

impl<'a> Map<'a> {
    fn pick<const N: usize>(self, names: [&'static str; N]) -> Result<[Field<'a>; N], String> {
        let mut reader = Reader::new(self.0);
        let token = reader.token().map_err(|error| error.to_string())?;
        let Token::Map(pairs) = token else {
            return Err(format!("a map was expected, not {}", token.kind()));
        };
        let found = reader.pick(pairs, names, MAX_DEPTH).map_err(|error| error.to_string())?;
        let mut fields = names.map(|name| Field { name, raw: None });
        for (field, raw) in fields.iter_mut().zip(found) {
            field.raw = raw;
        }
        Ok(fields)
    }
}

/// A field of a map, which may be absent.
#[derive(Clone, Copy)]
struct Field<'a> {
    name: &'static str,
    raw: Option<&'a [u8]>,
}

impl<'a> Field<'a> {
    fn present(self) -> Result<&'a [u8], String> {
        self.raw.ok_or_else(|| format!("`{}` is missing", self.name))
    }

    fn token(self) -> Result<Token<'a>, String> {
        Reader::new(self.present()?).token().map_err(|error| error.to_string())
    }

    fn is_nil(self) -> bool {
        self.token().is_ok_and(|token| token == Token::Nil)
    }

    fn must_be(self, wanted: &str) -> String {
        let found = self.token().map_or("nothing", |token| token.kind());
        format!("`{}` must be {wanted}, not {found}", self.name)
    }
}

fn uint(field: Field<'_>) -> Result<u64, String> {
    field.token()?.uint().ok_or_else(|| field.must_be("an unsigned integer"))
}

fn uint_or(field: Field<'_>, default: u64) -> Result<u64, String> {
    if field.raw.is_none() || field.is_nil() { Ok(default) } else { uint(field) }
}

fn text(field: Field<'_>) -> Result<String, String> {
    field.token()?.text().map(str::to_owned).ok_or_else(|| field.must_be("a string"))
}

fn bytes(field: Field<'_>) -> Result<Bytes, String> {
    let bytes = field.token()?.bytes().ok_or_else(|| field.must_be("bytes"))?;
    Ok(Bytes::copy_from_slice(bytes))
}

fn previous_entry(field: Field<'_>) -> Result<Option<Option<KeyValue>>, String> {
    if field.raw.is_none() { Ok(None) } else { entry(field).map(Some) }
}

fn entry(field: Field<'_>) -> Result<Option<KeyValue>, String> {
    if field.is_nil() {
        return Ok(None);
    }
    key_value(Map(field.present()?)).map(Some)
}

fn key_value(entry: Map<'_>) -> Result<KeyValue, String> {
    let names = ["key", "value", "create_revision", "mod_revision", "version", "lease"];
    let [key, value, create_revision, mod_revision, version, lease] = entry.pick(names)?;
    Ok(KeyValue {
        key: bytes(key)?,
        value: bytes(value)?,
        create_revision: uint(create_revision)?,
        mod_revision: uint(mod_revision)?,
        version: uint(version)?,
        lease: uint_or(lease, 0)?,
    })
}

fn welcome(ok: Map<'_>) -> Result<Welcome, String> {
    let names = ["session", "node", "leader", "cluster", "version", "limits"];
    let [session, node, leader, cluster, version, limits] = ok.pick(names)?;
    let [store, next_id] = ok.pick(["store", "next_id"])?;
    Ok(Welcome {
        session: uint(session)?,
        node: NodeId(uint(node)?),
        leader: leader_of(leader)?,
        cluster: text(cluster)?,
        version: text(version)?,
        limits: limits_of(limits)?,
        store: uint_or(store, 0)?,
        next_id: uint_or(next_id, 0)?,
    })
}

/// Decodes a node's limits, using the default for any that it does not report.
fn limits_of(field: Field<'_>) -> Result<Limits, String> {
    let default = Limits::default();
    if field.raw.is_none() || field.is_nil() {
        return Ok(default);
    }
    let names =
        ["key_bytes", "value_bytes", "request_bytes", "window", "session_ttl_ms", "txn_ops"];
    let [key, value, request, window, ttl, ops] = Map(field.present()?).pick(names)?;
    Ok(Limits {
        key_bytes: uint_or(key, default.key_bytes)?,
        value_bytes: uint_or(value, default.value_bytes)?,
        request_bytes: uint_or(request, default.request_bytes)?,
        window: uint_or(window, default.window)?,
        session_ttl_ms: uint_or(ttl, default.session_ttl_ms)?,
        txn_ops: uint_or(ops, default.txn_ops)?,
    })
}

fn leader_of(field: Field<'_>) -> Result<Option<Leader>, String> {
    if field.raw.is_none() || field.is_nil() {
        return Ok(None);
    }
    let [id, address] = Map(field.present()?).pick(["id", "address"])?;
    Ok(Some(Leader { id: NodeId(uint(id)?), address: text(address)? }))
}

/// Decodes a failure. An unknown code becomes `internal`, which leaves the outcome open.
fn failure(raw: &[u8]) -> Result<Failure, String> {
    let [code, message, leader, revision] =
        Map(raw).pick(["code", "message", "leader", "revision"])?;
    let name = text(code)?;
    let received = if message.raw.is_none() { String::new() } else { text(message)? };
    let (code, message) = match ErrorCode::parse(&name) {
        Some(code) => (code, received),
        None => (ErrorCode::Internal, format!("{name}: {received}")),
    };
    let revision =
        if revision.raw.is_none() || revision.is_nil() { None } else { Some(uint(revision)?) };
    Ok(Failure { code, message, leader: leader_of(leader)?, revision })
}

fn lease(ok: Map<'_>) -> Result<Lease, String> {
    let [lease, ttl_ms, left_ms, keys] = ok.pick(["lease", "ttl_ms", "left_ms", "keys"])?;
    let left_ms = left_ms.raw.is_some().then(|| uint(left_ms)).transpose()?;
    let keys = byte_strings(keys)?;
    Ok(Lease { lease: uint(lease)?, ttl_ms: uint(ttl_ms)?, left_ms, keys })
}

fn leases(ok: Map<'_>) -> Result<Success, String> {
    let [leases] = ok.pick(["leases"])?;
    let found = elements(leases)?.into_iter().map(|raw| lease(Map(raw)));
    found.collect::<Result<_, _>>().map(Success::Leases)
}

fn tokens(ok: Map<'_>) -> Result<Success, String> {
    let [mode, tokens] = ok.pick(["mode", "tokens"])?;
    let received = Mode::parse(&text(mode)?).ok_or_else(|| mode.must_be("a known mode"))?;
    let tokens = elements(tokens)?.into_iter().map(|raw| token(Map(raw)));
    let tokens = tokens.collect::<Result<_, _>>()?;
    Ok(Success::Tokens(Tokens { mode: received, tokens }))
}

fn token(received: Map<'_>) -> Result<super::Token, String> {
    let [name, role, prefixes, ends_at] = received.pick(["name", "role", "prefixes", "ends_at"])?;
    let prefixes = byte_strings(prefixes)?.unwrap_or_default();
    let role = Role::parse(&text(role)?).ok_or_else(|| role.must_be("a known role"))?;
    let grant = Grant { role, prefixes };
    Ok(super::Token { name: text(name)?, grant, ends_at: uint_or(ends_at, 0)? })
}

/// An array of byte strings, if the field is there.
fn byte_strings(field: Field<'_>) -> Result<Option<Vec<Bytes>>, String> {
    let string = |raw: &[u8]| {
        let token = Reader::new(raw).token().map_err(|error| error.to_string())?;
        let bytes = token.bytes().ok_or_else(|| format!("`{}` must have bytes", field.name))?;
        Ok(Bytes::copy_from_slice(bytes))
    };
    field.raw.map(|_| elements(field)?.into_iter().map(string).collect()).transpose()
}

/// The bytes of each element of an array.
fn elements(field: Field<'_>) -> Result<Vec<&[u8]>, String> {
    let mut reader = Reader::new(field.present()?);
    let Ok(Token::Array(count)) = reader.token() else { return Err(field.must_be("an array")) };
    let element = |_| reader.raw(MAX_DEPTH).map_err(|error| error.to_string());
    (0..count).map(element).collect()
}

fn truth(field: Field<'_>) -> Result<bool, String> {
    let Token::Bool(truth) = field.token()? else { return Err(field.must_be("a boolean")) };
    Ok(truth)
}
