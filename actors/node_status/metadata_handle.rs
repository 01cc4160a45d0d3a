//! How other threads use MetadataActor: the store and disks that it has recorded, and its mailbox.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_protocol::store::KnownDisks;
use quorate_protocol::types::{Index, Member, NodeId, StoreId};
use quorate_raft::Status;
use quorate_sync::Published;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// The most disks that wait to be recorded. A node makes only a few of the other writes.
const WAITING_DISKS: usize = 16;

/// A write to the data directory. They are made in order.
#[derive(Debug)]
pub(crate) enum Write {
    /// Records a member's disk, unless the member has one on record.
    Disk {
        member: (NodeId, Index),
        incarnation: u64,
        done: oneshot::Sender<()>,
        _turn: OwnedSemaphorePermit,
    },
    /// Records the store id. `done` waits for an id that the log lacks.
    Store { number: StoreId, done: Option<(oneshot::Sender<()>, OwnedSemaphorePermit)> },
    /// The level that the data needs.
    RequiredLevel(u64),
    /// The level that all members have.
    CommonLevel(u64),
    /// The nodes that have refused this one at its first start.
    RefusedBy(BTreeSet<NodeId>),
    /// The first start is over.
    Begun,
    /// Halts the node, because this directory must not take part.
    Halt(String),
    /// Halts the node, and keeps it from starting again.
    Fenced(String),
    /// Keeps this node from starting again. It goes on running, so that `doctor` can ask it.
    WentBack(NodeId),
}

/// A handle to MetadataActor.
#[derive(Clone, Debug)]
pub(crate) struct Metadata {
    /// A disk appears here only once its record is durable.
    pub(crate) disks: Arc<Published<KnownDisks>>,
    /// The recorded store id.
    pub(crate) store: Arc<Published<StoreId>>,
    writes: mpsc::UnboundedSender<Write>,
    turns: Arc<Semaphore>,
}

impl Metadata {
    /// Returns the handle and the actor's mailbox.
    pub(crate) fn new(disks: KnownDisks, store: StoreId) -> (Self, mpsc::UnboundedReceiver<Write>) {
        let (writes, mailbox) = mpsc::unbounded_channel();
        let turns = Arc::new(Semaphore::new(WAITING_DISKS));
        let disks = Arc::new(Published::new(disks));
        (Self { disks, store: Arc::new(Published::new(store)), writes, turns }, mailbox)
    }

    pub(crate) fn write(&self, write: Write) {
        drop(self.writes.send(write));
    }

    /// Waits for a [`Write::Disk`]. Returns `None` if the node ends first.
    pub(crate) async fn remember(&self, member: (NodeId, Index), incarnation: u64) -> Option<()> {
        let turn = Arc::clone(&self.turns).acquire_owned().await.ok()?;
        let (done, written) = oneshot::channel();
        self.write(Write::Disk { member, incarnation, done, _turn: turn });
        written.await.ok()
    }

    /// Waits for a [`Write::Store`]. Returns `None` if the node ends first.
    pub(crate) async fn adopt(&self, number: StoreId) -> Option<()> {
        let turn = Arc::clone(&self.turns).acquire_owned().await.ok()?;
        let (done, written) = oneshot::channel();
        self.write(Write::Store { number, done: Some((done, turn)) });
        written.await.ok()
    }

    /// The other voters whose disks are not on record.
    pub(crate) fn never_met(&self, Status { id, membership, .. }: &Status) -> Vec<NodeId> {
        let disks = self.disks.get();
        let is_new = |it: &&Member| {
            it.id != *id && membership.votes(it.id) && !disks.contains_key(&(it.id, it.added))
        };
        membership.members.iter().filter(is_new).map(|it| it.id).collect()
    }
}
