//! Reads `Idempotency-Key` and `Idempotency-Acked`, for HTTP and gRPC.

use quorate_actors::gateway::WriteId;
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use sha2::{Digest, Sha256};

/// The session and the request id under which a write is executed at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IdempotencyKey {
    pub(crate) session: SessionId,
    pub(crate) id: u64,
}

/// The id of a write that came with this key, or without one.
pub(crate) fn write_id(key: Option<IdempotencyKey>, acked: u64) -> WriteId {
    WriteId { session: key.map(|key| key.session), id: key.map_or(0, |key| key.id), acked }
}

/// The key, given all values of the header.
pub(crate) fn parse<'a>(
    mut headers: impl Iterator<Item = &'a [u8]>,
) -> Result<Option<IdempotencyKey>, Failure> {
    let Some(header) = headers.next() else { return Ok(None) };
    let only = headers.next().is_none().then_some(header);
    let parsed = only.and_then(|header| str::from_utf8(header).ok()).and_then(|text| {
        let (session, id) = text.split_once('/')?;
        let session = SessionId::new(session.trim().parse().ok()?)?;
        Some(IdempotencyKey { session, id: id.trim().parse().ok()? })
    });
    match parsed {
        Some(key) if key.id > 0 => Ok(Some(key)),
        _ => Err(Failure::new(
            ErrorCode::BadRequest,
            "`Idempotency-Key` must be SESSION/ID, two positive integers; POST /v1/session gives \
             the session",
        )),
    }
}

/// The name of the header with which a client acknowledges replies.
pub(crate) const ACKED: &str = "idempotency-acked";

/// The id up to which the client needs no more replies, given all values of [`ACKED`]; 0 without it.
pub(crate) fn acked<'a>(mut headers: impl Iterator<Item = &'a [u8]>) -> Result<u64, Failure> {
    let Some(header) = headers.next() else { return Ok(0) };
    let only = headers.next().is_none().then_some(header);
    let text =
        "`Idempotency-Acked` must be one integer: the ID up to which all writes are answered";
    let parsed = only.and_then(|header| str::from_utf8(header).ok()?.trim().parse().ok());
    parsed.ok_or_else(|| Failure::new(ErrorCode::BadRequest, text))
}

/// Stands in for random bytes that a node adds to a request, such as the number of a lease. Every
/// attempt under a key gets the same bytes, so that its session recognizes the request.
pub(crate) fn bytes_for(key: IdempotencyKey) -> [u8; 32] {
    Sha256::digest([key.session.get(), key.id].map(u64::to_le_bytes).as_flattened()).into()
}
