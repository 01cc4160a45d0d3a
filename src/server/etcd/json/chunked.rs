//! Writes a streamed response as etcd does: `content-type` before `transfer-encoding`, and chunk
//! sizes in lower case. actix does both the other way round. HTTP allows either, so this matters
//! only to tools that compare or scan the raw bytes.

use std::future::ready;

use actix_web::HttpResponse;
use actix_web::http::Version;
use actix_web::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue, TRANSFER_ENCODING};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use quorate_actors::gateway::answer::ChargedAnswer;

use crate::http::send_in_pieces::pieces;

const JSON: &str = "application/json";
const LAST_CHUNK: &[u8] = b"0\r\n\r\n";
/// Leaves room for the middleware's headers, because a map that grows changes its order.
const HEADERS: usize = 16;
/// How many new header maps are tried. About half of them have the wanted order.
const ATTEMPTS: usize = 64;

/// A response with one chunk for each line. No line may be empty.
pub(super) fn response(
    version: Version,
    lines: impl Stream<Item = ChargedAnswer> + 'static,
) -> HttpResponse {
    if version != Version::HTTP_11 {
        // HTTP/2 has frames instead. For HTTP/1.0, the middleware closes the connection at the end.
        return HttpResponse::Ok().content_type(JSON).streaming(lines.flat_map(pieces));
    }
    let end = stream::once(ready(Ok(Bytes::from_static(LAST_CHUNK))));
    let chunks = lines.map(chunk).flat_map(pieces).chain(end);
    let mut response = HttpResponse::Ok().streaming(chunks);
    response.head_mut().no_chunking(true);
    *response.headers_mut() = ordered_headers();
    response
}

fn chunk(line: ChargedAnswer) -> ChargedAnswer {
    let length = format!("{:x}\r\n", line.length());
    line.between(length.as_bytes(), b"\r\n")
}

/// actix writes headers in the order of a hash map, and each map has its own random seed.
fn ordered_headers() -> HeaderMap {
    let mut maps = std::iter::repeat_with(headers).take(ATTEMPTS);
    maps.find(|map| map.keys().next() == Some(&CONTENT_TYPE)).unwrap_or_else(headers)
}

fn headers() -> HeaderMap {
    let mut map = HeaderMap::with_capacity(HEADERS);
    map.insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
    map.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    map
}
