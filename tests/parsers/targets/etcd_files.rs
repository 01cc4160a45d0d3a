//! etcd's log and its database, as a takeover and a restore read them.

use std::sync::LazyLock;

use bytes::{BufMut, Bytes};
use prost::Message;
use prost::encoding::{self, WireType};
use quorate_etcd::file::log::{Log, OldStore};
use quorate_etcd::file::{EtcdFile, Frozen, Scan, snapshot};
use quorate_etcd::messages::TxnRequest;
use quorate_protocol::types::ClusterId;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::network::{TXN, protobuf_of};
use super::parts::{self, number};
use super::states::last_state;
use super::{Target, Verdict};

/// Each of its parts is a record's type in one byte, and the record's data. The input may also be a
/// whole file. A record of the type [`SNAP_FILE`] stands for a `.snap` file beside the log.
pub(super) const LOG: Target = Target {
    name: "etcd_log",
    samples: || {
        let records = parts::join(log_records());
        vec![repair_log(&records), records]
    },
    repair: Some(repair_log),
    parse: read_log,
    fixed_kib: 256,
    // The two bytes of an empty operation become several hundred. A log is not refused for that,
    // because etcd has accepted it.
    bytes_per_byte: 700,
};

/// Its parts are triples of a bucket, a key and a value. The input may also be a whole file.
pub(super) const BOLT: Target = Target {
    name: "bbolt",
    samples: || {
        let own = own_snapshot();
        let mut rows = rows_in(&own);
        rows.push([&b"members"[..], b"1", MEMBER.as_bytes()]);
        rows.push([&b"cluster"[..], b"clusterVersion", b"3.5.0"]);
        let changed_by_etcd = parts::join(rows.concat());
        rows.retain(|[bucket, ..]| *bucket != b"quorate");
        let of_etcd = parts::join(rows.concat());
        vec![repair_bolt(&changed_by_etcd), changed_by_etcd, of_etcd, own.clone()]
    },
    repair: Some(repair_bolt),
    parse: read_bolt,
    fixed_kib: 256,
    bytes_per_byte: 100,
};

const MEMBER: &str = r#"{"id":1,"name":"a","peerURLs":["http://a:1"],"clientURLs":["http://a:2"]}"#;
const SNAP_FILE: u8 = 9;
const CHECKSUM_RECORD: i64 = 4;
/// The smallest that bbolt has, so that a sample is short.
const PAGE_BYTES: usize = 512;

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    checksum: u32,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

/// A field of protobuf that holds a number.
pub(crate) fn varint(tag: u32, value: u64) -> Vec<u8> {
    let mut out = Vec::new();
    encoding::uint64::encode(tag, &value, &mut out);
    out
}

/// A field of protobuf that holds bytes or a message.
fn field(tag: u32, value: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encoding::encode_key(tag, WireType::LengthDelimited, &mut out);
    encoding::encode_varint(value.len() as u64, &mut out);
    [&out, value].concat()
}

fn log_records() -> Vec<Vec<u8>> {
    let member =
        |kind, json: &str| [varint(2, kind), varint(3, 2), field(4, json.as_bytes())].concat();
    let old = |method: &[u8]| [field(2, method), field(3, b"/1/a")].concat();
    let entries = [
        (1, member(3, r#"{"id":2,"peerURLs":["http://b:1"],"isLearner":true}"#)),
        (1, member(0, r#"{"id":2,"isPromote":true}"#)),
        (1, member(1, "")),
        (0, old(b"PUT")),
        (0, field(2, &old(b"DELETE"))),
        (0, field(8, &varint(2, 7))),
        (0, field(9, &varint(1, 8))),
        (0, field(5, &field(1, b"z"))),
        (0, field(7, b"")),
        (0, field(6, &protobuf_of::<TxnRequest>(TXN))),
    ];
    let attributes = json!({"Children": {"raftAttributes": {"Value": MEMBER}}});
    let tree = json!({"Root": {"Children": {
        "0": {"Children": {"members": {"Children": {"1": attributes}}}},
        "1": {"Children": {"a": {"Path": "/1/a"}}},
    }}});
    let mut records = vec![
        vec![4],
        [vec![1], varint(1, 1), varint(2, 2)].concat(),
        [vec![5], varint(1, 1), varint(2, 1)].concat(),
        [vec![SNAP_FILE], field(1, tree.to_string().as_bytes()), field(2, &varint(2, 1))].concat(),
        [vec![3], varint(3, 9)].concat(),
    ];
    records.extend(entries.into_iter().zip(2..).map(|((kind, data), index)| {
        [vec![2], varint(1, kind), varint(2, 2), varint(3, index), field(4, &data)].concat()
    }));
    records
}

/// Takes the next record of a log, if it can be decoded.
fn take_record(rest: &mut &[u8]) -> Option<Record> {
    let (length, padding) = (number(rest, 0, 7)?, number(rest, 7, 1)?);
    let padding = if padding >= 0x80 { padding & 7 } else { 0 };
    let record = Record::decode(rest.get(8..8 + length).filter(|it| !it.is_empty())?).ok()?;
    rest.split_off(..8 + length + padding).map(|_| record)
}

fn repair_log(input: &[u8]) -> Vec<u8> {
    let mut rest = input;
    let mut records = Vec::from_iter(std::iter::from_fn(|| take_record(&mut rest)));
    if let Some(parts) = parts::split(input) {
        let record = |(kind, data): (&u8, &[u8])| Record {
            kind: i64::from(*kind),
            checksum: 0,
            data: data.to_vec(),
        };
        records = parts.iter().filter_map(|part| part.split_first()).map(record).collect();
        rest = &[];
    }
    // `read_log` expects the `.snap` files first.
    let (mut log, mut snap_files) = (Vec::new(), Vec::new());
    let mut checksum = 0;
    for record in records {
        let is_snap_file = record.kind == i64::from(SNAP_FILE);
        if record.kind != CHECKSUM_RECORD && !is_snap_file {
            checksum = crc32c::crc32c_append(checksum, &record.data);
        }
        let mut record = Record { checksum, ..record }.encode_to_vec();
        let padding = record.len().wrapping_neg() % 8;
        let out = if is_snap_file { &mut snap_files } else { &mut log };
        out.put_uint_le(record.len() as u64, 7);
        out.put_uint_le(if padding == 0 { 0 } else { 0x80 | padding as u64 }, 1);
        record.resize(record.len() + padding, 0);
        out.extend(record);
    }
    [&snap_files, &log, rest].concat()
}

/// The database that belongs to every log.
static DATABASE: LazyLock<(EtcdFile<Bytes>, Scan)> = LazyLock::new(|| {
    let file = EtcdFile::open(Bytes::from(own_snapshot()), |_| ()).expect("it is valid");
    let scan = file.scan(u64::MAX, 0, |_| ()).expect("it is valid");
    (file, scan)
});

fn read_log(mut input: &[u8]) -> Verdict {
    let mut snapshots = Vec::new();
    let mut rest = input;
    while let Some(snap) = take_record(&mut rest).filter(|it| it.kind == i64::from(SNAP_FILE)) {
        let checksum = varint(1, crc32c::crc32c(&snap.data).into());
        snapshots.extend(OldStore::of(&[checksum, field(2, &snap.data)].concat()));
        input = rest;
    }
    let (file, scan) = &*DATABASE;
    let mut log = Log::of(file)?;
    log.read(input, true)?;
    log.account(file, scan, snapshots.into_iter()).map(drop)
}

fn own_snapshot() -> Vec<u8> {
    let state = last_state();
    let head = state.backup_head("test", ClusterId(1), "0");
    snapshot(state, head).1.flatten().collect()
}

/// The rows of a node's snapshot in which each bucket is one page, in the order of their names.
fn rows_in(file: &[u8]) -> Vec<[&[u8]; 3]> {
    let mut leaves: Vec<Vec<[&[u8]; 2]>> =
        file.as_chunks::<4_096>().0.iter().skip(3).map(|page| rows_of(page)).collect();
    let buckets = leaves.pop().expect("the last page lists the buckets");
    let all = buckets.into_iter().zip(leaves);
    all.flat_map(|([name, _], rows)| rows.into_iter().map(move |[key, value]| [name, key, value]))
        .collect()
}

fn rows_of(leaf: &[u8]) -> Vec<[&[u8]; 2]> {
    let read = |at, width| number(leaf, at, width).expect("the page is whole");
    let row = |at: usize| {
        let (key, rest) = leaf[at + read(at + 4, 4)..].split_at(read(at + 8, 4));
        [key, &rest[..read(at + 12, 4)]]
    };
    (1..=read(10, 2)).map(|element| row(16 * element)).collect()
}

fn repair_bolt(input: &[u8]) -> Vec<u8> {
    let mut file = parts::split(input).map_or_else(|| input.to_vec(), |parts| bolt_file(&parts));
    for page in [0, number(&file, 24, 4).unwrap_or(0)] {
        if let Some(meta) = file.get_mut(page + 16..page + 80) {
            let step =
                |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
            let checksum = meta[..56].iter().fold(0xcbf2_9ce4_8422_2325, step);
            meta[56..].copy_from_slice(&checksum.to_le_bytes());
        }
    }
    if file.len() % 512 == 32 {
        file.truncate(file.len() - 32);
        file.extend(Sha256::digest(&file));
    }
    file
}

/// A file as etcd has it: `key` is a branch with leaves, and the small buckets are inline.
fn bolt_file(parts: &[&[u8]]) -> Vec<u8> {
    let mut buckets = std::collections::BTreeMap::<&[u8], Vec<[&[u8]; 2]>>::new();
    for &[bucket, key, value] in parts.as_chunks().0 {
        buckets.entry(bucket).or_default().push([key, value]);
    }
    let mut file = vec![0; 2 * PAGE_BYTES];
    let mut list = Vec::new();
    for (name, rows) in buckets {
        let value = if name == b"key" {
            let leaves = rows.chunks(3).map(|rows| [0, add_page(&mut file, leaf(rows))]);
            let children = Vec::from_iter(leaves.flatten().flat_map(u64::to_le_bytes));
            let root = add_page(&mut file, node(1, children.len() / 16, &children));
            [root, 0].map(u64::to_le_bytes).concat()
        } else {
            [vec![0; 16], leaf(&rows)].concat()
        };
        list.push((name, value));
    }
    let list = Vec::from_iter(list.iter().map(|(name, value)| [*name, &value[..]]));
    let root = add_page(&mut file, leaf(&list));
    let pages = (file.len() / PAGE_BYTES) as u64;
    let meta = [2 << 32 | 0xED0C_DAED, PAGE_BYTES as u64, root, 0, 0, pages, 2];
    for page in [0, PAGE_BYTES] {
        file[page + 16..][..56].copy_from_slice(&meta.map(u64::to_le_bytes).concat());
    }
    file.extend([0; 32]);
    file
}

/// Returns the number of the node's first page.
fn add_page(file: &mut Vec<u8>, mut node: Vec<u8>) -> u64 {
    let page = (file.len() / PAGE_BYTES) as u64;
    let pages = node.len().div_ceil(PAGE_BYTES);
    node.resize(pages * PAGE_BYTES, 0);
    node[..8].copy_from_slice(&page.to_le_bytes());
    node[12..16].copy_from_slice(&(pages - 1).to_le_bytes()[..4]);
    file.extend(node);
    page
}

fn leaf(rows: &[[&[u8]; 2]]) -> Vec<u8> {
    let (mut elements, mut data) = (Vec::new(), Vec::new());
    for [key, value] in rows {
        let position = 16 * rows.len() - elements.len() + data.len();
        for number in [0, position, key.len(), value.len()] {
            elements.put_uint_le(number as u64, 4);
        }
        data.extend([*key, *value].concat());
    }
    node(2, rows.len(), &[elements, data].concat())
}

fn node(kind: u8, count: usize, contents: &[u8]) -> Vec<u8> {
    [&[0; 8][..], &[kind, 0], &count.to_le_bytes()[..2], &[0; 4], contents].concat()
}

fn read_bolt(input: &[u8]) -> Verdict {
    let bytes = Bytes::copy_from_slice(input);
    drop(Frozen::of(bytes.clone()));
    let file = EtcdFile::open(bytes, |_| ())?;
    drop((file.membership(), file.cluster_version(), file.served_users()));
    file.changes_after(0).try_for_each(|change| change.map(drop))?;
    let outline = file.outline(&file.scan(u64::MAX, 1 << 20, |_| ())?, |_| ())?;
    std::hint::black_box((outline.summary(), outline.records(std::iter::empty()).count()));
    Ok(())
}
