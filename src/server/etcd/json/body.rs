//! Reads a request's body, with limits on its size, its time and the memory of all bodies.

use std::time::Duration;

use actix_http::Payload;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use quorate_actors::sockets::guard::Reservation;
use quorate_etcd::{Code, Error};
use tokio::time::timeout;

use crate::etcd::Api;

pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// The longest body of a call that needs no token.
pub(super) const OPEN_BYTES: usize = 64 << 10;

impl Api {
    /// The longest JSON request. Base64 and field names make it longer than what it carries.
    pub(super) fn body_bytes(&self) -> usize {
        usize::try_from(self.gateway.limits.request_bytes * 2).unwrap_or(usize::MAX)
    }
}

/// Reads a whole body of at most `limit` bytes.
pub(super) async fn read(api: &Api, payload: Payload, limit: usize) -> Result<Bytes, Error> {
    let late = |_| Err(invalid("the body did not arrive within 10 s"));
    timeout(PATIENCE, collect(api, payload, limit)).await.unwrap_or_else(late)
}

async fn collect(api: &Api, mut payload: Payload, limit: usize) -> Result<Bytes, Error> {
    let mut body = BytesMut::new();
    let mut reservation = Reservation::among(&api.arriving);
    while let Some(piece) = payload.next().await {
        let piece = piece.map_err(|error| invalid(&format!("the body cannot be read: {error}")))?;
        let refusal = if body.len() + piece.len() > limit {
            Some(too_large(limit))
        } else {
            (!reservation.grow(piece.len() as u64)).then_some(Error::TOO_MANY_REQUESTS)
        };
        if let Some(error) = refusal {
            drop((body, reservation));
            // Many clients read no response until they have sent their whole request.
            while let Some(Ok(_)) = payload.next().await {}
            return Err(error);
        }
        body.extend_from_slice(&piece);
    }
    Ok(body.freeze())
}

pub(super) fn too_large(limit: usize) -> Error {
    let Error { code, message } = Error::REQUEST_TOO_LARGE;
    Error::new(code, format!("{message}: the limit for its JSON is {limit} bytes"))
}

fn invalid(why: &str) -> Error {
    Error::new(Code::InvalidArgument, format!("quorate: {why}"))
}
