//! Judges and repairs one place in a segment of an open log.

use super::Identity;
use super::correction::{self, Correction, Effort};
use super::format::{self, HEADER, Header, io};
use super::reader::Reader;
use crate::fs::Fs;
use quorate_protocol::store::StoreError;

/// What is at a place where a header or a record must begin.
pub(super) enum Condition {
    Intact,
    FlippedBit(Correction),
    Damaged,
}

impl Condition {
    /// Reads the record at `offset` of a segment, or its header if that is 0.
    ///
    /// # Errors
    /// If the file cannot be opened, which says nothing about its contents.
    pub(super) fn at(
        fs: &dyn Fs,
        identity: &Identity,
        sequence: u64,
        offset: usize,
    ) -> Result<Self, StoreError> {
        let mut file = Reader::open(fs, &format::path(sequence))?;
        let seed = format::seed(identity, sequence);
        Ok(Self::read(&mut file, offset, seed).unwrap_or(Self::Damaged))
    }

    fn read(file: &mut Reader, offset: usize, seed: u64) -> Result<Self, StoreError> {
        let correction = if offset == 0 {
            let mut bytes = file.bytes(0, HEADER)?.to_vec();
            if Header::decode(&bytes).is_ok() {
                return Ok(Self::Intact);
            }
            correction::of_header(&mut bytes)
        } else {
            if file.record(offset, seed)?.is_some() {
                return Ok(Self::Intact);
            }
            correction::of_record(file, offset, seed, Effort::Quick)?.map(|(_, found)| found)
        };
        Ok(correction.map_or(Self::Damaged, Self::FlippedBit))
    }
}

/// Durably writes the right byte. A crash meanwhile leaves either that or the flipped bit.
pub(super) fn write_back(
    fs: &dyn Fs,
    path: &str,
    correction: Correction,
) -> Result<(), StoreError> {
    let failed = |error: std::io::Error| io("write", path, &error);
    let mut file = fs.open(path, false).map_err(failed)?;
    file.write_at(correction.offset as u64, &[correction.byte]).map_err(failed)?;
    file.sync().map_err(failed)
}
