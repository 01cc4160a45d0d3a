//! Reads a request's body, with limits on its size, its time and the memory of all bodies.

use std::time::Duration;

use actix_http::Payload;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use quorate_actors::budget::SMALL_REQUEST_BYTES;
use quorate_actors::runtime::sockets::pace::Pace;
use quorate_etcd::{Code, Error};

use crate::etcd::{Api, Call};

/// How long each step of a request may take.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest body of a call that needs no token.
pub(super) const OPEN_BYTES: usize = 64 << 10;

impl Api {
    /// The longest JSON request. Base64 and field names make it longer than what it carries.
    pub(super) fn body_bytes(&self) -> usize {
        usize::try_from(self.gateway.limits.request_bytes * 2).unwrap_or(usize::MAX)
    }
}

/// Reads a whole body of at most `limit` bytes. Once the body turns out to be large, the call waits
/// for room for the `announced` length in the budget for large requests.
pub(super) async fn read(
    call: &Call,
    mut payload: Payload,
    announced: Option<usize>,
    limit: usize,
) -> Result<Bytes, Error> {
    let mut body = BytesMut::new();
    let mut pace = Pace::new(IDLE_TIMEOUT);
    while let Some(piece) = next_piece(&mut payload, &mut pace).await? {
        let length = body.len() + piece.len();
        if length > limit {
            return Err(too_large(limit));
        }
        if length > SMALL_REQUEST_BYTES {
            call.client.take_large_request(announced.unwrap_or(limit).min(limit)).await?;
        }
        pace.arrived(piece.len());
        body.extend_from_slice(&piece);
        call.client.keep_request(body.capacity());
    }
    Ok(body.freeze())
}

async fn next_piece(payload: &mut Payload, pace: &mut Pace) -> Result<Option<Bytes>, Error> {
    let next = pace.wait(payload.next()).await.ok_or_else(late)?;
    next.transpose().map_err(|error| invalid(&format!("the body cannot be read: {error}")))
}

pub(super) fn late() -> Error {
    invalid("less than 1 KiB of the request arrived in 10 s")
}

pub(super) fn too_large(limit: usize) -> Error {
    let Error { code, message } = Error::REQUEST_TOO_LARGE;
    Error::new(code, format!("{message}: the limit for its JSON is {limit} bytes"))
}

fn invalid(why: &str) -> Error {
    Error::new(Code::InvalidArgument, format!("quorate: {why}"))
}
