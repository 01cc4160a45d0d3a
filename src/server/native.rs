//! Accepts client websockets. Each gets a ClientSessionActor.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use actix::prelude::*;
use actix_web::http::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use actix_web::{HttpRequest, HttpResponse, web};
use bytes::{Bytes, BytesMut};
use quorate_actors::budget::SPARE;
use quorate_actors::client_session_actor::ClientSessionActor;
use quorate_actors::client_session_actor::socket::{Link, ReadGate};
use quorate_actors::gateway::Gateway;
use quorate_actors::messages::{Close, Frame};
use quorate_actors::runtime::logging::Repeated;
use quorate_actors::runtime::logging::or_unknown;
use quorate_actors::runtime::sockets::websocket::Arriving;
use quorate_actors::runtime::tasks;
use quorate_actors::settings::Settings;
use quorate_protocol::client::too_many_connections;
use quorate_protocol::wire::client::{ErrorCode, Failure, Hello, Op, Relay, encode_request};
use quorate_sync::{Mutex, MutexGuard};
use tokio::sync::mpsc;

use crate::accept::OnConnection;
use crate::accept::upgrades::{self, Handshake};
use crate::http;

/// The longest reason that is logged: it may quote a header.
const LOGGED_CHARS: usize = 400;

/// The open client websockets.
#[derive(Clone)]
pub(crate) struct Clients {
    gateway: Arc<Gateway>,
    settings: Arc<Settings>,
    arriving: Arriving,
    open: Arc<Mutex<Open>>,
    refusals: Arc<Repeated>,
}

#[derive(Default)]
struct Open {
    next: u64,
    sessions: BTreeMap<u64, (Option<IpAddr>, Addr<ClientSessionActor>)>,
}

impl Clients {
    pub(crate) fn new(gateway: Arc<Gateway>, settings: Arc<Settings>, arriving: Arriving) -> Self {
        Self { gateway, settings, arriving, open: Arc::default(), refusals: Arc::default() }
    }

    /// A handle to the same websockets for another thread, whose new websockets use `gateway`.
    pub(crate) fn through(&self, gateway: Arc<Gateway>) -> Self {
        Self { gateway, ..self.clone() }
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock()
    }

    /// Starts a connection's actor. The connection counts towards the limits until its slot drops.
    fn add(
        &self,
        from: Option<IpAddr>,
        start: impl FnOnce(u64) -> Addr<ClientSessionActor>,
    ) -> (Slot, Addr<ClientSessionActor>) {
        let mut open = self.open();
        open.next += 1;
        let number = open.next;
        drop(open);
        let session = start(number);
        self.open().sessions.insert(number, (from, session.clone()));
        log::debug!("client: connection {number} from {}", or_unknown(from));
        (Slot { clients: self.clone(), number }, session)
    }

    /// The reason to refuse another connection from this address, if a limit is reached.
    fn refusal(&self, from: Option<IpAddr>, is_repair: bool) -> Option<String> {
        let settings = &self.settings;
        let spare = if is_repair { SPARE } else { 0 };
        let open = self.open();
        let total = open.sessions.len();
        let most = settings.queues.connections;
        if total >= most + spare {
            return Some(too_many_connections(total, most));
        }
        let most = settings.queues.connections_per_address;
        if total < most {
            return None;
        }
        let here = open.sessions.values().filter(|(address, _)| *address == from).count();
        (here >= most + spare).then(|| format!("{here} connections from your address, the limit is {most} (limits.connections_per_address)"))
    }

    /// Logs a refusal, at most once a minute for each address and reason.
    pub(super) fn log_refusal(&self, request: &HttpRequest, why: &str) {
        let from = request.peer_addr().map(|from| from.ip().to_string()).unwrap_or_default();
        let why: String = why.chars().take(LOGGED_CHARS).collect();
        // Ignore digits, because counts and ports change from one refusal to the next.
        let reason = why.replace(|character: char| character.is_ascii_digit(), "");
        if self.refusals.is_due(&format!("{from} {reason}")) {
            log::warn!("client: refused a request from {from}: {why}");
        }
    }

    /// Closes all client websockets.
    pub(crate) fn close_all(&self) {
        for (_, session) in self.open().sessions.values() {
            session.do_send(Close);
        }
    }
}

/// Counts a connection towards the limits. The socket's task holds the slot, because the socket and
/// its buffers live as long as it does.
struct Slot {
    clients: Clients,
    number: u64,
}

impl Drop for Slot {
    fn drop(&mut self) {
        // The last address drops its mailbox, which must not happen under the lock.
        let _session = self.clients.open().sessions.remove(&self.number);
    }
}

/// `GET /v1/session`, the clients' websocket.
pub(super) async fn upgrade(request: HttpRequest, clients: web::Data<Clients>) -> HttpResponse {
    if let Err(failure) = http::no_params(&request) {
        return http::respond(Err(failure));
    }
    let settings = &clients.settings;
    let from = request.peer_addr().map(|address| address.ip());
    if let Some(why) = clients.refusal(from, request.is_repair()) {
        clients.log_refusal(&request, &why);
        return http::overloaded(&why);
    }
    let handshake = match Handshake::of(&request) {
        Ok(handshake) => handshake,
        Err(error) => {
            let text = format!(
                "this path needs a websocket upgrade, or POST to create a session: {error}"
            );
            let failure = Failure::new(ErrorCode::BadRequest, text);
            return http::respond(Err(failure));
        }
    };
    let (outgoing, out) = mpsc::unbounded_channel();
    let gate = ReadGate::default();
    http::meter(&clients.gateway, request.head());
    let (slot, session) = clients.add(from, |number| {
        tasks::start(ClientSessionActor::new(
            number,
            request.peer_addr(),
            request.origin(),
            &clients.gateway,
            gate.clone(),
            outgoing,
        ))
    });
    let max_wait = settings.queues.client_timeout;
    let link = Link { session: session.clone(), gate, outgoing: out, max_wait };
    let (most, arriving) = (client_message_bytes(settings), Some(clients.arriving.clone()));
    let mut response = upgrades::accept(handshake, most, arriving, async move |socket| {
        link.serve(socket).await;
        drop(slot);
    });
    if let Some(hello) = accept(request.headers(), response.headers_mut()) {
        session.do_send(Frame(hello));
    }
    response
}

/// A message may pack several requests, so it may be longer than one.
fn client_message_bytes(settings: &Settings) -> usize {
    usize::try_from(settings.limits.request_bytes).unwrap_or(usize::MAX / 8) * 4
}

static HEADER: HeaderName = HeaderName::from_static("quorate-hello");

/// Turns a `hello` in the upgrade's headers into the connection's first message, and confirms it in
/// the response. Without the confirmation, the client sends an ordinary `hello`.
fn accept(request: &HeaderMap, response: &mut HeaderMap) -> Option<Bytes> {
    response.insert(HEADER.clone(), HeaderValue::from_static("expected"));
    let hello = parse(request)?;
    response.insert(HEADER.clone(), HeaderValue::from_static("accepted"));
    let mut message = BytesMut::new();
    encode_request(&mut message, 0, &Op::Hello(hello), 0);
    Some(message.freeze())
}

fn parse(headers: &HeaderMap) -> Option<Hello> {
    let text = |name: &HeaderName| headers.get(name)?.to_str().ok();
    let mut words = text(&HEADER)?.split(',').map(str::trim);
    let session = match words.next()? {
        "session" => None,
        "sessionless" => Some(0),
        _ => return None,
    };
    let client = text(&USER_AGENT).map(str::to_owned);
    let mut hello = Hello { session, client, ..Hello::default() };
    for word in words {
        match word {
            "relay" => hello.relay = Some(Relay::Always),
            "token" => hello.token = Some(text(&AUTHORIZATION)?.strip_prefix("Bearer ")?.into()),
            _ => return None,
        }
    }
    Some(hello)
}
