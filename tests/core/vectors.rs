//! Checks `clients/vectors.json`, which lists frames from this codec, their decoded form, and how a
//! client must interpret them. The Python and JavaScript clients are tested against it.
//! `QUORATE_REWRITE=1` regenerates the file.

use std::fmt::Write;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use quorate_protocol::hex::hex;
use quorate_protocol::types::{NodeId, StoreId};
use quorate_protocol::wire::client::{
    Append, Compare, CompareAndSwap, Consistency, Delete, DeleteRange, ErrorCode, Event, EventKind,
    Events, Expect, Expiring, Failure, Get, Hello, Increment, ItemState, KeyRange, KeyValue,
    Leader, LeaseOp, Limits, Op, Origin, Put, QueueAction, QueueCounts, QueueItem, QueueItems,
    QueueOp, Queues, Range, Relation, Retries, Success, Target, Transaction, Watch, WatchOp,
    Watched, Welcome, encode_event, encode_hello_answer, encode_reply, encode_request,
    encode_result,
};

/// Numbers at the boundaries between integer encodings.
const NUMBERS: [u64; 12] = [
    1,
    127,
    128,
    255,
    256,
    65_535,
    65_536,
    4_294_967_295,
    4_294_967_296,
    1 << 40,
    (1 << 53) - 1,
    41,
];

fn text(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Keys and values of all kinds of lengths and bytes.
fn data() -> Vec<Bytes> {
    let lengths = [1, 31, 32, 255, 256, 300];
    let mut all: Vec<Bytes> = lengths.iter().map(|length| vec![b'a'; *length].into()).collect();
    all.extend([text("config/limit"), text("ключ 鍵 🔑"), Bytes::from_static(b"\x00\xff\xc3")]);
    all
}

fn keys() -> Vec<KeyRange> {
    vec![KeyRange::all(), KeyRange::prefix("config/"), KeyRange::between("a", "c")]
}

fn transactions() -> Vec<Op> {
    let put = Op::Put(Put { key: text("ann"), value: text("70"), ..Put::default() });
    let get = Op::Get(Get { key: text("ann"), ..Get::default() });
    let targets = [
        Target::Value(text("100")),
        Target::Version(0),
        Target::CreateRevision(7),
        Target::ModRevision(300),
    ];
    let numbers = [(Target::Number(50), Relation::Greater), (Target::Number(-300), Relation::Less)];
    let compared = targets.into_iter().zip(Relation::ALL).chain(numbers);
    let all = compared.map(|(target, relation)| {
        let compare = vec![Compare { key: text("ann"), relation, target }];
        Transaction { compare, success: vec![put.clone()], failure: vec![get.clone()] }
    });
    let mut all: Vec<Op> = all.map(Op::Transaction).collect();
    let nested = Transaction { compare: vec![], success: vec![all[0].clone()], failure: vec![] };
    all.push(Op::Transaction(nested));
    all
}

fn requests() -> Vec<Op> {
    let mut all = vec![Op::Ping, Op::Bye, Op::Status, Op::Members];
    let puts = data().into_iter().map(|data| (data.clone(), data));
    all.extend(puts.clone().map(|(key, value)| Op::Put(Put { key, value, ..Put::default() })));
    all.extend(puts.map(|(key, value)| Op::Append(Append { key, value })));
    all.extend(data().into_iter().map(|key| Op::Get(Get { key, ..Get::default() })));
    let stale = Get { key: text("a"), consistency: Consistency::Stale, ..Get::default() };
    all.push(Op::Get(stale));
    for return_previous in [false, true] {
        all.push(Op::Delete(Delete { key: text("a"), return_previous }));
    }
    for expect in [Expect::Absent, Expect::Value(text("me")), Expect::ModRevision(300)] {
        for value in [None, Some(text("you"))] {
            let swap = CompareAndSwap { key: text("lock"), expect: expect.clone(), value };
            all.push(Op::CompareAndSwap(swap));
        }
    }
    let sums =
        [1, -1, -32, -33, -128, -129, -32_768, -32_769, i64::from(i32::MIN), i64::MIN, i64::MAX];
    all.extend(sums.map(|by| Op::Increment(Increment { key: text("n"), by })));
    all.extend(keys().into_iter().map(|keys| Op::Range(Range::of(keys))));
    let removed = keys().into_iter().map(|keys| DeleteRange { keys, return_previous: false });
    all.extend(removed.map(Op::DeleteRange));
    all.extend(transactions());
    for watched in [Watched::Key(text("a")), Watched::Prefix(text("config/"))] {
        let watch = Watch { from_revision: 7, ..Watch::of(watched) };
        all.push(Op::Watch(WatchOp::Begin(watch.into())));
    }
    for number in NUMBERS {
        all.push(Op::Get(Get { key: text("a"), revision: number, ..Get::default() }));
        all.push(Op::Put(Put { key: text("a"), lease: number, ..Put::default() }));
        all.push(Op::Lease(LeaseOp::Info(number)));
        all.push(Op::Compact { revision: number });
    }
    all.push(Op::Lease(LeaseOp::KeepAlive(1 << 52)));
    all.push(Op::Lease(LeaseOp::Revoke(7)));
    all.push(Op::Resolve { session: (1 << 53) - 1, id: 9 });
    all.extend(on_queues());
    let write = Expiring::Put(Put { key: text("a"), ..Put::default() });
    all.push(Op::Expiring { write, ttl_ms: 60_000 });
    all.push(Op::Touch { key: text("a"), ttl_ms: Some(60_000) });
    all.push(Op::Ttl { key: text("a") });
    all
}

fn on_queues() -> Vec<Op> {
    let queue = || "mails".to_owned();
    let retries =
        || Retries { delay_ms: Some(0), max_attempts: Some(5), dead: Some("failed".to_owned()) };
    let error = Some("no route".to_owned());
    let writes = [
        QueueAction::Put { value: text("ann"), delay_ms: 500 },
        QueueAction::Take { ttl_ms: 30_000, retries: retries() },
        QueueAction::Acknowledge { number: 7, fence: 300 },
        QueueAction::GiveBack { number: 7, fence: 300, error, untried: true, retries: retries() },
        QueueAction::Retry { number: 7, to: Some("other".to_owned()) },
        QueueAction::Remove { number: 7, force: true },
    ];
    let items = QueueItems {
        queue: queue(),
        state: Some(ItemState::Delayed),
        after: 7,
        limit: 10,
        values: true,
    };
    let reads = [Op::Queues(Queues::Named(queue())), Op::QueueItems(items)];
    writes
        .map(|action| QueueOp { queue: queue(), action }.into())
        .into_iter()
        .chain(reads)
        .collect()
}

fn entry(key: &str) -> KeyValue {
    let key = text(key);
    let value = text("10");
    KeyValue { key, value, create_revision: 3, mod_revision: 300, version: 2, lease: 0 }
}

fn welcome() -> Success {
    Success::Hello(Welcome {
        session: (1 << 52) + 5,
        node: NodeId(1),
        leader: Some(Leader { id: NodeId(1), address: "127.0.0.1:7101".into() }),
        cluster: "demo".into(),
        version: "0.2.0".into(),
        limits: Limits { value_bytes: 1 << 20, ..Limits::default() },
        store: (1 << 52) + 7,
        next_id: 42,
    })
}

fn successes() -> Vec<Success> {
    let revision = 300;
    let index = 70_000;
    let mut all = vec![welcome(), Success::Empty];
    for found in [None, Some(entry("a")), Some(KeyValue { lease: 1 << 52, ..entry("a") })] {
        all.push(Success::Get { revision, index, entry: found.clone() });
        all.push(Success::CompareAndSwap {
            revision,
            index,
            swapped: found.is_some(),
            entry: found,
        });
    }
    all.extend([0, -1, i64::MAX, i64::MIN, 1 << 53].map(|number| Success::Increment {
        revision,
        index,
        number,
    }));
    let entries = vec![entry("a"), entry("b")];
    all.push(Success::Range { revision, index, entries, count: 9, more: true });
    all.push(Success::Append { revision, index, length: 65_536 });
    let item = QueueItem {
        number: 7,
        state: ItemState::Taken,
        attempts: 2,
        due_ms: 0,
        fence: 300,
        lease: 1 << 52,
        error: Some("no route".to_owned()),
        origin: Some(Origin { queue: "mails".to_owned(), number: 3, attempts: 5 }),
        value: Some(text("ann")),
    };
    all.push(Success::Queue {
        revision,
        index,
        item: Some(Box::new(item.clone())),
        dead: 1,
        more: false,
    });
    all.push(Success::Queue { revision, index, item: None, dead: 0, more: true });
    all.push(Success::QueueItems { revision, index, items: vec![item], more: false });
    let queues = vec![QueueCounts { name: "mails".to_owned(), ready: 3, ..QueueCounts::default() }];
    all.push(Success::Queues { revision, index, queues, more: false });
    all
}

/// How a client must treat a write whose first attempt fails with this code.
fn outcome(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::Overloaded => "again",
        ErrorCode::UnknownOutcome | ErrorCode::Timeout => "again in doubt",
        ErrorCode::SessionExpired => "expired",
        ErrorCode::StaleRequest | ErrorCode::Internal => "unknown",
        _ => "not executed",
    }
}

/// Writes a MessagePack value as JSON. Bytes become `{"bytes": HEX}`, and numbers that JSON parsers
/// may round become `{"integer": "N"}`. Shares no code with the codec under test.
fn write_json(frame: &mut &[u8], out: &mut String) {
    fn number(frame: &mut &[u8], bytes: usize) -> u64 {
        let (head, rest) = frame.split_at(bytes);
        *frame = rest;
        head.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
    }
    fn take<'a>(frame: &mut &'a [u8], count: u64) -> &'a [u8] {
        let (head, rest) = frame.split_at(usize::try_from(count).unwrap());
        *frame = rest;
        head
    }
    fn integer(number: i128, out: &mut String) {
        let exact = number.unsigned_abs() < 1 << 53;
        write!(
            out,
            "{}",
            if exact { number.to_string() } else { format!("{{\"integer\": \"{number}\"}}") }
        )
        .unwrap();
    }
    fn string(bytes: &[u8], out: &mut String) {
        write!(out, "{:?}", std::str::from_utf8(bytes).unwrap()).unwrap();
    }
    fn many(frame: &mut &[u8], count: u64, map: bool, out: &mut String) {
        out.push(if map { '{' } else { '[' });
        for place in 0..count {
            out.push_str(if place > 0 { ", " } else { "" });
            if map {
                write_json(frame, out);
                out.push_str(": ");
            }
            write_json(frame, out);
        }
        out.push(if map { '}' } else { ']' });
    }
    let first = number(frame, 1);
    match first {
        0..0x80 => integer(first.into(), out),
        0x80..0x90 => many(frame, first & 15, true, out),
        0x90..0xa0 => many(frame, first & 15, false, out),
        0xa0..0xc0 => string(take(frame, first & 31), out),
        0xc0 => out.push_str("null"),
        0xc2 | 0xc3 => out.push_str(if first == 0xc3 { "true" } else { "false" }),
        0xc4..=0xc6 => {
            let length = number(frame, 1 << (first - 0xc4));
            let hex = hex(take(frame, length));
            write!(out, "{{\"bytes\": \"{hex}\"}}").unwrap();
        }
        0xcc..=0xcf => integer(number(frame, 1 << (first - 0xcc)).into(), out),
        0xd0..=0xd3 => {
            let bytes = 1 << (first - 0xd0);
            let shift = 64 - 8 * u32::try_from(bytes).unwrap();
            integer(((number(frame, bytes) << shift).cast_signed() >> shift).into(), out);
        }
        0xd9..=0xdb => {
            let length = number(frame, 1 << (first - 0xd9));
            string(take(frame, length), out);
        }
        0xdc | 0xdd => {
            let count = number(frame, 2 << (first - 0xdc));
            many(frame, count, false, out);
        }
        0xde | 0xdf => {
            let count = number(frame, 2 << (first - 0xde));
            many(frame, count, true, out);
        }
        0xe0.. => integer(i128::from(first) - 256, out),
        _ => panic!("{first:x}"),
    }
}

fn row(kind: &str, outcome: &str, frame: &[u8]) -> String {
    let hex = hex(frame);
    let mut says = String::new();
    let mut rest = frame;
    write_json(&mut rest, &mut says);
    assert!(rest.is_empty(), "a frame is one value");
    format!(
        "{{\"kind\": \"{kind}\", \"outcome\": \"{outcome}\", \"hex\": \"{hex}\", \"says\": {says}}}"
    )
}

#[test]
fn the_clients_vectors_are_what_this_codec_writes() {
    let mut rows = Vec::new();
    let mut numbers = NUMBERS.into_iter().cycle();
    let hellos = [None, Some(0), Some((1 << 53) - 1)];
    let hellos = hellos.map(|session| (0, Op::Hello(Hello { session, ..Hello::default() })));
    let others = requests().into_iter().map(|op| (numbers.next().unwrap(), op));
    for (id, op) in hellos.into_iter().chain(others) {
        let mut out = BytesMut::new();
        encode_request(&mut out, id, &op, if id % 2 == 1 { id - 1 } else { 0 });
        rows.push(row("request", "", &out));
    }
    for success in successes() {
        let mut out = BytesMut::new();
        encode_reply(&mut out, 300, &encode_result(&Ok(success)));
        rows.push(row("reply", "result", &out));
    }
    for code in ErrorCode::ALL {
        for leader in [None, Some(Leader { id: NodeId(2), address: "127.0.0.1:7102".into() })] {
            let revision = (*code == ErrorCode::Compacted).then_some(90);
            let failure = Failure { leader, revision, ..Failure::new(*code, "one sentence") };
            let mut out = BytesMut::new();
            encode_reply(&mut out, 9, &encode_result(&Err(failure)));
            rows.push(row("reply", outcome(*code), &out));
        }
    }
    for kind in [EventKind::Put, EventKind::Delete] {
        let event = Event { kind, entry: entry("config/limit"), previous: None };
        let events = Events { revision: 300, events: vec![event] };
        let mut out = BytesMut::new();
        encode_reply(&mut out, 14, &encode_event(&events));
        rows.push(row("reply", "event", &out));
    }
    let mut out = BytesMut::new();
    let refusal = Err(Failure::new(ErrorCode::NoLeader, "one sentence"));
    encode_hello_answer(&mut out, &refusal, "demo", StoreId((1 << 53) - 1), &[]);
    rows.push(row("reply", "again", &out));
    assert!(rows.len() >= 150, "{}", rows.len());
    let text = format!("[\n{}\n]\n", rows.join(",\n"));
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../clients/vectors.json");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(&path, &text).unwrap();
    }
    let there = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        there == text,
        "clients/vectors.json is out of date: QUORATE_REWRITE=1 cargo test --test specification vectors::"
    );
}
