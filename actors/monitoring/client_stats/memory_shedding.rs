//! The last resort against a lack of memory: closes the connections that hold most. Slow readers
//! are also closed if they keep a long list waiting.
//!
//! Their clients see a reset connection, as after a crash of the node. They repeat their writes and
//! resume their watches, here or on another node.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use quorate_state::fair_shares::Shareholder;
use quorate_state::kv::in_words;

use super::{ClientStats, Meter};
use crate::budget::{CONNECTION_BYTES, FULL_SOCKET_BYTES, Purpose, ROUND};
use crate::events::event_log;
use crate::node_status::NodeStatus;
use crate::node_status::space::Shortage;
use crate::runtime::logging::Repeated;
use crate::runtime::sockets::kernel_buffers;

/// Closing a connection that holds less than this is not worth its client's trouble.
const LITTLE_BYTES: u64 = 32 << 10;
/// In a critical shortage, each round closes one in this many of the suspected bytes.
const SUSPECTED_PART: u64 = 4;
/// The time that closed connections get to free their memory.
const PAUSE: Duration = Duration::from_millis(20);

/// A connection that could be closed.
struct Candidate<T> {
    connection: T,
    /// Its token, or its address.
    holder: Shareholder,
    bytes: u64,
}

/// Closes connections whenever that is needed.
pub(crate) async fn run(client_stats: ClientStats, connections_shed: Counter) {
    tokio::join!(
        close_largest(&client_stats, &connections_shed),
        close_slow_readers(&client_stats, &connections_shed)
    );
}

async fn close_slow_readers(client_stats: &ClientStats, connections_shed: &Counter) {
    let node_status = &client_stats.own.node_status;
    loop {
        tokio::time::sleep(ROUND).await;
        let slow = node_status.pool().next_round(|| {
            let meters = client_stats.registers().into_iter().flat_map(|it| it.meters());
            meters.map(|meter| (Arc::clone(meter.account()), meter)).collect()
        });
        for meter in slow.into_iter().filter(|meter| !meter.is_closed()) {
            let text = format!(
                "The node closed the connection of {}, which read {} of lists too slowly while \
                 another list waited. Read long lists in pages.",
                meter.describe(),
                in_words(meter.account().bytes(Purpose::Lists))
            );
            log::info!("memory: {text}");
            node_status.event_store.record(event_log::MEMORY, text);
            connections_shed.inc();
            meter.reset();
        }
    }
}

/// Closes connections whenever the node's measurement asks for that.
async fn close_largest(client_stats: &ClientStats, connections_shed: &Counter) {
    let node_status = &client_stats.own.node_status;
    let warnings = Repeated::default();
    loop {
        let shortage = node_status.memory().pressure.shortage().await;
        let candidates = client_stats.candidates(shortage);
        let held: u64 = candidates.iter().map(|it| it.bytes).sum();
        let wanted = match shortage {
            Shortage::OfClients if held <= node_status.pool().allowance() => 0,
            Shortage::OfClients => held.saturating_sub(node_status.pool().for_streams()),
            // A few quiet clients cannot be the cause.
            Shortage::Critical if held < node_status.memory_bytes() / 100 => 0,
            Shortage::Critical => held / SUSPECTED_PART,
        };
        let chosen = choose(candidates, wanted);
        if let Some(text) = report(node_status, &chosen) {
            if warnings.is_due("closed") {
                log::warn!("memory: {text} `quorate top` shows what clients hold");
            }
            node_status.event_store.record(event_log::MEMORY, text);
            connections_shed.inc_by(chosen.len() as u64);
            node_status
                .memory()
                .pressure
                .note_closed(chosen.iter().map(|it| it.bytes).sum(), node_status.clock.now());
        }
        chosen.into_iter().for_each(|it| it.connection.reset());
        tokio::time::sleep(PAUSE).await;
    }
}

impl ClientStats {
    /// The open connections, except those with which an operator frees a resource.
    fn candidates(&self, shortage: Shortage) -> Vec<Candidate<Arc<Meter>>> {
        let memory = self.own.node_status.memory();
        let has_uncounted = memory.uncounted_socket_bytes() > 0;
        let queued = if has_uncounted { kernel_buffers::by_other_end() } else { HashMap::new() };
        let meters = self.registers().into_iter().flat_map(|register| register.meters());
        let candidate = |meter: Arc<Meter>| {
            let account = meter.account();
            let in_kernel =
                queued.get(&kernel_buffers::canonical(meter.from)).copied().unwrap_or(0);
            let known = account.held() + in_kernel.saturating_sub(account.bytes(Purpose::Sockets));
            let bytes = match shortage {
                Shortage::OfClients => known,
                Shortage::Critical => known + suspected(&meter),
            };
            Candidate { holder: meter.holder.get(), bytes, connection: meter }
        };
        let open = meters.filter(|meter| !meter.is_closed()).map(candidate);
        let least = memory.table().least();
        open.filter(|it| !it.connection.is_repair() || it.bytes > least).collect()
    }
}

/// What a connection may hold without a charge. A client must send something to make the node keep
/// memory, and the buffers of its replies grow to a fixed size.
fn suspected(meter: &Meter) -> u64 {
    let lately = meter.read().counts();
    CONNECTION_BYTES + lately.received_bytes + lately.sent_bytes.min(FULL_SOCKET_BYTES)
}

/// Chooses connections that hold `wanted` bytes. Each is the largest one of the holder that has most
/// by then, so a token cannot hide its memory in many small connections.
fn choose<T>(mut candidates: Vec<Candidate<T>>, wanted: u64) -> Vec<Candidate<T>> {
    candidates.sort_by_key(|it| it.bytes);
    let mut sums: HashMap<Shareholder, u64> = HashMap::new();
    let with_sum = |it: Candidate<T>| {
        let sum = sums.entry(it.holder).or_default();
        *sum += it.bytes;
        (*sum, it)
    };
    let mut ranked: Vec<_> = candidates.into_iter().map(with_sum).collect();
    ranked.sort_by_key(|(sum, _)| Reverse(*sum));
    let mut freed = 0;
    let is_needed = |it: &Candidate<T>| {
        freed += it.bytes;
        freed - it.bytes < wanted
    };
    let worthwhile = ranked.into_iter().map(|(_, it)| it).filter(|it| it.bytes >= LITTLE_BYTES);
    worthwhile.take_while(is_needed).collect()
}

fn report(node_status: &NodeStatus, chosen: &[Candidate<Arc<Meter>>]) -> Option<String> {
    let first = chosen.first()?;
    let others = match chosen.len() - 1 {
        0 => String::new(),
        count => {
            let bytes = chosen[1..].iter().map(|it| it.bytes).sum();
            format!(", and {count} more with {}", in_words(bytes))
        }
    };
    Some(format!(
        "With {} of {} in use, the node closed the connection of {}, which held {}{others}.",
        in_words(node_status.memory().charged_bytes()),
        in_words(node_status.memory_bytes()),
        first.connection.describe(),
        in_words(first.bytes)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The connections are given as their holders and sizes in MiB.
    fn chosen(connections: &[(u64, u64)], wanted_mib: u64) -> Vec<(u64, u64)> {
        let candidate = |it: &(u64, u64)| Candidate {
            connection: *it,
            holder: Shareholder::Address(it.0),
            bytes: it.1 << 20,
        };
        let all = choose(connections.iter().map(candidate).collect(), wanted_mib << 20);
        all.into_iter().map(|it| it.connection).collect()
    }

    #[test]
    fn the_holder_with_most_loses_its_largest_connections_first() {
        let connections = [(1, 2), (2, 5), (1, 4), (1, 2), (1, 3), (3, 0)];
        assert_eq!(chosen(&connections, 0), []);
        assert_eq!(chosen(&connections, 4), [(1, 4)]);
        assert_eq!(chosen(&connections, 7), [(1, 4), (1, 3)]);
        assert_eq!(chosen(&connections, 99), [(1, 4), (1, 3), (2, 5), (1, 2), (1, 2)]);
    }
}
