//! The nodes' CPU and memory use during a run, read from their `/metrics`. A node that does not
//! answer is reported as unknown, and does not fail the run.

use std::time::Duration;

use quorate_client::{Client, Error, MemberInfo};
use serde_json::{Value, json};

use super::HttpGet;
use super::measurements::float;

/// How long a node may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// One sample of a node's metrics.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Reading {
    cpu_seconds: f64,
    resident_bytes: Option<f64>,
}

/// The members, and the store that the nodes at their addresses must have.
#[derive(Default)]
pub(super) struct Nodes {
    members: Vec<MemberInfo>,
    store: u64,
}

impl Nodes {
    pub(super) async fn of(client: &Client) -> Result<Self, Error> {
        Ok(Self { members: client.members().await?, store: client.status().await?.store })
    }
}

/// One sample from each node.
#[derive(Clone, Debug, Default)]
pub(super) struct Readings(Vec<(u64, String, Option<Reading>)>);

impl Readings {
    /// Queries all members concurrently.
    pub(super) async fn take(nodes: &Nodes, http_get: HttpGet) -> Self {
        let Nodes { ref members, store } = *nodes;
        let ask = |member: &MemberInfo| {
            let address = member.client.clone();
            tokio::task::spawn_blocking(move || ask(http_get, &address, store))
        };
        let asked: Vec<_> = members.iter().map(ask).collect();
        let mut readings = Vec::new();
        for (member, answer) in members.iter().zip(asked) {
            let reading = answer.await.ok().flatten();
            readings.push((member.id.0, member.client.clone(), reading));
        }
        Self(readings)
    }
}

fn ask(http_get: HttpGet, address: &str, store: u64) -> Option<Reading> {
    let status: Value = serde_json::from_str(&get(http_get, address, "/v1/status")?).ok()?;
    // A member's address may lead to another cluster from here.
    if status["store"].as_u64().unwrap_or(0) != store {
        return None;
    }
    read(&get(http_get, address, "/metrics")?)
}

fn get(http_get: HttpGet, address: &str, page: &str) -> Option<String> {
    let request = http_get(address, page).config().timeout_global(Some(TIMEOUT));
    request.build().call().ok()?.body_mut().read_to_string().ok()
}

fn read(text: &str) -> Option<Reading> {
    let value = |name: &str| -> Option<f64> {
        let mut lines = text.lines();
        let line = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
        line.trim().parse().ok()
    };
    let cpu_seconds = value("process_cpu_seconds_total")?;
    Some(Reading { cpu_seconds, resident_bytes: value("process_resident_memory_bytes") })
}

/// One node's resource use, if known.
#[derive(Clone, Debug)]
struct Used {
    node: u64,
    address: String,
    cpu_seconds: Option<f64>,
    /// The resident memory at the end of the run.
    resident_bytes: Option<f64>,
}

/// The nodes' resource use between two samples.
#[derive(Clone, Debug)]
pub(super) struct NodeUsage {
    nodes: Vec<Used>,
    /// How many requests were answered meanwhile.
    requests: u64,
}

impl NodeUsage {
    pub(super) fn between(before: &Readings, after: &Readings, requests: u64) -> Self {
        let cpu_before = |node: u64| {
            let found = before.0.iter().find(|(other, _, _)| *other == node);
            Some(found?.2?.cpu_seconds)
        };
        let used = |(node, address, now): &(u64, String, Option<Reading>)| {
            let cpu = cpu_before(*node).zip(*now).map(|(before, now)| now.cpu_seconds - before);
            Used {
                node: *node,
                address: address.clone(),
                // A node that restarted in between has reset its counter.
                cpu_seconds: cpu.filter(|seconds| *seconds >= 0.0),
                resident_bytes: now.and_then(|now| now.resident_bytes),
            }
        };
        Self { nodes: after.0.iter().map(used).collect(), requests }
    }

    fn micros(&self, cpu_seconds: Option<f64>) -> Option<f64> {
        Some(cpu_seconds? * 1e6 / float(self.requests)).filter(|micros| micros.is_finite())
    }

    pub(super) fn json(&self) -> Value {
        let node = |used: &Used| {
            json!({
                "node": used.node, "address": used.address, "cpu_seconds": used.cpu_seconds,
                "cpu_us_per_operation": self.micros(used.cpu_seconds),
                "resident_bytes": used.resident_bytes,
            })
        };
        self.nodes.iter().map(node).collect()
    }

    pub(super) fn line(&self) -> String {
        if self.nodes.is_empty() {
            return "unknown".to_owned();
        }
        let node = |used: &Used| {
            let Some(cpu) = used.cpu_seconds else { return format!("n{} unknown", used.node) };
            let each =
                self.micros(Some(cpu)).map_or(String::new(), |us| format!(" ({us:.1} us each)"));
            let memory = used
                .resident_bytes
                .map_or(String::new(), |bytes| format!(", {:.0} MiB", bytes / 1_048_576.0));
            format!("n{} {cpu:.2} s CPU{each}{memory}", used.node)
        };
        self.nodes.iter().map(node).collect::<Vec<_>>().join("; ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# TYPE process_cpu_seconds counter\n# HELP process_cpu_seconds x.\n\
                        process_cpu_seconds_total 1.5\nprocess_resident_memory_bytes 4096\n# EOF\n";

    fn readings(cpu: &[Option<f64>]) -> Readings {
        let reading = |cpu_seconds| Reading { cpu_seconds, resident_bytes: Some(1_048_576.0) };
        let node = |(id, cpu): (u64, &Option<f64>)| (id, format!("h:{id}"), cpu.map(reading));
        Readings((1..).zip(cpu).map(node).collect())
    }

    #[test]
    fn metrics_are_read() {
        let expected = Reading { cpu_seconds: 1.5, resident_bytes: Some(4_096.0) };
        assert_eq!(read(TEXT), Some(expected));
        assert_eq!(read("quorate_store_keys 1\n"), None);
    }

    #[test]
    fn a_silent_or_restarted_node_is_unknown() {
        let before = readings(&[Some(1.0), Some(2.0), None, Some(9.0)]);
        let after = readings(&[Some(4.0), None, Some(1.0), Some(0.5)]);
        let servers = NodeUsage::between(&before, &after, 1_000_000);
        assert_eq!(
            servers.line(),
            "n1 3.00 s CPU (3.0 us each), 1 MiB; n2 unknown; n3 unknown; n4 unknown"
        );
        let json = servers.json();
        assert_eq!(
            (&json[0]["cpu_us_per_operation"], &json[1]["cpu_seconds"]),
            (&3.0.into(), &Value::Null)
        );
        let none = NodeUsage::between(&before, &after, 0);
        assert_eq!(none.json()[0]["cpu_us_per_operation"], Value::Null);
    }
}
