//! Lets gRPC calls with an invalid `:authority` through `h2`, which would reset their streams.
//!
//! etcd's Go client 3.4 sends a URL there for some calls, 3.5.0 sends `#initially=[..]`, and gRPC's
//! C library sends its list of addresses. No call needs the authority, so an invalid one is
//! replaced by letters. The replacement has the same length, so that both sides' header tables keep
//! the same size. Later requests of a connection are inspected only if its first request needed the
//! change.
//!
//! An empty authority becomes one letter, because `h2` accepts nothing shorter. If the client adds it
//! to its table, the node's table is one byte fuller, and may lose its oldest entry too early. A
//! request that names this entry then ends the connection; it cannot be misread.

use std::io::{IoSlice, Result};
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use httlib_huffman::DecoderSpeed;
use http::uri::Authority;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: usize = 9;
/// `h2` refuses longer frames.
const PAYLOAD_BYTES: usize = 16 << 10;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
/// The number of `:authority` in the static table of headers (RFC 7541, appendix A).
const AUTHORITY: usize = 1;
/// That entry as a whole field, which has an empty value (RFC 7541 §6.1).
const EMPTY_AUTHORITY: u8 = 0x81;
/// The start of an authority whose value follows, and which no table keeps (RFC 7541 §6.2.2).
const LITERAL_AUTHORITY: u8 = 0x01;

/// An HTTP/2 client's socket, from which invalid authorities are removed.
pub struct AnyAuthority<S> {
    socket: S,
    /// The part of a repaired frame that was not yet passed on. It precedes `held`.
    repaired: Bytes,
    /// Bytes that were read and not yet passed on.
    held: BytesMut,
    /// How many more bytes need no inspection.
    cleared: usize,
    /// Whether the first request had an invalid authority; `None` until that request has arrived.
    is_needed: Option<bool>,
}

impl<S> AnyAuthority<S> {
    /// Wraps a socket from which the preface is still to be read.
    pub fn new(socket: S) -> Self {
        let (repaired, held) = Default::default();
        Self { socket, repaired, held, cleared: PREFACE_BYTES, is_needed: None }
    }

    /// Inspects the next frame. Returns how many bytes can be passed on as they are, or `None` if
    /// more of it must arrive.
    fn clear_frame(&mut self) -> Option<usize> {
        let [high, middle, low, kind, flags, ..] = *self.held.first_chunk::<FRAME_HEAD_BYTES>()?;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let end = FRAME_HEAD_BYTES + length;
        if kind != HEADERS || length > PAYLOAD_BYTES {
            return Some(end);
        }
        let repaired = repaired(self.held.get(..end)?, flags);
        self.is_needed.get_or_insert(repaired.is_some());
        let Some(frame) = repaired else { return Some(end) };
        self.held.advance(end);
        self.repaired = frame.into();
        Some(0)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AnyAuthority<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let this = self.get_mut();
        loop {
            if this.is_needed == Some(false) {
                if this.held.is_empty() {
                    this.held = BytesMut::new();
                    return Pin::new(&mut this.socket).poll_read(context, buffer);
                }
                this.cleared = this.held.len();
            } else if this.cleared == 0 && this.repaired.is_empty() {
                this.cleared = this.clear_frame().unwrap_or(0);
            }
            if !this.repaired.is_empty() {
                let count = this.repaired.len().min(buffer.remaining());
                buffer.put_slice(&this.repaired.split_to(count));
                return Poll::Ready(Ok(()));
            }
            let count = this.cleared.min(this.held.len()).min(buffer.remaining());
            if count > 0 {
                buffer.put_slice(&this.held.split_to(count));
                this.cleared -= count;
                return Poll::Ready(Ok(()));
            }
            let mut arrived = ReadBuf::new(buffer.initialize_unfilled());
            ready!(Pin::new(&mut this.socket).poll_read(context, &mut arrived))?;
            if arrived.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            this.held.extend_from_slice(arrived.filled());
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AnyAuthority<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

/// The same frame of headers with a valid authority. Returns `None` if it needs no change.
fn repaired(frame: &[u8], flags: u8) -> Option<Vec<u8>> {
    let has = |flag: u8| usize::from(flags & flag != 0);
    let first_field = FRAME_HEAD_BYTES + has(PADDED) + has(PRIORITY) * PRIORITY_BYTES;
    let (span, value) = find_authority(frame, first_field)?;
    if Authority::try_from(&value[..]).is_ok() {
        return None;
    }
    let mut repaired = frame[..span.start].to_vec();
    if frame[span.clone()] == [EMPTY_AUTHORITY] {
        repaired.push(LITERAL_AUTHORITY);
    }
    let letters = value.len().max(1);
    put_length(&mut repaired, letters);
    repaired.resize(repaired.len() + letters, b'x');
    repaired.extend_from_slice(&frame[span.end..]);
    let length = u32::try_from(repaired.len() - FRAME_HEAD_BYTES).ok()?;
    repaired[..3].copy_from_slice(&length.to_be_bytes()[1..]);
    Some(repaired)
}

/// The place and the text of an authority that the frame spells out (RFC 7541 §6).
fn find_authority(frame: &[u8], first_field: usize) -> Option<(Range<usize>, Vec<u8>)> {
    let rest = &mut frame.get(first_field..)?;
    loop {
        let (mask, has_value) = match *rest.first()? {
            EMPTY_AUTHORITY => {
                let start = frame.len() - rest.len();
                return Some((start..start + 1, Vec::new()));
            }
            0x80.. => (0x7f, false),
            0x40..0x80 => (0x3f, true),
            0x20..0x40 => (0x1f, false),
            0..0x20 => (0x0f, true),
        };
        let name = take_integer(rest, mask)?;
        if !has_value {
            continue;
        }
        let is_it = if name == 0 { take_string(rest)? == b":authority" } else { name == AUTHORITY };
        let start = frame.len() - rest.len();
        if is_it {
            let value = take_string(rest)?;
            return Some((start..frame.len() - rest.len(), value));
        }
        let length = take_integer(rest, 0x7f)?;
        rest.split_off(..length)?;
    }
}

/// Reads a string, which may be in the Huffman code (RFC 7541 §5.2).
fn take_string(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let is_coded = *rest.first()? >= 0x80;
    let length = take_integer(rest, 0x7f)?;
    let bytes = rest.split_off(..length)?;
    if !is_coded {
        return Some(bytes.to_vec());
    }
    let mut text = Vec::new();
    httlib_huffman::decode(bytes, &mut text, DecoderSpeed::FourBits).ok().map(|()| text)
}

/// Writes the length of a string that is not Huffman-coded.
fn put_length(out: &mut Vec<u8>, length: usize) {
    out.push(length.min(0x7f).to_le_bytes()[0]);
    // The part that does not fit into the first byte is written like a protobuf varint.
    if let Some(rest) = length.checked_sub(0x7f) {
        prost::encoding::encode_varint(rest as u64, out);
    }
}

/// Reads an integer that starts in the `mask` bits of the first byte (RFC 7541 §5.1).
fn take_integer(rest: &mut &[u8], mask: u8) -> Option<usize> {
    let mut number = usize::from(rest.split_off_first()? & mask);
    if number < usize::from(mask) {
        return Some(number);
    }
    for shift in [0, 7, 14] {
        let byte = *rest.split_off_first()?;
        number += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use quorate_raft::Random;

    use super::*;

    #[test]
    fn any_bytes_as_a_coded_authority_are_left_alone_or_made_valid() {
        let mut random = Random::new(1);
        let mut repairs = 0;
        for _ in 0..20_000 {
            let length = u8::try_from(random.below(12)).unwrap();
            let mut frame = vec![0, 0, length + 2, HEADERS, 0, 0, 0, 0, 1, 0x41, 0x80 | length];
            // Prefer `0xff`, because long Huffman codes and the padding consist mostly of 1 bits.
            frame.extend((0..length).map(|_| u8::try_from(random.below(400)).unwrap_or(0xff)));
            let Some(valid) = repaired(&frame, 0) else { continue };
            let length_in = |frame| find_authority(frame, FRAME_HEAD_BYTES).unwrap().1.len();
            assert_eq!(length_in(&valid), length_in(&frame).max(1));
            assert_eq!(repaired(&valid, 0), None);
            repairs += 1;
        }
        assert!(repairs > 100, "{repairs}");
    }
}
