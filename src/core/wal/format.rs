//! The binary format of segments and records. Integers are little-endian.

use bytes::Bytes;
use quorate_protocol::wire::deserialize;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::Identity;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{
    ClusterId, Entry, HardState, Index, NodeId, Payload, Position, Term,
};

/// The directory of the segments.
pub(super) const DIR: &str = "log";
/// The size of a segment's header. It fills a page and is never rewritten, so it shares no sector
/// with a record.
pub(super) const HEADER: usize = 4_096;
/// The size of a record's header.
pub(super) const RECORD: usize = 32;
/// How many bytes of a header its fields take. Zeros follow, and then the checksum.
pub(super) const HEADER_FIELDS: usize = 88;
/// The size of a [`Summary`].
pub(super) const SUMMARY: usize = 32;
/// The first eight bytes of a segment.
const MAGIC: &[u8; 8] = b"QRTE-WAL";
/// The format that this version writes, and the only one that it reads.
const FORMAT: u64 = 2;

/// A segment's path.
pub(super) fn path(sequence: u64) -> String {
    format!("{DIR}/{sequence:020}.wal")
}

/// The file that names the first segment, once the log has been trimmed.
pub(super) const FIRST: &str = "log/first";
/// The temporary name under which [`FIRST`] is written.
pub(super) const NEW_FIRST: &str = "log/first.new";
/// The first eight bytes of [`FIRST`].
const FIRST_MAGIC: &[u8; 8] = b"QRTE-1ST";

/// Encodes the content of [`FIRST`].
pub(super) fn encode_first(identity: &Identity, sequence: u64) -> Vec<u8> {
    let mut out = FIRST_MAGIC.to_vec();
    out.extend_from_slice(&sequence.to_le_bytes());
    let checksum = xxh3_64_with_seed(&out, seed(identity, sequence));
    out.extend_from_slice(&checksum.to_le_bytes());
    out
}

/// Decodes the first segment's number from [`FIRST`]; `None` if the file is damaged.
pub(super) fn decode_first(identity: &Identity, bytes: &[u8]) -> Option<u64> {
    let sequence = number(bytes, 8)?;
    (bytes == encode_first(identity, sequence)).then_some(sequence)
}

/// The file name suffix of a spare: a trimmed segment that is kept for reuse.
const SPARE: &str = ".spare";

/// The path of a spare.
pub(super) fn spare_path(sequence: u64) -> String {
    format!("{DIR}/{sequence:020}{SPARE}")
}

/// Whether `name` is the file name of a spare.
pub(super) fn is_spare(name: &str) -> bool {
    name.ends_with(SPARE)
}

/// The sequence number that a spare had as a segment.
pub(super) fn spare_sequence_of(name: &str) -> Option<u64> {
    name.strip_suffix(SPARE)?.parse().ok()
}

/// The sequence number in a segment's file name.
pub(super) fn sequence_of(name: &str) -> Option<u64> {
    name.strip_suffix(".wal")?.parse().ok()
}

/// Converts an I/O error, adding the operation and the file.
pub(super) fn io(action: &'static str, path: &str, error: &std::io::Error) -> StoreError {
    let full = error.kind() == std::io::ErrorKind::StorageFull;
    StoreError::Io { action, path: path.to_owned(), error: error.to_string(), full }
}

/// The type of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Entry = 1,
    /// Removes the entries from an index on.
    Truncate = 2,
    HardState = 3,
    /// The segment ends here; another follows.
    Seal = 4,
    /// Changes nothing. Its payload is a [`Summary`] or a [locator](crate::locator), or is empty.
    Mark = 5,
    /// The log restarts after a snapshot's last entry.
    Reset = 6,
}

impl Kind {
    fn of(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Kind::Entry,
            2 => Kind::Truncate,
            3 => Kind::HardState,
            4 => Kind::Seal,
            5 => Kind::Mark,
            6 => Kind::Reset,
            _ => return None,
        })
    }
}

/// The checksum seed for a segment's records. It depends on the disk's random incarnation, so a
/// client cannot craft a value that looks like a valid record.
pub(super) fn seed(identity: &Identity, sequence: u64) -> u64 {
    let numbers = [identity.cluster.0, identity.node.0, identity.incarnation, sequence];
    xxh3_64(&numbers.map(u64::to_le_bytes).concat())
}

/// A segment's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) identity: Identity,
    pub(super) sequence: u64,
    /// The last entry before this segment.
    pub(super) base: Position,
    pub(super) hard_state: HardState,
    /// Whether the file is a reused segment, with old data after the last record.
    pub(super) reused: bool,
}

/// Why a header cannot be decoded.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BadHeader {
    /// The header is truncated, corrupt, or was never written.
    Damaged,
    /// The header has this unsupported format.
    Format(u64),
}

impl Header {
    pub(super) fn encode(&self) -> [u8; HEADER] {
        let HardState { term, vote } = self.hard_state;
        let numbers = [
            FORMAT,
            self.identity.cluster.0,
            self.identity.node.0,
            self.identity.incarnation,
            self.sequence,
            self.base.term.0,
            self.base.index.0,
            term.0,
            vote.map_or(0, |vote| vote.0),
            u64::from(self.reused),
        ];
        let mut out = Vec::with_capacity(HEADER);
        out.extend_from_slice(MAGIC);
        for number in numbers {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.resize(HEADER - 8, 0);
        out.extend_from_slice(&xxh3_64(&out).to_le_bytes());
        let mut header = [0; HEADER];
        header.copy_from_slice(&out);
        header
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, BadHeader> {
        let body = bytes.get(..HEADER - 8).ok_or(BadHeader::Damaged)?;
        let checksum = number(bytes, HEADER - 8).ok_or(BadHeader::Damaged)?;
        if !body.starts_with(MAGIC) || xxh3_64(body) != checksum {
            return Err(BadHeader::Damaged);
        }
        let at = |place: usize| number(body, 8 + 8 * place).ok_or(BadHeader::Damaged);
        if at(0)? != FORMAT {
            return Err(BadHeader::Format(at(0)?));
        }
        let identity =
            Identity { cluster: ClusterId(at(1)?), node: NodeId(at(2)?), incarnation: at(3)? };
        let vote = at(8)?;
        let vote = (vote != 0).then_some(NodeId(vote));
        Ok(Self {
            identity,
            sequence: at(4)?,
            base: Position { term: Term(at(5)?), index: Index(at(6)?) },
            hard_state: HardState { term: Term(at(7)?), vote },
            reused: at(9)? != 0,
        })
    }
}

/// A record with a valid checksum. Its `chain` shows whether it belongs at its position.
#[derive(Clone, Debug)]
pub(super) struct LogRecord {
    pub(super) kind: Kind,
    pub(super) chain: u64,
    pub(super) synced: u64,
    pub(super) checksum: u64,
    pub(super) payload: Bytes,
    /// The size on disk, including header and padding.
    pub(super) size: usize,
}

fn padded(length: usize) -> usize {
    length.next_multiple_of(8)
}

/// The size on disk of a record with `payload` bytes of payload.
pub(super) fn record_size(payload: usize) -> usize {
    RECORD + padded(payload)
}

/// Appends a record to `out`. Returns its checksum, which is the next record's `chain`.
pub(super) fn encode_record(
    out: &mut Vec<u8>,
    kind: Kind,
    payload: &[u8],
    chain: u64,
    synced: u64,
    seed: u64,
) -> u64 {
    let start = out.len();
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    assert!(payload.len() == length as usize, "a record of more than 4 GiB");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&[kind as u8, 0, 0, 0]);
    out.extend_from_slice(&chain.to_le_bytes());
    out.extend_from_slice(&synced.to_le_bytes());
    out.extend_from_slice(&[0; 8]);
    out.extend_from_slice(payload);
    out.resize(start + record_size(payload.len()), 0);
    let checksum = checksum(out.get(start..).unwrap_or_default(), seed);
    if let Some(slot) = out.get_mut(start + 24..start + 32) {
        slot.copy_from_slice(&checksum.to_le_bytes());
    }
    checksum
}

/// Covers the whole record except the checksum field. Never 0, so zeros are never a valid record.
fn checksum(record: &[u8], seed: u64) -> u64 {
    let head = xxh3_64_with_seed(record.get(..24).unwrap_or_default(), seed);
    let body = xxh3_64_with_seed(record.get(RECORD..).unwrap_or_default(), head);
    body.max(1)
}

/// The size of the record that begins with these bytes, if they look like a record's header.
#[inline]
pub(super) fn claimed_size(head: &[u8]) -> Option<usize> {
    decode_head(head).map(|(_, length)| record_size(length))
}

/// A record's kind and the length of its payload.
#[inline]
fn decode_head(head: &[u8]) -> Option<(Kind, usize)> {
    let [a, b, c, d, kind, 0, 0, 0, ..] = *head else { return None };
    Some((Kind::of(kind)?, u32::from_le_bytes([a, b, c, d]) as usize))
}

/// Whether these bytes begin with a complete record whose checksum is valid.
pub(super) fn is_record(bytes: &[u8], seed: u64) -> bool {
    let whole = claimed_size(bytes).and_then(|size| bytes.get(..size));
    whole.is_some_and(|whole| number(whole, 24) == Some(checksum(whole, seed)))
}

/// Decodes the record at `offset`, if it is complete and its checksum is valid.
pub(super) fn decode_record(file: &Bytes, offset: usize, seed: u64) -> Option<LogRecord> {
    let (kind, length) = decode_head(file.get(offset..offset + RECORD)?)?;
    let size = record_size(length);
    let whole = file.get(offset..offset.checked_add(size)?)?;
    let written = number(whole, 24)?;
    if checksum(whole, seed) != written {
        return None;
    }
    let payload = file.slice(offset + RECORD..offset + RECORD + length);
    let chain = number(whole, 8)?;
    let synced = number(whole, 16)?;
    Some(LogRecord { kind, chain, synced, checksum: written, payload, size })
}

fn number(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}

/// Appends an entry to `out` as a record's payload: term, index, kind, content.
///
/// # Panics
/// Never: a write into memory does not fail.
pub fn encode_entry(out: &mut Vec<u8>, entry: &Entry) {
    out.extend_from_slice(&entry.term.0.to_le_bytes());
    out.extend_from_slice(&entry.index.0.to_le_bytes());
    match &entry.payload {
        Payload::Noop => out.push(0),
        Payload::Command(command) => {
            out.push(1);
            out.extend_from_slice(command);
        }
        Payload::Membership(membership) => {
            out.push(3);
            rmp_serde::encode::write(out, membership).expect("writes into memory cannot fail");
        }
    }
}

/// The entry in a record's payload.
pub fn decode_entry(bytes: &Bytes) -> Option<Entry> {
    let term = Term(number(bytes, 0)?);
    let index = Index(number(bytes, 8)?);
    let content = bytes.get(17..)?;
    let payload = match bytes.get(16)? {
        0 if content.is_empty() => Payload::Noop,
        1 => Payload::Command(bytes.slice(17..)),
        3 => Payload::Membership(deserialize::from_slice(content).ok()?),
        _ => return None,
    };
    Some(Entry { term, index, payload })
}

/// The index of the entry in a record; `None` for other kinds of record.
pub(super) fn entry_index(kind: Kind, payload: &[u8]) -> Option<Index> {
    (kind == Kind::Entry).then(|| number(payload, 8).map(Index)).flatten()
}

/// A term and vote as a record's payload.
pub(super) fn encode_hard_state(hard_state: HardState) -> [u8; 16] {
    let mut out = [0; 16];
    let vote = hard_state.vote.map_or(0, |vote| vote.0);
    out[..8].copy_from_slice(&hard_state.term.0.to_le_bytes());
    out[8..].copy_from_slice(&vote.to_le_bytes());
    out
}

/// The term and vote in a record's payload.
pub(super) fn decode_hard_state(bytes: &[u8]) -> Option<HardState> {
    let term = number(bytes, 0)?;
    let vote = number(bytes, 8)?;
    Some(HardState { term: Term(term), vote: (vote != 0).then_some(NodeId(vote)) })
}

/// A position as a record's payload.
pub(super) fn encode_position(position: Position) -> [u8; 16] {
    let mut out = [0; 16];
    out[..8].copy_from_slice(&position.term.0.to_le_bytes());
    out[8..].copy_from_slice(&position.index.0.to_le_bytes());
    out
}

/// The position in a record's payload.
pub(super) fn decode_position(bytes: &[u8]) -> Option<Position> {
    Some(Position { term: Term(number(bytes, 0)?), index: Index(number(bytes, 8)?) })
}

/// The index in a truncation's payload.
pub(super) fn decode_index(bytes: &[u8]) -> Option<Index> {
    number(bytes, 0).map(Index)
}

/// All that a reader must know of the earlier records in order to go on without them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    /// The log's last entry.
    pub(super) last: Position,
    pub(super) hard_state: HardState,
}

impl Summary {
    pub(super) fn encode(self) -> Vec<u8> {
        [encode_position(self.last), encode_hard_state(self.hard_state)].concat()
    }

    /// The summary in a mark's payload, if it has one.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (last, hard_state) = bytes.split_at_checked(SUMMARY / 2)?;
        Some(Self { last: decode_position(last)?, hard_state: decode_hard_state(hard_state)? })
    }
}
