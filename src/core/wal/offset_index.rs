//! Where in the segments a read of an entry can start.

use std::collections::BTreeMap;

use super::format::HEADER;
use quorate_protocol::types::Index;

/// The approximate number of offsets per segment at which reading can start.
const PLACES: u64 = 256;

/// A sparse map from entry indexes to offsets in the segments.
#[derive(Debug)]
pub(super) struct Places {
    /// The minimum distance in bytes between two recorded offsets of a segment.
    pub(super) step: u64,
    segments: BTreeMap<u64, SegmentPlaces>,
}

/// The recorded offsets of one segment.
#[derive(Debug)]
struct SegmentPlaces {
    /// The lowest index in the segment.
    lowest: Index,
    /// The log's last index before a record, and the record's offset.
    places: Vec<(Index, u64)>,
}

impl Places {
    pub(super) fn new(segment_bytes: u64) -> Self {
        Self { step: segment_bytes / PLACES, segments: BTreeMap::new() }
    }

    /// Notes that the record at `offset` contains the entry `index`.
    pub(super) fn pass(&mut self, sequence: u64, offset: u64, index: Index) {
        let new = || SegmentPlaces { lowest: index, places: Vec::new() };
        let inside = self.segments.entry(sequence).or_insert_with(new);
        inside.lowest = inside.lowest.min(index);
        let last = inside.places.last().map_or(HEADER as u64, |(_, offset)| *offset);
        if offset >= last + self.step {
            inside.places.push((index.previous(), offset));
        }
    }

    /// Returns the segment that contains `wanted`, the offset to start reading at, and, if known,
    /// an offset after the entry `until`.
    pub(super) fn around(&self, wanted: Index, until: Index) -> Option<(u64, u64, Option<u64>)> {
        let mut segments = self.segments.iter().rev();
        let (sequence, SegmentPlaces { places, .. }) =
            segments.find(|(_, inside)| inside.lowest <= wanted)?;
        let (before, after) = places.split_at(
            places.iter().rposition(|(last, _)| *last < wanted).map_or(0, |place| place + 1),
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
