//! Reads `Idempotency-Key` and `Idempotency-Acked`, for HTTP and gRPC.

use quorate_protocol::wire::client::{ErrorCode, Failure};
use sha2::{Digest, Sha256};

/// The session and request id, given all values of the header. Both are 0 without the header.
pub(crate) fn parse<'a>(
    mut headers: impl Iterator<Item = &'a [u8]>,
) -> Result<(u64, u64), Failure> {
    let Some(header) = headers.next() else { return Ok((0, 0)) };
    let only = headers.next().is_none().then_some(header);
    let parsed = only.and_then(|header| str::from_utf8(header).ok()).and_then(|text| {
        let (session, id) = text.split_once('/')?;
        Some((session.trim().parse().ok()?, id.trim().parse().ok()?))
    });
    match parsed {
        Some((session, id)) if session > 0 && id > 0 => Ok((session, id)),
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
pub(crate) fn bytes_for((session, id): (u64, u64)) -> [u8; 32] {
    Sha256::digest([session, id].map(u64::to_le_bytes).as_flattened()).into()
}
