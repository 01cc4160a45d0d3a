//! Sends a large body in pieces. The web server copies each piece into the connection's buffer, which
//! never shrinks, and asks for the next one only when that has room (`actix-http:src/h1/dispatcher.rs`).

use std::convert::Infallible;

use actix_web::body::{BoxBody, SizedStream};
use bytes::Bytes;
use futures_util::stream;

pub(super) const PIECE_BYTES: usize = 32 << 10;

/// `held` is dropped when the body has been sent, or its connection has ended.
pub(super) fn in_pieces(body: Bytes, held: impl Sized + 'static) -> BoxBody {
    if body.len() <= PIECE_BYTES {
        return BoxBody::new(body);
    }
    let size = body.len() as u64;
    let pieces = stream::unfold((body, held), async |(mut rest, held)| {
        let piece = (!rest.is_empty()).then(|| rest.split_to(rest.len().min(PIECE_BYTES)))?;
        Some((Ok::<_, Infallible>(piece), (rest, held)))
    });
    BoxBody::new(SizedStream::new(size, Box::pin(pieces)))
}
