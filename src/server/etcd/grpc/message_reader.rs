//! Reads a call's messages, with limits on their size, on the time they take to arrive, and on
//! their total memory.

use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use h2::RecvStream;
use quorate_actors::budget::{Charge, Purpose, SMALL_REQUEST_BYTES};
use quorate_etcd::{Code, Error};

use super::framing::{Framing, malformed};
use super::unread_requests::{CALL_BYTES, Intake};
use crate::etcd::encoding::Messages;
use crate::etcd::method::{Handler, Method};
use crate::etcd::{Api, Call};

/// How long a call waits for its request while no request on the connection makes progress.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest request of a call that needs no token.
const OPEN_BYTES: usize = SMALL_REQUEST_BYTES;

pub(super) struct Requests {
    framing: Framing<Body>,
    intake: Rc<Intake>,
    /// The memory of the last message, until its call is charged for it.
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
        let body = Body { stream: body, intake: Rc::clone(intake) };
        let framing = Framing::new(body, limit, takes_gzip);
        Self { framing, intake: Rc::clone(intake), memory: None }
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
        self.memory = None;
        self.framing.unpacked(request)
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
        call.client.take_large_request(self.framing.most_bytes(length)).await?;
        drop(unread);
        let request = self.in_time(async |this| this.last(length).await).await?;
        self.memory = None;
        self.framing.unpacked(request)
    }

    /// A small request may unpack to a large one, which needs a turn.
    async fn unpacked_in_turn(&mut self, call: &Call, request: Bytes) -> Result<Bytes, Error> {
        if let Some(length) = self.framing.unpacked_length(&request)?
            && length > SMALL_REQUEST_BYTES
        {
            call.client.take_large_request(length).await?;
        }
        self.memory = None;
        self.framing.unpacked(request)
    }

    async fn in_time<T>(
        &mut self,
        read: impl AsyncFnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let intake = Rc::clone(&self.intake);
        let late = "quorate: less than 1 KiB of the request arrived in 10 s";
        let read = intake.progress.within(IDLE_TIMEOUT, read(self)).await;
        read.ok_or_else(|| Error::new(Code::DeadlineExceeded, late))?
    }

    async fn first_length(&mut self) -> Result<usize, Error> {
        if self.framing.has_more().await? { self.framing.length().await } else { Err(not_one()) }
    }

    async fn last(&mut self, length: usize) -> Result<Bytes, Error> {
        let request = self.message(length).await?;
        if self.framing.has_more().await? { Err(not_one()) } else { Ok(request) }
    }

    /// The requests of a stream.
    pub(super) fn all(self) -> Messages {
        let requests = stream::try_unfold(self, async |mut requests| {
            requests.memory = None;
            if !requests.framing.has_more().await? {
                return Ok(None);
            }
            let read = async |this: &mut Self| {
                let length = this.framing.length().await?;
                this.message(length).await
            };
            let message = requests.in_time(read).await?;
            Ok(Some((requests.framing.unpacked(message)?, requests)))
        });
        requests.boxed_local()
    }

    async fn message(&mut self, length: usize) -> Result<Bytes, Error> {
        let charge = || self.intake.account.charge(Purpose::Requests, length as u64);
        self.memory = (length >= CALL_BYTES).then(charge);
        let message = self.framing.message(length, || self.intake.progress.made()).await?;
        self.intake.api.shared.series.received.add(length);
        Ok(message)
    }
}

/// The data frames of a call. Taking one lets the client send as many bytes again.
struct Body {
    stream: RecvStream,
    intake: Rc<Intake>,
}

impl Stream for Body {
    type Item = Result<Bytes, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let frame = ready!(self.stream.poll_data(context));
        Poll::Ready(frame.map(|frame| {
            let frame = frame.map_err(|_| Error::CANCELED)?;
            self.intake.account.remove_input(frame.len());
            let released = self.stream.flow_control().release_capacity(frame.len());
            released.map(|()| frame).map_err(|_| Error::CANCELED)
        }))
    }
}

fn not_one() -> Error {
    malformed("this call takes exactly one request")
}
