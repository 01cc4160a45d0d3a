//! Chooses the address and path at which a peer is dialled.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use quorate_core::bootstrap::{Answer, FIRST_TERM};
use quorate_core::wire::forward::FORWARD_PATH;
use quorate_core::wire::peer::{PICTURE_PATH, RAFT_PATH, SNAPSHOT_PATH};
use quorate_net::Stream;
use quorate_protocol::types::{NodeId, StoreId};
use tokio::io::BufWriter;
use tokio_tungstenite::WebSocketStream;

use crate::node_status::NodeStatus;
use crate::settings::Settings;

/// Prepares connections to other members.
#[derive(Clone)]
pub struct Dialler {
    /// This node's settings.
    pub settings: Arc<Settings>,
    /// Provides the current membership.
    pub node_status: Arc<NodeStatus>,
}

impl Dialler {
    /// Prepares a connection for Raft messages. The `dial` setting overrides `address`.
    #[must_use]
    pub fn raft(&self, peer: NodeId, address: String) -> Dial {
        self.dial(peer, address, RAFT_PATH)
    }

    /// Prepares a connection for a snapshot.
    #[must_use]
    pub fn snapshot(&self, peer: NodeId, address: String) -> Dial {
        self.dial(peer, address, SNAPSHOT_PATH)
    }

    /// Prepares a connection for the web UI's reports.
    #[must_use]
    pub fn report(&self, peer: NodeId, address: String) -> Dial {
        self.dial(peer, address, PICTURE_PATH)
    }

    /// Prepares a connection for requests that are forwarded to the leader.
    #[must_use]
    pub fn forward(&self, peer: NodeId, address: String) -> Dial {
        self.dial(peer, address, FORWARD_PATH)
    }

    fn dial(&self, peer: NodeId, address: String, path: &'static str) -> Dial {
        let Self { settings, node_status } = self.clone();
        let seed = settings.raft.seed ^ peer.0;
        let address = settings.dial.get(&peer).cloned().unwrap_or(address);
        let listed = address.clone();
        let since = Instant::now();
        let queued = Arc::default();
        let way = Way { address, listed, turn: 0, missed: false };
        Dial { settings, node_status, peer, way, path, queued, seed, since, announced_store: None }
    }
}

/// Where a peer is dialled.
pub struct Way {
    /// The address of the current attempt.
    pub address: String,
    /// The address from the membership, or from the `dial` setting.
    listed: String,
    /// Counts the attempts, so that each starts with a different IP address of the host name.
    pub turn: usize,
    /// Whether the last attempt failed.
    missed: bool,
}

/// A leader counts as alive if it was heard within this time.
const HEARD: Duration = Duration::from_secs(2);
/// How long a joining node waits for the leader to contact it.
const WELCOME: Duration = Duration::from_secs(10);

impl Dial {
    /// Whether this node started without data, from its configured member list, and has neither
    /// voted nor heard a leader since.
    pub(super) fn is_empty(&self) -> bool {
        self.node_status.first_start.was_closed() && self.node_status.raft().term == FIRST_TERM
    }

    /// Reports how an attempt has ended, which matters only while this node has no data.
    pub(super) fn report(&self, answer: Answer, why: &str) {
        if self.is_empty() {
            self.node_status.first_start.answered(
                self.node_status.clock.now(),
                self.peer,
                answer,
                why,
            );
        }
    }

    /// Whether no leader seems to treat this node as a member.
    pub(crate) fn stands_alone(&self) -> bool {
        let waits = self.settings.joined && self.since.elapsed() < WELCOME;
        !self.hears_leader() && !waits
    }

    pub(super) fn hears_leader(&self) -> bool {
        self.node_status.contact_age().is_some_and(|age| age < HEARD)
    }

    /// Switches to the peer's address in the current membership.
    pub fn follow_address(&mut self) {
        let (_, membership) = self.node_status.membership();
        if let Some(member) = membership.member(self.peer)
            && !self.settings.dial.contains_key(&self.peer)
            && self.way.listed != member.peer
        {
            self.way.listed.clone_from(&member.peer);
            self.way.address.clone_from(&member.peer);
        }
    }

    /// Starts another attempt. After a failure it tries another address, as the peer may have
    /// moved.
    pub(crate) fn begin(&mut self) {
        if !std::mem::replace(&mut self.way.missed, true) {
            return;
        }
        if let Some(elsewhere) = self.moved_to()
            && self.way.address == self.way.listed
        {
            self.way.address = elsewhere;
            return;
        }
        self.way.address.clone_from(&self.way.listed);
        self.way.turn += 1;
    }

    /// Records that the attempt succeeded.
    pub(crate) fn reached(&mut self) {
        self.way.missed = false;
        self.node_status.peers.conflicts.clear(self.peer);
    }

    /// The peer's configured address, if the whole cluster seems to have moved.
    ///
    /// Addresses normally change through the log, which needs a quorum. If all nodes have moved,
    /// only the configuration has the new addresses. The configuration is trusted only if this node
    /// hears no leader, and no majority of the voters kept their addresses. An outdated file may
    /// list a few old addresses, at which a copy of an old disk could still answer. The handshake
    /// verifies the peer's id and disk in any case.
    fn moved_to(&self) -> Option<String> {
        let configured = self.settings.configured.get(&self.peer)?;
        if self.hears_leader() || self.settings.dial.contains_key(&self.peer) {
            return None;
        }
        let (_, membership) = self.node_status.membership();
        let stays = |id: &NodeId| {
            let listed = membership.member(*id);
            let configured = self.settings.configured.get(id);
            configured.is_none() || configured == listed.map(|member| &member.peer)
        };
        let stay = membership.voters().filter(stays).count();
        (stay <= membership.voters().count() / 2).then(|| configured.clone())
    }
}

/// The state of a dialling task.
pub struct Dial {
    /// This node's settings.
    pub settings: Arc<Settings>,
    /// Provides the current membership.
    pub node_status: Arc<NodeStatus>,
    /// The peer.
    pub peer: NodeId,
    /// The URL path, which selects what the connection carries.
    pub path: &'static str,
    /// The peer's address.
    pub way: Way,
    /// Bytes handed to the connection and not yet written.
    pub queued: Arc<AtomicUsize>,
    /// The seed for the random pauses between attempts.
    pub seed: u64,
    /// When dialling began.
    pub since: Instant,
    /// The store id that was last sent to the peer; `None` if its version compares none.
    pub(super) announced_store: Option<StoreId>,
}

/// A connection that this node has dialled.
pub type Socket = WebSocketStream<BufWriter<Stream>>;
