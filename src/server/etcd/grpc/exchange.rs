//! Serves one call, from its headers to its status.

use std::future::pending;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::LocalBoxFuture;
use h2::RecvStream;
use h2::server::SendResponse;
use http::Request;
use quorate_actors::metrics::Timer;
use quorate_etcd::{Code, Error};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep_until};

use super::backlog::Backlog;
use super::metadata::{Metadata, is_grpc};
use super::queue::Queue;
use super::requests::Requests;
use super::responses::{Piece, Responses};
use crate::etcd::call::nearest_code;
use crate::etcd::encoding::Messages;
use crate::etcd::methods::{Handler, Method, Unary};
use crate::etcd::{Api, Call, Credentials, Encoding};

/// What the calls of one connection share.
pub(super) struct Client {
    pub(super) api: Rc<Api>,
    /// The part of the credentials that comes from the connection.
    pub(super) credentials: Credentials,
    /// The reason, if the connection is over the limit.
    pub(super) surplus: Option<String>,
    pub(super) backlog: Rc<Backlog>,
}

type Work = LocalBoxFuture<'static, Result<Bytes, Error>>;

struct Exchange<'a> {
    client: &'a Client,
    responses: Responses<'a>,
    /// Times the call for the metrics; a stream only until it is open.
    timer: Option<Timer>,
    /// A request that runs to its end even if its client gives up. It must reach the audit log, and
    /// must keep its slot, or a client could pile up work by canceling calls.
    executing: Option<(Work, SemaphorePermit<'a>)>,
}

pub(super) async fn exchange(
    client: &Client,
    request: Request<RecvStream>,
    respond: SendResponse<Piece>,
) {
    let responses = Responses::new(respond, &client.backlog);
    if !is_grpc(&request) {
        return responses.refuse_plain_http();
    }
    let metadata = Metadata::of(&request, &client.credentials);
    let body = request.into_body();
    let mut exchange = Exchange { client, responses, timer: None, executing: None };
    let result = match metadata {
        Ok(metadata) => {
            let deadline = metadata.deadline;
            tokio::select! {
                biased;
                result = exchange.answer(metadata, body) => result,
                error = expiry(deadline) => Err(error),
            }
        }
        Err(error) => Err(error),
    };
    // Canceling is the usual way to end a watch.
    let error = result.as_ref().err().filter(|error| error.code != Code::Canceled);
    exchange.stop_timer(error);
    if let Some(error) = error {
        client.api.count_error(error);
    }
    exchange.responses.finish(result);
    if let Some((work, _turn)) = exchange.executing {
        let _ = work.await;
    }
}

impl Exchange<'_> {
    async fn answer(&mut self, metadata: Metadata, body: RecvStream) -> Result<(), Error> {
        let Metadata { method, credentials, .. } = metadata;
        let api = &self.client.api;
        self.timer = Some(method.start(api));
        let mut requests = Requests::new(api, method, body);
        let response = match method.handler {
            Handler::Stream(handler) => {
                let call = self.admit(method, credentials).await?;
                return self.stream(handler(call, Encoding::Protobuf, requests.all())).await;
            }
            Handler::Unary(handler) if method.waits => {
                let call = self.admit(method, credentials).await?;
                let request = requests.only().await?.0;
                self.responses.unless_canceled(handler(call, Encoding::Protobuf, request)).await?
            }
            Handler::Unary(handler) => self.execute(method, handler, credentials, requests).await?,
        };
        self.responses.send(response, Some(api.settings.queues.client_patience)).await
    }

    async fn execute(
        &mut self,
        method: &Method,
        handler: Unary,
        credentials: Credentials,
        mut requests: Requests,
    ) -> Result<Bytes, Error> {
        let queue = Queue::of(&self.client.api);
        let (turn, request) = self.responses.unless_canceled(queue.turn(&mut requests)).await?;
        let call = self.admit(method, credentials).await?;
        let request = match request {
            Some(request) => request,
            None => requests.only().await?.0,
        };
        let (work, _) = self.executing.insert((handler(call, Encoding::Protobuf, request), turn));
        let response = work.await;
        self.executing = None;
        response
    }

    fn stop_timer(&mut self, error: Option<&Error>) {
        if let Some(timer) = self.timer.take() {
            timer.finish(error.map(nearest_code));
        }
    }

    async fn admit(&self, method: &Method, credentials: Credentials) -> Result<Call, Error> {
        if let Some(why) = &self.client.surplus {
            return Err(Error::new(Code::Unavailable, format!("quorate: {why}")));
        }
        if self.client.backlog.is_full() {
            return Err(Error::TOO_MANY_REQUESTS);
        }
        if credentials.requires_leader && self.client.api.gateway.view.leader().is_none() {
            return Err(Error::NO_LEADER);
        }
        method.admit(&self.client.api, credentials).await
    }

    /// Takes a message only when the client has room, so the node pauses a slow client's watches.
    async fn stream(&mut self, mut messages: Messages) -> Result<(), Error> {
        self.responses.start()?;
        self.stop_timer(None);
        while let Some(message) = self.responses.unless_canceled(messages.try_next()).await? {
            self.responses.send(message, None).await?;
            self.responses.room().await?;
        }
        Ok(())
    }
}

async fn expiry(deadline: Option<Instant>) -> Error {
    let Some(deadline) = deadline else { return pending().await };
    sleep_until(deadline).await;
    Error::DEADLINE_EXCEEDED
}
