//! The cluster's health in `/metrics`. Some gauges exist only on the leader.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use quorate_core::health::{Condition, Health};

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
            "1 if a peer is in another cluster, or in another life of this one",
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
