//! Lets gRPC calls with an invalid `:authority` through `h2`, which would reset their streams.
//!
//! etcd's Go client 3.4 sends a URL there for some calls, and 3.5.0 sends `#initially=[..]` for all.
//! Nothing here needs the authority, so such a field is renamed to an ordinary header. Go sends it
//! as the last pseudo-header, so the request stays well-formed. A connection is inspected beyond
//! its first request only if that one needed the change.

use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: usize = 9;
/// `h2` refuses longer frames.
const PAYLOAD_BYTES: usize = 16 << 10;
const HEADERS: u8 = 1;
const PADDED_OR_PRIORITY: u8 = 0x28;
/// The first byte of a field that enters the table of headers (RFC 7541 §6.2.1). Both names have
/// the same length, so both sides' tables keep the same size.
const AUTHORITY: u8 = 0x40 | 1;
const SET_COOKIE: u8 = 0x40 | 55;
/// How the invalid values start, as text and in the Huffman code (RFC 7541, appendix B).
const PLAIN_STARTS: [&[u8]; 3] = [b"http:/", b"https:/", b"#"];
const CODED_STARTS: [&[u8]; 3] = [b"\x9d\x29\xae\xe3\x0c", b"\x9d\x29\xad\x17\x18", b"\xff\xa3"];

/// An HTTP/2 client's socket, from which invalid authorities are removed.
pub(crate) struct AnyAuthority<S> {
    socket: S,
    /// Bytes that were read and not yet passed on.
    held: BytesMut,
    /// How many more bytes need no inspection.
    cleared: usize,
    /// Whether the first request had an invalid authority, once it has arrived.
    is_needed: Option<bool>,
}

impl<S> AnyAuthority<S> {
    pub(crate) fn new(socket: S) -> Self {
        Self { socket, held: BytesMut::new(), cleared: PREFACE_BYTES, is_needed: None }
    }

    /// Inspects the next frame and returns its length, or `None` if more of it must arrive.
    fn clear_frame(&mut self) -> Option<usize> {
        let [high, middle, low, kind, flags, ..] = *self.held.first_chunk::<FRAME_HEAD_BYTES>()?;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        let end = FRAME_HEAD_BYTES + length;
        if kind == HEADERS && length <= PAYLOAD_BYTES {
            let block = self.held.get_mut(FRAME_HEAD_BYTES..end)?;
            let is_renamed = flags & PADDED_OR_PRIORITY == 0 && rename_authority(block).is_some();
            self.is_needed.get_or_insert(is_renamed);
        }
        Some(end)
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
            } else if this.cleared == 0 {
                this.cleared = this.clear_frame().unwrap_or(0);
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

/// Renames an invalid authority in a block of fields. Returns `None` if there is none.
fn rename_authority(block: &mut [u8]) -> Option<()> {
    let mut rest = &*block;
    while *rest.first()? != AUTHORITY {
        skip_field(&mut rest)?;
    }
    let place = block.len() - rest.len();
    rest = rest.get(1..)?;
    let starts = if *rest.first()? < 0x80 { PLAIN_STARTS } else { CODED_STARTS };
    let value = take_string(&mut rest)?;
    if !starts.iter().any(|start| value.starts_with(start)) {
        return None;
    }
    *block.get_mut(place)? = SET_COOKIE;
    Some(())
}

/// Skips a field or a change of the table's size (RFC 7541 §6).
fn skip_field(rest: &mut &[u8]) -> Option<()> {
    let name = match *rest.first()? {
        0x80.. => return take_integer(rest, 0x7f).map(drop),
        0x40..0x80 => take_integer(rest, 0x3f)?,
        0x20..0x40 => return take_integer(rest, 0x1f).map(drop),
        0..0x20 => take_integer(rest, 0x0f)?,
    };
    if name == 0 {
        take_string(rest)?;
    }
    take_string(rest).map(drop)
}

fn take_string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = take_integer(rest, 0x7f)?;
    rest.split_off(..length)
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
