//! Serves one call, from its headers to its status.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;

use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, TryFutureExt, TryStreamExt};
use h2::RecvStream;
use h2::server::SendResponse;
use http::Request;
use quorate_actors::gateway;
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_actors::monitoring::metrics::Timer;
use quorate_etcd::{Code, Error};
use tokio::time::{Instant, timeout_at};

use super::message_reader::Requests;
use super::message_writer::{Patience, Responses};
use super::metadata::{Metadata, is_grpc};
use super::non_grpc_requests::{self, Web};
use super::response_bytes::Piece;
use super::retry_elsewhere::{Elsewhere, TRY_ANOTHER};
use super::unread_requests::Intake;
use super::unsent_responses::UnsentResponses;
use crate::etcd::call::nearest_code;
use crate::etcd::method::{Handler, Method, Streaming};
use crate::etcd::{Api, Call, Credentials, Encoding};

/// What the calls of one connection share.
pub(super) struct Client {
    pub(super) api: Rc<Api>,
    /// The part of the credentials that comes from the connection.
    pub(super) credentials: Credentials,
    /// The reason, if the connection is over the limit.
    pub(super) surplus: Option<String>,
    pub(super) backlog: Rc<UnsentResponses>,
    pub(super) intake: Rc<Intake>,
    pub(super) elsewhere: Elsewhere,
    pub(super) web: Web,
}

impl Client {
    async fn authenticate(&self, method: &Method, credentials: Credentials) -> Result<Call, Error> {
        if let Some(why) = &self.surplus {
            return Err(Error::new(Code::Unavailable, format!("quorate: {why}")));
        }
        method.authenticate(&self.api, credentials).await
    }

    /// Runs the steps that precede a call's slot. No budget counts calls without a slot, so this
    /// limits how many of them may wait.
    async fn among_few(
        &self,
        mut work: Pin<&mut impl Future<Output = Result<Call, Error>>>,
    ) -> Result<Call, Error> {
        if let Poll::Ready(result) = poll_fn(|context| Poll::Ready(work.poll_unpin(context))).await
        {
            return result;
        }
        let crowded = |_| {
            Error::new(Code::Unavailable, "quorate: too many calls are waiting on this connection")
        };
        let _waiting = self.intake.leave_unread(usize::MAX).map_err(crowded)?;
        work.await
    }
}

type Work = LocalBoxFuture<'static, Result<ChargedAnswer, Error>>;

struct Exchange<'a> {
    client: &'a Client,
    responses: Responses<'a>,
    /// Times the call for the metrics; a stream only until it is open.
    timer: Option<Timer>,
    /// Whether the call has reached its handler.
    has_begun: bool,
    /// A request that runs to its end even if its client gives up. It must reach the audit log, and
    /// must keep its slot, or a client could pile up work by canceling calls.
    executing: Option<(Work, Rc<gateway::Client>)>,
}

pub(super) async fn exchange(
    client: &Client,
    request: Request<RecvStream>,
    respond: SendResponse<Piece>,
) {
    let responses = Responses::new(respond, &client.backlog);
    if !is_grpc(&request) {
        // Boxed, so that this large future does not enlarge the future of every gRPC call.
        return Box::pin(non_grpc_requests::serve(client, request, responses)).await;
    }
    let metadata = Metadata::of(&request, &client.credentials);
    let body = request.into_body();
    let mut exchange =
        Exchange { client, responses, timer: None, has_begun: false, executing: None };
    let result = match metadata {
        Ok(metadata) => {
            let Metadata { method, deadline, .. } = metadata;
            let requires_leader = metadata.credentials.requires_leader;
            // A caller with an `Idempotency-Key` repeats its calls by itself.
            let may_send_on = metadata.is_from_go && metadata.credentials.idempotency.is_none();
            let mut handled = method.count(&client.api, metadata.credentials.version);
            let mut result = until(deadline, pin!(exchange.answer(metadata, body))).await;
            if let Err(error) = &mut result
                && [Error::NO_LEADER, Error::NO_STORE].contains(error)
                && may_send_on
                && (!exchange.has_begun || method.is_one_step())
            {
                let node_status = &client.api.node_status;
                let is_stream = matches!(method.handler, Handler::Stream(_));
                let refusal = client.elsewhere.refusal(
                    error.clone(),
                    node_status,
                    requires_leader,
                    is_stream,
                );
                *error = Box::pin(refusal).await;
                if *error == TRY_ANOTHER && method.is_never_repeated() {
                    exchange.responses.refuse_stream();
                }
            }
            handled.set(result.as_ref().err());
            result
        }
        Err(error) => Err(error),
    };
    match &result {
        // The client has given up, which is the usual way to end a watch or a wait for a lock.
        Err(error) if matches!(error.code, Code::Canceled | Code::DeadlineExceeded) => {
            exchange.timer = None;
        }
        Err(error) => {
            exchange.stop_timer(Some(error));
            client.api.count_error(error);
        }
        Ok(()) => exchange.stop_timer(None),
    }
    exchange.responses.finish(result);
    if let Some((work, caller)) = exchange.executing {
        caller.leave();
        let _ = work.await;
    }
}

impl Exchange<'_> {
    async fn answer(&mut self, metadata: Metadata, body: RecvStream) -> Result<(), Error> {
        let Metadata { method, credentials, takes_gzip, is_from_go, .. } = metadata;
        let api = &self.client.api;
        self.timer = Some(method.start(api));
        let mut requests = Requests::new(&self.client.intake, method, takes_gzip, body);
        let client = self.client;
        let call = {
            let admitted = pin!(async {
                let call = client.authenticate(method, credentials).await?;
                client.backlog.room().await;
                Ok(call)
            });
            self.responses.unless_canceled(client.among_few(admitted)).await?
        };
        self.has_begun = true;
        let handler = match method.handler {
            Handler::Unary(handler) => handler,
            Handler::Stream(handler) => {
                let may_be_refused = is_from_go && method.is_never_repeated();
                // Boxed, so that this large future does not enlarge that of the far more frequent
                // unary calls.
                return Box::pin(self.stream(call, method, handler, requests, may_be_refused))
                    .await;
            }
        };
        let request = if method.is_open {
            self.responses.unless_canceled(Box::pin(requests.only_open(&call))).await?
        } else {
            self.responses.unless_canceled(requests.only(&call)).await?
        };
        let caller = Rc::clone(&call.client);
        let work = handler(call, Encoding::Protobuf, request);
        let response = if method.waits {
            drop(caller);
            self.responses.unless_canceled(work).await
        } else {
            let (work, _) = self.executing.insert((work, caller));
            let response = self.responses.unless_canceled(work.map(Ok)).await?;
            self.executing = None;
            response
        };
        self.responses.send(response?, Patience::Limited).await
    }

    fn stop_timer(&mut self, error: Option<&Error>) {
        if let Some(timer) = self.timer.take() {
            timer.finish(error.map(nearest_code));
        }
    }

    /// Takes a message only when the client has room, so the node pauses a slow client's watches.
    async fn stream(
        &mut self,
        call: Call,
        method: &Method,
        handler: Streaming,
        requests: Requests,
        may_be_refused: bool,
    ) -> Result<(), Error> {
        self.responses.unless_canceled(call.client.take_slot().err_into()).await?;
        let mut messages = handler(call, Encoding::Protobuf, requests.all());
        if !may_be_refused {
            self.responses.start()?;
        }
        self.stop_timer(None);
        while let Some(message) = self.responses.unless_canceled(messages.try_next()).await? {
            // Events wait in a queue however short they are, because a connection may have many
            // watches.
            if method.waits && message.is_encoded() {
                self.responses.turn(None).await?;
            }
            self.responses.send(message, Patience::Endless).await?;
            self.responses.room().await?;
        }
        Ok(())
    }
}

/// Runs `work` until the call's deadline. It comes pinned, so that its large state is not copied.
async fn until(
    deadline: Option<Instant>,
    work: Pin<&mut impl Future<Output = Result<(), Error>>>,
) -> Result<(), Error> {
    let Some(deadline) = deadline else { return work.await };
    timeout_at(deadline, work).await.unwrap_or(Err(Error::DEADLINE_EXCEEDED))
}
