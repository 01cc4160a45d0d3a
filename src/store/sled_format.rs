//! The format of sled's file, for the code that checks or repairs it without sled.
//!
//! See `sled-0.34.7:src/pagecache/logger.rs` and `sled-0.34.7:src/serialization.rs`:
//!
//! ```text
//!   a segment   checksum 4 │ its place in sled's log 8 │ 8 │ messages ..      or only zeros
//!   a message   checksum 4 │ kind 1 │ length │ segment │ page │ body
//! ```

use crate::sled_db::SEGMENT_BYTES;

pub(crate) const SEGMENT: u64 = SEGMENT_BYTES as u64;
pub(crate) const SEGMENT_HEAD: usize = 20;
/// The longest head of a message. No message begins in a segment's last bytes of this length.
pub(crate) const MESSAGE_HEAD: usize = 32;
/// The kind of a message that sled skips.
pub(crate) const CANCELED: u8 = 1;
/// The kind of the message that fills the rest of a segment.
pub(crate) const CAP: u8 = 2;

/// The head of a message.
#[derive(Clone, Copy)]
pub(crate) struct Head {
    pub(crate) kind: u8,
    /// The number of its segment in sled's log.
    pub(crate) segment: u64,
    /// The length of the head, and that of the whole message.
    pub(crate) bytes: usize,
    pub(crate) all_bytes: usize,
}

impl Head {
    /// Parses the first bytes of a message.
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        let (&[_, _, _, _, kind], mut rest) = bytes.split_first_chunk()?;
        let length = usize::try_from(take_number(&mut rest)?).ok()?;
        let segment = take_number(&mut rest)?;
        take_number(&mut rest)?;
        let head = bytes.len() - rest.len();
        Some(Self { kind, segment, bytes: head, all_bytes: head.checked_add(length)? })
    }

    /// The checksum that the message should have, combined with the one that it has. So it is 0 for an
    /// intact message, and `None` if the message is cut short.
    pub(crate) fn syndrome(self, message: &[u8]) -> Option<u32> {
        let (head, body) = message.get(..self.all_bytes)?.split_at(self.bytes);
        let (stored, head) = head.split_first_chunk()?;
        let mut checksum = crc32fast::Hasher::new();
        checksum.update(body);
        checksum.update(head);
        Some(!checksum.finalize() ^ u32::from_le_bytes(*stored))
    }
}

/// The head of the message at the start of `bytes`, if that message is intact.
pub(crate) fn intact_message(bytes: &[u8]) -> Option<Head> {
    Head::of(bytes).filter(|head| head.syndrome(bytes) == Some(0))
}

/// The offset in its segment at which the message after this one begins.
pub(crate) fn after(offset: usize, head: Head) -> usize {
    let end = offset.saturating_add(head.all_bytes);
    if head.kind == CAP || end >= SEGMENT_BYTES - MESSAGE_HEAD { SEGMENT_BYTES } else { end }
}

/// A segment's place in sled's log; `None` unless it has a valid head.
pub(crate) fn base_of(segment: &[u8]) -> Option<u64> {
    let (checksum, rest) = segment.get(..SEGMENT_HEAD)?.split_at(4);
    let base = u64::from_le_bytes(*rest.first_chunk()?) ^ (u64::MAX >> 1);
    ((!crc32fast::hash(rest)).to_le_bytes() == checksum).then_some(base)
}

/// Reads a number whose first byte says how many follow.
fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let first = *bytes.split_off_first()?;
    let join = |number: u64, byte: &u8| (number << 8) + u64::from(*byte);
    Some(match first {
        ..=240 => first.into(),
        241..=248 => 240 + join(u64::from(first - 241), bytes.split_off_first()?),
        249 => 2_288 + bytes.split_off(..2)?.iter().fold(0, join),
        250.. => bytes.split_off(..usize::from(first - 247))?.iter().rev().fold(0, join),
    })
}
