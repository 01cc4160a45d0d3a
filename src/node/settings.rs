//! Converts the configuration into the actors' settings.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_actors::settings::Secrets;
use quorate_actors::settings::{FurtherAddress, Queues, Settings, Web};
use quorate_config::{Config, MOST_THREADS, Node, without_scheme};
use quorate_protocol::types::{ClusterId, Member, Membership, NodeId};
use quorate_protocol::wire::client::{Limits, MESSAGE_BYTES};
use quorate_raft as raft;
use quorate_state::kv::Page;
use quorate_state::watch::Bounds;
use quorate_store::data_dir::DataDir;
use quorate_store::sync_time::is_in_memory;

/// The largest value that fits in a message together with its key and metadata. The configuration
/// accepts a slightly higher limit.
const READABLE_BYTES: u64 = MESSAGE_BYTES - (128 << 10);

/// The largest range page that fits in a message, allowing for each entry's encoding overhead.
const PAGE_BYTES: u64 = MESSAGE_BYTES / 4 * 3;

/// The longest value of a setting that a status shows.
const SHOWN_BYTES: usize = 200;

/// The quota that a node with this configuration would have on this machine.
#[must_use]
pub fn quota_bytes(config: &Config) -> u64 {
    let fitted = crate::memory::fitted(config, crate::open_files::Share::All);
    crate::memory::room(&fitted).capacity.quota_bytes
}

/// A warning if the limits of this configuration cannot fit in a node's memory on this machine.
#[must_use]
pub fn memory_warning(config: &Config) -> Option<String> {
    crate::memory::warning(&crate::memory::fitted(config, crate::open_files::Share::All))
}

/// The members as the configuration lists them, in order of their ids.
#[must_use]
pub fn membership(config: &Config) -> Membership {
    // With `cluster.peers`, each member's file names only its own client address. All members must
    // build the same list, so the peer address stands in for the client address.
    let is_announced = !config.cluster.peers.is_empty();
    let member = |node: &Node| {
        let client = if is_announced { &node.peer_advertise } else { &node.client_advertise };
        Member::voter(node.id, &node.peer_advertise, client)
    };
    let others = config.cluster.other_peers().map(|(id, peer)| Member::voter(id, peer, peer));
    let mut members: Vec<Member> = config.nodes.iter().map(member).chain(others).collect();
    members.sort_by_key(|member| member.id);
    Membership::of(members)
}

/// Hashes a cluster's name and initial members into an id below 2^53. Nodes that first started with
/// different member lists get different ids, and so never act as one cluster.
#[must_use]
pub fn cluster_id(name: &str, membership: &Membership) -> ClusterId {
    let mut text = format!("{name}\n");
    for Member { id, peer, client, .. } in &membership.members {
        text.push_str(&format!("{id} {peer} {client}\n"));
    }
    ClusterId(xxhash_rust::xxh3::xxh3_64(text.as_bytes()) >> 11)
}

/// Builds the settings for a node's actors.
#[must_use]
pub fn settings(config: &Config, node: &Node, data: &DataDir) -> Settings {
    Settings {
        id: node.id,
        cluster: config.cluster.name.clone(),
        cluster_id: data.cluster_id(),
        restored_history: data.restored_history(),
        former_cluster: data.former_cluster(),
        incarnation: data.incarnation(),
        directory_level: data.required_level(),
        joined: data.joined(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        client_address: node.client.clone(),
        peer_address: node.peer.clone(),
        client_advertise: node.client_advertise.clone(),
        peer_advertise: node.peer_advertise.clone(),
        dial: node.dial.clone(),
        configured: membership(config).members.into_iter().map(|it| (it.id, it.peer)).collect(),
        tls: None,
        jwt: None,
        secrets: Secrets::new(config.secret.clone(), config.other_secret.clone()),
        step_aside: config.raft.step_aside,
        raft: raft::Config { priority: node.priority, ..raft(config, node.id) },
        limits: limits(config),
        queues: queues(config),
        web: web(config),
        metrics: config.metrics.enabled,
        client_threads: client_threads(config.runtime.threads),
        transfer_on_stop: Duration::from_millis(config.raft.transfer_on_stop_ms),
        min_free_bytes: config.storage.min_free_bytes,
        room: crate::memory::room(config),
        slow_sync: Duration::from_millis(config.log.slow_sync_ms),
        close_wait: Duration::from_secs(1),
        playground: None,
        fenced_file: (!config.etcd.name.is_empty())
            .then(|| crate::bootstrap::fenced_file(&node.data_dir)),
        has_bootstrapped: crate::bootstrap::has_bootstrapped(config, data),
        agreed: agreed(config),
        is_on_tmpfs: is_in_memory(&node.data_dir),
        process: crate::process::used,
    }
}

/// The values that a node reports for comparison. A hash stands for one that is long, or that holds
/// a secret by mistake.
fn agreed(config: &Config) -> BTreeMap<String, String> {
    let mut values = config.agreed_values();
    for value in values.values_mut() {
        if value.len() > SHOWN_BYTES || quorate_net::secrets::kind_in(value).is_some() {
            *value = format!("(hash {:08x})", xxhash_rust::xxh3::xxh3_64(value.as_bytes()) >> 32);
        }
    }
    values
}

fn web(config: &Config) -> Web {
    let further = |key, addresses: &[String], is_plain: bool| -> Vec<FurtherAddress> {
        let parsed = addresses.iter().filter(|it| !it.is_empty()).map(|it| without_scheme(it));
        let further = |(has_tls, address): (Option<bool>, &str)| {
            let is_plain = has_tls.map_or(is_plain, |has_tls| !has_tls);
            FurtherAddress { key, address: address.to_owned(), is_plain }
        };
        parsed.map(further).collect()
    };
    let metrics = further("metrics.address", std::slice::from_ref(&config.metrics.address), true);
    Web {
        http: config.http.enabled,
        page: config.http.ui,
        etcd: config.etcd.enabled,
        etcd_json: config.etcd.enabled && config.etcd.json,
        etcd_version: config.etcd.version.clone(),
        etcd_name: config.etcd.name.clone(),
        etcd_progress_ms: config.etcd.progress_ms,
        etcd_streams: config.etcd.streams,
        login_ttl_ms: config.etcd.login_ttl_ms,
        login_idle_ms: config.etcd.login_idle_ms,
        refuses_passwords: !config.etcd.passwords,
        root_password: None,
        exposure: Default::default(),
        probe_addresses: [metrics, further("listen.probes", &config.listen.probes, true)].concat(),
        client_addresses: further("listen.clients", &config.listen.clients, false),
        http_addresses: further("listen.http", &config.listen.http, false),
        peer_addresses: further("listen.peers", &config.listen.peers, false),
        stop_delay: Duration::from_millis(config.runtime.stop_delay_ms),
        allowed_hosts: hosts(config),
        only_hosts: config.http.only_hosts.clone(),
        allowed_origins: config.http.allowed_origins.clone(),
    }
}

/// The configured number, or else one less than the number of cores, which leaves a core for Raft.
/// `available_parallelism` counts the cores that the process may use, given its cgroup's quota.
fn client_threads(configured: u64) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads =
        if configured == 0 { (cores as u64 - 1).clamp(1, MOST_THREADS) } else { configured };
    usize::try_from(threads).unwrap_or(1)
}

/// The allowed `Host` headers: those of `[http]` plus the hosts of all client addresses.
fn hosts(config: &Config) -> Vec<String> {
    let addresses = config.nodes.iter().flat_map(|node| [&node.client, &node.client_advertise]);
    let hosts = addresses.filter_map(|address| Some(address.rsplit_once(':')?.0.to_owned()));
    config.http.allowed_hosts.iter().chain(&config.http.only_hosts).cloned().chain(hosts).collect()
}

fn limits(config: &Config) -> Limits {
    let limits = &config.limits;
    Limits {
        key_bytes: limits.key_bytes,
        value_bytes: limits.value_bytes.min(READABLE_BYTES),
        request_bytes: limits.request_bytes,
        window: limits.window,
        session_ttl_ms: config.session.ttl_ms,
        txn_ops: limits.txn_ops,
    }
}

fn queues(config: &Config) -> Queues {
    let limits = &config.limits;
    let arriving_bytes = limits.arriving_bytes.max(4 * limits.request_bytes);
    Queues {
        sessions: limits.sessions,
        connections: size(limits.connections),
        connections_per_address: size(limits.connections_per_address),
        arriving_bytes,
        list_bytes: size(config.runtime.memory_bytes / 8),
        reply_bytes: size(limits.reply_bytes),
        batch: size(limits.batch),
        peer_queue_bytes: size(limits.peer_queue_bytes),
        http_requests: size(limits.http_requests),
        range_page: Page {
            entries: size(limits.range_page_entries),
            bytes: size(limits.range_page_bytes.min(PAGE_BYTES)),
        },
        watches: Bounds {
            watches: size(limits.watches),
            watches_per_session: size(limits.watches_per_session),
            lag_events: size(limits.watch_lag_events),
            lag_bytes: size(limits.watch_lag_bytes),
            total_bytes: size(arriving_bytes / 4),
            ..Bounds::default()
        },
        history_bytes: size(config.storage.history_bytes),
        ..Queues::default()
    }
}

fn raft(config: &Config, id: NodeId) -> raft::Config {
    let raft = &config.raft;
    let mut seed = [0; 8];
    // The seed only randomizes timeouts. If this call fails, the node id still makes the seed
    // unique.
    let _ = getrandom::fill(&mut seed);
    let defaults = raft::Config::new(id, 0);
    raft::Config {
        id,
        heartbeat: Duration::from_millis(raft.heartbeat_ms),
        // A leader is effectively silent while it sends or stores a request of the maximum size.
        election_timeout: Duration::from_millis(raft.election_timeout_ms)
            .max(limits(config).longest_transfer()),
        seed: u64::from_le_bytes(seed) ^ id.0,
        batch_entries: size(raft.batch_entries),
        batch_bytes: size(raft.batch_bytes),
        inflight_batches: size(raft.inflight_batches),
        inflight_bytes: size(raft.inflight_bytes),
        uncommitted_bytes: size(raft.uncommitted_bytes),
        apply_bytes: size(raft.apply_bytes),
        unapplied_bytes: size(raft.uncommitted_bytes),
        snapshot_entries: raft.snapshot_entries,
        snapshot_bytes: size(raft.snapshot_bytes),
        trailing_entries: raft.trailing_entries,
        memory_bytes: size(raft.memory_bytes),
        catch_up_bytes: raft.catch_up_bytes,
        promote_learners: raft.promote_learners,
        // etcd's tools stop the next member as soon as the added one is healthy.
        promote_after: if config.etcd.name.is_empty() {
            defaults.promote_after
        } else {
            Duration::ZERO
        },
        announce_pause: Some(raft::Config::ANNOUNCE_PAUSE),
        lease_reads: raft.lease_reads,
        lease_margin_percent: u32::try_from(raft.lease_margin_percent).unwrap_or(50),
        ..defaults
    }
}

fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn a_long_value_or_a_secret_is_compared_but_not_shown() {
        let shown = |host: String| {
            let text = format!(
                "cluster.name = 'a'\njwt = {{ keys = 'b', format = 'etcd', issuer = '{host}' }}\n\
                 [[node]]\nid = 1\nclient = '127.0.0.1:1'\npeer = '127.0.0.1:2'\ndata_dir = 'c'"
            );
            let parsed = Config::parse("file", &text, Path::new(""), &BTreeMap::new(), &[], None);
            agreed(&parsed.unwrap().0)["jwt.issuer"].clone()
        };
        assert_eq!(shown("d".to_owned()), "\"d\"");
        let token = format!("qt_{}", "0f".repeat(32));
        let hidden = ["d".repeat(300), "d".repeat(301), token].map(shown);
        assert!(hidden.iter().all(|it| it.starts_with("(hash ")), "{hidden:?}");
        assert_ne!(hidden[0], hidden[1]);
    }

    #[test]
    fn a_client_may_name_the_hosts_that_the_file_names() {
        let text = "
            [cluster]
            name = \"test\"
            [http]
            allowed_hosts = [\"db.example\"]
            [[node]]
            id = 1
            client = \"127.0.0.1:7101\"
            client_advertise = \"n1.db.internal:7101\"
            peer = \"127.0.0.1:7201\"
            data_dir = \"n1\"
        ";
        let none = Default::default();
        let parsed = Config::parse("config.toml", text, Path::new(""), &none, &[], None);
        let (config, _) = parsed.unwrap_or_else(|errors| panic!("{errors}"));
        assert_eq!(hosts(&config), ["db.example", "127.0.0.1", "n1.db.internal"]);
    }
}
