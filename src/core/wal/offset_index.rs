//! Where in the segments a read of an entry can start.

use std::collections::BTreeMap;

use super::format::HEADER;
use quorate_protocol::types::Index;

/// The approximate number of offsets per segment at which reading can start.
const OFFSETS: u64 = 256;

/// A sparse map from entry indexes to offsets in the segments.
#[derive(Debug)]
pub(super) struct OffsetIndex {
    /// The minimum distance in bytes between two recorded offsets of a segment.
    pub(super) step: u64,
    segments: BTreeMap<u64, SegmentOffsets>,
}

/// The recorded offsets of one segment.
#[derive(Debug)]
struct SegmentOffsets {
    /// The lowest index in the segment.
    lowest: Index,
    /// The log's last index before a record, and the record's offset.
    offsets: Vec<(Index, u64)>,
}

impl OffsetIndex {
    pub(super) fn new(segment_bytes: u64) -> Self {
        Self { step: segment_bytes / OFFSETS, segments: BTreeMap::new() }
    }

    /// Notes that the record at `offset` contains the entry `index`.
    pub(super) fn pass(&mut self, sequence: u64, offset: u64, index: Index) {
        let new = || SegmentOffsets { lowest: index, offsets: Vec::new() };
        let inside = self.segments.entry(sequence).or_insert_with(new);
        inside.lowest = inside.lowest.min(index);
        let last = inside.offsets.last().map_or(HEADER as u64, |(_, offset)| *offset);
        if offset >= last + self.step {
            inside.offsets.push((index.previous(), offset));
        }
    }

    /// Returns the segment that contains `wanted`, the offset to start reading at, and, if known,
    /// an offset after the entry `until`.
    pub(super) fn around(&self, wanted: Index, until: Index) -> Option<(u64, u64, Option<u64>)> {
        let mut segments = self.segments.iter().rev();
        let (sequence, SegmentOffsets { offsets, .. }) =
            segments.find(|(_, inside)| inside.lowest <= wanted)?;
        let (before, after) = offsets.split_at(
            offsets.iter().rposition(|(last, _)| *last < wanted).map_or(0, |place| place + 1),
        );
        let from = before.last().map_or(HEADER as u64, |(_, offset)| *offset);
        let end = after.iter().find(|(last, _)| *last >= until).map(|(_, offset)| *offset);
        Some((*sequence, from, end))
    }

    /// Forgets the segments before `sequence`.
    pub(super) fn forget_before(&mut self, sequence: u64) {
        self.segments = self.segments.split_off(&sequence);
    }
}
