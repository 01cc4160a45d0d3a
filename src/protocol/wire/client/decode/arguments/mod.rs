//! Decodes and validates each operation's arguments, and fills in defaults.

use bytes::Bytes;

use super::{bad, scan};
use crate::types::NodeId;
use crate::wire::client::{
    Admin, Append, CompareAndSwap, Consistency, Delete, ErrorCode, Expect, Expiring, Failure, Get,
    Hello, Increment, LeaseOp, Limits, MAX_DEPTH, Op, Put, Relay, WatchOp, argument_names,
};
use crate::wire::scan::{Reader, Token};

mod access;
mod expiry;
mod lease;
mod queue;
mod wait;
mod watch;

/// How many characters of a client's invalid text an error message quotes.
const ECHOED_CHARS: usize = 40;
/// This node's version, for messages about unknown operations and arguments.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// An argument's encoded bytes, if present. For an optional argument, nil is the same as absent.
pub(super) type Raw<'a> = Option<&'a [u8]>;

/// A map of arguments whose head has been read.
pub(super) struct Arguments<'a, 'r> {
    /// The operation's name, for messages.
    pub(super) op: &'static str,
    /// How many arguments follow.
    pub(super) pairs: usize,
    /// The reader, positioned at the first argument.
    pub(super) reader: &'r mut Reader<'a>,
    /// The whole message. Decoded keys and values are slices of it.
    pub(super) frame: &'r Bytes,
    /// The size limits to enforce.
    pub(super) limits: &'r Limits,
}

impl<'a> Arguments<'a, '_> {
    /// Decodes the arguments and returns the operation.
    pub(super) fn decode(mut self) -> Result<Op, Failure> {
        match self.op {
            "hello" => self.hello(),
            "put" => self.put(),
            "append" => self.append(),
            "get" => self.get(),
            "delete" => self.delete(),
            "compare_and_swap" => self.compare_and_swap(),
            "increment" => self.increment(),
            "range" => self.range(),
            "delete_range" => self.delete_range(),
            "transaction" => self.transaction(),
            "touch" => self.touch(),
            "queue_put" => self.queue_put(),
            "queue_take" => self.queue_take(),
            "queue_acknowledge" => self.queue_acknowledge(),
            "queue_give_back" => self.queue_give_back(),
            "queue_retry" => self.queue_retry(),
            "queue_remove" => self.queue_remove(),
            "ttl" => self.ttl(),
            "queues" => self.queues(),
            "queue_items" => self.queue_items(),
            "lease_grant" => self.lease_grant(),
            "lease_keep_alive" => self.lease(LeaseOp::KeepAlive),
            "lease_revoke" => self.lease(LeaseOp::Revoke),
            "lease_end_when_empty" => self.lease(LeaseOp::EndWhenEmpty),
            "lease_info" => self.lease(LeaseOp::Info),
            "leases" => self.leases(),
            "resolve" => self.resolve(),
            "compact" => self.compact(),
            "ping" => self.nothing(Op::Ping),
            "bye" => self.nothing(Op::Bye),
            "status" => self.nothing(Op::Status),
            "members" => self.nothing(Op::Members),
            "add_member" => self.add_member(),
            "promote_member" => self.forced(|id, force| Admin::PromoteMember { id, force }),
            "remove_member" => self.forced(|id, force| Admin::RemoveMember { id, force }),
            "move_member" => self.move_member(),
            "transfer_leadership" => {
                let [to] = self.pick(["to"])?;
                let to = NodeId(uint(self.op, "to", to)?);
                Ok(Op::Admin(Admin::TransferLeadership { to }))
            }
            "snapshot" => self.nothing(Op::Admin(Admin::Snapshot)),
            "tokens" => self.nothing(Op::Tokens),
            "token_create" => self.token_create(),
            "token_revoke" => self.token_revoke(),
            "token_grant" => self.token_grant(),
            "token_rotate" => self.token_rotate(),
            "access" => self.access(),
            "watch" => self.watch(),
            "wait" => self.wait(),
            "unwatch" => {
                let [watch] = self.pick(["watch"])?;
                let watch = uint(self.op, "watch", Some(self.present("watch", watch)?))?;
                Ok(Op::Watch(WatchOp::End(watch)))
            }
            other => Err(unknown_operation(other.as_bytes())),
        }
    }

    fn nothing(&mut self, op: Op) -> Result<Op, Failure> {
        let [] = self.reader.pick(self.pairs, [], MAX_DEPTH).map_err(scan)?;
        Ok(op)
    }

    fn add_member(&mut self) -> Result<Op, Failure> {
        let [id, peer, client, standby] = self.pick(["id", "peer", "client", "standby"])?;
        let id = self.member(id)?;
        let peer = self.address("peer", peer)?;
        let client = self.address("client", client)?;
        let standby = self.flag("standby", standby)?;
        Ok(Op::Admin(Admin::AddMember { id, peer, client, standby }))
    }

    fn move_member(&mut self) -> Result<Op, Failure> {
        let [id, peer, client] = self.pick(["id", "peer", "client"])?;
        let id = self.member(id)?;
        let address = |name, raw| given(raw).map(|_| self.address(name, raw)).transpose();
        let peer = address("peer", peer)?;
        let client = address("client", client)?;
        Ok(Op::Admin(Admin::MoveMember { id, peer, client }))
    }

    fn forced(&mut self, make: impl FnOnce(NodeId, bool) -> Admin) -> Result<Op, Failure> {
        let [id, force] = self.pick(["id", "force"])?;
        Ok(Op::Admin(make(self.member(id)?, self.flag("force", force)?)))
    }

    fn member(&self, raw: Raw<'a>) -> Result<NodeId, Failure> {
        match uint(self.op, "id", raw)? {
            id @ 1..=65_535 => Ok(NodeId(id)),
            id => Err(bad(format!("{}: `id` is {id}, and must be from 1 to 65535", self.op))),
        }
    }

    fn address(&self, name: &str, raw: Raw<'a>) -> Result<String, Failure> {
        let text = self.text(name, raw)?.unwrap_or_default();
        let host_port = text.rsplit_once(':');
        let fine = text.len() <= 255
            && host_port
                .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
        if fine {
            return Ok(text);
        }
        Err(bad(format!(
            "{}: `{name}` is \"{}\", and must be host:port",
            self.op,
            echo(text.as_bytes())
        )))
    }

    fn hello(&mut self) -> Result<Op, Failure> {
        let names = ["session", "token", "client", "relay", "unreachable", "signs"];
        let [session, token, client, relay, unreachable, signs] =
            self.reader.pick(self.pairs, names, MAX_DEPTH).map_err(scan)?;
        let session = match given(session) {
            None => None,
            Some(_) => Some(uint(self.op, "session", session)?),
        };
        let token = self.text("token", token)?;
        let client = self.text("client", client)?;
        let signs = self.flag("signs", signs)?;
        let relay = self.relay(relay, unreachable)?.or(signs.then_some(Relay::Never));
        Ok(Op::Hello(Hello { session, token, client, relay }))
    }

    fn relay(&self, relay: Raw<'a>, unreachable: Raw<'a>) -> Result<Option<Relay>, Failure> {
        let unreachable = uint(self.op, "unreachable", unreachable)?;
        match (self.text("relay", relay)?.as_deref(), unreachable) {
            (None, 0) => Ok(None),
            (None, _) => Err(bad("hello: `unreachable` needs `relay`".to_owned())),
            (Some("near"), 0) => Ok(Some(Relay::Near)),
            (Some("near"), id) => Ok(Some(Relay::Unreachable(NodeId(id)))),
            (Some("always"), _) => Ok(Some(Relay::Always)),
            (Some(other), _) => Err(bad(format!(
                "hello: `relay` is \"{}\", and must be \"near\" or \"always\"",
                echo(other.as_bytes())
            ))),
        }
    }

    fn put(&mut self) -> Result<Op, Failure> {
        let [key, value, lease, previous, ttl_ms] = self.pick(argument_names::PUT)?;
        let key = self.key(key)?;
        let value = self.value("value", value)?;
        let lease = uint(self.op, "lease", lease)?;
        let return_previous = self.flag("return_previous", previous)?;
        let put = Put { key, value, lease, return_previous };
        match self.ttl_ms(ttl_ms)? {
            None => Ok(Op::Put(put)),
            Some(ttl_ms) => self.expiring(Expiring::Put(put), ttl_ms),
        }
    }

    fn append(&mut self) -> Result<Op, Failure> {
        let [key, value] = self.pick(argument_names::APPEND)?;
        Ok(Op::Append(Append { key: self.key(key)?, value: self.value("value", value)? }))
    }

    fn get(&mut self) -> Result<Op, Failure> {
        let [key, consistency, revision, min_revision, max_age_ms] =
            self.pick(argument_names::GET)?;
        let key = self.key(key)?;
        let revision = uint(self.op, "revision", revision)?;
        let (consistency, min_revision, max_age_ms) =
            self.freshness(consistency, min_revision, max_age_ms)?;
        Ok(Op::Get(Get { key, consistency, revision, min_revision, max_age_ms }))
    }

    /// How fresh a read must be: its consistency, and how old the answer may be.
    pub(super) fn freshness(
        &self,
        consistency: Raw<'a>,
        min_revision: Raw<'a>,
        max_age_ms: Raw<'a>,
    ) -> Result<(Consistency, u64, Option<u64>), Failure> {
        let op = self.op;
        let consistency = self.consistency(consistency)?;
        let min_revision = uint(op, "min_revision", min_revision)?;
        let max_age_ms = match given(max_age_ms) {
            None => None,
            Some(_) => Some(uint(op, "max_age_ms", max_age_ms)?),
        };
        if consistency != Consistency::Stale {
            for (name, set) in
                [("min_revision", min_revision != 0), ("max_age_ms", max_age_ms.is_some())]
            {
                if set {
                    return Err(bad(format!("{op}: `{name}` needs `consistency` \"stale\"")));
                }
            }
        }
        Ok((consistency, min_revision, max_age_ms))
    }

    fn delete(&mut self) -> Result<Op, Failure> {
        let [key, previous] = self.pick(argument_names::DELETE)?;
        let return_previous = self.flag("return_previous", previous)?;
        Ok(Op::Delete(Delete { key: self.key(key)?, return_previous }))
    }

    /// `expect` and `value` are both required, because nil has a meaning for each of them.
    fn compare_and_swap(&mut self) -> Result<Op, Failure> {
        let [key, expect, value, ttl_ms] = self.pick(argument_names::COMPARE_AND_SWAP)?;
        let key = self.key(key)?;
        let expect = self.expect(self.present("expect", expect)?)?;
        let raw = self.present("value", value)?;
        let value =
            if given(Some(raw)).is_none() { None } else { Some(self.value("value", Some(raw))?) };
        let swap = CompareAndSwap { key, expect, value };
        match self.ttl_ms(ttl_ms)? {
            None => Ok(Op::CompareAndSwap(swap)),
            Some(ttl_ms) => self.expiring(Expiring::CompareAndSwap(swap), ttl_ms),
        }
    }

    fn expect(&self, raw: &'a [u8]) -> Result<Expect, Failure> {
        let mut reader = Reader::new(raw);
        let token = reader.token().map_err(scan)?;
        if token == Token::Nil {
            return Ok(Expect::Absent);
        }
        let wrong = |found: &str| {
            bad(format!(
                "compare_and_swap: `expect` must be nil, {{value}} or {{mod_revision}}, not {found}"
            ))
        };
        let Token::Map(pairs) = token else {
            return Err(wrong(token.kind()));
        };
        let [value, revision] =
            known("compare_and_swap: `expect`", &mut reader, pairs, ["value", "mod_revision"])?;
        match (given(value).is_some(), given(revision).is_some()) {
            (true, false) => Ok(Expect::Value(self.value("expect.value", value)?)),
            (false, true) => {
                Ok(Expect::ModRevision(uint(self.op, "expect.mod_revision", revision)?))
            }
            (true, true) => Err(wrong("both")),
            (false, false) => Err(wrong("a map with neither")),
        }
    }

    fn increment(&mut self) -> Result<Op, Failure> {
        let [key, by, ttl_ms] = self.pick(argument_names::INCREMENT)?;
        let key = self.key(key)?;
        let by = int(self.op, "by", by)?.unwrap_or(1);
        let increment = Increment { key, by };
        match self.ttl_ms(ttl_ms)? {
            None => Ok(Op::Increment(increment)),
            Some(ttl_ms) => self.expiring(Expiring::Increment(increment), ttl_ms),
        }
    }

    pub(super) fn pick<const N: usize>(
        &mut self,
        names: [&str; N],
    ) -> Result<[Raw<'a>; N], Failure> {
        known(self.op, self.reader, self.pairs, names)
    }

    pub(super) fn present(&self, name: &str, raw: Raw<'a>) -> Result<&'a [u8], Failure> {
        raw.ok_or_else(|| bad(format!("{}: `{name}` is missing", self.op)))
    }

    pub(super) fn bytes(&self, name: &str, raw: Raw<'a>) -> Result<Bytes, Failure> {
        let token = Reader::new(self.present(name, raw)?).token().map_err(scan)?;
        let bytes = token
            .bytes()
            .ok_or_else(|| mistyped(self.op, name, "bytes (bin or str)", token.kind()))?;
        Ok(self.frame.slice_ref(bytes))
    }

    pub(super) fn key(&self, raw: Raw<'a>) -> Result<Bytes, Failure> {
        let key = self.bytes("key", raw)?;
        if key.is_empty() {
            return Err(bad(format!("{}: key is empty, the shortest is 1 byte", self.op)));
        }
        self.bounded("key", key, self.limits.key_bytes)
    }

    pub(super) fn value(&self, name: &str, raw: Raw<'a>) -> Result<Bytes, Failure> {
        let value = self.bytes(name, raw)?;
        self.bounded(name, value, self.limits.value_bytes)
    }

    pub(super) fn bounded(&self, name: &str, bytes: Bytes, limit: u64) -> Result<Bytes, Failure> {
        if bytes.len() as u64 <= limit {
            return Ok(bytes);
        }
        let message = format!("{}: {name} is {} bytes, the limit is {limit}", self.op, bytes.len());
        Err(Failure::new(ErrorCode::TooLarge, message))
    }

    /// An unsigned integer for which 0 is not the same as absent.
    fn optional(&self, name: &str, raw: Raw<'a>) -> Result<Option<u64>, Failure> {
        given(raw).map(|_| uint(self.op, name, raw)).transpose()
    }

    pub(super) fn flag(&self, name: &str, raw: Raw<'a>) -> Result<bool, Failure> {
        match given(raw) {
            None => Ok(false),
            Some(Token::Bool(truth)) => Ok(truth),
            Some(token) => Err(mistyped(self.op, name, "a boolean", token.kind())),
        }
    }

    pub(super) fn text(&self, name: &str, raw: Raw<'a>) -> Result<Option<String>, Failure> {
        given(raw)
            .map(|token| {
                let wrong = || mistyped(self.op, name, "a string of UTF-8", token.kind());
                token.text().map(str::to_owned).ok_or_else(wrong)
            })
            .transpose()
    }

    fn consistency(&self, raw: Raw<'a>) -> Result<Consistency, Failure> {
        let Some(text) = self.text("consistency", raw)? else {
            return Ok(Consistency::default());
        };
        Consistency::parse(&text).ok_or_else(|| {
            bad(format!(
                "{}: `consistency` must be \"linearizable\", \"lease\" or \"stale\", not \"{}\"",
                self.op,
                echo(text.as_bytes())
            ))
        })
    }
}

/// Picks the arguments with these names, and refuses any other argument that is not nil. Such an
/// argument is misspelt or from a newer version, and ignoring it might do more than the client
/// intended. Only `hello` and operations without arguments ignore unknown ones, which is harmless.
pub(super) fn known<'a, const N: usize>(
    whose: &str,
    reader: &mut Reader<'a>,
    pairs: usize,
    names: [&str; N],
) -> Result<[Raw<'a>; N], Failure> {
    let (found, other) = reader.pick_with_unexpected(pairs, names, MAX_DEPTH).map_err(scan)?;
    let Some(other) = other else { return Ok(found) };
    let message = format!(
        "{whose}: `{}` is not in this version ({VERSION}); the known names are {}",
        echo(other),
        names.map(|name| format!("`{name}`")).join(", ")
    );
    Err(Failure::new(ErrorCode::Unsupported, message))
}

/// An argument's first token, or `None` if the argument is absent or nil.
pub(super) fn given(raw: Raw<'_>) -> Option<Token<'_>> {
    raw.and_then(|bytes| Reader::new(bytes).token().ok()).filter(|token| *token != Token::Nil)
}

/// Decodes an unsigned integer. An absent or nil argument gives 0.
pub(super) fn uint(op: &str, name: &str, raw: Raw<'_>) -> Result<u64, Failure> {
    match given(raw) {
        None => Ok(0),
        Some(Token::Uint(number)) => Ok(number),
        Some(token) => Err(mistyped(op, name, "an unsigned integer", token.kind())),
    }
}

pub(super) fn int(op: &str, name: &str, raw: Raw<'_>) -> Result<Option<i64>, Failure> {
    let Some(token) = given(raw) else { return Ok(None) };
    let wrong = || mistyped(op, name, "a signed integer of 64 bits", token.kind());
    token.int().map(Some).ok_or_else(wrong)
}

pub(super) fn mistyped(op: &str, name: &str, wanted: &str, found: &str) -> Failure {
    bad(format!("{op}: `{name}` must be {wanted}, not {found}"))
}

pub(super) fn unknown_operation(name: &[u8]) -> Failure {
    let message = format!(
        "operation `{}` is not in this version ({VERSION}); it has {}",
        echo(name),
        Op::NAMES.join(", ")
    );
    Failure::new(ErrorCode::Unsupported, message)
}

pub(super) fn echo(name: &[u8]) -> String {
    let head = name.get(..ECHOED_CHARS * 4).unwrap_or(name);
    let text: String = String::from_utf8_lossy(head).chars().take(ECHOED_CHARS).collect();
    if text.len() < name.len() { format!("{text}...") } else { text }
}
