//! Finds the one flipped bit in a record, in a segment's header, or in the file `first`.
//!
//! A bit counts as found only if flipping it back makes the checksum right. The checksum has 64
//! bits, and at most 2^20 bits are tried, so the chance of a wrong correction is below 2^-43.
//!
//! Each long record is followed by a mark with a [mod@locator], which shows the bit.

use super::Identity;
use super::format::{self, HEADER, HEADER_FIELDS, Header, Kind, LogRecord, RECORD};
use super::reader::Reader;
use crate::locator::{self, BYTES as LOCATOR};
use quorate_protocol::store::StoreError;

/// The longest payload without a locator. Trying all its bits takes about 20 ms.
const SHORT: usize = 4 << 10;
/// The longest payload whose bits are ever tried, which takes seconds.
const LONGEST_SEARCHED: usize = 128 << 10;
/// How many bits a record's length takes, at its start.
const LENGTH_BITS: usize = 32;

/// What to do about a long record that has no locator. Stored data needs this: a log may have no
/// locators at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effort {
    /// Give up, because writes are waiting.
    Quick,
    /// Try each bit, up to [`LONGEST_SEARCHED`].
    Thorough,
}

/// A byte of a file that has a flipped bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Correction {
    pub(super) offset: usize,
    /// The byte as it was written.
    pub(super) byte: u8,
}

/// The locator that follows a record with this payload, if it needs one.
pub(super) fn locator(payload: &[u8]) -> Option<Vec<u8>> {
    (payload.len() > SHORT).then(|| locator::of(payload))
}

/// The space on disk that a record with this payload takes, with its locator.
pub(super) fn size_with_locator(payload: usize) -> usize {
    format::record_size(payload) + if payload > SHORT { format::record_size(LOCATOR) } else { 0 }
}

/// Corrects the unreadable record at an offset.
pub(super) fn of_record(
    file: &mut Reader,
    offset: usize,
    seed: u64,
    effort: Effort,
) -> Result<Option<(LogRecord, Correction)>, StoreError> {
    let mut head = file.bytes(offset, RECORD)?.to_vec();
    let left = file.length.saturating_sub(offset);
    let size_of = |head: &[u8]| format::claimed_size(head).filter(|size| *size <= left);
    if let Some(size) = size_of(&head) {
        let next = file.record(offset + size, seed)?;
        let bytes = file.bytes(offset, size)?.to_vec();
        let bits = payload_bits(&bytes, next, effort).chain(LENGTH_BITS..RECORD * 8);
        if let Some(found) = try_bits(bytes, bits, offset, seed) {
            return Ok(Some(found));
        }
    }
    // A bit in the length or the kind hides the record's size.
    for bit in 0..64 {
        flip(&mut head, bit);
        let size = size_of(&head);
        flip(&mut head, bit);
        if let Some(size) = size
            && let Some(found) = try_bits(file.bytes(offset, size)?.to_vec(), [bit], offset, seed)
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// The bits of a record's payload that are worth trying. `next` is the record after it. A long
/// record without one is usually a torn write, which must not delay a start.
fn payload_bits(record: &[u8], next: Option<LogRecord>, effort: Effort) -> std::ops::Range<usize> {
    let payload = record.get(RECORD..).unwrap_or_default();
    let all = RECORD * 8..record.len() * 8;
    match next {
        _ if payload.len() <= SHORT => all,
        Some(next) if next.kind == Kind::Mark && next.payload.len() == LOCATOR => {
            locator::flipped_bit(payload, &next.payload)
                .map_or(0..0, |bit| all.start + bit..all.start + bit + 1)
        }
        Some(_) if effort == Effort::Thorough && payload.len() <= LONGEST_SEARCHED => all,
        Some(_) | None => 0..0,
    }
}

fn try_bits(
    mut bytes: Vec<u8>,
    bits: impl IntoIterator<Item = usize>,
    offset: usize,
    seed: u64,
) -> Option<(LogRecord, Correction)> {
    let found = search(&mut bytes, bits, |bytes| format::is_record(bytes, seed))?;
    let record = format::decode_record(&bytes.into(), 0, seed)?;
    Some((record, Correction { offset: offset + found.offset, ..found }))
}

/// Corrects an unreadable header in place.
pub(super) fn of_header(bytes: &mut [u8]) -> Option<Correction> {
    let checksum = HEADER - 8;
    let stray = bytes.get(HEADER_FIELDS..checksum)?.iter().position(|byte| *byte != 0);
    let places = (0..HEADER_FIELDS).chain(stray.map(|it| HEADER_FIELDS + it));
    let bits = places.chain(checksum..HEADER).flat_map(|place| place * 8..place * 8 + 8);
    search(bytes, bits, |bytes| Header::decode(bytes).is_ok())
}

/// Corrects the unreadable content of the file `first` in place.
pub(super) fn of_first(bytes: &mut [u8], identity: &Identity) -> Option<Correction> {
    let bits = 0..bytes.len() * 8;
    search(bytes, bits, |bytes| format::decode_first(identity, bytes).is_some())
}

/// Flips each of `bits` in turn, and leaves the one flipped that makes the bytes right.
fn search(
    bytes: &mut [u8],
    bits: impl IntoIterator<Item = usize>,
    is_right: impl Fn(&[u8]) -> bool,
) -> Option<Correction> {
    for bit in bits {
        flip(bytes, bit);
        if is_right(bytes) {
            return bytes.get(bit / 8).map(|byte| Correction { offset: bit / 8, byte: *byte });
        }
        flip(bytes, bit);
    }
    None
}

fn flip(bytes: &mut [u8], bit: usize) {
    if let Some(byte) = bytes.get_mut(bit / 8) {
        *byte ^= 1 << (bit % 8);
    }
}
