//! Unpacks a request that its client has compressed. Responses are never compressed.

use std::io::Read;

use bytes::Bytes;
use flate2::bufread::GzDecoder;
use quorate_etcd::{Code, Error};

/// The length that a message claims to have when it is unpacked (RFC 1952 §2.3.1, `ISIZE`).
pub(super) fn claimed_length(packed: &[u8]) -> usize {
    packed.last_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize)
}

/// Unpacks no more than the claimed length, which the caller has checked.
pub(super) fn unpack(packed: &[u8]) -> Result<Bytes, Error> {
    let length = claimed_length(packed);
    let mut message = Vec::with_capacity(length);
    match GzDecoder::new(packed).take(length as u64 + 1).read_to_end(&mut message) {
        Ok(read) if read == length => Ok(message.into()),
        Ok(_) | Err(_) => Err(Error::new(Code::Internal, "quorate: the request is not valid gzip")),
    }
}
