//! Handles `hello`: checks the token, enters a tunnel if the client is relayed, and then opens a
//! session, resumes one, or continues without a session.

use std::time::Duration;

use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{ErrorCode, Failure, Hello, Relay, Success};
use quorate_state::kv::Command;

use super::{Action, Connection, Host, Phase};

/// What a node makes of the token in a `hello`, without asking the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The caller may connect.
    Known,
    /// The token may be newer than the node's state.
    Unknown,
    /// The node has no store and cannot check the token, but may show this caller its status.
    AtEmptyNode,
}

/// How a step of `hello` has succeeded.
#[derive(Clone, Copy, Debug)]
pub enum HelloAnswer {
    /// A check has passed, or a command has taken effect.
    Done,
    /// The node serves the connection itself.
    Direct,
    /// The node relays the connection to the leader.
    Relayed {
        /// The tunnel's number.
        tunnel: u64,
    },
    /// A request id above all that the session has executed.
    NextId(u64),
}

/// The session that a `hello` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    New,
    Existing(SessionId),
    Sessionless,
}

impl Wanted {
    fn of(hello: &Hello) -> Self {
        match hello.session.map(SessionId::new) {
            None => Self::New,
            Some(Some(session)) => Self::Existing(session),
            Some(None) => Self::Sessionless,
        }
    }
}

/// The current step in answering `hello`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Greeting {
    /// The token is unknown, so the node catches up before it checks again. Holds the requested
    /// session.
    Proves(Wanted),
    /// The node decides whether to relay the connection. Holds the requested session.
    Binds(Wanted),
    /// The node ignores the token, and catches up before it asks for a session without one. Holds
    /// the requested session.
    Settles(Wanted),
    /// A session with this number is being opened.
    Opens(SessionId),
    /// An existing session is being renewed through the log.
    Resumes(SessionId),
    /// The session exists, and the state machine is asked for its next unused request id.
    Recalls(SessionId),
}

/// What the connection keeps of its `hello`.
#[derive(Default)]
pub(super) struct HelloState {
    relay: Option<Relay>,
    /// The time from the websocket's upgrade to the first `hello`.
    round_trip: Option<Duration>,
    failure: Option<Failure>,
}

impl HelloState {
    /// Why `hello` failed. Requests sent after it get the same error.
    pub(super) fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }
}

impl<K> Connection<K> {
    /// Whether the client understands keepalives. It does if it says anything about relaying.
    #[must_use]
    pub fn understands_keepalives(&self) -> bool {
        self.hello.relay.is_some()
    }

    pub(super) fn greet(&mut self, host: &mut impl Host<Kept = K>, hello: &Hello) {
        self.hello.round_trip.get_or_insert(host.now().since(self.kept_alive));
        self.hello.relay = hello.relay;
        let session = Wanted::of(hello);
        match host.present(hello) {
            Standing::Known => self.bind(host, session),
            // This is how the client gets to the status of a node that cannot check its token.
            Standing::AtEmptyNode if session == Wanted::Sessionless => self.enter(host, session),
            Standing::AtEmptyNode | Standing::Unknown => {
                self.begin_step(host, Greeting::Proves(session), Action::Authenticate);
            }
        }
    }

    /// Takes a slot in the token's share, and one in the tunnel if the client wants that.
    fn bind(&mut self, host: &mut impl Host<Kept = K>, session: Wanted) {
        if let Err(failure) = host.take_slot() {
            self.end(1013, "too many connections".to_owned());
            return self.refuse(host, failure);
        }
        let round_trip = self.hello.round_trip.unwrap_or_default();
        if self.hello.relay.is_some_and(|wish| host.bind(wish, round_trip)) {
            self.phase = Phase::Greeting(Greeting::Binds(session));
            self.unanswered.add();
        } else {
            self.enter(host, session);
        }
    }

    /// Opens or resumes the session.
    fn enter(&mut self, host: &mut impl Host<Kept = K>, session: Wanted) {
        if session != Wanted::Sessionless && host.must_settle_token() {
            return self.begin_step(host, Greeting::Settles(session), Action::SettleToken);
        }
        host.identify();
        let (command, greeting) = match session {
            Wanted::Sessionless => return self.open(host, None, 0),
            Wanted::New => match host.new_session() {
                Ok((command, number)) => (command, Greeting::Opens(number)),
                Err(failure) => return self.refuse(host, failure),
            },
            Wanted::Existing(session) => {
                (Command::KeepAlive { session: session.get() }, Greeting::Resumes(session))
            }
        };
        self.begin_step(host, greeting, Action::Propose(command));
    }

    fn begin_step(&mut self, host: &mut impl Host<Kept = K>, step: Greeting, action: Action) {
        self.phase = Phase::Greeting(step);
        self.start_action(host, 0, action);
    }

    /// Takes the answer to one step of `hello`, and starts the next or answers the client.
    pub fn greeted(
        &mut self,
        host: &mut impl Host<Kept = K>,
        answer: Result<HelloAnswer, Failure>,
    ) {
        self.unanswered.remove();
        let Phase::Greeting(greeting) = self.phase else { return };
        let answer = match answer {
            Ok(answer) => answer,
            Err(failure) => return self.refuse(host, failure),
        };
        match (greeting, answer) {
            (Greeting::Proves(session), HelloAnswer::Done) => self.bind(host, session),
            (Greeting::Settles(session), HelloAnswer::Done)
            | (Greeting::Binds(session), HelloAnswer::Direct) => self.enter(host, session),
            (Greeting::Binds(session), HelloAnswer::Relayed { tunnel }) => {
                host.relay(tunnel);
                self.enter(host, session);
            }
            (Greeting::Opens(number), HelloAnswer::Done) => self.open(host, Some(number), 0),
            (Greeting::Resumes(session), HelloAnswer::Done) => {
                self.begin_step(host, Greeting::Recalls(session), Action::NextId(session));
            }
            (Greeting::Recalls(session), HelloAnswer::NextId(next_id)) => {
                self.open(host, Some(session), next_id);
            }
            _ => {
                let text = "a step of `hello` got the answer to another step";
                self.refuse(host, Failure::new(ErrorCode::Internal, text));
            }
        }
    }

    fn refuse(&mut self, host: &mut impl Host<Kept = K>, failure: Failure) {
        self.phase = Phase::New;
        host.unbind();
        self.hello.failure = Some(failure.clone());
        self.answer(host, 0, Err(failure));
    }

    fn open(&mut self, host: &mut impl Host<Kept = K>, session: Option<SessionId>, next_id: u64) {
        self.phase = Phase::Open(session);
        self.kept_alive = host.now();
        let welcome = host.welcome(session, next_id);
        self.answer(host, 0, Ok(Success::Hello(welcome)));
    }
}
