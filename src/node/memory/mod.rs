//! Fits a node's quota and its limits into its memory, by one [table](MemoryTable).

use std::collections::BTreeSet;
use std::path::Path;

use quorate_actors::budget::{CONNECTION_BYTES, STREAM_BYTES, WATCH_BYTES};
use quorate_actors::settings::MemoryTable;
use quorate_actors::settings::{Memory, Room};
use quorate_config::Config;
use quorate_config::multi_machine::{host_of, is_local};
use quorate_core::capacity::{Capacity, Policy};
use quorate_state::kv::in_words;

use crate::open_files::Share;

mod system;
#[cfg(test)]
mod tests;

const MIB: u64 = 1 << 20;
/// The most that an embedded node takes by default.
const EMBEDDED_BYTES: u64 = 2 << 30;
/// The most that `limits.watches` allows for each watch: a stream of its own.
const WATCH_STREAM_BYTES: u64 = STREAM_BYTES + WATCH_BYTES;

/// Returns the configuration with `runtime.memory_bytes` filled in. Default limits that are too
/// large for that memory are lowered.
pub(crate) fn fitted(config: &Config, share: Share) -> Config {
    let memory = match (config.runtime.memory_bytes, share) {
        (0, Share::All) => system::available(Path::new("/")),
        (0, Share::Half) => (system::available(Path::new("/")) / 4).min(EMBEDDED_BYTES),
        (given, _) => given,
    };
    let mut fitted = config.clone();
    fitted.runtime.memory_bytes = memory;
    let lower = |key, value: &mut u64, most: u64| {
        if !config.is_set(key) {
            *value = most.min(*value);
        }
    };
    let Config { raft, limits, storage, .. } = &mut fitted;
    let entries = (memory / 64).max(2 * limits.request_bytes);
    lower("raft.uncommitted_bytes", &mut raft.uncommitted_bytes, entries);
    lower("raft.inflight_bytes", &mut raft.inflight_bytes, entries);
    lower("raft.memory_bytes", &mut raft.memory_bytes, (memory / 64).max(MIB));
    lower("raft.snapshot_bytes", &mut raft.snapshot_bytes, (memory / 8).max(8 * MIB));
    lower("storage.sled_cache_bytes", &mut storage.sled_cache_bytes, (memory / 128).max(MIB));
    let MemoryTable { clients, data, history, .. } = default_table(&fitted);
    let watches = (clients + data + history) / WATCH_STREAM_BYTES;
    let limits = &mut fitted.limits;
    lower("limits.connections", &mut limits.connections, (clients / CONNECTION_BYTES).max(256));
    lower("limits.watches", &mut limits.watches, watches.max(1_000));
    lower("limits.arriving_bytes", &mut limits.arriving_bytes, memory / 64);
    lower("limits.reply_bytes", &mut limits.reply_bytes, (memory / 256).max(MIB));
    lower("limits.http_requests", &mut limits.http_requests, (memory >> 21).max(64));
    fitted
}

/// The table without the settings for the data, the history and clients.
fn default_table(Config { raft, storage, runtime, .. }: &Config) -> MemoryTable {
    // As many bytes of entries may wait to be applied as to be committed.
    let log =
        [raft.uncommitted_bytes, raft.uncommitted_bytes, raft.inflight_bytes, raft.memory_bytes];
    let log = log.into_iter().fold(0, u64::saturating_add);
    MemoryTable::of(runtime.memory_bytes, storage.sled_cache_bytes, log)
}

/// The table of a [fitted] configuration. A setting that asks for more than its row enlarges it.
fn table(config: &Config) -> MemoryTable {
    let default = default_table(config);
    let Config { limits, storage, .. } = config;
    let chosen = |key, bytes: u64| if config.is_set(key) { bytes } else { 0 };
    let clients = chosen("limits.watches", limits.watches * WATCH_STREAM_BYTES)
        + chosen("limits.connections", limits.connections * CONNECTION_BYTES)
        // It limits partial messages, large requests and large responses separately.
        + chosen("limits.arriving_bytes", 3 * limits.arriving_bytes);
    MemoryTable {
        data: if storage.quota_bytes > 0 { storage.quota_bytes } else { default.data },
        history: default.history.max(chosen("storage.history_bytes", storage.history_bytes)),
        clients: default.clients.max(clients),
        ..default
    }
}

/// A warning if the settings of a [fitted] configuration allow more than its memory holds.
pub(crate) fn warning(config: &Config) -> Option<String> {
    let table = table(config);
    let settings = [
        "storage.history_bytes",
        "storage.sled_cache_bytes",
        "raft.uncommitted_bytes",
        "raft.inflight_bytes",
        "raft.memory_bytes",
        "limits.watches",
        "limits.connections",
        "limits.arriving_bytes",
    ];
    let quota = (config.storage.quota_bytes > 0).then_some("storage.quota_bytes");
    let others = settings.into_iter().filter(|key| config.is_set(key));
    let set: Vec<_> = quota.into_iter().chain(others).collect();
    let advice = match &set[..] {
        [] => "Give it at least 256 MiB".to_owned(),
        set => format!("Give it more memory, or lower {}", set.join(" or ")),
    };
    let rows = table.rows().map(|(name, bytes)| format!("{} for {name}", in_words(bytes)));
    (table.sum() > table.total).then(|| {
        format!(
            "a node's limits add up to {}, but it has {} (runtime.memory_bytes): {}. It may refuse \
             writes and close connections before it reaches those limits. {advice}",
            in_words(table.sum()),
            in_words(table.total),
            rows.join(", ")
        )
    })
}

/// What a node with this [fitted] configuration can hold.
pub(crate) fn room(config: &Config) -> Room {
    let table = table(config);
    let room = Room {
        table,
        capacity: Capacity { quota_bytes: table.data, ..Capacity::of_memory(table.total) },
        may_borrow: true,
        measure: None,
        policy: Policy {
            has_own_quota: config.storage.quota_bytes > 0,
            has_own_history: config.is_set("storage.history_bytes"),
            recent_ms: config.storage.history_ms,
            least_reply_bytes: Policy::LEAST_REPLY_BYTES,
        },
    };
    // The lowest report counts, so a node that began with less would cut the history at each restart.
    Room { capacity: room.with_history(room.capacity, table.total, 0), ..room }
}

/// See [`Room::may_borrow`]. `config` must not be [fitted] yet.
pub(crate) fn may_borrow(config: &Config) -> bool {
    let hosts = config.nodes.iter().map(|node| host_of(&node.peer_advertise));
    let machines: BTreeSet<_> = hosts.map(|host| Some(host).filter(|it| !is_local(it))).collect();
    config.runtime.memory_bytes > 0 || machines.len() == config.nodes.len()
}

/// How a node measures its memory while it runs. `config` must not be [fitted] yet.
pub(crate) fn gauge(config: &Config, share: Share) -> Option<fn() -> Memory> {
    match (config.runtime.memory_bytes, share) {
        (_, Share::Half) => None,
        (0, Share::All) => Some(system::measure),
        // The node may share its cgroup, whose figures then say nothing about it.
        (_, Share::All) => Some(|| Memory { used_bytes: system::used(), ..Memory::default() }),
    }
}
