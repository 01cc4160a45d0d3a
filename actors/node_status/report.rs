//! Builds the status that clients see.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::health::{report, short_history, widest_difference};
use quorate_core::replica::AppliedSummary;
use quorate_protocol::types::{NodeId, StoreId};
use quorate_protocol::wire::client::{self, CopyStatus, PeerStatus, StateHash};
use quorate_state::kv::StateMachine;
use quorate_state::kv::backup::Head;
use quorate_state::kv::copy::{CopyState, Stage};

use super::NodeStatus;
use crate::runtime::clock::{millis, unix_ms};

/// The answer to `GET /v1/time`.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct ClusterTime {
    /// The leader's clock, in milliseconds since 1970.
    pub leader_ms: u64,
    /// How far the members' clocks differ; 0 if that is a second or less.
    pub difference_ms: u64,
    /// For how long this node has known the present leader.
    pub led_ms: u64,
}

/// Answers `status`, for code that may read nothing else of the [`NodeStatus`].
#[derive(Clone)]
pub(crate) struct StatusReporter(Arc<NodeStatus>);

impl StatusReporter {
    pub(crate) fn of(node_status: &Arc<NodeStatus>) -> Self {
        Self(Arc::clone(node_status))
    }

    pub(crate) fn status(&self) -> client::Status {
        self.0.status()
    }
}

impl NodeStatus {
    /// Adds the progress of each follower's snapshot.
    fn show_snapshots(&self, peers: &mut [PeerStatus]) {
        let sending = self.transfers.sending.get();
        for peer in peers {
            if let Some(percent) = sending.get(&NodeId(peer.id)) {
                peer.state = format!("snapshot {percent}%");
            }
        }
    }

    /// The time of day, as the leader would record it.
    pub fn cluster_time(&self) -> ClusterTime {
        let leader = self.raft().leader;
        let clocks = self.findings.get().clocks.clone();
        let lead = leader.and_then(|id| clocks.get(&id)).map_or(0, |offset| offset.millis());
        ClusterTime {
            leader_ms: unix_ms().saturating_add_signed(lead),
            difference_ms: widest_difference(&clocks),
            led_ms: millis(self.leadership.since_change(self.clock.now())),
        }
    }

    /// The head of this node's backup of a state, which is from `store` but may be nameless.
    pub fn backup_head(&self, state: &StateMachine, store: StoreId) -> Head {
        let archives = self.findings.get().archives.listed();
        let head = state.backup_head(self.cluster(), self.cluster_id(), self.version());
        Head { archives, store, ..head }
    }

    /// The complete answer to `status`.
    pub fn status(&self) -> client::Status {
        // Read these first, so that the figures are at least as new as what they claim.
        let (not_ready, has_store) = (self.not_ready(), self.shared.has_store());
        let applied @ AppliedSummary { summary, history, copy, .. } = self.shared.applied_summary();
        let mut raft = report(&self.raft(), self.clock.now());
        self.show_snapshots(&mut raft.peers);
        raft.disconnected.extend(self.peers.round_trips.silent());
        raft.disconnected.sort_unstable();
        raft.disconnected.dedup();
        let log_bytes = self.space.log_bytes.load(Ordering::Relaxed);
        let (alarms, causes) = self.with_signs(|signs| {
            let causes = signs.causes();
            (signs.alarms(&causes), causes)
        });
        let since = |alarm: &String| (alarm.clone(), self.event_store.alarm_since(alarm));
        let alarms_since = alarms.iter().map(since).collect();
        // Without a store of its own, the node was refused for another reason, such as its history.
        let mut other_stores = self.peers.conflicts.other_stores();
        other_stores.retain(|_| applied.store.is_known());
        let never_met = self.metadata.never_met(&self.raft());
        let archives = self.findings.get().archives.rows(unix_ms());
        let exposure = &self.identity.exposure;
        let leader_ms = self.cluster_time().leader_ms;
        let serves_anybody = has_store && !applied.requires_tokens && !self.awaits_logins();
        client::Status {
            archives,
            is_open_to_clients: exposure.is_open && exposure.has_public_clients && serves_anybody,
            is_open_to_peers: exposure.has_public_peers,
            // A node without a store shows its status to anybody.
            settings: if has_store { self.identity.agreed.clone() } else { BTreeMap::new() },
            awaits_restart: self.findings.get().awaits_restart.clone(),
            is_on_tmpfs: self.identity.is_on_tmpfs,
            has_store: Some(has_store),
            data_level: Some(self.directory_level().max(applied.used_level)),
            cluster: self.cluster().to_owned(),
            cluster_id: self.cluster_id().0,
            store: self.store().0,
            version: self.version().to_owned(),
            commit_index: raft.commit_index.max(summary.applied.0),
            applied_index: summary.applied.0,
            last_index: raft.last_index.max(summary.applied.0),
            log_bytes,
            free_bytes: self.space.free_bytes(log_bytes),
            alarms,
            causes,
            alarms_since,
            never_met,
            waiting: self.why_waiting(),
            snapshot_bytes: self.space.checkpoint_bytes.load(Ordering::Relaxed),
            state_bytes: summary.state_bytes,
            size_bytes: summary.size_bytes,
            size_parts: summary
                .account
                .parts()
                .map(|(part, bytes)| (part.to_owned(), bytes))
                .into(),
            prefixes_near_quota: summary.prefixes_near_quota,
            quota_bytes: self.shared.quota_bytes(),
            oldest_revision: history.oldest.min(summary.revision),
            history_ms: history.age_ms(leader_ms),
            history_bytes: history.bytes,
            short_history: short_history(&history, &self.shared.capacities().policy(), leader_ms),
            copy: copy.and_then(|copy| copy_status(copy, summary.revision)),
            revision: summary.revision,
            keys: summary.keys,
            sessions: summary.sessions,
            uptime_ms: millis(self.clock.elapsed()),
            state_hash: StateHash {
                index: summary.applied.0,
                hash: format!("{:016x}", summary.hash),
            },
            conflicts: self.peers.conflicts.rows(),
            other_stores,
            not_ready,
            levels: self.level_rows(&self.membership().1),
            round_trips: self.peers.round_trips.rows(),
            ..raft
        }
    }

    fn why_waiting(&self) -> Option<String> {
        let for_log = || self.shared.store_number().why_waiting(&self.raft());
        self.first_start.why_waiting().or_else(for_log)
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
