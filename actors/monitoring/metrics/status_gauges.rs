//! The basic gauges of Raft and of the cluster's health, which are read from a status. A new gauge
//! goes in `scrape.rs`.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use quorate_core::health::{Condition, Health};
use quorate_protocol::wire::client::Status;

#[derive(Debug)]
pub(super) struct StatusGauges(pub(super) Status);

impl Collector for StatusGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let status = &self.0;
        let leads = u64::from(status.role == "leader");
        let known = u64::from(status.leader.is_some());
        let connected = status.peers.iter().filter(|peer| peer.connected).count() as u64;
        let gauges = [
            ("raft_term", "The term", status.term),
            ("raft_is_leader", "1 on the leader", leads),
            ("raft_has_leader", "1 if a leader is known", known),
            ("raft_commit_index", "The commit index", status.commit_index),
            ("raft_applied_index", "The applied index", status.applied_index),
            ("raft_last_index", "The index of the last entry", status.last_index),
            ("raft_connected_followers", "Followers connected, on the leader", connected),
            ("log_size_bytes", "Bytes of the log on disk", status.log_bytes),
            ("disk_free_bytes", "Free bytes on the data disk", status.free_bytes),
            ("alarms", "Number of active alarms", status.alarms.len() as u64),
            ("state_size_bytes", "Bytes of the state in memory", status.state_bytes),
            ("store_revision", "The store's revision", status.revision),
            ("store_keys", "Keys", status.keys),
            ("client_sessions", "Sessions in the state", status.sessions),
            ("process_uptime_seconds", "How long the process has run", status.uptime_ms / 1_000),
        ];
        for (name, help, value) in gauges {
            let gauge = ConstGauge::new(value);
            let kind = gauge.metric_type();
            gauge.encode(encoder.encode_descriptor(name, help, None, kind)?)?;
        }
        Ok(())
    }
}

/// The cluster's health according to this node alone.
#[derive(Debug)]
pub(super) struct HealthGauges(pub(super) Health);

impl Collector for HealthGauges {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let health = &self.0;
        let mut gauge = |name, help, value: usize| {
            let described = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value as u64).encode(described)
        };
        let split = usize::from(health.split.is_some());
        gauge(
            "cluster_split",
            "1 if a peer is in another cluster, or only some nodes kept their earlier data",
            split,
        )?;
        gauge("cluster_voters", "Members with a vote", health.voters)?;
        let Some(may_lose) = health.may_lose else { return Ok(()) };
        gauge("cluster_voters_up", "Healthy voters, on the leader", health.voters_up)?;
        gauge("cluster_may_lose", "How many more voters may fail, on the leader", may_lose)?;
        let help = "1 for a healthy member, on the leader";
        let mut family =
            encoder.encode_descriptor("cluster_member_up", help, None, MetricType::Gauge)?;
        for it in &health.members {
            let labels = [("member", it.member.id.to_string()), ("role", it.member.role.clone())];
            let up = u64::from(it.condition == Condition::Well);
            ConstGauge::new(up).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
