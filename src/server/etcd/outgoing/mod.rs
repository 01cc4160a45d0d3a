//! Turns responses into [charged answers](ChargedAnswer). A range has no pages here, and a revision
//! may have a million events, so a response may be as large as the store. Such a response is only
//! measured here, and is encoded as the client reads it.

use bytes::Bytes;
use futures_util::stream::LocalBoxStream;
use prost::Message;
use quorate_actors::budget::Account;
use quorate_actors::gateway::answer::{Body, ChargedAnswer};
use quorate_actors::runtime::tasks;
use quorate_etcd::Error;
use serde::Serialize;

use super::{Api, Call, Encoding};

mod elements;
mod events;
mod fields;
mod left_out;
mod responses;
#[cfg(test)]
pub(crate) mod tests;

pub(super) use events::events;
use fields::Fields;
pub(super) use left_out::{LeftOut, with_values};
use responses::InPieces;

/// A response up to this size is encoded at once.
const SHORT_BYTES: usize = 16 << 10;
/// More entries or events than this are measured on another thread.
const MANY: usize = 4_096;

/// The responses of a stream.
pub(super) type Responses = LocalBoxStream<'static, Result<ChargedAnswer, Error>>;

/// Encodes a response at once. It must have no keys or values.
pub(super) fn whole<T: Message + Serialize>(
    call: &Call,
    encoding: Encoding,
    response: &T,
) -> ChargedAnswer {
    ChargedAnswer::encoded(&call.client.account(), encoding.encode(response))
}

/// Prepares a response with keys or values, and adds the values that the call has left out. This
/// waits for no room, and fails only if the node stops.
pub(super) async fn in_pieces(
    call: &Call,
    encoding: Encoding,
    response: impl InPieces,
) -> Result<ChargedAnswer, Error> {
    let left_out = call.left_out.take().unwrap_or_default();
    if response.entries() > MANY {
        let describe = move || describe(encoding, response, left_out, false);
        return Ok(call.client.answer(Box::pin(elsewhere(describe)).await?));
    }
    let is_short = response.encoded_len() + left_out.bytes() <= SHORT_BYTES;
    if is_short && left_out.is_empty() {
        return Ok(whole(call, encoding, &response));
    }
    Ok(call.client.answer(describe(encoding, response, left_out, is_short)))
}

fn describe(
    encoding: Encoding,
    response: impl InPieces,
    mut left_out: LeftOut,
    is_short: bool,
) -> Body {
    let mut fields = Fields::new(encoding, &mut left_out, is_short);
    response.write(&mut fields);
    fields.end()
}

impl Api {
    /// An encoded error, for a call that may have no client.
    pub(super) fn refusal(&self, encoded: Bytes) -> ChargedAnswer {
        ChargedAnswer::encoded(&Account::of(self.node_status.pool()), encoded)
    }
}

/// Runs work on another thread, because it would hold up this thread's other clients.
async fn elsewhere<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    tasks::spawn_blocking(work).await.map_err(|_| Error::STOPPED)
}
