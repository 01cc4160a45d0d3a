//! Reads request bodies, with limits on their size and time.

use std::time::Duration;

use actix_http::Payload;
use actix_web::{HttpRequest, web};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use quorate_actors::budget::SMALL_REQUEST_BYTES;
use quorate_actors::gateway::Client;
use quorate_actors::runtime::sockets::pace::Pace;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use tokio::time::timeout;

use super::Web;
use super::params::{bad_request, no_params};

/// The most bytes read from a body that should be empty.
const NOTHING_BYTES: usize = 16;
/// How long each step of a body may take.
const BODY_TIME: Duration = Duration::from_secs(10);

impl Web {
    /// Reads the body of a client that has a slot. It is at most as large as a value.
    pub(super) async fn body(&self, client: &Client, body: Payload) -> Result<Bytes, Failure> {
        let most = self.gateway.limits.value_bytes;
        let limit = usize::try_from(most).unwrap_or(usize::MAX);
        let body = read(body, limit, Some(client)).await?.ok_or_else(|| {
            let text = format!("the value is larger than the limit of {most} bytes");
            Failure::new(ErrorCode::TooLarge, text)
        })?;
        client.keep_decoded(body.len(), 0).await?;
        Ok(body)
    }
}

/// Refuses a body that would be ignored: `curl -X DELETE -d if_mod_revision=3` intends a condition.
/// Accepts `{}` and `null`, which many programs send as an empty body.
pub(super) async fn no_body(body: Payload) -> Result<(), Failure> {
    match timeout(BODY_TIME, read(body, NOTHING_BYTES, None)).await {
        Ok(Ok(Some(bytes))) if matches!(bytes.trim_ascii(), b"" | b"{}" | b"null") => Ok(()),
        _ => {
            let text = "this request takes no body: put its parameters in the URL and the headers";
            Err(bad_request(text))
        }
    }
}

/// Returns `None` if the body exceeds the limit. actix-web's `to_bytes_limited` does the same, but
/// allocates 32 KiB for every body.
async fn read(
    mut body: Payload,
    limit: usize,
    client: Option<&Client>,
) -> Result<Option<Bytes>, Failure> {
    let mut bytes = BytesMut::new();
    let mut pace = Pace::new(BODY_TIME);
    let late = || bad_request("less than 1 KiB of the body arrived in 10 s");
    while let Some(chunk) = pace.wait(body.next()).await.ok_or_else(late)? {
        let chunk =
            chunk.map_err(|error| bad_request(format!("the body cannot be read: {error}")))?;
        if chunk.len() > limit - bytes.len() {
            return Ok(None);
        }
        if let Some(client) = client.filter(|_| bytes.len() + chunk.len() > SMALL_REQUEST_BYTES) {
            client.take_large_request(limit).await?;
        }
        pace.arrived(chunk.len());
        bytes.extend_from_slice(&chunk);
        client.inspect(|client| client.keep_request(bytes.capacity()));
    }
    Ok(Some(bytes.freeze()))
}

/// Refuses any query parameter or body.
pub(super) async fn nothing(request: &HttpRequest, body: web::Payload) -> Result<(), Failure> {
    no_params(request)?;
    no_body(body.into_inner()).await
}
