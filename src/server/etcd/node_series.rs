//! etcd's series about a member, its store and its peers, as far as they have a true value here.
//! docs/reference/metrics.md lists them, and those that are absent.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use quorate_actors::node_status::peer_traffic::PeerTraffic;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Status;

use super::Api;

type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

impl Api {
    /// Adds all of etcd's series to the registry of one scrape.
    pub(crate) fn register_series(&self, registry: &mut Registry, status: &Status) {
        self.shared.series.register(registry);
        let etcd = registry.sub_registry_with_prefix("etcd");
        self.register_identity(etcd, status);
        self.register_work(etcd, status);
        register_gauges(etcd, status);
        self.register_peers(etcd, status);
    }

    /// Dashboards find their clusters and members by these labels.
    fn register_identity(&self, etcd: &mut Registry, status: &Status) {
        let version = self.settings.web.etcd_version.as_str();
        let minor = version.rsplit_once('.').map_or(version, |(minor, _)| minor);
        for (name, help, label) in [
            ("server_id", "The member's id", hex_id(NodeId(status.node))),
            ("server_version", "The version of etcd that the node reports", version.to_owned()),
            ("cluster_version", "Its first two numbers", minor.to_owned()),
        ] {
            let gauges = Gauges::default();
            gauges.get_or_create(&vec![(name, label)]).set(1);
            etcd.register(name, help, gauges);
        }
    }

    fn register_work(&self, etcd: &mut Registry, status: &Status) {
        let metrics = &self.gateway.metrics;
        let help = "How long a sync of the log took";
        etcd.register("disk_wal_fsync_duration_seconds", help, metrics.log_sync_seconds.clone());
        let name = "debugging_snap_save_total_duration_seconds";
        etcd.register(name, "How long a checkpoint took", metrics.checkpoint_seconds.clone());
        let help = "Watches of clients";
        etcd.register("debugging_mvcc_watcher_total", help, metrics.watches.clone());
        for (name, help, count) in [
            ("server_leader_changes_seen", "Leaders seen", metrics.leaders_seen()),
            ("server_proposals_committed", "The commit index", status.commit_index),
            ("server_proposals_applied", "The applied index", status.applied_index),
            ("mvcc_put", "Keys written", metrics.written_keys.get()),
            ("mvcc_delete", "Keys removed", metrics.removed_keys.get()),
            ("mvcc_range", "Reads answered", metrics.requests.executed(&["get", "range"])),
            ("mvcc_txn", "Transactions answered", metrics.requests.executed(&["transaction"])),
        ] {
            etcd.register(name, help, ConstCounter::new(count));
        }
    }

    fn register_peers(&self, etcd: &mut Registry, status: &Status) {
        let own = NodeId(status.node);
        let (known, active) = (Gauges::default(), Gauges::default());
        let mut peers = Vec::new();
        for id in status.members.iter().map(|it| it.id) {
            let labels = vec![("Local", hex_id(own)), ("Remote", hex_id(id))];
            known.get_or_create(&labels).set(1);
            if id != own {
                active.get_or_create(&labels).set((!status.disconnected.contains(&id)).into());
                peers.push((hex_id(id), self.node_status.peers.traffic.of(id)));
            }
        }
        etcd.register("network_known_peers", "1 for each member", known);
        etcd.register("network_active_peers", "0 if the connection to a member is down", active);
        etcd.register_collector(Box::new(Peers(peers)));
    }
}

fn register_gauges(etcd: &mut Registry, status: &Status) {
    let pending = status.last_index.saturating_sub(status.commit_index);
    // As in etcd, this is the oldest revision that can be read, and 0 before the first compaction.
    let compacted = if status.oldest_revision > 1 { status.oldest_revision } else { 0 };
    for (name, help, value) in [
        ("server_has_leader", "1 if a leader is known", u64::from(status.leader.is_some())),
        ("server_is_leader", "1 on the leader", u64::from(status.role == "leader")),
        ("server_is_learner", "1 on a member without a vote", u64::from(status.role == "learner")),
        ("server_proposals_pending", "Entries that are not committed yet", pending),
        ("server_quota_backend_bytes", "The quota", status.quota_bytes),
        ("mvcc_db_total_size_in_bytes", "The size of the data", status.size_bytes),
        ("mvcc_db_total_size_in_use_in_bytes", "The size of the data", status.size_bytes),
        ("debugging_mvcc_keys_total", "Keys", status.keys),
        ("debugging_mvcc_current_revision", "The store's revision", status.revision),
        ("debugging_mvcc_compact_revision", "Where the history begins", compacted),
    ] {
        etcd.register(name, help, ConstGauge::new(value));
    }
}

/// A member's id as etcd writes it.
fn hex_id(id: NodeId) -> String {
    format!("{:x}", Api::member_id(id))
}

/// The other members, by their ids as etcd writes them.
#[derive(Debug)]
struct Peers(Vec<(String, PeerTraffic)>);

impl Peers {
    fn encode_each<M: EncodeMetric>(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        (name, help, label): (&str, &str, &str),
        kind: MetricType,
        metric: fn(&PeerTraffic) -> &M,
    ) -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, None, kind)?;
        self.0.iter().try_for_each(|(id, traffic)| {
            metric(traffic).encode(family.encode_family(&[(label, id.as_str())])?)
        })
    }
}

impl Collector for Peers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let sent = ("network_peer_sent_bytes", "Bytes of Raft messages sent", "To");
        self.encode_each(&mut encoder, sent, MetricType::Counter, |it| &it.sent_bytes)?;
        let received = ("network_peer_received_bytes", "Bytes of Raft messages received", "From");
        self.encode_each(&mut encoder, received, MetricType::Counter, |it| &it.received_bytes)?;
        let failures = ("network_peer_sent_failures", "Connections that broke or failed", "To");
        self.encode_each(&mut encoder, failures, MetricType::Counter, |it| &it.failures)?;
        let trips = ("network_peer_round_trip_time_seconds", "The round trips of pings", "To");
        self.encode_each(&mut encoder, trips, MetricType::Histogram, |it| &it.round_trip_seconds)
    }
}
