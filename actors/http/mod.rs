//! The HTTP interface, for curl and scripts, on the clients' address.
//!
//! Whatever is asked of an actor wants a `Permit`, and there is none without a look at the token and at what is
//! asked for: a route that forgets it does not compile.

use std::sync::Arc;
use std::time::Duration;

use actix_web::http::header::CONTENT_TYPE;
use actix_web::{HttpRequest, HttpResponse, Resource, Route, Scope, web};
use bytes::{Bytes, BytesMut};
use quorate_core::kv::Command;
use quorate_core::types::Index;
use quorate_core::wire::client::{ErrorCode, Failure, Op, SESSION_PATH, Status, Success};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use crate::client_session::Shared;
use crate::messages::reply::{Outcome, Reply};
use crate::messages::{Proposal, Propose, Query, Question};
use crate::shared::settings::{ProcessUse, Settings};
use crate::ui::Gallery;

mod answers;
mod backup;
mod conditions;
mod exposition;
mod guests;
mod keys;
mod manners;
mod params;
mod probes;
mod revisions;
mod sessions;
mod ui;
mod writes;

pub(crate) use answers::respond;
use conditions::unconditional;
use guests::{Guest, Permit};
pub use manners::manners;
pub(crate) use params::no_params;
use params::{bad_request, nothing};

/// What the handlers share.
#[derive(Clone)]
pub struct Web {
    /// The actors and limits.
    pub shared: Shared,
    /// Portraits of all nodes.
    pub gallery: Gallery,
    /// Permits for requests that wait for an answer.
    pub permits: Arc<Semaphore>,
    /// Permits for downloads of the whole state.
    pub backups: Arc<Semaphore>,
    /// Whether `/metrics` answers.
    pub metrics: bool,
    /// Tells what the process has used.
    pub process: fn() -> ProcessUse,
}

/// A request that is not answered within this time is unknown.
const ANSWER_TIME: Duration = Duration::from_secs(10);

type Answer = Result<HttpResponse, Failure>;

/// What tells how a node is. It answers also where too many connections stand, since a crowd is no
/// reason to restart a node, and to monitors that speak HTTP/1.0 and name no host.
pub fn health() -> [Resource; 5] {
    [
        at("/healthz", READ).get(probes::healthz),
        at("/readyz", READ).get(probes::readyz),
        at("/leaderz", READ).get(probes::leaderz),
        at("/metrics", READ).get(metrics),
        at("/v1/status", READ).get(status),
    ]
}

/// The other routes for clients: those for keys where `http.enabled` says so, the page where `http.ui` does.
/// `session` takes the websockets.
pub fn others(keys: bool, page: bool, session: Route) -> Scope {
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

/// The methods of what is only read. HEAD comes as GET, see [`manners()`].
const READ: &str = "GET, HEAD, OPTIONS";

/// A path, whose other methods are refused by name.
fn at(path: &str, methods: &'static str) -> Resource {
    let refuse = move |request: HttpRequest| async move { answers::no_method(&request, methods) };
    web::resource(path).default_service(web::to(refuse))
}

impl Web {
    /// What the handlers of a node share.
    #[must_use]
    pub fn new(shared: Shared, settings: &Settings, gallery: Gallery) -> Self {
        Self {
            shared,
            gallery,
            permits: Arc::new(Semaphore::new(settings.queues.http_requests)),
            backups: Arc::new(Semaphore::new(backup::MOST)),
            metrics: settings.metrics,
            process: settings.process,
        }
    }

    /// Asks, and waits for the outcome within a time.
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
        let mut encoded = BytesMut::new();
        command.encode_by(permit.token(), &mut encoded);
        let command = encoded.freeze();
        self.ask(permit, |reply| {
            self.shared.raft.do_send(Propose(vec![Proposal { command, reply, place: None }]));
        })
        .await
    }

    /// The number of the store, which no other one has.
    fn store(&self) -> u64 {
        self.shared.view.cluster_id()
    }

    fn check_sizes(&self, key: &Bytes, value: usize) -> Result<(), Failure> {
        if key.is_empty() {
            return Err(bad_request("the key is empty; it has at least 1 byte"));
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

    async fn status(&self, request: &HttpRequest) -> Result<Status, Failure> {
        let guest = self.guest(request).await?;
        let permit = guest.permit(&Op::Status)?;
        let outcome = self
            .ask(&permit, |reply| {
                let question = Question::Status { reply };
                self.shared.state_machine.do_send(Query(vec![(Index(0), question)]));
            })
            .await?;
        match outcome.result? {
            Success::Status(status) => Ok(*status),
            _ => Err(Failure::new(ErrorCode::Internal, "status gave something else")),
        }
    }
}

async fn status(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        nothing(&request, body).await?;
        web.status(&request).await.map(|status| HttpResponse::Ok().json(status))
    };
    respond(&request, answer.await)
}

async fn metrics(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        nothing(&request, body).await?;
        if !web.metrics {
            return Err(Failure::new(ErrorCode::NotFound, "metrics.enabled is false"));
        }
        let status = web.status(&request).await?;
        let tls = &web.shared.view.tls;
        let text = web.shared.metrics.text(&status, tls, (web.process)());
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
