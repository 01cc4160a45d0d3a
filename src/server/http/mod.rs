//! The HTTP interface for curl and scripts, served on the client address.
//!
//! Every route that returns or changes data must check rights with `Guest::permit`, in `guests.rs`.
//! `Web::ask` and `Web::propose` enforce this by requiring the resulting `Permit`. The compiler
//! does not check a route that sends to an actor directly, as `backup.rs` does.

use std::sync::Arc;
use std::time::Duration;

use actix_web::http::header::CONTENT_TYPE;
use actix_web::{HttpRequest, HttpResponse, Resource, Route, Scope, web};
use bytes::{Bytes, BytesMut};
use quorate_actors::gateway::Shared;
use quorate_actors::messages::reply::{Outcome, Reply};
use quorate_actors::messages::{Proposal, Propose, Query, Question};
use quorate_actors::settings::{ProcessUse, Settings};
use quorate_core::kv::Command;
use quorate_core::types::{Index, StoreId};
use quorate_core::wire::client::{ErrorCode, Failure, Op, SESSION_PATH, Status, Success};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use crate::ui::Collector;

mod answers;
mod backup;
mod body;
mod conditions;
mod exposition;
mod forwarding;
mod guests;
pub(crate) mod idempotency;
mod keys;
mod middleware;
mod params;
mod probes;
mod revisions;
mod sessions;
mod shortcut;
mod ttl;
pub(crate) mod ui;
mod writes;

pub(crate) use answers::{overloaded, respond};
use body::nothing;
use conditions::unconditional;
use guests::{Guest, Permit};
pub(crate) use middleware::middleware;
use params::bad_request;
pub(crate) use params::{idempotency, no_params};
pub(crate) use shortcut::Shortcut;

/// The context shared by all HTTP handlers.
#[derive(Clone)]
pub(crate) struct Web {
    /// The actors and limits.
    pub shared: Shared,
    /// Collects the nodes' reports for the web UI.
    pub collector: Collector,
    /// Permits for requests that wait for an answer.
    pub permits: Arc<Semaphore>,
    /// Permits for downloads of the whole state.
    pub backups: Arc<Semaphore>,
    /// Whether `/metrics` answers.
    pub metrics: bool,
    /// Returns the resource usage of the process.
    pub process: fn() -> ProcessUse,
}

/// After this time without an answer, a request's outcome is reported as unknown.
const ANSWER_TIME: Duration = Duration::from_secs(10);

type Answer = Result<HttpResponse, Failure>;

/// The health checks and metrics. They answer under any host name, and even above the connection
/// limit, so that a busy node is not restarted.
pub(crate) fn health() -> [Resource; 4] {
    [
        at("/healthz", READ).get(probes::healthz),
        at("/readyz", READ).get(probes::readyz),
        at("/leaderz", READ).get(probes::leaderz),
        at("/metrics", READ).get(metrics),
    ]
}

/// The status route. It answers above the connection limit, and to requests without a `Host`.
pub(crate) fn node_status() -> Resource {
    at("/v1/status", READ).get(status)
}

/// The other client routes. `keys` is `http.enabled`, `page` is `http.ui`, and `session` handles
/// websocket upgrades.
pub(crate) fn others(keys: bool, page: bool, session: Route) -> Scope {
    let sessions = at(SESSION_PATH, "GET, HEAD, POST, OPTIONS").route(session).post(open_session);
    let scope = web::scope("").service(sessions).service(at("/v1/backup", READ).get(backup));
    let scope = scope.service(at("/v1/session/{id}", "DELETE, OPTIONS").delete(sessions::close));
    let pages = if page { ui::routes() } else { vec![] };
    let scope = pages.into_iter().fold(scope, Scope::service);
    let scope = scope.default_service(web::to(answers::no_path));
    if !keys {
        return scope.service(web::resource(["/v1/kv", "/v1/kv/{key:.*}"]).to(answers::no_keys));
    }
    let key = at("/v1/kv/{key:.*}", "GET, HEAD, PUT, POST, DELETE, OPTIONS").get(keys::get);
    let key = key.put(writes::put).post(writes::post).delete(writes::delete);
    scope.service(at("/v1/kv", READ).get(keys::list)).service(key)
}

/// The methods of a read-only path. [`middleware()`] turns HEAD into GET.
const READ: &str = "GET, HEAD, OPTIONS";

/// Creates a resource that refuses unsupported methods and lists the allowed ones.
fn at(path: &str, methods: &'static str) -> Resource {
    let refuse = move |request: HttpRequest| async move { answers::no_method(&request, methods) };
    web::resource(path).default_service(web::to(refuse))
}

impl Web {
    /// Creates the handlers' context.
    #[must_use]
    pub(crate) fn new(shared: Shared, settings: &Settings, collector: Collector) -> Self {
        Self {
            shared,
            collector,
            permits: Arc::new(Semaphore::new(settings.queues.http_requests)),
            backups: Arc::new(Semaphore::new(backup::MOST)),
            metrics: settings.metrics,
            process: settings.process,
        }
    }

    /// Sends a request to an actor and waits for the outcome, with a timeout.
    async fn ask(&self, _: &Permit<'_>, send: impl FnOnce(Reply)) -> Result<Outcome, Failure> {
        self.outcome(send).await
    }

    async fn outcome(&self, send: impl FnOnce(Reply)) -> Result<Outcome, Failure> {
        let (sender, answer) = oneshot::channel();
        send(Reply::once(sender));
        match timeout(ANSWER_TIME, answer).await {
            Ok(Ok(outcome)) => Ok(outcome),
            Ok(Err(_)) | Err(_) => {
                let text = "no outcome within 10 s: the write may yet be executed";
                Err(Failure::new(ErrorCode::Timeout, text))
            }
        }
    }

    async fn propose(&self, permit: &Permit<'_>, command: &Command) -> Result<Outcome, Failure> {
        if permit.is_forwarded() {
            // Boxed, so that the future of every other write stays small.
            return Box::pin(self.forward(permit, command.clone())).await;
        }
        let mut encoded = BytesMut::new();
        command.encode_by(permit.token(), &mut encoded);
        let command = encoded.freeze();
        self.ask(permit, |reply| {
            self.shared.raft.do_send(Propose(vec![Proposal { command, reply, place: None }]));
        })
        .await
    }

    /// The store that entity tags name.
    fn store(&self) -> StoreId {
        self.shared.view.store_or_stand_in()
    }

    fn check_sizes(&self, key: &Bytes, value: usize) -> Result<(), Failure> {
        if key.is_empty() {
            return Err(bad_request("the key is empty; it must have at least 1 byte"));
        }
        let limits = &self.shared.limits;
        for (what, size, limit) in
            [("key", key.len(), limits.key_bytes), ("value", value, limits.value_bytes)]
        {
            if size as u64 > limit {
                let text = format!("the {what} is {size} bytes, the limit is {limit}");
                return Err(Failure::new(ErrorCode::TooLarge, text));
            }
        }
        Ok(())
    }

    async fn status(
        &self,
        request: &HttpRequest,
        question: fn(Reply) -> Question,
    ) -> Result<Status, Failure> {
        let guest = self.guest(request.head()).await?;
        let permit = guest.permit(&Op::Status)?;
        let outcome = self
            .ask(&permit, |reply| {
                self.shared.state_machine.do_send(Query(vec![(Index(0), question(reply))]));
            })
            .await?;
        match outcome.result? {
            Success::Status(status) => Ok(*status),
            _ => Err(Failure::new(ErrorCode::Internal, "status returned an unexpected result")),
        }
    }
}

async fn status(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        nothing(&request, body).await?;
        let status = web.status(&request, |reply| Question::Status { reply }).await?;
        Ok(HttpResponse::Ok().json(status))
    };
    respond(&request, web.shared.metrics.measure("status", answer).await)
}

async fn metrics(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        nothing(&request, body).await?;
        if !web.metrics {
            return Err(Failure::new(ErrorCode::NotFound, "metrics.enabled is false"));
        }
        let status = web.status(&request, |reply| Question::Figures { reply }).await?;
        let text = web.shared.metrics.text(&status, &web.shared.view, (web.process)());
        let (kind, text) = exposition::negotiated(&request, text);
        Ok(HttpResponse::Ok().insert_header((CONTENT_TYPE, kind)).body(text))
    };
    respond(&request, answer.await)
}

async fn open_session(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    match nothing(&request, body).await.and_then(|()| unconditional(request.headers())) {
        Ok(()) => sessions::open(request, web).await,
        Err(failure) => respond(&request, Err(failure)),
    }
}

async fn backup(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    match nothing(&request, body).await {
        Ok(()) => backup::backup(request, web).await,
        Err(failure) => respond(&request, Err(failure)),
    }
}
