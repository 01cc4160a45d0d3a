//! etcd's API over gRPC, with only as much of HTTP/2 as the load needs. A complete client takes
//! more CPU time than the nodes that it measures.
//!
//! The server's flow control is not tracked: the requests in flight fill only a small part of the
//! smallest window.

use std::io;

use prost::Message as _;
use quorate_etcd::messages::{PutRequest, RangeRequest};
use quorate_harness::grpc::{PUT, RANGE};
use tokio::io::AsyncReadExt as _;

use super::prefixes::{PAGE_ENTRIES, list};
use super::{Ask, Line, Speaks, refused, value};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

// The frame types and flags of RFC 9113, section 6.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

// The header representations of RFC 7541, section 6.
const INDEXED: u8 = 0x80;
const NEW_ENTRY: u8 = 0x40;
const NEWEST_ENTRY: u8 = 62;

/// How many bytes of responses the server may send ahead. Go's client grows its window to this size.
const WINDOW: u32 = 1 << 24;
/// The setting `INITIAL_WINDOW_SIZE` at its maximum, so that no stream needs a window update.
const LARGEST_STREAM_WINDOW: [u8; 6] = [0, 4, 0x7f, 0xff, 0xff, 0xff];

/// A connection whose calls all have the same method.
#[derive(Default)]
pub(crate) struct Grpc {
    put: PutRequest,
    started: u32,
    calls: Vec<Call>,
    /// The bytes received since the last window update.
    received: u32,
}

struct Call {
    stream: u32,
    place: usize,
    has_response: bool,
}

impl Speaks for Grpc {
    async fn hello(&mut self, line: &mut Line) -> io::Result<()> {
        self.put.value = value().into();
        line.out.extend(PREFACE);
        frame(line, SETTINGS, 0, 0, &LARGEST_STREAM_WINDOW);
        frame(line, WINDOW_UPDATE, 0, 0, &WINDOW.to_be_bytes());
        line.flush().await
    }

    fn ask(&mut self, line: &mut Line, what: Ask, place: usize, key: u64) {
        let stream = 2 * self.started + 1;
        frame(line, HEADERS, END_HEADERS, stream, &headers(what, self.started == 0));
        frame(line, DATA, END_STREAM, stream, &self.request(what, key));
        self.started += 1;
        self.calls.push(Call { stream, place, has_response: false });
    }

    async fn hear(&mut self, line: &mut Line) -> io::Result<Option<usize>> {
        let mut head = [0; 9];
        line.input.read_exact(&mut head).await?;
        let [high, middle, low, kind, flags, stream @ ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]);
        let stream = u32::from_be_bytes(stream);
        let payload = line.bytes(length as usize).await?;
        match kind {
            DATA => self.receive(line, stream, length)?,
            HEADERS if flags & END_STREAM != 0 => return self.finish(stream).map(Some),
            SETTINGS if flags & ACK == 0 => frame(line, SETTINGS, ACK, 0, &[]),
            PING if flags & ACK == 0 => frame(line, PING, ACK, 0, &payload),
            RESET if self.position(stream).is_ok() => return Err(refused("a call was reset")),
            GO_AWAY => return Err(refused("the server ended the connection")),
            _ => {}
        }
        Ok(None)
    }
}

impl Grpc {
    fn request(&mut self, what: Ask, key: u64) -> Vec<u8> {
        let key = format!("{key:08}").into();
        let message = match what {
            Ask::Get => RangeRequest { key, ..RangeRequest::default() }.encode_to_vec(),
            Ask::Page => RangeRequest { limit: PAGE_ENTRIES.into(), ..list() }.encode_to_vec(),
            Ask::Create | Ask::Put => {
                self.put.key = key;
                self.put.encode_to_vec()
            }
        };
        [&[0][..], &length_of(&message), &message].concat()
    }

    fn position(&self, stream: u32) -> io::Result<usize> {
        let position = self.calls.iter().position(|call| call.stream == stream);
        position.ok_or_else(|| refused(format!("stream {stream} is not open")))
    }

    fn receive(&mut self, line: &mut Line, stream: u32, length: u32) -> io::Result<()> {
        let position = self.position(stream)?;
        self.calls[position].has_response = true;
        self.received += length;
        if self.received >= WINDOW / 2 {
            frame(line, WINDOW_UPDATE, 0, 0, &std::mem::take(&mut self.received).to_be_bytes());
        }
        Ok(())
    }

    /// Ends a call, and returns its slot. A failed call has no response, so its status need not be
    /// decoded.
    fn finish(&mut self, stream: u32) -> io::Result<usize> {
        let call = self.calls.remove(self.position(stream)?);
        call.has_response.then_some(call.place).ok_or_else(|| refused("a call failed"))
    }
}

/// The first call adds its headers to the server's table, and the others refer to them.
fn headers(what: Ask, is_first: bool) -> Vec<u8> {
    let path = match what {
        Ask::Get | Ask::Page => RANGE,
        Ask::Create | Ask::Put => PUT,
    };
    let headers = [
        [":method", "POST"],
        [":scheme", "http"],
        [":path", path],
        [":authority", "localhost"],
        ["content-type", "application/grpc"],
        ["te", "trailers"],
    ];
    let byte = |number| u8::try_from(number).expect("the headers are few and short");
    if !is_first {
        return (0..byte(headers.len())).rev().map(|age| INDEXED | (NEWEST_ENTRY + age)).collect();
    }
    let mut block = vec![];
    for header in headers {
        block.push(NEW_ENTRY);
        for text in header {
            block.push(byte(text.len()));
            block.extend(text.as_bytes());
        }
    }
    block
}

fn frame(line: &mut Line, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    line.out.extend_from_slice(&length_of(payload)[1..]);
    line.out.extend_from_slice(&[kind, flags]);
    line.out.extend_from_slice(&stream.to_be_bytes());
    line.out.extend_from_slice(payload);
}

fn length_of(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).expect("requests are short").to_be_bytes()
}
