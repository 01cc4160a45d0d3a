//! A small gRPC client for etcd's API, at etcd or at a node. It moves on to the next endpoint when one
//! fails, so every request must be safe to repeat.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes};
use h2::client::SendRequest;
use prost::Message;
use quorate_backup::Observer;
use quorate_client::Security;
use quorate_etcd::Code;
use quorate_etcd::messages::{AuthenticateRequest, AuthenticateResponse};
use quorate_net::tls::{Files, Keyring, Role};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::{Cause, Error};

mod responses;

pub use responses::{Fault, Refused, Responses};

/// If an endpoint is silent for this long, the client moves to the next one.
const SILENCE: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);
/// How often a cluster that stays unreachable is reported.
const REMINDER: Duration = Duration::from_secs(10);
const STREAM_WINDOW: u32 = 8 << 20;

/// How a client proves who it is.
#[derive(Clone)]
pub enum Login {
    /// It does not.
    Anonymous,
    /// With the token that this function returns for an address.
    Token(fn(&str) -> Option<String>),
    /// As one of etcd's users.
    Password(AuthenticateRequest),
}

/// A cluster that speaks etcd's API.
pub struct GrpcClient {
    /// The cluster's name in messages.
    name: &'static str,
    endpoints: Vec<String>,
    security: Security,
    login: Login,
    observer: Rc<dyn Observer>,
    /// How long a failing call is retried.
    pub(crate) retry_timeout: Cell<Duration>,
    turn: Cell<usize>,
    connection: RefCell<Option<Connection>>,
}

struct Connection {
    requests: SendRequest<Bytes>,
    token: Option<String>,
    task: JoinHandle<()>,
}

impl Drop for Connection {
    /// Ends its streams too, so that none of them waits at an endpoint that hangs.
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl GrpcClient {
    /// Creates a client, which connects at its first call.
    pub fn new(
        name: &'static str,
        (endpoints, security): (Vec<String>, Security),
        login: Login,
        retry_timeout: Duration,
        observer: Rc<dyn Observer>,
    ) -> Self {
        Self {
            name,
            endpoints,
            security,
            login,
            observer,
            retry_timeout: retry_timeout.into(),
            turn: Cell::new(0),
            connection: RefCell::new(None),
        }
    }

    /// A separate client for one address of the same cluster.
    pub(crate) fn at(&self, address: &str) -> Self {
        Self {
            name: self.name,
            endpoints: vec![address.to_owned()],
            security: self.security.clone(),
            login: self.login.clone(),
            observer: Rc::clone(&self.observer),
            retry_timeout: Duration::ZERO.into(),
            turn: Cell::new(0),
            connection: RefCell::new(None),
        }
    }

    /// Clients without a login or a certificate, for each endpoint and each way to connect to it.
    pub(crate) fn strangers(&self) -> Result<Vec<Self>, Error> {
        let mut ways = vec![Security::Clear];
        if let Security::Tls { keyring, .. } = &self.security {
            let files = Files { ca: keyring.files().ca.clone(), own: None };
            let keyring = Keyring::open(files, Role::Client).map_err(Error::usage)?;
            ways.push(Security::Tls { keyring: Arc::new(keyring), or_clear: false });
        }
        let stranger = |address: &str, security: &Security| Self {
            security: security.clone(),
            login: Login::Anonymous,
            ..self.at(address)
        };
        let at_all = |way| self.endpoints.iter().map(move |address| stranger(address, way));
        Ok(ways.iter().flat_map(at_all).collect())
    }

    /// Whether this client has a certificate of its own.
    pub(crate) fn has_certificate(&self) -> bool {
        matches!(&self.security, Security::Tls { keyring, .. } if keyring.files().own.is_some())
    }

    /// Whether the current connection sends a token.
    pub(crate) fn has_token(&self) -> bool {
        self.connection.borrow().as_ref().is_some_and(|it| it.token.is_some())
    }

    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// The scheme of its URLs.
    pub(crate) fn scheme(&self) -> &'static str {
        if matches!(self.security, Security::Clear) { "http" } else { "https" }
    }

    /// Makes one attempt at a call with one response.
    pub(crate) async fn attempt<T: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
        limit: Duration,
    ) -> Result<T, Refused> {
        let attempt = async { self.open(path, request, true).await?.only().await };
        timeout(limit, attempt).await.unwrap_or_else(|_| Err(silent()))
    }

    /// Makes a call with one response, and repeats it while another attempt may succeed.
    pub(crate) async fn call<T: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<T, Refused> {
        let started = Instant::now();
        let mut reminded = started;
        let mut failures = 0;
        loop {
            // A large request over a slow link gets more time at each attempt.
            let limit = SILENCE * (1 + failures / 3).min(12);
            let refused = match self.attempt(path, request, limit).await {
                Err(refused) if refused.is_retryable() => refused,
                ended => return ended,
            };
            let refused = Refused { message: format!("{}: {refused}", self.address()), ..refused };
            failures += 1;
            self.leave();
            if started.elapsed() >= self.retry_timeout.get()
                && failures as usize >= self.endpoints.len()
            {
                return Err(refused);
            }
            if reminded.elapsed() >= REMINDER {
                reminded = Instant::now();
                self.observer.warn(&format!("still trying to reach {}: {refused}", self.name));
            }
            sleep(PAUSE).await;
        }
    }

    /// Starts a call at the current endpoint. Unless `is_last` is set, the request stream stays
    /// open.
    ///
    /// # Errors
    /// If the connection or the login fails.
    pub async fn open(
        &self,
        path: &str,
        request: &impl Message,
        is_last: bool,
    ) -> Result<Responses, Refused> {
        let known = self.connection.borrow().as_ref().map(Connection::parts);
        let (requests, token) = match known {
            Some(parts) => parts,
            None => timeout(SILENCE * 2, self.connect()).await.unwrap_or_else(|_| Err(silent()))?,
        };
        self.send(requests, token.as_deref(), path, request, is_last).await
    }

    /// Closes the connection. The next call goes to the next endpoint, and logs in again.
    pub fn leave(&self) {
        self.connection.take();
        self.turn.set(self.turn.get() + 1);
    }

    /// The failure of a command that cannot go on after this refusal.
    pub(crate) fn failed(&self, refused: &Refused) -> Error {
        let text = format!("{}: {refused}", self.name);
        if refused.is_about_rights() {
            Error::new(Cause::NotPermitted, text)
        } else if refused.is_retryable() {
            Error::new(Cause::Unreachable, text)
        } else {
            Error::new(Cause::Refused, text)
        }
    }

    fn address(&self) -> &str {
        self.endpoints.get(self.turn.get() % self.endpoints.len().max(1)).map_or("", String::as_str)
    }

    async fn connect(&self) -> Result<(SendRequest<Bytes>, Option<String>), Refused> {
        let round = self.turn.get() / self.endpoints.len().max(1);
        let stream = quorate_net::tls::dial_for(self.address(), round, &self.security, Some("h2"));
        let (requests, driver) = h2::client::Builder::new()
            .initial_window_size(STREAM_WINDOW)
            .initial_connection_window_size(4 * STREAM_WINDOW)
            .handshake(stream.await.map_err(Refused::broken)?)
            .await
            .map_err(Refused::broken)?;
        let task = tokio::spawn(async move { drop(driver.await) });
        let mut connection = Connection { requests, token: None, task };
        connection.token = self.log_in(connection.requests.clone()).await?;
        let parts = connection.parts();
        self.connection.replace(Some(connection));
        Ok(parts)
    }

    async fn log_in(&self, requests: SendRequest<Bytes>) -> Result<Option<String>, Refused> {
        let request = match &self.login {
            Login::Anonymous => return Ok(None),
            Login::Token(token_for) => return Ok(token_for(self.address())),
            Login::Password(request) => request,
        };
        let call = self.send(requests, None, "/etcdserverpb.Auth/Authenticate", request, true);
        match call.await?.only::<AuthenticateResponse>().await {
            Ok(response) => Ok(Some(response.token)),
            // Logins are not enabled.
            Err(refused) if refused.is(Code::FailedPrecondition) => Ok(None),
            Err(refused) => Err(refused),
        }
    }

    async fn send(
        &self,
        requests: SendRequest<Bytes>,
        token: Option<&str>,
        path: &str,
        request: &impl Message,
        is_last: bool,
    ) -> Result<Responses, Refused> {
        let scheme = self.scheme();
        let mut head = http::Request::post(format!("{scheme}://{}{path}", self.address()))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            // A member without a leader then refuses at once, and ends its watches.
            .header("hasleader", "true");
        if let Some(token) = token {
            head = head.header("token", token);
        }
        let mut body = Vec::with_capacity(5 + request.encoded_len());
        body.put_u8(0);
        body.put_uint(request.encoded_len() as u64, 4);
        request.encode(&mut body).map_err(Refused::broken)?;
        let head = head.body(()).map_err(Refused::broken)?;
        let mut ready = requests.ready().await?;
        let (response, mut sending) = ready.send_request(head, false)?;
        sending.send_data(body.into(), is_last)?;
        Ok(Responses::new(response, sending))
    }
}

impl Connection {
    fn parts(&self) -> (SendRequest<Bytes>, Option<String>) {
        (self.requests.clone(), self.token.clone())
    }
}

/// The error for an endpoint that does not answer.
pub fn silent() -> Refused {
    Refused::broken("no answer")
}
