//! Repairs sled's file, so that sled reads on after the damage.
//!
//! A single flipped bit is corrected, because the checksum shows where it is. For `quorate recover`,
//! wider damage is turned into a message that sled skips. The checksums of the pieces and the state's
//! hash check the result.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::sled_db::SEGMENT_BYTES;
use crate::sled_format::{
    CANCELED, Head, MESSAGE_HEAD, SEGMENT, SEGMENT_HEAD, after, base_of, intact_message,
};

/// The polynomial of CRC-32, with its bits reversed.
const POLYNOMIAL: u32 = 0xedb8_8320;
const BLOCK: usize = 4_096;

/// What is repaired.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    /// Flipped bits. A write that a crash has torn stays as it is.
    Bits,
    /// Also wider damage, whose records are lost.
    All,
}

/// Repairs the file, if it exists. Returns whether that has changed it.
pub(crate) fn repair(path: &Path, extent: Extent) -> io::Result<bool> {
    let file = match File::options().read(true).write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        file => file?,
    };
    let mut is_changed = false;
    for start in (0..file.metadata()?.len()).step_by(SEGMENT_BYTES) {
        let mut found = Vec::with_capacity(SEGMENT_BYTES);
        (&file).take(SEGMENT).read_to_end(&mut found)?;
        let mut segment = found.clone();
        repair_segment(&mut segment, extent);
        let blocks = segment.chunks(BLOCK).zip(found.chunks(BLOCK)).zip((start..).step_by(BLOCK));
        for ((block, _), offset) in blocks.filter(|((repaired, found), _)| repaired != found) {
            file.write_all_at(block, offset)?;
            is_changed = true;
        }
    }
    Ok(is_changed)
}

fn repair_segment(segment: &mut [u8], extent: Extent) {
    let base = base_of(segment).or_else(|| try_each_bit(segment, SEGMENT_HEAD, base_of));
    let Some(number) = base.map(|base| base / SEGMENT) else { return };
    // Most of the last segment is zeros, in which no message begins.
    let last_block = segment.chunks(BLOCK).rposition(|block| *block != [0; BLOCK][..block.len()]);
    let used = last_block.map_or(0, |last| (last + 1) * BLOCK).min(segment.len());
    let mut offset = SEGMENT_HEAD;
    while let Some(rest) = segment.get_mut(offset..) {
        let found =
            intact_message(rest).or_else(|| try_each_bit(rest, MESSAGE_HEAD, intact_message));
        let head = found.or_else(|| match extent {
            Extent::Bits if may_be_torn(rest, offset) => None,
            Extent::Bits => correct_body(rest),
            Extent::All => {
                correct_body(rest).or_else(|| cancel(rest, number, used.saturating_sub(offset)))
            }
        });
        let Some(head) = head else { return };
        offset = after(offset, head);
    }
}

/// Whether the message at `offset` is long, and is the last one. About one in a thousand long messages
/// that are torn would seem to have one flipped bit.
fn may_be_torn(message: &[u8], offset: usize) -> bool {
    Head::of(message).is_none_or(|head| {
        let next = after(offset, head);
        let follower = || message.get(next - offset..).and_then(intact_message);
        head.all_bytes > BLOCK && next < SEGMENT_BYTES && follower().is_none()
    })
}

/// Flips the one bit among the first `count` bytes that makes `parse` succeed.
fn try_each_bit<T>(
    bytes: &mut [u8],
    count: usize,
    parse: impl Fn(&[u8]) -> Option<T>,
) -> Option<T> {
    (0..count.min(bytes.len()) * 8).find_map(|bit| {
        bytes[bit / 8] ^= 1 << (bit % 8);
        parse(bytes).or_else(|| {
            bytes[bit / 8] ^= 1 << (bit % 8);
            None
        })
    })
}

/// A CRC is linear, so the effect of one flipped bit depends only on how many bits follow it.
fn correct_body(message: &mut [u8]) -> Option<Head> {
    let head = Head::of(message)?;
    let syndrome = head.syndrome(message)?;
    let shift = |crc: &u32| Some((crc >> 1) ^ if crc & 1 == 1 { POLYNOMIAL } else { 0 });
    // The checksum covers the body, and then the head without the checksum itself.
    let effects = std::iter::successors(Some(POLYNOMIAL), shift).skip((head.bytes - 4) * 8);
    let mut bits = (head.bytes * 8..head.all_bytes * 8).rev().zip(effects);
    let (bit, _) = bits.find(|(_, effect)| *effect == syndrome)?;
    message[bit / 8] ^= 1 << (bit % 8);
    intact_message(message)
}

/// Makes one canceled message of the bytes up to the next intact message of this segment, which
/// must begin in the first `used` bytes.
fn cancel(bytes: &mut [u8], segment: u64, used: usize) -> Option<Head> {
    // All three numbers get four bytes, and sled reads them like their shorter forms.
    const HEAD_BYTES: usize = 17;
    let is_next = |offset: &usize| {
        let rest = &bytes[*offset..];
        Head::of(rest).is_some_and(|head| {
            head.kind != 0 && head.segment == segment && head.syndrome(rest) == Some(0)
        })
    };
    let length = (HEAD_BYTES..used).find(is_next)? - HEAD_BYTES;
    let mut head = vec![0, 0, 0, 0, CANCELED];
    for number in [length as u64, segment, 0] {
        head.push(250);
        head.extend_from_slice(&number.to_le_bytes()[..3]);
    }
    bytes[..HEAD_BYTES].copy_from_slice(&head);
    let checksum = Head::of(bytes)?.syndrome(bytes)?;
    bytes[..4].copy_from_slice(&checksum.to_le_bytes());
    intact_message(bytes)
}
