//! What the web server reads, however the input and its own buffer are cut.

use futures_util::FutureExt;
use tokio::io::AsyncReadExt;

use super::*;

const OFFER: &str = "GET / HTTP/1.1\r\nConnection: upgrade\r\n\r\n";
const NO_OFFER: &str = "GET / HTTP/1.1\r\n\r\n";

/// Input that arrives in pieces of one size.
struct Pieces<'a>(&'a [u8], usize);

impl AsyncRead for Pieces<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let (piece, rest) = self.0.split_at(self.0.len().min(self.1).min(buffer.remaining()));
        buffer.put_slice(piece);
        self.0 = rest;
        Poll::Ready(Ok(()))
    }
}

fn read(input: &str, piece: usize, room: usize) -> String {
    let mut socket = RewrittenHeads::new(Pieces(input.as_bytes(), piece));
    let mut all = Vec::new();
    let mut buffer = vec![0; room];
    while let count @ 1.. = socket.read(&mut buffer).now_or_never().unwrap().unwrap() {
        all.extend_from_slice(&buffer[..count]);
    }
    String::from_utf8(all).unwrap()
}

fn becomes(input: &str, expected: &str) {
    for piece in 1..=input.len() {
        for room in [1, 7, 64, 4_096] {
            assert_eq!(read(input, piece, room), expected, "pieces of {piece}, room for {room}");
        }
    }
}

#[test]
fn heads_are_rewritten_and_bodies_that_look_like_heads_are_not() {
    let body = format!("Content-Length: {}\r\n\r\n{OFFER}", OFFER.len());
    let plain = format!("PUT /a HTTP/1.1\r\n{body}");
    let chunk = format!("0{:X} ;a=1\r\n0\r\n\r\n{OFFER}\r\n", OFFER.len() + 5);
    let chunks = format!("Transfer-Encoding: Chunked\r\n\r\n{chunk}{chunk}00\r\nA: \n\nb\r\n\r\n");
    let requests: [(&str, &str); 8] = [
        (
            &format!("PUT /a HTTP/1.1\r\nConnection: upgrade\r\n{chunks}"),
            &format!("PUT /a HTTP/1.1\r\n{chunks}"),
        ),
        (&format!("PUT /a HTTP/1.1\r\nUpgrade: websocket\r\n{body}"), &plain),
        (OFFER, NO_OFFER),
        (&plain, &plain),
        (
            &format!("PUT /a HTTP/1.1\r\nConnection: Upgrade, X\r\nUpgrade: h2c\r\n{body}"),
            &format!("PUT /a HTTP/1.1\r\nConnection: X\r\nUpgrade: h2c\r\n{body}"),
        ),
        ("POST / HTTP/1.0\r\n\r\n", "POST / HTTP/1.0\r\ncontent-length: 0\r\n\r\n"),
        ("GET /é?a=\"%20\" HTTP/1.1\r\n\r\n", "GET /%C3%A9?a=%22%20%22 HTTP/1.1\r\n\r\n"),
        (OFFER, NO_OFFER),
    ];
    becomes(&requests.map(|it| it.0).concat(), &requests.map(|it| it.1).concat());
}

#[test]
fn nothing_changes_after_a_request_of_unknown_length() {
    for head in [
        "PUT / HTTP/1.1\r\nTransfer-Encoding: gzip, chunked",
        "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n10000000000000000",
        "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\nContent-Length: 0",
        "PUT / HTTP/1.1\r\nContent-Length: 0\r\nContent-Length: 0",
        "POST / HTTP/1.0\r\nContent-Length: some",
        "GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: WebSocket\r\nSec-WebSocket-Key: a",
        "CONNECT a:1 HTTP/1.1",
        "not HTTP",
    ] {
        let input = format!("{head}\r\n\r\n{OFFER}");
        becomes(&input, &input);
    }
}

#[test]
fn requests_are_still_seen_after_a_handshake_that_the_server_would_not_take() {
    for rest in ["Connection: close, upgrade", "Connection: upgrade\r\nContent-Length: 1", "A: b"] {
        let head =
            format!("GET / HTTP/1.1\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a\r\n{rest}");
        let output = read(&format!("{head}\r\n\r\n\n{OFFER}"), 4_096, 4_096);
        assert!(output.ends_with(NO_OFFER), "{output}");
    }
}

#[test]
fn a_head_without_an_end_is_left_to_the_server() {
    let input = format!("GET / HTTP/1.1\r\nlong: {}", "a".repeat(HEAD_BYTES));
    assert!(read(&format!("{input}\r\n\r\n{OFFER}"), 8_192, 8_192) == input[..HEAD_BYTES]);
}
