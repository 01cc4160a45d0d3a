//! Bounds the messages that have begun to arrive: the size and the time of each, and their total.
//!
//! The codec allocates a frame as soon as it has its header, and reports neither that length nor
//! whether it holds a part of a message. So this follows the headers, with the codec's parser.

use std::io::Cursor;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::OpCode;

use super::Ended;
use crate::runtime::sockets::pace::Pace;

/// How long a client may send nothing, and how long each step of a message may take.
pub const SILENCE: Duration = Duration::from_secs(45);
/// Messages up to this length are always accepted; the connection limit bounds their total.
const SHORT_BYTES: u64 = 64 << 10;
/// The length of the longest header (RFC 6455 §5.2).
const HEADER_BYTES: usize = 14;
/// The longest payload of a control frame (RFC 6455 §5.5).
pub(super) const CONTROL_BYTES: usize = 125;

/// The limit on partly received messages, shared by all connections.
#[derive(Clone, Debug)]
pub struct Arriving {
    pub(super) held: Arc<AtomicU64>,
    most: u64,
}

impl Arriving {
    /// Creates a limit of `most` bytes. Short messages are never refused.
    #[must_use]
    pub fn new(most: u64) -> Self {
        Self { held: Arc::default(), most }
    }
}

/// Where one connection is within a frame and a message.
pub(super) struct Arrival {
    /// The limit on a message's payload.
    pub(super) most: usize,
    pub(super) pace: Pace,
    arriving: Option<Arriving>,
    /// The part of a header that has arrived.
    header: Vec<u8>,
    /// The remaining bytes of the current frame's payload.
    skip: u64,
    /// Whether the current frame is a part of a message. Control frames come between those.
    is_data: bool,
    /// Whether further frames of the current message follow.
    is_fragment: bool,
    /// The length of the current message's frames so far, which counts towards `arriving`.
    announced: u64,
}

impl Arrival {
    pub(super) fn new(most: usize, arriving: Option<Arriving>) -> Self {
        let (header, skip, is_data, is_fragment, announced) = Default::default();
        let pace = Pace::new(SILENCE);
        Self { most, pace, arriving, header, skip, is_data, is_fragment, announced }
    }

    pub(super) fn is_within_message(&self) -> bool {
        !self.header.is_empty() || self.skip > 0 || self.is_fragment
    }

    /// Waits for a read. Between messages, that has no time limit.
    pub(super) async fn in_time<F: Future>(&mut self, read: F) -> Result<F::Output, Ended> {
        if !self.is_within_message() {
            return Ok(read.await);
        }
        let late = "less than 1 KiB of a message arrived in 45 s";
        self.pace.wait(read).await.ok_or_else(|| Ended::Refused(1001, late.to_owned()))
    }

    /// Follows the bytes of a read.
    pub(super) fn pass(&mut self, mut input: &[u8]) -> Result<(), Ended> {
        loop {
            let skipped = usize::try_from(self.skip).unwrap_or(usize::MAX).min(input.len());
            input = &input[skipped..];
            self.skip -= skipped as u64;
            if !self.is_within_message() {
                self.release();
                self.pace.restart();
            } else if self.is_data {
                self.pace.arrived(skipped);
            }
            if input.is_empty() {
                return Ok(());
            }
            let Some((header, length)) = self.take_header(&mut input)? else { return Ok(()) };
            self.is_data = matches!(header.opcode, OpCode::Data(_));
            if self.is_data {
                self.is_fragment = !header.is_final;
                self.reserve(length)?;
            } else if length > CONTROL_BYTES as u64 {
                return Err(Ended::Refused(1002, format!("a control frame of {length} bytes")));
            }
            self.skip = length;
        }
    }

    /// Takes the rest of a header from `input`, and returns it with its payload's length. If the
    /// input ends first, its bytes are kept for the next call.
    fn take_header(&mut self, input: &mut &[u8]) -> Result<Option<(FrameHeader, u64)>, Ended> {
        let known = self.header.len();
        self.header.extend_from_slice(&input[..input.len().min(HEADER_BYTES)]);
        let mut cursor = Cursor::new(&self.header);
        let parsed = FrameHeader::parse(&mut cursor);
        let parsed = parsed.map_err(|error| Ended::Refused(1002, error.to_string()))?;
        if parsed.is_some() {
            let end = usize::try_from(cursor.position()).expect("a header is short");
            *input = &input[end - known..];
            self.header.clear();
        }
        Ok(parsed)
    }

    fn reserve(&mut self, length: u64) -> Result<(), Ended> {
        let (total, most) = (length.saturating_add(self.announced), self.most);
        if total > most as u64 {
            let why = format!("a message of {total} bytes; the limit is {most}");
            return Err(Ended::Refused(1009, why));
        }
        self.announced = total;
        let Some(arriving) = &self.arriving else { return Ok(()) };
        let all = arriving.held.fetch_add(length, Ordering::Relaxed) + length;
        if total <= SHORT_BYTES || all <= arriving.most {
            return Ok(());
        }
        let why =
            "too many unfinished messages are arriving here (limits.arriving_bytes): try again";
        Err(Ended::Refused(1013, why.to_owned()))
    }

    fn release(&mut self) {
        let announced = std::mem::take(&mut self.announced);
        if let Some(arriving) = self.arriving.as_ref().filter(|_| announced > 0) {
            arriving.held.fetch_sub(announced, Ordering::Relaxed);
        }
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        self.release();
    }
}
