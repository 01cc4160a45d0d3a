//! Follows the frame headers in a stream of bytes.

use std::io::Cursor;

use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::OpCode;

use super::{Refused, Reservation};

/// The length of the longest header (RFC 6455 §5.2).
const HEADER_BYTES: usize = 14;

/// Where the stream is within a frame and a message.
#[derive(Debug, Default)]
pub(super) struct Headers {
    /// The part of a header that has arrived.
    header: Vec<u8>,
    /// The remaining bytes of the current frame's payload.
    skip: u64,
    /// Whether the current frame is the last of its message.
    ends: bool,
    /// The length of the current message's frames so far, if more of them follow.
    fragments: Option<u64>,
}

impl Headers {
    pub(super) fn is_within_message(&self) -> bool {
        !self.header.is_empty() || self.skip > 0 || self.fragments.is_some()
    }

    /// Scans a chunk, and keeps each message's bytes reserved until the message is complete.
    pub(super) fn pass(
        &mut self,
        mut chunk: &[u8],
        limit: u64,
        held: &mut Reservation,
    ) -> Result<(), Refused> {
        loop {
            let skipped = usize::try_from(self.skip).unwrap_or(usize::MAX).min(chunk.len());
            chunk = &chunk[skipped..];
            self.skip -= skipped as u64;
            if self.skip == 0 && std::mem::take(&mut self.ends) {
                held.release();
            }
            if chunk.is_empty() {
                return Ok(());
            }
            let Some((header, length)) = self.take_header(&mut chunk)? else { return Ok(()) };
            // Control frames come between the parts of a message (RFC 6455 §5.4).
            let is_data = matches!(header.opcode, OpCode::Data(_));
            let total = length.saturating_add(self.fragments.filter(|_| is_data).unwrap_or(0));
            if total > limit {
                return Err(Refused::TooLong(total));
            }
            if is_data {
                self.ends = header.is_final;
                self.fragments = (!self.ends).then_some(total);
                if !held.reserve(length) {
                    return Err(Refused::Crowded);
                }
            }
            self.skip = length;
        }
    }

    /// Takes the rest of a header from `chunk`, and returns it with its payload's length. If the
    /// chunk ends first, its bytes are kept for the next call.
    fn take_header(&mut self, chunk: &mut &[u8]) -> Result<Option<(FrameHeader, u64)>, Refused> {
        let known = self.header.len();
        self.header.extend_from_slice(&chunk[..chunk.len().min(HEADER_BYTES)]);
        let mut cursor = Cursor::new(&self.header);
        let parsed = FrameHeader::parse(&mut cursor).map_err(|_| Refused::Invalid)?;
        if parsed.is_some() {
            let end = usize::try_from(cursor.position()).expect("a header is short");
            *chunk = &chunk[end - known..];
            self.header.clear();
        }
        Ok(parsed)
    }
}
