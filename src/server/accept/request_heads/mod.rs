//! Rewrites the heads of ordinary HTTP/1 requests that the web server would treat badly, before it
//! reads them. A handler cannot do that, because the server decides while it parses.
//!
//! * After `Connection: upgrade`, the server closes the connection, whatever the response says
//!   (`actix-http:src/h1/codec.rs`, 3.25). Java offers an upgrade with every request, and so does a
//!   usual configuration of nginx. The offer is removed, unless it is a websocket's handshake.
//! * After `Upgrade: websocket` with that offer, it takes all further input as the body. Some proxies
//!   add both to every request. It is removed too, unless the request is a GET with a
//!   `Sec-WebSocket-Key`.
//! * It refuses a POST in HTTP/1.0 without a length (`actix-http:src/h1/decoder.rs`), as nginx
//!   sends it for `curl -X POST`. It has no body (RFC 9112 §6.3), so it gets the length 0.
//! * It refuses some bytes in a URL that curl sends as they were typed. They are percent-encoded.
//! * It refuses a second `Content-Type`, and a `Host` that is empty or has more than a name and a
//!   port. Scripts and health checks send those. The first type counts, and the host is left for
//!   `browsers::origin` to judge.
//!
//! A body must never be mistaken for a head. So this uses the server's own parser for heads, and
//! follows only a body with one `Content-Length`, or in chunks. After any other, and after a
//! websocket's handshake, the connection's input stays as it is.
//!
//! The server cannot time a head that it has not seen. So one that is late or too long is passed on
//! as it is, with nothing after it, and the server's own limits then end it.
//!
//! Only this layer knows where a request begins, so it also holds requests back for `one_request`.

use std::io::{Result, Write};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use actix_http::header::list_elements;
use bytes::{Buf, Bytes, BytesMut};
use httparse::{Header, Request, Status};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::one_request::Gate;
use crate::browsers::origin::NO_HOST;
use crate::listen::REQUEST;
use chunks::Place;

mod chunks;

/// The web server refuses a head with more headers, or one that is still incomplete at this size.
const HEADERS: usize = 96;
const HEAD_BYTES: usize = 128 << 10;
/// How much is read beyond a request that has no answer yet. Only a read shows that a client has left.
const AHEAD_BYTES: usize = 16 << 10;
/// As a number of bytes: all that the connection will ever receive.
const THE_REST: u64 = u64::MAX;

/// A connection whose requests are rewritten.
pub struct RewrittenHeads<S> {
    pub(crate) socket: S,
    /// The part of a rewritten head that was not yet passed on. It precedes `held`.
    rewritten: Bytes,
    /// Input that was read and not yet passed on.
    held: BytesMut,
    /// How many bytes of input can be passed on unseen.
    cleared: u64,
    /// Where in a chunked body those bytes end. If absent, a head follows them.
    place: Option<Place>,
    /// Runs from the first wait for the rest of a head.
    timer: Option<Pin<Box<Sleep>>>,
    /// Whether a head was late or too long. All further input is discarded.
    has_given_up: bool,
    /// Absent once the web server has handed the connection over.
    pub(crate) gate: Option<Rc<Gate>>,
}

/// What to do with the input that follows the cleared bytes.
enum Verdict {
    /// Wait for the rest of the head.
    Incomplete,
    /// The head has no end within the server's limit.
    TooLong,
    /// Pass on this many bytes, which end at this place.
    Unchanged(u64, Option<Place>),
    /// Replace the first `length` bytes, and then pass on the body.
    Rewritten { length: usize, head: Bytes, body: (u64, Option<Place>) },
}

impl<S> RewrittenHeads<S> {
    /// Wraps a socket whose input begins with a request.
    pub fn new(socket: S) -> Self {
        let (rewritten, held, place, timer, gate) = Default::default();
        Self { socket, rewritten, held, cleared: 0, place, timer, has_given_up: false, gate }
    }

    /// Passes each request on only when the gate is open.
    pub(crate) fn behind(self, gate: Rc<Gate>) -> Self {
        Self { gate: Some(gate), ..self }
    }

    /// The gate, if a head comes next and must wait for it.
    fn closed_gate(&self) -> Option<&Gate> {
        let is_at_head = self.cleared == 0 && self.place.is_none() && self.rewritten.is_empty();
        self.gate.as_deref().filter(|gate| is_at_head && !gate.is_open())
    }

    /// Clears this many bytes, which end at this place.
    fn clear(&mut self, (bytes, place): (u64, Option<Place>)) {
        if let (None, Some(gate)) = (self.place, &self.gate) {
            gate.close();
        }
        (self.cleared, self.place) = (bytes, place);
    }

    fn give_up(&mut self) {
        self.clear((self.held.len() as u64, None));
        self.has_given_up = true;
    }

    /// Completes when an incomplete head has been held for too long.
    fn poll_late(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.timer.get_or_insert_with(|| Box::pin(sleep(REQUEST))).as_mut().poll(context)
    }

    /// Takes up to `most` of the cleared bytes, and returns their number.
    fn take_cleared(&mut self, most: usize) -> usize {
        let count = usize::try_from(self.cleared).unwrap_or(usize::MAX).min(most);
        self.cleared -= count as u64;
        count
    }

    /// How many bytes at the start of new input can stay where they are, so that most need no copy.
    fn unchanged(&mut self, input: &[u8]) -> usize {
        let mut count = self.take_cleared(input.len());
        while count < input.len()
            && self.closed_gate().is_none()
            && let Verdict::Unchanged(bytes, place) = judge(self.place, &input[count..])
        {
            self.clear((bytes, place));
            count += self.take_cleared(input.len() - count);
        }
        count
    }

    /// Up to `most` bytes that were read earlier. Empty if more input is needed.
    fn take_held(&mut self, most: usize) -> Bytes {
        if self.rewritten.is_empty() && self.cleared == 0 && self.closed_gate().is_none() {
            match judge(self.place, &self.held) {
                Verdict::Incomplete => {}
                Verdict::TooLong => self.give_up(),
                Verdict::Unchanged(bytes, place) => self.clear((bytes, place)),
                Verdict::Rewritten { length, head, body } => {
                    self.held.advance(length);
                    self.rewritten = head;
                    self.clear(body);
                }
            }
        }
        let taken = if self.rewritten.is_empty() {
            let count = self.take_cleared(most.min(self.held.len()));
            self.held.split_to(count).freeze()
        } else {
            self.rewritten.split_to(most.min(self.rewritten.len()))
        };
        if self.held.is_empty() {
            // An idle connection keeps no buffer.
            self.held = BytesMut::new();
        }
        taken
    }
}

impl<S: AsyncRead + Unpin> RewrittenHeads<S> {
    fn poll_input(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let start = buffer.filled().len();
        while buffer.filled().len() == start {
            if !self.held.is_empty() || !self.rewritten.is_empty() {
                buffer.put_slice(&self.take_held(buffer.remaining()));
                if buffer.filled().len() > start {
                    self.timer = None;
                    break;
                }
            }
            let awaited = self.closed_gate().filter(|_| !self.held.is_empty());
            let waits_for_answer = awaited.is_some();
            // If the node has closed the connection, the next read fails.
            let is_open = awaited.is_some_and(|gate| !gate.wait(context.waker()));
            if is_open && self.held.len() >= AHEAD_BYTES {
                return Poll::Pending;
            }
            if Pin::new(&mut self.socket).poll_read(context, buffer)?.is_pending() {
                if waits_for_answer {
                    return Poll::Pending;
                }
                // Some clients end a body with an empty line, which does not begin a head.
                if self.held.trim_ascii_start().is_empty() {
                    let is_overdue = self.gate.as_ref().is_some_and(|gate| gate.is_overdue());
                    return if is_overdue { Poll::Ready(Ok(())) } else { Poll::Pending };
                }
                ready!(self.poll_late(context));
                self.give_up();
                continue;
            }
            let input = &buffer.filled()[start..];
            if input.is_empty() {
                // A client that has only stopped sending still gets all its answers.
                return if waits_for_answer { Poll::Pending } else { Poll::Ready(Ok(())) };
            }
            let input = if self.has_given_up { &[] } else { input };
            let count = if self.held.is_empty() { self.unchanged(input) } else { 0 };
            self.held.extend_from_slice(&input[count..]);
            buffer.set_filled(start + count);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for RewrittenHeads<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let this = self.get_mut();
        let start = buffer.filled().len();
        let polled = this.poll_input(context, buffer);
        if let Some(gate) = &this.gate {
            gate.count(buffer.filled().len() - start, this.held.len() + this.rewritten.len());
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for RewrittenHeads<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }
}

fn judge(place: Option<Place>, input: &[u8]) -> Verdict {
    let Some(place) = place else { return judge_head(input) };
    input.first().map_or(Verdict::Incomplete, |byte| {
        let (bytes, place) = place.step(*byte);
        Verdict::Unchanged(bytes, place)
    })
}

fn judge_head(input: &[u8]) -> Verdict {
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS];
    let mut request = Request::new(&mut []);
    let length = match request.parse_with_uninit_headers(input, &mut headers) {
        Ok(Status::Complete(length)) => length,
        Ok(Status::Partial) if input.len() < HEAD_BYTES => return Verdict::Incomplete,
        Ok(Status::Partial) => return Verdict::TooLong,
        Err(_) => return Verdict::Unchanged(THE_REST, None),
    };
    let mut declared = None;
    let (mut offers_upgrade, mut offers_websocket, mut has_key) = (false, false, false);
    let (mut types, mut has_odd_host, mut refuses_upgrade) = (0, false, false);
    let unknown = (THE_REST, None);
    for header @ Header { name, value } in request.headers.iter() {
        if name.eq_ignore_ascii_case("content-length") {
            let bytes = str::from_utf8(value).ok().and_then(|text| text.parse().ok());
            declared = Some(bytes.filter(|_| declared.is_none()).map_or(unknown, |it| (it, None)));
        } else if name.eq_ignore_ascii_case("transfer-encoding") {
            let is_chunked = declared.is_none() && value.eq_ignore_ascii_case(b"chunked");
            declared = Some(if is_chunked { (0, Some(Place::START)) } else { unknown });
        } else if name.eq_ignore_ascii_case("connection") {
            offers_upgrade |= list_elements(value).any(is_upgrade);
            refuses_upgrade |= !value.is_ascii()
                || list_elements(value).any(|option| option.eq_ignore_ascii_case(b"close"));
        } else if name.eq_ignore_ascii_case("host") {
            has_odd_host |= value.is_empty() || value.iter().copied().any(is_refused_in_host);
        }
        types += usize::from(is_type(header));
        offers_websocket |= is_websocket(header);
        has_key |= name.eq_ignore_ascii_case("sec-websocket-key");
    }
    // This must agree with the server, or requests would follow that nobody has seen here.
    let has_no_body = matches!(declared, None | Some((0, None)));
    let upgrades = offers_upgrade && !refuses_upgrade && has_no_body;
    let is_handshake = upgrades && offers_websocket && has_key && request.method == Some("GET");
    let ends_http = is_handshake || (has_no_body && request.method == Some("CONNECT"));
    let body = if ends_http { unknown } else { declared.unwrap_or_default() };
    let needs_length =
        declared.is_none() && request.version == Some(0) && request.method == Some("POST");
    let has_odd_path = request.path.unwrap_or_default().bytes().any(is_refused);
    let has_unused_offer = (offers_upgrade || offers_websocket) && !is_handshake;
    if has_unused_offer || needs_length || has_odd_path || has_odd_host || types > 1 {
        let head = rewrite(&request, has_unused_offer, needs_length);
        let head = head.expect("writing to memory cannot fail").into();
        return Verdict::Rewritten { length, head, body };
    }
    Verdict::Unchanged(body.0.saturating_add(length as u64), body.1)
}

fn rewrite(request: &Request<'_, '_>, drops_offer: bool, needs_length: bool) -> Result<Vec<u8>> {
    let mut head = Vec::new();
    write!(head, "{} ", request.method.unwrap_or_default())?;
    head.extend(encoded(request.path.unwrap_or_default().as_bytes(), is_refused)?);
    write!(head, " HTTP/1.{}\r\n", request.version.unwrap_or_default())?;
    let mut add = |name: &str, value: &[u8]| {
        for part in [name.as_bytes(), b": ", value, b"\r\n"] {
            head.extend_from_slice(part);
        }
    };
    let mut has_type = false;
    for header @ Header { name, value } in request.headers.iter() {
        let is_second_type = is_type(header) && std::mem::replace(&mut has_type, true);
        if is_second_type || (drops_offer && is_websocket(header)) {
            continue;
        }
        if name.eq_ignore_ascii_case("host") {
            let host = if value.is_empty() { NO_HOST.as_bytes() } else { value };
            add(name, &encoded(host, is_refused_in_host)?);
        } else if drops_offer && name.eq_ignore_ascii_case("connection") {
            // The server refuses a head with that many, so further ones would only take memory.
            let kept = list_elements(value).filter(|it| !is_upgrade(it)).take(HEADERS + 1);
            kept.for_each(|option| add(name, option));
        } else {
            add(name, value);
        }
    }
    if needs_length {
        add("content-length", b"0");
    }
    head.extend_from_slice(b"\r\n");
    Ok(head)
}

fn encoded(text: &[u8], is_refused: fn(u8) -> bool) -> Result<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    for &byte in text {
        if is_refused(byte) {
            write!(out, "%{byte:02X}")?;
        } else {
            out.push(byte);
        }
    }
    Ok(out)
}

fn is_websocket(Header { name, value }: &Header<'_>) -> bool {
    is_upgrade(name.as_bytes()) && value.trim_ascii().eq_ignore_ascii_case(b"websocket")
}

fn is_type(header: &Header<'_>) -> bool {
    header.name.eq_ignore_ascii_case("content-type")
}

fn is_upgrade(option: &[u8]) -> bool {
    option.eq_ignore_ascii_case(b"upgrade")
}

/// Whether the server refuses this byte in a path or in a query (`http:src/uri/path.rs`, 0.2).
fn is_refused(byte: u8) -> bool {
    matches!(byte, b'"' | b'<' | b'>' | b'`' | 0x80..)
}

/// From `actix-http:src/h1/decoder.rs`.
fn is_refused_in_host(byte: u8) -> bool {
    matches!(byte, b'@' | b'/' | b'?' | b'#')
}

#[cfg(test)]
mod tests;
