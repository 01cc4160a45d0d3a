//! The one way from a client to the actors.
//!
//! A protocol makes a [`Client`] for each connection or request, and calls its `write`, `read`,
//! `renew`, `admin` or `watches`. Those ask [`quorate_core::gateway`] what to do, and do it. Outside
//! this crate the actors' addresses are private, so a protocol has no other way.
//!
//! ```text
//! native ──────────────┐            ┌─► raft, state_machine    on this node
//! HTTP, etcd ─► Client ┴─► Batch ───┼─► tunnel ──┬─► the leader's `forward::lane` ─► its raft
//!                                   └─► forward ─┘
//! ```
//!
//! A websocket fills one `Batch` with all requests that arrived together. The methods of [`Client`]
//! send a batch of one, and wait for its answer.

#![expect(clippy::missing_errors_doc, reason = "each error is the failure that the client gets")]

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use actix::Addr;
use actix_ws::{AggregatedMessageStream, Session};
use quorate_core::gateway::Way;
use quorate_core::kv::{
    Command, DEFAULT_CLOCK_INTERVAL, ReadOp, StateMachine, session_lifetime_ms,
};
use quorate_core::types::NodeId;
use quorate_core::wire::client::{ErrorCode, Failure, Limits, Status, Success};
use tokio::sync::{Semaphore, oneshot};

use crate::access::strangers::Strangers;
use crate::forward::local::Local;
use crate::forward::{Call, ForwardActor, lane};
use crate::messages::reply::{Outcome, Reply};
use crate::messages::{Holdings, Load, Question, Submit};
use crate::metrics::Metrics;
use crate::settings::Settings;
use crate::tunnel::TunnelActor;
use crate::view::View;
use crate::view::levels::session_number;
use crate::view::refusals::leaving;

mod batch;
mod calls;
mod client;
mod watches;

pub(crate) use batch::Batch;
pub(crate) use client::Bound;
pub use client::{Client, WriteId};
pub use watches::Watches;

/// The most backups that are downloaded at a time. Each keeps its own copy of the state in memory.
const BACKUPS: usize = 2;

/// What all clients of a node share. Its own methods check no rights.
pub struct Gateway {
    /// The node's newest state.
    pub view: Arc<View>,
    /// The counters.
    pub metrics: Metrics,
    /// The node's settings.
    pub settings: Arc<Settings>,
    /// The clients' limits.
    pub limits: Limits,
    /// The addresses that recently sent wrong tokens.
    pub strangers: Strangers,
    /// Whether an operator has raised etcd's NOSPACE alarm on this node.
    pub has_space_alarm: AtomicBool,
    pub(crate) local: Local,
    pub(crate) forward: Addr<ForwardActor>,
    pub(crate) tunnel: Addr<TunnelActor>,
    /// What waits in the tunnel.
    pub(crate) tunnel_load: Load,
    /// The slots of `limits.http_requests`.
    slots: Arc<Semaphore>,
    backups: Arc<Semaphore>,
}

impl Gateway {
    pub(crate) fn new(
        local: Local,
        forward: Addr<ForwardActor>,
        tunnel: Addr<TunnelActor>,
        settings: Arc<Settings>,
        metrics: Metrics,
    ) -> Self {
        Self {
            view: Arc::clone(&local.view),
            limits: settings.limits,
            strangers: Strangers::default(),
            has_space_alarm: AtomicBool::new(false),
            tunnel_load: Load::default(),
            slots: Arc::new(Semaphore::new(settings.queues.http_requests)),
            backups: Arc::new(Semaphore::new(BACKUPS)),
            metrics,
            settings,
            local,
            forward,
            tunnel,
        }
    }

    /// The way of an HTTP request that asks to be relayed.
    pub fn relayed_http(&self) -> Way {
        let status = self.view.lock();
        let levels = self.view.levels.rows(&status.membership);
        let leader = levels.iter().find(|row| Some(row.id) == status.leader);
        drop(status);
        Way::of_relay_request(self.view.leads(), leader.map(|row| row.level))
    }

    /// Waits until this node has applied all that the cluster has committed. Returns the revision.
    pub async fn catch_up(&self) -> Result<u64, Failure> {
        revision_of(self.forward(Call::Read(ReadOp::catch_up())).await)
    }

    /// The revision on this node. It needs no leader.
    pub async fn revision(&self) -> Result<u64, Failure> {
        let op = ReadOp::catch_up();
        revision_of(self.ask(|reply| Question::Read { op, asked: None, reply }).await)
    }

    /// This node's status for metrics, health checks and pages. It waits for nothing.
    pub async fn figures(&self) -> Result<Status, Failure> {
        status_of(self.ask(|reply| Question::Figures { reply }).await)
    }

    /// The leader's status.
    pub async fn leader_status(&self) -> Result<Status, Failure> {
        status_of(self.forward(Call::Status).await)
    }

    /// A copy of the whole state as it is on this node. Taking it is cheap.
    pub async fn state(&self) -> Result<StateMachine, Failure> {
        let (reply, state) = oneshot::channel();
        self.local.query([Question::State { reply }]);
        state.await.map_err(|_| leaving())?
    }

    /// The first sessions, leases and watches.
    pub async fn holdings(&self) -> Result<Holdings, Failure> {
        let (reply, holdings) = oneshot::channel();
        self.local.query([Question::Holdings { reply }]);
        holdings.await.map_err(|_| leaving())
    }

    /// Executes the requests that another member forwards. Returns why its connection ended.
    pub async fn serve_peer(
        &self,
        peer: NodeId,
        session: &mut Session,
        stream: &mut AggregatedMessageStream,
        is_member: impl Fn() -> bool,
    ) -> String {
        lane::serve(&self.local, self.limits.window, peer, session, stream, is_member).await
    }

    /// Executes a call of the node itself. It is answered by its deadline.
    pub(crate) async fn forward(&self, call: Call) -> Outcome {
        let (reply, outcome) = Reply::once();
        self.forward.do_send(Submit(vec![(call, reply)]));
        outcome.await
    }

    async fn ask(&self, question: impl FnOnce(Reply) -> Question) -> Outcome {
        let (reply, outcome) = Reply::once();
        self.local.query([question(reply)]);
        outcome.await
    }

    /// Returns the command that opens a session, and the session's number. While a member is too
    /// old for random numbers, the number is 0 and the session is named by its log index.
    pub(crate) fn new_session(&self, max_sessions: u64) -> (Command, u64) {
        let number = session_number(&self.view);
        let ttl_ms = session_lifetime_ms(self.limits.session_ttl_ms, DEFAULT_CLOCK_INTERVAL);
        (Command::OpenSession { ttl_ms, window: self.limits.window, max_sessions, number }, number)
    }
}

fn revision_of(outcome: Outcome) -> Result<u64, Failure> {
    outcome.result?.place().map(|(revision, _)| revision).ok_or_else(unexpected)
}

fn status_of(outcome: Outcome) -> Result<Status, Failure> {
    match outcome.result? {
        Success::Status(status) => Ok(*status),
        _ => Err(unexpected()),
    }
}

/// The error for a result that does not fit its request.
#[must_use]
pub fn unexpected() -> Failure {
    Failure::new(ErrorCode::Internal, "the store returned a result of another kind")
}
