//! Who is dialled, where, and as what.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::founding::{Answer, FIRST_TERM};
use quorate_core::types::NodeId;
use quorate_core::wire::peer::{PICTURE_PATH, RAFT_PATH, SNAPSHOT_PATH};

use crate::peer::handshake::{Disk, Incarnations, judge_member};
use crate::shared::settings::Settings;
use crate::shared::view::View;

/// Makes ways to other members.
#[derive(Clone)]
pub struct Dialler {
    /// This node's settings.
    pub settings: Arc<Settings>,
    /// Which disks the others had when they were first met.
    pub incarnations: Arc<Mutex<dyn Incarnations>>,
    /// Who the members are.
    pub view: Arc<View>,
}

impl Dialler {
    /// A way for messages of Raft to a member, which is reached at that address unless the
    /// configuration says otherwise.
    #[must_use]
    pub fn raft(&self, peer: NodeId, address: String) -> Dial {
        self.dial(peer, address, RAFT_PATH)
    }

    /// A way for a snapshot.
    #[must_use]
    pub fn snapshot(&self, peer: NodeId, address: String) -> Dial {
        self.dial(peer, address, SNAPSHOT_PATH)
    }

    /// A way for what a picture needs.
    #[must_use]
    pub fn picture(&self, peer: NodeId, address: String) -> Dial {
        self.dial(peer, address, PICTURE_PATH)
    }

    fn dial(&self, peer: NodeId, address: String, path: &'static str) -> Dial {
        let Self { settings, incarnations, view } = self.clone();
        let seed = settings.raft.seed ^ peer.0;
        let address = settings.dial.get(&peer).cloned().unwrap_or(address);
        let listed = address.clone();
        let own = Arc::clone(&view);
        let judge = move |disk| {
            let (standing, membership) = view.membership();
            let mut known = incarnations.lock().unwrap_or_else(PoisonError::into_inner);
            let judged = judge_member(&mut *known, standing, &membership, disk);
            let judged = judged.inspect_err(|refused| view.conflicts.refused(peer, refused.why));
            judged.map_err(|refused| refused.reason)
        };
        let since = Instant::now();
        let queued = Arc::default();
        let disk_known = Box::new(judge);
        let way = Way { address, listed, turn: 0, missed: false };
        Dial { settings, view: own, peer, way, path, queued, disk_known, seed, since }
    }
}

/// Where a peer is dialled.
pub struct Way {
    /// Now.
    pub address: String,
    /// As the members' list has it, or `dial` of the configuration.
    listed: String,
    /// Counts the attempts, so that each begins with another address of the name.
    pub turn: usize,
    /// Whether the last one was in vain.
    missed: bool,
}

/// A leader that was heard within this time is one.
const HEARD: Duration = Duration::from_secs(2);
/// A node that joins is called on within this time, by a leader that knows it.
const WELCOME: Duration = Duration::from_secs(10);

impl Dial {
    /// Whether this node started from its list, and has neither voted nor heard a leader since.
    pub(super) fn is_empty(&self) -> bool {
        self.view.first_start.was_closed() && self.view.lock().term == FIRST_TERM
    }

    /// Reports how an attempt has ended, which matters only while this node has no data.
    pub(super) fn report(&self, answer: Answer, why: &str) {
        if self.is_empty() {
            self.view.first_start.answered(self.view.clock.now(), self.peer, answer, why);
        }
    }

    /// Whether no leader takes this node for a member.
    pub(crate) fn stands_alone(&self) -> bool {
        let hears = self.view.contact_age().is_some_and(|age| age < HEARD);
        let waits = self.settings.joined && self.since.elapsed() < WELCOME;
        !hears && !waits
    }

    /// Goes by the address that the members' list has now.
    pub(crate) fn follow_address(&mut self) {
        let (_, membership) = self.view.membership();
        if let Some(member) = membership.member(self.peer)
            && !self.settings.dial.contains_key(&self.peer)
            && self.way.listed != member.peer
        {
            self.way.listed.clone_from(&member.peer);
            self.way.address.clone_from(&member.peer);
        }
    }

    /// Another attempt begins. Who was not there may have moved.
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

    /// The peer was reached where it was dialled.
    pub(crate) fn reached(&mut self) {
        self.way.missed = false;
        self.view.conflicts.clear(self.peer);
    }

    /// Where the peer may be after a move of the whole cluster. The members' list changes through the
    /// log, which takes a quorum that finds each other: when all have got new addresses, only the
    /// configuration knows them. It is believed by a node that hears no leader, and only where a majority
    /// of the members has moved by it: a file that was not kept up has old addresses of a few, where a
    /// copy of a node's old disk might still answer. Who answers has to be that node with its own disk
    /// anyway, as the handshake finds.
    fn moved_to(&self) -> Option<String> {
        let configured = self.settings.configured.get(&self.peer)?;
        let hears = self.view.contact_age().is_some_and(|age| age < HEARD);
        if hears || self.settings.dial.contains_key(&self.peer) {
            return None;
        }
        let (_, membership) = self.view.membership();
        let stays = |id: &NodeId| {
            let listed = membership.member(*id);
            let configured = self.settings.configured.get(id);
            configured.is_none() || configured == listed.map(|member| &member.peer)
        };
        let stay = membership.voters().filter(stays).count();
        (stay <= membership.voters().count() / 2).then(|| configured.clone())
    }
}

/// What a dialling task needs.
pub struct Dial {
    /// This node's settings.
    pub settings: Arc<Settings>,
    /// Who the members are, as this node knows.
    pub view: Arc<View>,
    /// The peer.
    pub peer: NodeId,
    /// The path that is asked for: what goes over the connection.
    pub path: &'static str,
    /// Where it is dialled.
    pub way: Way,
    /// Bytes handed to the connection and not yet written.
    pub queued: Arc<AtomicUsize>,
    /// Says whether a peer's disk is the one known; see `judge_member`.
    pub disk_known: Box<dyn FnMut(Disk) -> Result<(), String> + Send>,
    /// The seed of the pauses.
    pub seed: u64,
    /// When dialling began.
    pub since: Instant,
}
