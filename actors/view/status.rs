//! Builds the status that clients see.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::health::report;
use quorate_core::kv::copy::{CopyState, Stage};
use quorate_core::raft::Status;
use quorate_core::types::NodeId;
use quorate_core::wire::client::{self, CopyStatus, Leader, PeerStatus, StateHash};

use super::View;
use super::space::LOW_SPACE;
use super::state::Mark;
use crate::runtime::clock::millis;
use crate::sockets::tls::ends_soon;

impl View {
    /// Adds the progress of each follower's snapshot.
    fn show_snapshots(&self, peers: &mut [PeerStatus]) {
        let sending = self.sending.lock().unwrap_or_else(PoisonError::into_inner);
        for peer in peers {
            if let Some(percent) = sending.get(&NodeId(peer.id)) {
                peer.state = format!("snapshot {percent}%");
            }
        }
    }

    /// The complete answer to `status`.
    pub fn status(&self) -> client::Status {
        let Mark { summary, history, copy, .. } = self.state.mark();
        let mut raft = report(&self.raft(), self.clock.now());
        self.show_snapshots(&mut raft.peers);
        raft.disconnected.extend(self.round_trips.silent());
        raft.disconnected.sort_unstable();
        raft.disconnected.dedup();
        let log_bytes = self.log_bytes.load(Ordering::Relaxed);
        let causes = self.causes();
        let is_low = self.space.lacks_bytes(log_bytes) && !causes.contains_key(LOW_SPACE);
        let low = is_low.then(|| LOW_SPACE.to_owned());
        let quota_bytes = self.quota.bytes();
        let full = (summary.size_bytes >= quota_bytes).then(|| client::QUOTA_REACHED.to_owned());
        let ends = ends_soon(&self.tls).then(|| client::CERTIFICATE_ENDS.to_owned());
        // Such a node holds its writes back, which does not mean that its disk hangs.
        raft.alarms.retain(|_| !self.findings.is_directory_lost());
        let known = low.into_iter().chain(full).chain(raft.alarms).chain(ends);
        let never_met = self.findings.lock().never_met.clone();
        client::Status {
            cluster: self.cluster.clone(),
            cluster_id: self.cluster_id.0,
            store: self.store().0,
            version: self.version.clone(),
            commit_index: raft.commit_index.max(summary.applied.0),
            applied_index: summary.applied.0,
            last_index: raft.last_index.max(summary.applied.0),
            log_bytes,
            free_bytes: self.space.free_bytes(log_bytes),
            alarms: known.chain(causes.keys().cloned()).collect(),
            causes,
            never_met,
            snapshot_bytes: self.checkpoint_bytes.load(Ordering::Relaxed),
            state_bytes: summary.state_bytes,
            size_bytes: summary.size_bytes,
            quota_bytes,
            oldest_revision: history.oldest.min(summary.revision),
            history_ms: history.seconds * 1_000,
            history_bytes: history.bytes,
            copy: copy.and_then(|copy| copy_status(copy, summary.revision)),
            revision: summary.revision,
            keys: summary.keys,
            sessions: summary.sessions,
            uptime_ms: millis(self.clock.elapsed()),
            state_hash: StateHash {
                index: summary.applied.0,
                hash: format!("{:016x}", summary.hash),
            },
            conflicts: self.conflicts.rows(),
            not_ready: self.not_ready(),
            levels: self.levels.rows(&self.membership().1),
            round_trips: self.round_trips.rows(),
            ..raft
        }
    }
}

fn copy_status(copy: CopyState, revision: u64) -> Option<CopyStatus> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    (copy.stage != Stage::Done).then(|| CopyStatus {
        has_keys: copy.stage == Stage::Changes,
        source_revision: copy.source_revision.max(revision),
        lag: copy.source_revision.saturating_sub(revision),
        silent_seconds: (copy.seen_at > 0).then(|| now.saturating_sub(copy.seen_at)),
    })
}

pub(super) fn leader_of(raft: &Status, id: NodeId) -> Option<Leader> {
    raft.membership.member(id).map(|member| Leader { id, address: member.client.clone() })
}
