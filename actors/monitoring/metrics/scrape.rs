//! The metrics that are computed at each scrape: the node's gauges, and the process's use of
//! resources. Former peers therefore leave no series behind.

use std::sync::atomic::AtomicU64;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::{ALARMS, Status};
use quorate_state::kv::Quota;

use super::recent_rates::Sample;
use super::{Metrics, registered};
use crate::applied_state::SharedState;
use crate::node_status::NodeStatus;
use crate::settings::ProcessUse;

type Gauges = Family<Vec<(&'static str, String)>, Gauge<f64, AtomicU64>>;

/// The sources of one scrape, and the registry that receives its gauges.
pub(super) struct Scrape<'a> {
    pub(super) registry: &'a mut Registry,
    pub(super) status: &'a Status,
    pub(super) node_status: &'a NodeStatus,
    pub(super) state: &'a SharedState,
    pub(super) metrics: &'a Metrics,
}

impl Scrape<'_> {
    pub(super) fn register(mut self, now: &Sample) {
        self.node();
        self.storage();
        self.quota();
        self.dates();
        self.reach();
        self.peers();
        self.hashes();
        self.recent(now);
    }

    fn node(&mut self) {
        let status = self.status;
        let raft = self.node_status.raft();
        let info: Gauges = registered(self.registry, "node_info", "The node's id and version");
        let labels = vec![("member", status.node.to_string()), ("version", status.version.clone())];
        info.get_or_create(&labels).set(1.0);
        self.one("raft_is_voter", "1 on a voter", u64::from(raft.membership.votes(raft.id)));
        let alarms = ALARMS.map(|name| (name, f64::from(status.has_alarm(name))));
        self.each("alarm_active", "1 while an alarm is raised", "alarm", alarms);
        let queues = [
            ("raft", self.metrics.waiting.get() as f64),
            ("log_store", raft.last_index.0.saturating_sub(raft.durable_index.0) as f64),
            ("state_machine", raft.commit.0.saturating_sub(raft.applied.0) as f64),
        ];
        self.each("queue_length", "Requests or entries that wait for an actor", "actor", queues);
    }

    fn storage(&mut self) {
        let space = &self.node_status.space;
        let help = "Bytes of the checkpoint on disk";
        self.one("checkpoint_size_bytes", help, self.status.snapshot_bytes);
        self.one("disk_min_free_bytes", "Writes are refused below this free space", space.least());
        if let Some(free) = space.inodes.free() {
            self.one("disk_free_inodes", "Free inodes on the data disk", free);
            let help = "Writes are refused below this many free inodes";
            self.one("disk_min_free_inodes", help, space.inodes.least());
        }
        let help = "Damaged checkpoints that are kept in the data directory";
        self.one("damaged_checkpoints", help, space.damaged_checkpoints());
    }

    fn dates(&mut self) {
        let help = "When a backup was last taken from this process; 0 if none was";
        self.one(
            "last_backup_timestamp_seconds",
            help,
            self.node_status.transfers.backed_up.copy().unwrap_or(0),
        );
        // The copies of an archive have the same number, and two series must not have the same label.
        let copies = self.status.archives.chunk_by(|one, other| one.id == other.id);
        let label = |id, copy| if copy == 1 { format!("{id:x}") } else { format!("{id:x}-{copy}") };
        let archives = copies.flat_map(|copies| copies.iter().zip(1..));
        let lags = archives.map(|(it, copy)| (label(it.id, copy), it.lag_ms as f64 / 1_000.0));
        let help = "How long ago an archive last had every write";
        self.each("archive_lag_seconds", help, "archive", lags);
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let next = self.state.access.get().and_then(|(access, _)| {
            access.tokens().map(|(_, known)| known.token.ends_at).filter(|end| *end > now).min()
        });
        if let Some(end) = next {
            self.one("token_end_timestamp_seconds", "When the next token expires", end);
        }
    }

    fn quota(&mut self) {
        let help = "The size of the data, as it counts towards the quota";
        self.one("store_size_bytes", help, self.status.size_bytes);
        let help = "Writes that add data are refused at this size";
        self.one("store_quota_bytes", help, self.status.quota_bytes);
        let parts = self.status.size_parts.iter().map(|(part, bytes)| (part, *bytes as f64));
        self.each("store_part_bytes", "The parts of that size", "part", parts);
        // Without a store the metrics need no token, so they must name no prefix.
        let state = (!self.status.lacks_store()).then(|| self.state.read_soon()).flatten();
        let quotas = state.map(|it| it.quotas().map(named).collect());
        let quotas: Vec<_> = quotas.unwrap_or_default();
        let sizes = quotas.iter().map(|(prefix, quota)| (prefix, quota.used_bytes() as f64));
        self.each("prefix_size_bytes", "The size under a prefix with a quota", "prefix", sizes);
        let limits = quotas.iter().map(|(prefix, quota)| (prefix, quota.quota_bytes as f64));
        self.each("prefix_quota_bytes", "The quota of a prefix", "prefix", limits);
        let help = "The memory that the node may use";
        self.one("memory_limit_bytes", help, self.node_status.memory_bytes());
        let parts = crate::monitoring::client_stats::MemoryRow::of(self.node_status).parts();
        let parts = parts.map(|(part, bytes)| (part, bytes as f64));
        self.each("memory_part_bytes", "What that memory is used for", "part", parts);
    }

    fn reach(&mut self) {
        let history = self.node_status.shared.applied_summary().history;
        let help = "The history reaches back at least this long";
        self.one("history_reach_seconds", help, self.status.history_ms / 1_000);
        self.one("history_size_bytes", "The size of the history", history.bytes);
        let help = "The oldest revision whose events the node has";
        self.one("history_oldest_revision", help, self.status.oldest_revision);
        let help = "The revision of the latest compaction by a client";
        self.one("history_compacted_revision", help, history.compacted);
    }

    fn peers(&mut self) {
        let status = self.status;
        let others = status.members.iter().map(|it| it.id).filter(|id| id.0 != status.node);
        let links = others.map(|id| (id, f64::from(!status.disconnected.contains(&id))));
        self.each("peer_connected", "0 if the connection to a member is down", "peer", links);
        let times = self.node_status.peers.round_trips.all();
        let times = times.iter().map(|(id, time)| (id, time.as_secs_f64()));
        self.each("peer_round_trip_seconds", "The round trip to a member", "peer", times);
        let clocks = self.node_status.findings.get().clocks.clone();
        let offsets = clocks.iter().map(|(id, offset)| (id, offset.millis() as f64 / 1_000.0));
        let help = "How far a member's clock is ahead of this node's";
        self.each("peer_clock_offset_seconds", help, "peer", offsets);
        let stored = status.peers.iter().map(|peer| (peer.id, peer.match_index));
        let entries =
            stored.clone().map(|(id, index)| (id, status.last_index.saturating_sub(index) as f64));
        let help = "Entries that a follower lacks, on the leader";
        self.each("follower_lag_entries", help, "peer", entries);
        let now = self.node_status.clock.now();
        let growth = &self.metrics.history.get().growth;
        let seconds = stored.map(|(id, index)| (id, growth.lag(now, Index(index)).as_secs_f64()));
        let help = "The age of the oldest entry that a follower lacks, on the leader";
        self.each("follower_lag_seconds", help, "peer", seconds);
    }

    fn hashes(&mut self) {
        let (mut hashes, summary) =
            (self.metrics.hashes.copy(), self.node_status.shared.applied_summary().summary);
        hashes.record(summary.applied, summary.hash);
        let marks = hashes.0;
        let indexes = marks.iter().map(|(stride, (index, _))| (stride, index.0 as f64));
        self.each("state_hash_index", "The log index of state_hash", "stride", indexes);
        let hashes = marks.iter().map(|(stride, (_, hash))| (stride, *hash as f64));
        self.each("state_hash", "A hash of the state at state_hash_index", "stride", hashes);
    }

    fn recent(&mut self, now: &Sample) {
        let recent = &self.metrics.history.get().recent;
        let help = "The share of bad events in the last 5 minutes";
        self.each("recent_ratio", help, "of", recent.ratios(now));
        now.register_bad_events(self.registry);
        let help = "Changes of leader in the last 15 minutes";
        self.one("recent_leader_changes", help, recent.leader_changes(now));
        self.one("recent_failovers", "Those that no leader asked for", recent.failovers(now));
        if let Some(seconds) = recent.disk_lasts(now, self.node_status.space.least()) {
            let help = "When space runs out, at the rate of the last 15 minutes";
            self.one("recent_disk_full_in_seconds", help, seconds);
        }
    }

    fn one(&mut self, name: &str, help: &str, value: u64) {
        self.registry.register(name, help, ConstGauge::new(value));
    }

    fn each(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        rows: impl IntoIterator<Item = (impl ToString, f64)>,
    ) {
        let gauges: Gauges = registered(self.registry, name, help);
        for (key, value) in rows {
            gauges.get_or_create(&vec![(label, key.to_string())]).set(value);
        }
    }
}

/// A quota with its prefix as a label. A prefix need not be text, so bytes that a label cannot hold
/// as they are get percent-encoded, as in a URL.
fn named((prefix, quota): (&Bytes, &Quota)) -> (String, Quota) {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'"').add(b'\\').add(b'%');
    (percent_encode(prefix, ESCAPED).to_string(), *quota)
}

/// Uses the standard Prometheus names for process metrics.
impl Collector for ProcessUse {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let cpu = ConstCounter::new(self.cpu_seconds);
        let name = "process_cpu";
        let help = "CPU time used";
        let kind = cpu.metric_type();
        cpu.encode(encoder.encode_descriptor(name, help, Some(&Unit::Seconds), kind)?)?;
        let memory = "process_resident_memory_bytes";
        let gauges = [
            (memory, "Memory that is resident", self.resident_bytes),
            ("process_open_fds", "Files and sockets that are open", self.open_files),
            ("process_max_fds", "How many may be open", self.most_files),
            ("process_virtual_memory_bytes", "Memory that is mapped", self.virtual_bytes),
            ("process_start_time_seconds", "When the process started", self.started_at),
        ];
        for (name, help, value) in gauges {
            let Some(value) = value else { continue };
            let gauge = ConstGauge::new(value);
            let kind = gauge.metric_type();
            gauge.encode(encoder.encode_descriptor(name, help, None, kind)?)?;
        }
        Ok(())
    }
}
