//! Reads a call's messages, with limits on their size, on the time they take to arrive, and on
//! their total memory. Each message follows a compression flag and four bytes of length.

use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use h2::RecvStream;
use quorate_actors::shared::budget::{Charge, Purpose, SMALL_REQUEST_BYTES};
use quorate_etcd::{Code, Error};

use super::gzip;
use super::unread_requests::{CALL_BYTES, Intake};
use crate::etcd::encoding::Messages;
use crate::etcd::method::{Handler, Method};
use crate::etcd::{Api, Call};

/// How long a call waits for its request while no request on the connection makes progress.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest request of a call that needs no token.
const OPEN_BYTES: usize = SMALL_REQUEST_BYTES;

pub(super) struct Requests {
    body: RecvStream,
    /// The rest of the last frame.
    unread: Bytes,
    limit: usize,
    takes_gzip: bool,
    /// Whether the message whose length was read last is compressed.
    is_packed: bool,
    intake: Rc<Intake>,
    /// The memory of the last message, unless a turn counts it.
    memory: Option<Charge>,
}

impl Api {
    pub(super) fn request_bytes(&self) -> usize {
        usize::try_from(self.gateway.limits.request_bytes).unwrap_or(usize::MAX)
    }
}

impl Requests {
    pub(super) fn new(
        intake: &Rc<Intake>,
        method: &Method,
        takes_gzip: bool,
        body: RecvStream,
    ) -> Self {
        let api = &intake.api;
        let limit = match method.handler {
            _ if method.is_open => OPEN_BYTES,
            Handler::Unary(_) => api.request_bytes(),
            // A stream's requests carry no values, so the limit is two keys and some extra room.
            Handler::Stream(_) => {
                usize::try_from(2 * api.gateway.limits.key_bytes + (16 << 10)).unwrap_or(usize::MAX)
            }
        };
        let intake = Rc::clone(intake);
        Self {
            body,
            unread: Bytes::new(),
            limit,
            takes_gzip,
            is_packed: false,
            intake,
            memory: None,
        }
    }

    /// Reads the request of a call that needs no token, and then waits for its slot. Anybody could
    /// send such a request slowly, so the call holds no slot while it is read.
    pub(super) async fn only_open(&mut self, call: &Call) -> Result<Bytes, Error> {
        let intake = Rc::clone(&self.intake);
        let reading = intake.open_requests.acquire().await;
        let read = async |this: &mut Self| {
            let length = this.first_length().await?;
            this.last(length).await
        };
        let request = self.in_time(read).await?;
        drop(reading);
        call.client.take_slot().await?;
        self.unpacked(request)
    }

    /// Waits for the slot of a call that has exactly one request, and reads the request. A large
    /// request must also wait for a turn in the budget for large requests.
    pub(super) async fn only(&mut self, call: &Call) -> Result<Bytes, Error> {
        let intake = Rc::clone(&self.intake);
        let slot = async { Ok::<_, Error>(call.client.take_slot().await?) };
        let begun = async {
            let length = self.in_time(async |this| this.first_length().await).await?;
            if length > SMALL_REQUEST_BYTES {
                return Ok(Err((length, intake.leave_unread(length)?)));
            }
            self.in_time(async |this| this.last(length).await).await.map(Ok)
        };
        let (length, unread) = match tokio::try_join!(biased; slot, begun)? {
            ((), Ok(request)) => return self.unpacked_in_turn(call, request).await,
            ((), Err(large)) => large,
        };
        call.client.take_large_request(if self.is_packed { self.limit } else { length }).await?;
        drop(unread);
        let request = self.in_time(async |this| this.last(length).await).await?;
        self.unpacked(request)
    }

    /// A small request may unpack to a large one, which needs a turn.
    async fn unpacked_in_turn(&self, call: &Call, request: Bytes) -> Result<Bytes, Error> {
        if self.is_packed && gzip::claimed_length(&request) > SMALL_REQUEST_BYTES {
            let length = self.within_limit(gzip::claimed_length(&request))?;
            call.client.take_large_request(length).await?;
        }
        self.unpacked(request)
    }

    fn unpacked(&self, request: Bytes) -> Result<Bytes, Error> {
        if !self.is_packed {
            return Ok(request);
        }
        self.within_limit(gzip::claimed_length(&request))?;
        gzip::unpack(&request)
    }

    async fn in_time<T>(
        &mut self,
        read: impl AsyncFnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let intake = Rc::clone(&self.intake);
        let late = "quorate: no part of the request arrived for 10 s";
        let read = intake.progress.within(IDLE_TIMEOUT, read(self)).await;
        read.ok_or_else(|| Error::new(Code::DeadlineExceeded, late))?
    }

    async fn first_length(&mut self) -> Result<usize, Error> {
        if self.has_more().await? { self.length().await } else { Err(not_one()) }
    }

    async fn last(&mut self, length: usize) -> Result<Bytes, Error> {
        let request = self.message(length).await?;
        if self.has_more().await? { Err(not_one()) } else { Ok(request) }
    }

    /// The requests of a stream.
    pub(super) fn all(self) -> Messages {
        let requests = stream::try_unfold(self, async |mut requests| {
            requests.memory = None;
            if !requests.has_more().await? {
                return Ok(None);
            }
            let length = requests.length().await?;
            let message = requests.message(length).await?;
            Ok(Some((requests.unpacked(message)?, requests)))
        });
        requests.boxed_local()
    }

    async fn message(&mut self, length: usize) -> Result<Bytes, Error> {
        let is_counted = (CALL_BYTES..=SMALL_REQUEST_BYTES).contains(&length);
        self.memory =
            is_counted.then(|| self.intake.account.charge(Purpose::Requests, length as u64));
        // A copy, because a key that is kept would keep the connection's whole buffer alive.
        let mut message = Vec::with_capacity(length);
        while message.len() < length {
            self.need_more().await?;
            let count = self.unread.len().min(length - message.len());
            message.extend_from_slice(&self.unread.split_to(count));
            self.intake.progress.made();
        }
        self.intake.api.shared.series.received.add(length);
        Ok(message.into())
    }

    async fn length(&mut self) -> Result<usize, Error> {
        let mut prefix = [0; 5];
        for byte in &mut prefix {
            self.need_more().await?;
            *byte = self.unread.get_u8();
        }
        let [flag, length @ ..] = prefix;
        if flag > u8::from(self.takes_gzip) {
            return Err(Error::COMPRESSED);
        }
        self.is_packed = flag == 1;
        self.within_limit(u32::from_be_bytes(length) as usize)
    }

    fn within_limit(&self, length: usize) -> Result<usize, Error> {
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
            self.intake.account.remove_input(self.unread.len());
            let released = self.body.flow_control().release_capacity(self.unread.len());
            released.map_err(|_| Error::CANCELED)?;
        }
        Ok(true)
    }
}

fn not_one() -> Error {
    malformed("this call takes exactly one request")
}

fn malformed(why: &str) -> Error {
    Error::new(Code::Internal, format!("quorate: {why}"))
}
