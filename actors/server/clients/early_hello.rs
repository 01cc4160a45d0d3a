//! Reads a `hello` from the headers of a websocket's upgrade request. It becomes the connection's
//! first message, and is checked and answered like any other.

use actix_web::http::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use bytes::{Bytes, BytesMut};
use quorate_core::wire::client::{Hello, Op, Relay, encode_request};

static HEADER: HeaderName = HeaderName::from_static("quorate-hello");

/// Returns the `hello` as a message, and confirms it in the response. Without the confirmation, the
/// client sends an ordinary `hello`.
pub(super) fn accept(request: &HeaderMap, response: &mut HeaderMap) -> Option<Bytes> {
    response.insert(HEADER.clone(), HeaderValue::from_static("expected"));
    let hello = parse(request)?;
    response.insert(HEADER.clone(), HeaderValue::from_static("accepted"));
    let mut message = BytesMut::new();
    encode_request(&mut message, 0, &Op::Hello(hello), 0);
    Some(message.freeze())
}

fn parse(headers: &HeaderMap) -> Option<Hello> {
    let text = |name: &HeaderName| headers.get(name)?.to_str().ok();
    let mut words = text(&HEADER)?.split(',').map(str::trim);
    let session = match words.next()? {
        "session" => None,
        "sessionless" => Some(0),
        _ => return None,
    };
    let client = text(&USER_AGENT).map(str::to_owned);
    let mut hello = Hello { session, client, ..Hello::default() };
    for word in words {
        match word {
            "relay" => hello.relay = Some(Relay::Always),
            "token" => hello.token = Some(text(&AUTHORIZATION)?.strip_prefix("Bearer ")?.into()),
            _ => return None,
        }
    }
    Some(hello)
}
