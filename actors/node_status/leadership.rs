//! Tracks changes of the leader and the members, for the tasks that wait for such a change.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_protocol::types::{Moment, NodeId, Term};
use quorate_raft::{RoleKind, Status};
use quorate_sync::Published;
use tokio::sync::watch;

use super::former_addresses::FormerAddresses;

/// The leader that a node knows, and its term.
pub type KnownLeader = Option<(NodeId, Term)>;

/// What has changed in Raft's status.
#[derive(Debug, Default)]
pub struct Leadership {
    /// Keeps only the latest value, so that a slow reader never holds up Raft.
    known: watch::Sender<KnownLeader>,
    /// When the node last ceased to know a leader.
    lost: Published<Option<Moment>>,
    /// When `known` last changed.
    changed: AtomicU64,
    members_changed: AtomicU64,
    /// Wakes the tasks that wait for [`Self::members_changed`] to increase.
    pub members: watch::Sender<()>,
    /// The client addresses of recently removed members.
    pub former: FormerAddresses,
}

impl Leadership {
    /// Records what a reader of the new status relies on, before that status is published.
    pub(crate) fn prepare(&self, old: &Status, new: &Status, now: Moment) {
        if *self.known.borrow() != leader_of(new) {
            self.changed.store(now.0, Ordering::Relaxed);
        }
        if old.leader.is_some() && new.leader.is_none() {
            self.lost.set(Some(now));
        }
        if old.membership != new.membership {
            self.former.remember(&old.membership, now);
        }
    }

    /// Announces the changes, after the new status is published.
    pub(crate) fn announce(&self, old: &Status, new: &Status) {
        if *self.known.borrow() != leader_of(new) {
            self.known.send_replace(leader_of(new));
        }
        let status = |it: &Status| (it.membership_committed, it.role == RoleKind::Leader);
        if status(old) != status(new) || old.membership != new.membership {
            self.members_changed.fetch_add(1, Ordering::SeqCst);
            self.members.send_replace(());
        }
    }

    /// Returns a receiver of the changes of leader.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<KnownLeader> {
        self.known.subscribe()
    }

    /// The time since the node last lost a leader; `None` if it has lost none since its start.
    pub fn since_lost(&self, now: Moment) -> Option<Duration> {
        self.lost.copy().map(|lost| now.since(lost))
    }

    /// The time since the known leader or its term last changed.
    pub fn since_change(&self, now: Moment) -> Duration {
        now.since(Moment(self.changed.load(Ordering::Relaxed)))
    }

    /// Increases when the membership changes or is committed, and when this node begins or ceases to lead.
    pub fn members_changed(&self) -> u64 {
        self.members_changed.load(Ordering::SeqCst)
    }
}

fn leader_of(status: &Status) -> KnownLeader {
    status.leader.map(|leader| (leader, status.term))
}
