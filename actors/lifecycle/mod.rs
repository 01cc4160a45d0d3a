//! Starts a node's actors, and stops them in order.
//! `actors/README.md` lists the threads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::{Addr, Recipient};
use futures_util::future::join_all;
use quorate_core::applied_watermark::WatermarkStore;
use quorate_core::forward;
use quorate_protocol::store::{FreeSpace, Incarnations};
use quorate_protocol::wire::client::{Admin, Failure, MemberInfo};
use quorate_raft as raft;
use quorate_raft::LogStore;
use quorate_state::kv::{CheckpointStore, StateMachine, ValueStore};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::background::housekeeping::{Finish, NodeFiles};
use crate::background::scrub::StateFiles;
use crate::background::snapshot::SnapshotActor;
use crate::events::event_log;
use crate::gateway::Gateway;
use crate::gateway::forward::Call;
use crate::log_store_actor::LogStoreActor;
use crate::messages::{CountWaiting, Flush, HandOver, SendProgress, Stop};
use crate::node_status::NodeStatus;
use crate::peer_actor::dial_address::Dialler;
use crate::raft_actor::RaftActor;
use crate::runtime::tasks::OwnThread;
use crate::settings::Settings;

mod announce;
pub(crate) mod node_parts;
mod start;

pub use start::{start, state_thread};

/// How often a stopping node checks whether it can proceed.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a stopping node waits for requests in flight.
const STOP_TIME: Duration = Duration::from_millis(1_500);
/// How long it waits for a new checkpoint in place of a damaged one.
const CHECKPOINT_TIME: Duration = Duration::from_secs(15);
/// How long it waits for its event log to be saved.
const SAVE_TIME: Duration = Duration::from_secs(3);

/// Everything that is recovered before any actor starts.
pub struct Start {
    /// The node's settings.
    pub settings: Settings,
    /// The node's hard state and log entries.
    pub boot: raft::Boot,
    /// The store for the hard state and the log.
    pub log_store: Box<dyn LogStore>,
    /// The state loaded from the checkpoint.
    pub state: StateMachine,
    /// The store for checkpoints.
    pub checkpoints: Box<dyn CheckpointStore>,
    /// The files of the state's large values.
    pub values: Arc<dyn ValueStore>,
    /// The store for the last applied entry.
    pub watermark: Arc<dyn WatermarkStore>,
    /// The recorded identities of the other members' disks.
    pub incarnations: Box<dyn Incarnations>,
    /// Measures the free disk space.
    pub disk: Box<dyn FreeSpace>,
    /// Examines the node's files, if it has any.
    pub node_files: Option<Box<dyn NodeFiles>>,
    /// The files for the scrub and for a quarantine.
    pub state_files: Box<dyn StateFiles>,
}

/// The actors of a running node.
#[derive(Clone)]
pub struct Actors {
    /// The gateway to the actors, for the clients of one thread.
    pub gateway: Arc<Gateway>,
    /// What the parts of the node publish.
    pub node_status: Arc<NodeStatus>,
    /// Prepares connections to the peers.
    pub dialler: Dialler,
    /// Receives the peers' messages.
    pub raft: Addr<RaftActor>,
    /// Receives the peers' snapshots.
    pub snapshots: Addr<SnapshotActor>,
    /// Runs the node's own calls and its reports to peers, which may wait for a lock.
    pub background: OwnThread,
    housekeeping: Option<Finish>,
    log_store: Addr<LogStoreActor>,
}

impl Actors {
    /// The same actors, with a gateway for the clients of the calling thread.
    #[must_use]
    pub fn for_this_thread(&self) -> Self {
        Self { gateway: Arc::new(self.gateway.for_this_thread(&self.dialler)), ..self.clone() }
    }

    /// Begins a planned stop: the probes fail, and the event log records it.
    pub fn announce_stop(&self) {
        let node_status = &self.node_status;
        node_status.shutdown_stage.announce();
        node_status.event_store.record(event_log::NODE, event_log::stopping(node_status.node()));
    }

    /// Saves the event log and the notes for the last time, unless the disk hangs.
    pub async fn save_event_log(&self) {
        let (done, saved) = oneshot::channel();
        if self.housekeeping.as_ref().is_some_and(|finish| finish.send(done).is_ok()) {
            drop(timeout(SAVE_TIME, saved).await);
        }
    }

    /// Hands leadership over, answers or fails the requests in flight, and syncs the log.
    pub async fn stop(&self) {
        self.node_status.shutdown_stage.leave();
        self.hand_over().await;
        self.await_intact_checkpoint().await;
        self.node_status.shutdown_stage.stop();
        // Raft must still run: these calls need to find the leader, and to see their writes applied.
        let Gateway { tunnel, local, .. } = &*self.gateway;
        let threads = self.gateway.threads();
        let forwarders = threads.iter().map(|thread| thread.forward.clone().recipient());
        let waiting: Vec<_> = forwarders.chain([tunnel.clone().recipient()]).collect();
        // They may have to wait for an election.
        let time =
            (self.dialler.settings.raft.election_timeout * 3).clamp(STOP_TIME, forward::TIMEOUT);
        await_answers("requests to the leader", time, &waiting).await;
        self.raft.do_send(Stop { now: false });
        await_answers("requests", STOP_TIME, &[self.raft.clone().recipient()]).await;
        let _ = self.raft.send(Stop { now: true }).await;
        let _ = self.log_store.send(Flush).await;
        // Awaited, so that the progress reaches the connections before they close.
        let _ = local.state_machine.send(SendProgress).await;
        for thread in threads {
            let _ = thread.dispatch.send(Flush).await;
        }
    }

    /// While the checkpoint is damaged, memory may have the only intact copy of the state.
    async fn await_intact_checkpoint(&self) {
        let node_status = &self.node_status;
        let is_damaged = || node_status.space.is_checkpoint_damaged.load(Ordering::Relaxed);
        let replaced = async {
            while is_damaged() && node_status.shared.require_state().is_ok() {
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(CHECKPOINT_TIME, replaced).await.is_err() {
            log::warn!("node: the damaged checkpoint was not replaced in time");
        }
    }

    /// Transfers leadership, so that clients do not wait for an election.
    async fn hand_over(&self) {
        let node_status = &self.node_status;
        let time = self.dialler.settings.transfer_on_stop;
        let alone = node_status.membership().1.voters().count() < 2;
        if !node_status.leads() || time.is_zero() || alone {
            return;
        }
        let handing = async {
            // The node still needs the next leader, to close its sessions.
            while node_status.leader().is_none_or(|leader| leader.id == node_status.node()) {
                if node_status.leads() {
                    self.raft.do_send(HandOver);
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        if timeout(time, handing).await.is_err() {
            log::warn!(
                "node: no other node took over leadership in time; the others will elect a leader"
            );
        }
    }

    /// Gives the cluster this node's addresses, if the cluster has different ones on record.
    ///
    /// # Errors
    /// If the cluster refuses the change, or cannot commit it.
    pub async fn record_addresses(&self) -> Result<(), Failure> {
        let settings = &self.dialler.settings;
        let id = settings.id;
        let peer = settings.peer_advertise.clone();
        let client = settings.client_advertise.clone();
        let members = self.node_status.members();
        if members.iter().any(|it| it.id == id && it.peer == peer && it.client == client) {
            return Ok(());
        }
        let admin = Admin::MoveMember { id, peer: Some(peer), client: Some(client) };
        self.gateway.forward(Call::Admin(admin)).await.result.map(drop)
    }
}

async fn await_answers(what: &str, time: Duration, actors: &[Recipient<CountWaiting>]) {
    // An actor winds down when it is first asked, so a slow one must not use up the others' time.
    let answered = join_all(actors.iter().map(|actor| async move {
        while actor.send(CountWaiting).await.is_ok_and(|waiting| waiting > 0) {
            sleep(POLL_INTERVAL).await;
        }
    }));
    if timeout(time, answered).await.is_err() {
        log::warn!("node: some {what} were not answered in time; their outcome is unknown");
    }
}

/// Whether the member's client address is known. etcd's `member add` names only a peer address.
/// Until the node has joined, that is also recorded as its client address, because programs
/// expect a valid address there.
#[must_use]
pub fn is_announced(member: &MemberInfo) -> bool {
    member.client != member.peer
}
