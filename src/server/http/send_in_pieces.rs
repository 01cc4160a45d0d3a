//! Sends an answer in pieces. The web server copies each piece into the connection's buffer, which
//! never shrinks, and asks for the next one only when that has room (`actix-http:src/h1/dispatcher.rs`).

use std::io;

use actix_web::body::{BoxBody, SizedStream};
use bytes::Bytes;
use futures_util::{Stream, stream};
use quorate_actors::gateway::Client;
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_state::kv::Lost;

pub(crate) const PIECE_BYTES: usize = 32 << 10;
/// The server goes on writing for as long as the client reads, so other tasks get a turn after this
/// many pieces.
const PIECES_PER_TURN: usize = 4;

/// A body that keeps the answer's charge until it has been sent, or its connection has ended.
pub(crate) fn in_pieces(mut answer: ChargedAnswer) -> BoxBody {
    match answer.take_whole(PIECE_BYTES) {
        Some(whole) => BoxBody::new(whole),
        None => BoxBody::new(SizedStream::new(answer.length() as u64, Box::pin(pieces(answer)))),
    }
}

/// The pieces of an answer. An error makes the server close the connection.
pub(crate) fn pieces(answer: ChargedAnswer) -> impl Stream<Item = io::Result<Bytes>> {
    stream::try_unfold((answer, 1), async |(mut rest, number): (ChargedAnswer, usize)| {
        if rest.length() == 0 {
            return Ok(None);
        }
        if number.is_multiple_of(PIECES_PER_TURN) {
            tokio::task::yield_now().await;
        }
        let piece = rest.piece(PIECE_BYTES).await;
        let piece = piece.map_err(|Lost| io::Error::other("a value cannot be read"))?;
        Ok(Some((piece, (rest, number + 1))))
    })
}

/// A body that was encoded whole.
pub(super) fn charged(client: &Client, mut encoded: Vec<u8>) -> BoxBody {
    encoded.shrink_to_fit();
    in_pieces(ChargedAnswer::encoded(&client.account(), encoded.into()))
}
