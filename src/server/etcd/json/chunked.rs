//! Writes a stream with one response in each chunk, as etcd does. Clients such as etcd3gw parse each
//! chunk as JSON. actix would make a chunk of each [piece](crate::http::send_in_pieces) of a response.

use std::future::ready;

use actix_web::HttpResponse;
use actix_web::http::Version;
use actix_web::http::header::TRANSFER_ENCODING;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use quorate_actors::gateway::answer::ChargedAnswer;

use crate::http::send_in_pieces::pieces;

const LAST_CHUNK: &[u8] = b"0\r\n\r\n";

/// A response with one chunk for each line. No line may be empty.
pub(super) fn response(
    version: Version,
    lines: impl Stream<Item = ChargedAnswer> + 'static,
) -> HttpResponse {
    let mut response = HttpResponse::Ok();
    response.content_type("application/json");
    if version != Version::HTTP_11 {
        // HTTP/2 has frames instead. For HTTP/1.0, the middleware closes the connection at the end.
        return response.streaming(lines.flat_map(pieces));
    }
    let end = stream::once(ready(Ok(Bytes::from_static(LAST_CHUNK))));
    let chunks = lines.map(chunk).flat_map(pieces).chain(end);
    let mut response = response.insert_header((TRANSFER_ENCODING, "chunked")).streaming(chunks);
    response.head_mut().no_chunking(true);
    response
}

fn chunk(line: ChargedAnswer) -> ChargedAnswer {
    let length = format!("{:x}\r\n", line.length());
    line.between(length.as_bytes(), b"\r\n")
}
