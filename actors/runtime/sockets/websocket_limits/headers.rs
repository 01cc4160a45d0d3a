//! Parses the frame headers in a stream of bytes.

use super::{Refused, Reservation};

/// Where the stream is within a frame and a message.
#[derive(Debug, Default)]
pub(super) struct Headers {
    header: [u8; 10],
    have: usize,
    /// The remaining bytes of the current frame's mask and payload.
    skip: u64,
    /// Whether the current frame is the last of its message.
    ends: bool,
    /// The length of the current message's frames so far, if more of them follow.
    fragments: Option<u64>,
}

impl Headers {
    pub(super) fn is_within_message(&self) -> bool {
        self.have > 0 || self.skip > 0 || self.fragments.is_some()
    }

    /// Scans a chunk, and keeps each message's bytes reserved until the message is complete.
    pub(super) fn pass(
        &mut self,
        chunk: &[u8],
        limit: u64,
        held: &mut Reservation,
    ) -> Result<(), Refused> {
        let mut rest = chunk;
        while !rest.is_empty() {
            let skipped = usize::try_from(self.skip).unwrap_or(usize::MAX).min(rest.len());
            rest = rest.get(skipped..).unwrap_or_default();
            self.skip -= skipped as u64;
            if self.skip == 0 && std::mem::take(&mut self.ends) {
                held.release();
            }
            let Some((byte, after)) = rest.split_first() else { break };
            if let Some(slot) = self.header.get_mut(self.have) {
                *slot = *byte;
            }
            self.have += 1;
            rest = after;
            if let Some(length) = self.announced() {
                // Control frames come between the parts of a message (RFC 6455 §5.4).
                let is_data = self.header[0] & 0x08 == 0;
                let total = length.saturating_add(self.fragments.filter(|_| is_data).unwrap_or(0));
                if total > limit {
                    return Err(Refused::TooLong(total));
                }
                if is_data {
                    self.ends = self.header[0] & 0x80 != 0;
                    self.fragments = (!self.ends).then_some(total);
                    if !held.reserve(length) {
                        return Err(Refused::Crowded);
                    }
                }
                let mask = if self.header[1] & 0x80 == 0 { 0 } else { 4 };
                self.skip = length + mask;
                self.have = 0;
            }
        }
        Ok(())
    }

    /// The payload's length, once enough of the header has arrived (RFC 6455 §5.2).
    fn announced(&self) -> Option<u64> {
        let [_, short, a, b, rest @ ..] = self.header;
        match short & 0x7f {
            126 if self.have == 4 => Some(u64::from(u16::from_be_bytes([a, b]))),
            127 if self.have == 10 => {
                let [c, d, e, f, g, h] = rest;
                Some(u64::from_be_bytes([a, b, c, d, e, f, g, h]))
            }
            length if length < 126 && self.have == 2 => Some(u64::from(length)),
            _ => None,
        }
    }
}
