//! Checks docs/reference/protocol.md. Each frame in it is decoded, compared with the line above it, and
//! encoded back to the same bytes. The page must also cover the whole protocol.

use std::collections::BTreeMap;
use std::fmt::Write;

use bytes::{Bytes, BytesMut};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    Append, Compare, CompareAndSwap, Consistency, Decoded, Delete, DeleteRange, ErrorCode, Event,
    EventKind, Events, Expect, Failure, Get, Hello, Increment, KeyRange, KeyValue, Leader, Limits,
    Op, Put, Range, Relation, Replies, Request, Requests, Status, Success, Target, Transaction,
    Watch, WatchOp, Watched, Welcome, decode_event, decode_success, encode_event, encode_reply,
    encode_request, encode_result,
};

const PAGE: &str = include_str!("../../docs/reference/protocol.md");

/// The words of a line such as `put id=1 key=a value=1`. `message=` takes the rest of the line.
/// Further fields may follow on the next line, after `#` and three spaces.
struct Line<'a> {
    words: Vec<&'a str>,
    fields: BTreeMap<&'a str, &'a str>,
}

impl<'a> Line<'a> {
    fn parse(line: &'a str) -> Self {
        let (head, message) =
            line.split_once(" message=").map_or((line, None), |(head, rest)| (head, Some(rest)));
        let mut parsed = Self { words: Vec::new(), fields: BTreeMap::new() };
        for word in head.split_whitespace() {
            match word.split_once('=') {
                Some((name, value)) => drop(parsed.fields.insert(name, value)),
                None => parsed.words.push(word),
            }
        }
        parsed.fields.extend(message.map(|message| ("message", message)));
        parsed
    }

    fn get(&self, name: &str) -> Option<&'a str> {
        self.fields.get(name).copied()
    }

    fn number(&self, name: &str) -> u64 {
        self.get(name).map_or(0, |text| text.parse().expect("a number"))
    }

    fn bytes(&self, name: &str) -> Bytes {
        Bytes::copy_from_slice(self.get(name).expect("a field").as_bytes())
    }

    fn text(&self, name: &str) -> String {
        self.get(name).expect("a field").to_owned()
    }

    fn flag(&self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    fn leader(&self) -> Option<Leader> {
        let (id, address) = self.get("leader")?.split_once('@').expect("leader=ID@ADDRESS");
        Some(Leader {
            id: NodeId(id.parse().expect("as the page has it")),
            address: address.to_owned(),
        })
    }

    /// `nil`, or an entry.
    fn entry(&self, name: &str) -> Option<KeyValue> {
        self.get(name).filter(|text| *text != "nil").map(entry)
    }

    /// A comma-separated list.
    fn list(&self, name: &str) -> Vec<&'a str> {
        self.get(name).map_or(vec![], |list| list.split(',').collect())
    }

    fn keys(&self) -> KeyRange {
        match self.get("prefix") {
            Some(prefix) => KeyRange::prefix(prefix.to_owned()),
            None => KeyRange::between(self.text("start"), self.text("end")),
        }
    }

    fn previous(&self) -> Option<Option<KeyValue>> {
        self.get("previous").map(|_| self.entry("previous"))
    }

    fn op(&self) -> Op {
        match self.words[..] {
            ["hello"] => Op::Hello(Hello {
                session: self.get("session").and_then(|text| text.parse().ok()),
                token: None,
                client: self.get("client").map(str::to_owned),
                relay: None,
            }),
            ["ping"] => Op::Ping,
            ["members"] => Op::Members,
            ["put"] => Op::Put(Put {
                key: self.bytes("key"),
                value: self.bytes("value"),
                lease: 0,
                return_previous: self.flag("return_previous"),
            }),
            ["append"] => Op::Append(Append { key: self.bytes("key"), value: self.bytes("value") }),
            ["get"] => Op::Get(Get {
                key: self.bytes("key"),
                consistency: self.get("consistency").map_or(Consistency::default(), |word| {
                    Consistency::parse(word).expect("as the page has it")
                }),
                min_revision: self.number("min_revision"),
                ..Get::default()
            }),
            ["delete"] => Op::Delete(Delete {
                key: self.bytes("key"),
                return_previous: self.flag("return_previous"),
            }),
            ["compare_and_swap"] => Op::CompareAndSwap(CompareAndSwap {
                key: self.bytes("key"),
                expect: match (self.get("expect.value"), self.get("expect")) {
                    (Some(_), _) => Expect::Value(self.bytes("expect.value")),
                    (None, Some("absent")) => Expect::Absent,
                    _ => Expect::ModRevision(self.number("expect.mod_revision")),
                },
                value: self.get("value").filter(|text| *text != "nil").map(|_| self.bytes("value")),
            }),
            ["increment"] => Op::Increment(Increment {
                key: self.bytes("key"),
                by: self.get("by").map_or(1, |text| text.parse().expect("as the page has it")),
            }),
            ["range"] => Op::Range(Range {
                limit: self.number("limit"),
                count_only: self.flag("count_only"),
                ..Range::of(self.keys())
            }),
            ["delete_range"] => Op::DeleteRange(DeleteRange {
                keys: self.keys(),
                return_previous: self.flag("return_previous"),
            }),
            ["transaction"] => Op::Transaction(Transaction {
                compare: self.list("compare").into_iter().map(compare).collect(),
                success: self.list("success").into_iter().map(step).collect(),
                failure: self.list("failure").into_iter().map(step).collect(),
            }),
            ["watch"] => {
                let watch = Watch {
                    from_revision: self.number("from_revision"),
                    return_previous: self.flag("return_previous"),
                    ..Watch::of(Watched::Prefix(self.bytes("prefix")))
                };
                Op::Watch(WatchOp::Begin(watch.into()))
            }
            ["unwatch"] => Op::Watch(WatchOp::End(self.number("watch"))),
            ref other => panic!("{other:?}"),
        }
    }

    /// One event at most, as `put=ENTRY` or `delete=KEY:REVISION`.
    fn events(&self) -> Events {
        let put = self.entry("put").map(|entry| (EventKind::Put, entry));
        let gone =
            self.get("delete").and_then(|text| text.split_once(':')).map(|(key, revision)| {
                let key = Bytes::copy_from_slice(key.as_bytes());
                let mod_revision = revision.parse();
                let value = Bytes::new();
                let mod_revision = mod_revision.expect("a number");
                let create_revision = 0;
                let version = 0;
                let lease = 0;
                let entry = KeyValue { key, value, create_revision, mod_revision, version, lease };
                (EventKind::Delete, entry)
            });
        let event = |(kind, entry)| Event { kind, entry, previous: self.previous() };
        let events = put.or(gone).map(event).into_iter().collect();
        Events { revision: self.number("revision"), events }
    }

    fn success(&self) -> Success {
        let revision = self.number("revision");
        let index = self.number("index");
        match self.words[..] {
            ["ok", "hello"] => Success::Hello(Welcome {
                session: self.number("session"),
                node: NodeId(self.number("node")),
                leader: self.leader(),
                cluster: self.text("cluster"),
                version: self.text("version"),
                limits: Limits::default(),
                store: self.number("store"),
                next_id: self.number("next_id"),
            }),
            ["ok", "ping"] => Success::Empty,
            ["ok", "watch"] => Success::Watch { watch: self.number("watch"), revision },
            ["ok", "put"] => Success::Put { revision, index, previous: self.previous() },
            ["ok", "get"] => Success::Get { revision, index, entry: self.entry("entry") },
            ["ok", "delete"] => {
                let deleted = self.number("deleted");
                let previous = self.previous();
                Success::Delete { revision, index, deleted, previous }
            }
            ["ok", "compare_and_swap"] => {
                let swapped = self.flag("swapped");
                let entry = self.entry("entry");
                Success::CompareAndSwap { revision, index, swapped, entry }
            }
            ["ok", "increment"] => {
                let number = self.text("number").parse().expect("as the page has it");
                Success::Increment { revision, index, number }
            }
            ["ok", "range"] => Success::Range {
                revision,
                index,
                entries: self.list("entries").into_iter().map(entry).collect(),
                count: self.number("count"),
                more: self.flag("more"),
            },
            ["ok", "delete_range"] => {
                let deleted = self.number("deleted");
                Success::DeleteRange { revision, index, deleted, previous: None }
            }
            ["ok", "transaction"] => {
                let result = |name: &str| match name {
                    "put" => Success::Put { revision, index, previous: None },
                    other => panic!("{other}"),
                };
                let results = self.list("results").into_iter().map(result).collect();
                let succeeded = self.flag("succeeded");
                Success::Transaction { revision, index, succeeded, results }
            }
            ref other => panic!("{other:?}"),
        }
    }

    /// An operation that could get this reply. Decoding a reply requires its operation.
    fn asked(&self) -> Op {
        if self.words[1] != "transaction" {
            return asked(self.words[1]);
        }
        let ops: Vec<Op> = self.list("results").into_iter().map(asked).collect();
        Op::Transaction(Transaction { compare: vec![], success: ops.clone(), failure: ops })
    }

    fn failure(&self) -> Failure {
        let code = ErrorCode::parse(&self.text("code")).expect("a code");
        let revision = self.get("revision").map(|_| self.number("revision"));
        Failure { leader: self.leader(), revision, ..Failure::new(code, self.text("message")) }
    }
}

/// `key:value:create_revision:mod_revision:version`.
fn entry(text: &str) -> KeyValue {
    let parts: Vec<&str> = text.split(':').collect();
    let [key, value, create, modified, version] = parts[..] else { panic!("{text}") };
    KeyValue {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        create_revision: create.parse().expect("as the page has it"),
        mod_revision: modified.parse().expect("as the page has it"),
        version: version.parse().expect("as the page has it"),
        lease: 0,
    }
}

/// `key:target:relation:operand`.
fn compare(text: &str) -> Compare {
    let parts: Vec<&str> = text.split(':').collect();
    let [key, target, relation, operand] = parts[..] else { panic!("{text}") };
    let relation = Relation::ALL.into_iter().find(|known| known.as_str() == relation);
    let target = match target {
        "value" => Target::Value(Bytes::copy_from_slice(operand.as_bytes())),
        "mod_revision" => Target::ModRevision(operand.parse().expect("as the page has it")),
        other => panic!("{other}"),
    };
    let key = Bytes::copy_from_slice(key.as_bytes());
    Compare { key, relation: relation.expect("as the page has it"), target }
}

/// `put:key:value` or `get:key`.
fn step(text: &str) -> Op {
    let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    match text.split(':').collect::<Vec<_>>()[..] {
        ["put", key, value] => {
            Op::Put(Put { key: bytes(key), value: bytes(value), ..Put::default() })
        }
        ["get", key] => Op::Get(Get { key: bytes(key), ..Get::default() }),
        _ => panic!("{text}"),
    }
}

/// A placeholder operation with this name, which is needed to decode its reply.
fn asked(name: &str) -> Op {
    match name {
        "hello" => Op::Hello(Hello::default()),
        "ping" => Op::Ping,
        "watch" => Op::Watch(WatchOp::Begin(Watch::of(Watched::Prefix(Bytes::new())).into())),
        "put" => Op::Put(Put::default()),
        "get" => Op::Get(Get::default()),
        "delete" => Op::Delete(Delete::default()),
        "increment" => Op::Increment(Increment { key: Bytes::new(), by: 1 }),
        "range" => Op::Range(Range::of(KeyRange::all())),
        "delete_range" => {
            Op::DeleteRange(DeleteRange { keys: KeyRange::all(), return_previous: false })
        }
        "compare_and_swap" => Op::CompareAndSwap(CompareAndSwap {
            key: Bytes::new(),
            expect: Expect::Absent,
            value: None,
        }),
        other => panic!("{other}"),
    }
}

struct Block<'a> {
    kind: &'a str,
    line: usize,
    says: Vec<Line<'a>>,
    frame: Bytes,
}

fn blocks() -> Vec<Block<'static>> {
    let mut blocks: Vec<Block<'static>> = Vec::new();
    let mut open = false;
    for (number, line) in PAGE.lines().enumerate() {
        if let Some(kind) = line.strip_prefix("```hex ") {
            open = true;
            blocks.push(Block { kind, line: number + 1, says: Vec::new(), frame: Bytes::new() });
        } else if line == "```" {
            open = false;
        } else if open {
            let block = blocks.last_mut().expect("a block is open");
            if let Some(says) = line.strip_prefix("# = ") {
                block.says.push(Line::parse(says));
            } else if let Some(more) = line.strip_prefix("#   ") {
                let says = block.says.last_mut().expect("a line to continue");
                says.fields.extend(Line::parse(more).fields);
            } else {
                block.frame = [block.frame.as_ref(), &unhex(line)].concat().into();
            }
        }
    }
    blocks
}

fn unhex(line: &str) -> Vec<u8> {
    line.split_whitespace().map(|pair| u8::from_str_radix(pair, 16).expect("hex")).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let space = if text.is_empty() { "" } else { " " };
        write!(text, "{space}{byte:02x}").expect("a string takes all");
        text
    })
}

fn encoded(block: &Block<'_>) -> BytesMut {
    let mut out = BytesMut::new();
    for line in &block.says {
        let id = line.number("id");
        match (block.kind, line.words[0]) {
            ("request", _) => encode_request(&mut out, id, &line.op(), line.number("acked")),
            (_, "event") => encode_reply(&mut out, id, &encode_event(&line.events())),
            (_, "error") => encode_reply(&mut out, id, &encode_result(&Err(line.failure()))),
            _ => encode_reply(&mut out, id, &encode_result(&Ok(line.success()))),
        }
    }
    out
}

#[test]
fn each_frame_is_the_encoding_of_its_line() {
    let blocks = blocks();
    assert!(blocks.len() > 20);
    let mut wrong = String::new();
    for block in &blocks {
        let expected = encoded(block);
        if expected != block.frame {
            writeln!(wrong, "line {}: {}", block.line, hex(&expected)).expect("as the page has it");
        }
    }
    assert!(wrong.is_empty(), "these blocks should be\n{wrong}");
}

#[test]
fn each_frame_is_decoded_as_its_line_says() {
    for block in blocks() {
        let lines = block.says.iter();
        if block.kind == "request" {
            let got: Vec<_> = Requests::new(&block.frame, &Limits::default()).collect();
            let expected: Vec<_> = lines
                .map(|line| {
                    let id = line.number("id");
                    let acked = line.number("acked");
                    Ok(Decoded::Request(Request { id, op: line.op(), acked }))
                })
                .collect();
            assert_eq!(got, expected, "line {}", block.line);
            continue;
        }
        let got: Vec<_> = Replies::new(&block.frame).map(|reply| reply.expect("a reply")).collect();
        assert_eq!(got.len(), block.says.len(), "line {}", block.line);
        for (reply, line) in got.into_iter().zip(lines) {
            assert_eq!(reply.id, line.number("id"));
            match reply.result {
                Err(failure) => assert_eq!(failure, line.failure()),
                Ok(event) if line.words[0] == "event" => {
                    assert!(reply.event);
                    assert_eq!(decode_event(&event), Ok(line.events()));
                }
                Ok(ok) => {
                    assert_eq!(decode_success(&line.asked(), &ok), Ok(line.success()));
                }
            }
        }
    }
}

#[test]
fn everything_in_the_protocol_has_a_row() {
    for name in Op::NAMES.iter().filter(|name| **name != "hello") {
        assert!(PAGE.contains(&format!("\n| `{name}` | ")), "{name}");
    }
    for code in ErrorCode::ALL {
        assert!(PAGE.contains(&format!("\n| `{code}` | ")), "{code}");
    }
    let limits = Limits::default();
    for (name, default) in [
        ("key_bytes", limits.key_bytes),
        ("value_bytes", limits.value_bytes),
        ("request_bytes", limits.request_bytes),
        ("window", limits.window),
        ("session_ttl_ms", limits.session_ttl_ms),
        ("txn_ops", limits.txn_ops),
    ] {
        let rows: Vec<&str> =
            PAGE.lines().filter(|row| row.starts_with(&format!("| `{name}` | "))).collect();
        let [row] = rows[..] else { panic!("{name}: {rows:?}") };
        let told = row.split('|').nth(2).expect("as the page has it").trim().replace(',', "");
        assert_eq!(told, default.to_string(), "{name}");
    }
}

#[test]
fn every_status_field_is_documented() {
    let status = Status { peers: vec![Default::default()], ..Status::default() };
    let section =
        PAGE.split("## 9. ").nth(1).expect("as the page has it").split("## 10. ").next().unwrap();
    // The field names are the only strings in the encoding, because all values are empty or
    // numbers.
    let named = encode_result(&Ok(Success::Status(Box::new(status))));
    let names: Vec<String> = named
        .split(|byte| !(byte.is_ascii_lowercase() || *byte == b'_'))
        .map(|name| String::from_utf8(name.to_vec()).expect("as the page has it"))
        .filter(|name| name.len() > 1 && name != "ok")
        .collect();
    assert!(names.len() > 25, "{names:?}");
    for name in names {
        let told = section.split(|letter: char| !(letter.is_ascii_lowercase() || letter == '_'));
        assert!(told.into_iter().any(|word| word == name), "{name}");
    }
}
