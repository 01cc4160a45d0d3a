//! A task's connection, which goes to one node at a time. It presents the credentials, skips nodes
//! of other clusters, and logs why each connection ends.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use quorate_net::tls::Security;
use quorate_protocol::client::{Dial, HelloDecision};
use quorate_protocol::wire::client::{
    Hello, Introduction, Op, Replies, Success, decode_success, encode_answer, encode_request,
};
use tokio::runtime::Handle;
use tokio_tungstenite::tungstenite::http::HeaderValue;

use crate::cluster_check::{ClusterQuestion, SharedClusterCheck};
use crate::early_hello::EarlyHello;
use crate::link_token::{LinkToken, hello_in};
use crate::owned_task::Task;
use crate::slow_dials::SlowDials;
use crate::socket::{Event, Socket};
use crate::token_file::TokenFile;

/// What a client needs to be accepted by a node, and to accept the node.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    pub(crate) security: Security,
    /// The program's name. A full node reads it before it accepts the websocket.
    pub(crate) program: Option<HeaderValue>,
    pub(crate) token_file: Option<TokenFile>,
    pub(crate) cluster_check: SharedClusterCheck,
}

/// How far a connection is with its `hello`.
enum Greeting {
    Unsent,
    Sent(Hello),
    /// The reply is held back until it is known whether the node belongs to the client's cluster.
    Held {
        frame: Bytes,
        has_opened_session: bool,
        decision: BoxFuture<'static, HelloDecision>,
    },
    Over,
}

/// The connection of a session, or of a client's watches.
pub(crate) struct Link {
    /// The connection's name in the log.
    name: &'static str,
    credentials: Credentials,
    token: Option<LinkToken>,
    socket: Socket,
    slow_dials: SlowDials,
    address: String,
    /// The number of connection attempts so far.
    turn: usize,
    greeting: Greeting,
    /// Kept until the first connection opens.
    early_hello: Option<Arc<EarlyHello>>,
}

impl Link {
    pub(crate) fn new(name: &'static str, credentials: Credentials) -> Self {
        let socket = Socket::Closed;
        Self {
            name,
            token: credentials.token_file.clone().map(LinkToken::new),
            credentials,
            socket,
            slow_dials: SlowDials::default(),
            address: String::new(),
            turn: 0,
            greeting: Greeting::Unsent,
            early_hello: None,
        }
    }

    pub(crate) fn with_early_hello(self, hello: Option<EarlyHello>) -> Self {
        Self { early_hello: hello.map(Arc::new), ..self }
    }

    pub(crate) fn token(&mut self) -> Option<&mut LinkToken> {
        self.token.as_mut()
    }

    /// Uses the newest token that works, from the next connection on.
    pub(crate) fn update_token(&mut self) {
        self.token.iter_mut().for_each(LinkToken::update);
    }

    /// If the token file has a new token, begins to try it at this link's node.
    pub(crate) fn check_new_token(&self) -> Option<Task> {
        let Credentials { token_file, security, .. } = &self.credentials;
        token_file
            .as_ref()?
            .check(&self.address, security)
            .map(|it| Task::spawn(&Handle::current(), it))
    }

    /// An unconnected link with this link's current credentials.
    pub(crate) fn sibling(&self, name: &'static str) -> Self {
        Self::new(name, self.credentials.clone())
    }

    /// The address of the connection, or the preferred one while a race is undecided.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// How long the connection took to open, if it is open.
    pub(crate) fn opening(&self) -> Duration {
        match &self.socket {
            Socket::Open(.., remote) => remote.opening,
            Socket::Closed | Socket::Opening(_) => Duration::ZERO,
        }
    }

    pub(crate) fn race(&mut self, mut dial: Dial) {
        self.credentials.cluster_check.thin_out(&mut dial);
        log::debug!("opening a {} to {}", self.name, dial.address);
        self.socket.leave();
        self.address.clone_from(&dial.address);
        self.socket = Socket::open(
            dial,
            self.turn,
            self.credentials.security.clone(),
            self.early_hello.clone(),
            self.credentials.program.clone(),
        );
        self.turn += 1;
        self.greeting = Greeting::Unsent;
    }

    pub(crate) fn send(&mut self, mut message: Bytes) {
        if matches!(self.greeting, Greeting::Unsent) {
            if let Some(token) = self.token() {
                message = token.present(message);
            }
            self.greeting = Greeting::Sent(hello_in(&message).unwrap_or_default());
            if matches!(&self.socket, Socket::Open(.., remote) if remote.is_greeted) {
                return;
            }
        }
        self.socket.send(message);
    }

    /// Writes the queued messages and waits for the next event. Safe to cancel.
    pub(crate) async fn event(&mut self) -> Event {
        let event = self.admitted_event().await;
        if let (Event::Connected, Socket::Open(.., winner)) = (&event, &self.socket) {
            self.address.clone_from(&winner.address);
            self.early_hello = None;
        }
        if let Event::Lost(reason) = &event {
            log::info!("{} to {} lost: {reason}", self.name, self.address);
        }
        match (event, self.token()) {
            (Event::Frame(frame), Some(token)) => Event::Frame(token.make_retryable(frame)),
            (event, _) => event,
        }
    }

    /// The socket's next event. A node of another cluster appears as a lost connection.
    async fn admitted_event(&mut self) -> Event {
        loop {
            if let Greeting::Held { frame, has_opened_session, decision } = &mut self.greeting {
                let decision = decision.await;
                let frame = std::mem::take(frame);
                let has_opened_session = *has_opened_session;
                self.greeting = Greeting::Over;
                return self.follow(decision, frame, has_opened_session);
            }
            let event = self.slow_dials.event_of(&mut self.socket).await;
            let (Event::Frame(frame), Greeting::Sent(hello)) = (&event, &self.greeting) else {
                return event;
            };
            let Some(reply) = Introduction::in_frame(frame) else { return event };
            let has_opened_session = hello.session.is_none() && reply.session != 0;
            let Credentials { cluster_check, security, .. } = &self.credentials;
            let question = ClusterQuestion::like(hello.clone(), security.clone());
            let decision =
                cluster_check.judge(self.address.clone(), reply, question, self.opening());
            self.greeting = Greeting::Held { frame: frame.clone(), has_opened_session, decision };
        }
    }

    fn follow(&mut self, decision: HelloDecision, frame: Bytes, has_opened_session: bool) -> Event {
        let event = match decision {
            HelloDecision::Accept => return Event::Frame(frame),
            HelloDecision::PassOver(reason) => Event::Lost(reason),
            HelloDecision::Ask(_) => unreachable!("the questions have been asked"),
            HelloDecision::Refuse(failure) => {
                let mut refusal = BytesMut::new();
                encode_answer(&mut refusal, 0, &Err(failure));
                Event::Frame(refusal.freeze())
            }
        };
        // End the session, or a client that keeps trying would fill the other cluster with
        // sessions.
        if has_opened_session {
            let mut bye = BytesMut::new();
            encode_request(&mut bye, 1, &Op::Bye, 0);
            self.socket.leave_after(bye.freeze());
        }
        self.socket.leave();
        event
    }

    /// See [`Socket::hand_over_bye`].
    pub(crate) fn hand_over_bye(&mut self) -> bool {
        self.socket.hand_over_bye()
    }

    /// Closes the connection at once, and logs the reason.
    pub(crate) fn leave(&mut self, reason: &str) {
        if !matches!(self.socket, Socket::Closed) {
            log::info!("{} to {} closed: {reason}", self.name, self.address);
        }
        self.slow_dials.keep(&mut self.socket);
        self.finish();
    }

    /// Closes a connection that has served its purpose.
    pub(crate) fn finish(&mut self) {
        self.greeting = Greeting::Over;
        self.socket.leave();
    }

    pub(crate) async fn close(self) {
        self.socket.close().await;
    }
}

/// Explains why the core leaves a node: because of the message just received, or else a timer.
pub(crate) fn reason_to_leave(frame: Option<&Bytes>) -> String {
    let Some(frame) = frame else {
        return "the node did not answer in time, or is cut off from the cluster".to_owned();
    };
    let reason = Replies::new(frame).find_map(|reply| match reply {
        Err(malformed) => Some(format!("the reply is not valid: {malformed}")),
        Ok(reply) => match reply.result {
            Err(failure) => Some(failure.message),
            Ok(welcome) if reply.id == 0 => redirect_in(&welcome),
            Ok(_) => None,
        },
    });
    reason.unwrap_or_else(|| "the session has ended, or cannot continue on this node".to_owned())
}

fn redirect_in(welcome: &[u8]) -> Option<String> {
    let Ok(Success::Hello(welcome)) = decode_success(&Op::Hello(Hello::default()), welcome) else {
        return None;
    };
    let leader = welcome.leader.filter(|leader| leader.id != welcome.node)?;
    Some(format!("the leader is at {}", leader.address))
}
