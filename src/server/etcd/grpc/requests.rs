//! Reads a call's messages, with limits on their size, their time and the memory of all of them.
//! Each message follows a compression flag and four bytes of length.

use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use h2::RecvStream;
use quorate_actors::sockets::guard::{Arriving, Reservation};
use quorate_etcd::{Code, Error};
use tokio::time::timeout;

use crate::etcd::Api;
use crate::etcd::encoding::Messages;
use crate::etcd::methods::{Handler, Method};

const PATIENCE: Duration = Duration::from_secs(10);
/// The longest request of a call that needs no token.
const OPEN_BYTES: usize = 64 << 10;

pub(super) struct Requests {
    body: RecvStream,
    /// The rest of the last frame.
    unread: Bytes,
    limit: usize,
    arriving: Arriving,
}

impl Api {
    pub(super) fn request_bytes(&self) -> usize {
        usize::try_from(self.gateway.limits.request_bytes).unwrap_or(usize::MAX)
    }
}

impl Requests {
    pub(super) fn new(api: &Api, method: &Method, body: RecvStream) -> Self {
        let limit = match method.handler {
            _ if method.is_open => OPEN_BYTES,
            Handler::Unary(_) => api.request_bytes(),
            // No request of a stream has a value, so this is two keys and some room.
            Handler::Stream(_) => {
                usize::try_from(2 * api.gateway.limits.key_bytes + (16 << 10)).unwrap_or(usize::MAX)
            }
        };
        Self { body, unread: Bytes::new(), limit, arriving: api.arriving.clone() }
    }

    /// The request of a call that has exactly one.
    pub(super) async fn only(&mut self) -> Result<(Bytes, Reservation), Error> {
        let read = async {
            match self.next().await? {
                Some(request) if !self.has_more().await? => Ok(request),
                _ => Err(malformed("this call takes exactly one request")),
            }
        };
        let late = "quorate: the request did not arrive within 10 s";
        timeout(PATIENCE, read).await.map_err(|_| Error::new(Code::DeadlineExceeded, late))?
    }

    /// The requests of a stream.
    pub(super) fn all(self) -> Messages {
        let requests = stream::try_unfold(self, async |mut requests| {
            Ok(requests.next().await?.map(|(request, _)| (request, requests)))
        });
        requests.boxed_local()
    }

    async fn next(&mut self) -> Result<Option<(Bytes, Reservation)>, Error> {
        if !self.has_more().await? {
            return Ok(None);
        }
        let length = self.length().await?;
        let mut reservation = Reservation::among(&self.arriving);
        // A copy, because a key that is kept would keep the connection's whole buffer alive.
        let mut message = Vec::new();
        while message.len() < length {
            self.need_more().await?;
            let count = self.unread.len().min(length - message.len());
            if !reservation.grow(count as u64) {
                return Err(Error::TOO_MANY_REQUESTS);
            }
            message.extend_from_slice(&self.unread.split_to(count));
        }
        Ok(Some((message.into(), reservation)))
    }

    async fn length(&mut self) -> Result<usize, Error> {
        let mut prefix = [0; 5];
        for byte in &mut prefix {
            self.need_more().await?;
            *byte = self.unread.get_u8();
        }
        let [0, length @ ..] = prefix else { return Err(Error::COMPRESSED) };
        let length = u32::from_be_bytes(length) as usize;
        if length > self.limit {
            return Err(Error::message_too_large(length as u64, self.limit as u64));
        }
        Ok(length)
    }

    async fn need_more(&mut self) -> Result<(), Error> {
        if self.has_more().await? { Ok(()) } else { Err(malformed("the request is incomplete")) }
    }

    /// Waits for at least one byte, or for the end of the input.
    async fn has_more(&mut self) -> Result<bool, Error> {
        while self.unread.is_empty() {
            let Some(frame) = self.body.data().await else { return Ok(false) };
            self.unread = frame.map_err(|_| Error::CANCELED)?;
            let released = self.body.flow_control().release_capacity(self.unread.len());
            released.map_err(|_| Error::CANCELED)?;
        }
        Ok(true)
    }
}

fn malformed(why: &str) -> Error {
    Error::new(Code::Internal, format!("quorate: {why}"))
}
