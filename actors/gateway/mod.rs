//! The only path from a client to the actors.
//!
//! A protocol makes a [`Client`] for each connection or request, and calls its `write`, `read`,
//! `renew`, `admin` or `watches`. Those ask [`quorate_core::gateway`] what to do, and do it. Outside
//! this crate the actors' addresses are private, so a protocol has no other way.
//!
//! ```text
//! native ──────────────┐            ┌─► dispatch ─► raft, the state    on this node
//! HTTP, etcd ─► Client ┴─► Batch ───┼─► tunnel ──┬─► the leader's `forward::incoming` ─► its raft
//!                                   └─► forward ─┘
//! ```
//!
//! A websocket fills one `Batch` with all requests that arrived together. The methods of [`Client`]
//! send a batch of one, and wait for its answer.

#![expect(clippy::missing_errors_doc, reason = "each error is the failure that the client gets")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use actix::{Addr, AsyncContext, Context};
use quorate_core::gateway::{ReadRoute, Submission, Way};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{ErrorCode, Failure, Limits, Status, Success};
use quorate_state::kv::StateMachine;
use quorate_sync::{Mutex, Published};
use tokio::sync::Semaphore;

use crate::applied_state::SharedState;
use crate::budget::{Budgets, ConnectionSlots};
use crate::gateway::auth::authenticator::Authenticator;
use crate::gateway::auth::failed_logins::FailedLogins;
use crate::gateway::dispatch::DispatchActor;
use crate::gateway::forward::local::Local;
use crate::gateway::forward::{Call, ForwardActor, incoming};
use crate::gateway::pace::Pace;
use crate::gateway::tunnel::TunnelActor;
use crate::messages::reply::{ClientThread, Outcome, Reply};
use crate::messages::{Dispatch, ListWatches, ListedWatches, Load, Question, Submit};
use crate::monitoring::client_stats::ClientStats;
use crate::monitoring::metrics::Metrics;
use crate::node_status::NodeStatus;
use crate::peer_actor::dial_address::Dialler;
use crate::runtime::logging::Repeated;
use crate::runtime::sockets::websocket::WebSocket;
use crate::runtime::tasks;
use crate::settings::Settings;
use quorate_core::replica::refusals::leaving;

pub mod answer;
mod answer_room;
pub mod auth;
mod backups;
mod calls;
mod client;
pub(crate) mod dispatch;
pub(crate) mod forward;
mod metering;
mod node_facts;
mod pace;
mod permits;
mod ranges;
mod refused_retries;
mod renewals;
mod route_batch;
mod stream_memory;
mod token_limits;
pub(crate) mod tunnel;
mod usage_queries;
mod waits;
mod watches;
mod without_store;

pub(crate) use answer_room::{UNKNOWN_BYTES, bytes_in_files, expected_of_page};
pub use backups::Download;
pub(crate) use client::Bound;
pub use client::{Client, WriteId};
pub(crate) use route_batch::Batch;
pub use stream_memory::StreamMemory;
pub use usage_queries::Asker;
pub use watches::Watches;

/// The most backups that are downloaded at a time. Each keeps a thread busy with encoding and
/// verifying the whole state, and reads the history's files.
const BACKUPS: usize = 2;

/// What the clients of one thread share. Its own methods check no rights.
#[derive(Clone)]
pub struct Gateway {
    node_status: Arc<NodeStatus>,
    /// The keys and tokens, as applied here.
    pub state: Arc<SharedState>,
    /// What tokens are checked against.
    pub authenticator: Arc<Authenticator>,
    /// The counters.
    pub metrics: Metrics,
    /// The node's settings.
    pub settings: Arc<Settings>,
    /// The clients' limits.
    pub limits: Limits,
    /// The addresses that recently sent wrong tokens.
    pub failed_logins: FailedLogins,
    /// What all clients of the node share.
    pub budgets: Arc<Budgets>,
    /// What they keep open.
    pub slots: Arc<ConnectionSlots>,
    /// The connections of clients.
    pub client_stats: ClientStats,
    /// Whether an operator has raised etcd's NOSPACE alarm on this node.
    has_space_alarm: Arc<AtomicBool>,
    pub(crate) local: Local,
    pub(crate) tunnel: Addr<TunnelActor>,
    /// The size of the commands that wait in the tunnel.
    pub(crate) tunnel_load: Load,
    backups: Arc<Semaphore>,
    /// The pace of all renewals at this node.
    renewals: Arc<Mutex<Pace>>,
    /// The callers that the audit log has lately named as readers of the log.
    log_readers: Arc<Repeated>,
    last_number: Arc<AtomicU64>,
    own: ThreadActors,
    last_thread: Arc<AtomicUsize>,
    all: Arc<Published<Vec<ThreadActors>>>,
}

/// The actors that each thread with a gateway has.
#[derive(Clone)]
pub(crate) struct ThreadActors {
    pub(crate) forward: Addr<ForwardActor>,
    pub(crate) dispatch: Addr<DispatchActor>,
    thread: Arc<ClientThread>,
}

impl ThreadActors {
    fn start(number: usize, local: &Local, dialler: &Dialler) -> Self {
        let context = Context::<ForwardActor>::new();
        let forward = context.address();
        tasks::run(context, ForwardActor::new(forward.clone(), local.clone(), dialler.clone()));
        let (dispatch, thread) = DispatchActor::start(number, local.clone(), forward.clone());
        Self { forward, dispatch, thread }
    }
}

impl Gateway {
    /// Creates a node's first gateway, for the calling thread.
    pub(crate) fn new(
        local: Local,
        tunnel: Addr<TunnelActor>,
        dialler: &Dialler,
        metrics: Metrics,
    ) -> Self {
        let own = ThreadActors::start(0, &local, dialler);
        let settings = Arc::clone(&dialler.settings);
        let slots = ConnectionSlots::new(&settings.queues, local.node_status.pool());
        Self {
            node_status: Arc::clone(&local.node_status),
            state: Arc::clone(&local.state),
            authenticator: Arc::new(Authenticator::new(&local, &settings)),
            limits: settings.limits,
            failed_logins: FailedLogins::default(),
            budgets: Arc::new(Budgets::of(&settings.queues)),
            client_stats: ClientStats::new(
                &local.node_status,
                &local.state,
                &metrics.connections,
                &slots,
            ),
            slots,
            has_space_alarm: Arc::default(),
            tunnel_load: Load::default(),
            backups: Arc::new(Semaphore::new(BACKUPS)),
            renewals: Arc::new(Mutex::new(Pace::of_all(renewals::LONGEST_HOLD))),
            log_readers: Arc::default(),
            last_number: Arc::default(),
            last_thread: Arc::default(),
            all: Arc::new(Published::new(vec![own.clone()])),
            own,
            metrics,
            settings,
            local,
            tunnel,
        }
    }

    /// Creates another gateway of this node, for the calling thread.
    pub(crate) fn for_this_thread(&self, dialler: &Dialler) -> Self {
        let number = self.last_thread.fetch_add(1, Ordering::Relaxed) + 1;
        let own = ThreadActors::start(number, &self.local, dialler);
        self.all.update(|all| all.push(own.clone()));
        Self { own, client_stats: self.client_stats.for_this_thread(), ..self.clone() }
    }

    /// The actors of all the node's gateways.
    pub(crate) fn threads(&self) -> Vec<ThreadActors> {
        self.all.copy()
    }

    /// A new number for a socket or a stream, unique on this node.
    pub fn new_number(&self) -> u64 {
        self.last_number.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// The `Way` (protocol and route) of an HTTP request that arrives now.
    pub fn http_way(&self) -> Way {
        if self.node_status.leads() { Way::Http } else { Way::RelayedHttp }
    }

    /// Waits until this node has applied all that the cluster has committed. Returns the revision.
    pub async fn catch_up(&self) -> Result<u64, Failure> {
        self.revision_by(ReadRoute::Retried).await
    }

    /// This node's revision. Waits until the state has reached its applied watermark, but needs no
    /// leader.
    pub async fn revision(&self) -> Result<u64, Failure> {
        let applied = self.node_status.shared.applied_summary();
        if applied.is_above_watermark {
            return Ok(applied.summary.revision);
        }
        self.node_status.shared.require_trust()?;
        self.node_status.shared.require_store()?;
        self.revision_by(ReadRoute::Here).await
    }

    /// Waits until the node's [figures](Self::figures) are as new as any that it has served. A node
    /// without a store has served none.
    pub async fn await_own_figures(&self) -> Result<(), Failure> {
        if self.node_status.shared.has_store() { self.revision().await.map(drop) } else { Ok(()) }
    }

    /// The revision on this node, for a client that has just had an answer from its state.
    pub fn applied_revision(&self) -> u64 {
        self.node_status.shared.applied_summary().summary.revision
    }

    /// How far back the history reaches, and its limits.
    pub fn history(&self) -> quorate_state::kv::Reach {
        self.node_status.shared.applied_summary().history
    }

    /// This node's settings for the history.
    pub fn history_policy(&self) -> quorate_core::capacity::Policy {
        self.node_status.shared.capacities().policy()
    }

    /// This node's status for metrics, health checks and pages. It waits for nothing.
    pub fn figures(&self) -> Status {
        self.node_status.status()
    }

    /// The leader's status.
    pub async fn leader_status(&self) -> Result<Status, Failure> {
        status_of(self.forward(Call::Status).await)
    }

    /// A copy of the whole state as it is on this node. Taking it is cheap.
    pub async fn state(&self) -> Result<StateMachine, Failure> {
        self.node_status.shared.require_state()?;
        self.current_state().await
    }

    /// Like [`Self::state`], for a caller that reads no history.
    async fn current_state(&self) -> Result<StateMachine, Failure> {
        self.revision().await?;
        Ok(self.state.read().point_in_time())
    }

    /// One page of this node's watches. The caller has checked the rights.
    pub async fn list_watches(&self, asked: ListWatches) -> Result<ListedWatches, Failure> {
        self.revision().await?;
        let mut listed = self.local.state_machine.send(asked).await.map_err(|_| leaving())?;
        for (connection, meter) in &listed.meters {
            listed.owners.extend(meter.upgrade().map(|meter| (*connection, meter.describe())));
        }
        Ok(listed)
    }

    /// Executes the requests that another member forwards. Returns why its connection ended.
    pub async fn serve_peer(
        &self,
        peer: NodeId,
        socket: &mut WebSocket,
        is_member: impl AsyncFn() -> bool,
    ) -> String {
        incoming::serve(&self.local, self.limits.window, peer, socket, is_member).await
    }

    /// Executes a call of the node itself. The answer comes no later than the call's deadline.
    pub(crate) async fn forward(&self, call: Call) -> Outcome {
        let (reply, outcome) = Reply::once();
        self.own.forward.do_send(Submit(vec![(call, reply)]));
        outcome.await
    }

    async fn revision_by(&self, route: ReadRoute) -> Result<u64, Failure> {
        let (reply, outcome) = Reply::once();
        let questions = vec![(route, Question::Applied { asked: None, reply })];
        self.own.dispatch.do_send(Dispatch(Submission { questions, ..Submission::default() }));
        outcome.await.result?;
        Ok(self.applied_revision())
    }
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
    Failure::new(ErrorCode::Internal, "the store returned an unexpected kind of result")
}
