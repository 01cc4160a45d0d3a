//! Internal to Quorate: its configuration. Flags override the environment, which overrides the file
//! and the defaults.
//!
//! All nodes use the same file, and `--id` selects one of its nodes. All errors are reported
//! together, each with its location, its cause and a fix. One table ([`keys`]) lists every key with
//! its type, default, range and description.
//!
//! # To add a key
//!
//! 1. Add a row to [`keys::KEYS`] and a field to its section below. A test checks that they match.
//!    Mark the row as `agreed` if all members need the same value: `doctor` then compares it.
//! 2. Pass the value to the actors or to Raft in `src/node/settings.rs`. Nothing warns about an
//!    unused field.
//! 3. Run `QUORATE_REWRITE=1 cargo xtask quick` to update config.toml. A key in `[limits]` also
//!    needs a row in `tests/documents/limits.rs`.

#![warn(clippy::print_stdout, clippy::print_stderr)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use quorate_core::wal;
use quorate_protocol::types::NodeId;

mod addresses;
mod check;
mod compare;
mod defaults;
mod diagnostics;
mod environment;
mod hosts;
mod jwt;
pub mod keys;
pub mod multi_machine;
mod print;
mod raw_config;
mod secrets;
#[cfg(test)]
mod tests;
pub mod this_machine;

pub use addresses::{peer_in, without_scheme};
use check::Check;
use diagnostics::ConfigText;
pub use diagnostics::{ConfigErrors, Warning};
pub use environment::environment;
pub use hosts::host_fault;
pub use keys::MOST_THREADS;
use keys::{Kind, Unset, find};
pub use print::{explain, print, shipped};
pub use quorate_net::address_of;
use raw_config::{RawConfig, Setting, Value};

macro_rules! section {
    ($(#[$doc:meta])* $name:ident, $prefix:literal { $($field:ident : $kind:ident),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct $name {
            $(#[doc = concat!("`", $prefix, ".", stringify!($field), "`; see [`keys::KEYS`].")]
            pub $field: section!(@type $kind),)*
        }

        impl $name {
            /// The full name and the type of each field, as [`keys::KEYS`] must have them.
            #[cfg(test)]
            const FIELDS: &[(&str, &str)] =
                &[$((concat!($prefix, ".", stringify!($field)), stringify!($kind)),)*];

            fn of(values: &Values<'_>) -> Self {
                Self { $($field: values.$kind(concat!($prefix, ".", stringify!($field))),)* }
            }
        }
    };
    (@type integer) => { u64 };
    (@type bool) => { bool };
    (@type text) => { String };
    (@type list) => { Vec<String> };
}

section!(
    /// The `[cluster]` section.
    Cluster, "cluster" {
        name: text, join: list, peers: list, join_listed: bool, open: bool,
        first_token_file: text,
    }
);
section!(
    /// The `[raft]` section.
    Raft, "raft" {
        heartbeat_ms: integer, election_timeout_ms: integer, batch_entries: integer,
        batch_bytes: integer, inflight_batches: integer, inflight_bytes: integer,
        uncommitted_bytes: integer, apply_bytes: integer, snapshot_entries: integer,
        snapshot_bytes: integer, trailing_entries: integer, memory_bytes: integer,
        catch_up_bytes: integer, promote_learners: bool,
        lease_reads: bool, lease_margin_percent: integer, step_aside: bool,
        transfer_on_stop_ms: integer,
    }
);
section!(
    /// The `[storage]` section.
    Storage, "storage" {
        log: text, segment_bytes: integer, preallocate_bytes: integer, sled_cache_bytes: integer,
        min_free_bytes: integer, quota_bytes: integer, history_bytes: integer, history_ms: integer,
        allow_tmpfs: bool,
    }
);
section!(
    /// The `[limits]` section.
    Limits, "limits" {
        key_bytes: integer, value_bytes: integer, request_bytes: integer, window: integer,
        sessions: integer, connections: integer, connections_per_address: integer,
        arriving_bytes: integer, reply_bytes: integer, batch: integer, peer_queue_bytes: integer,
        http_requests: integer, range_page_entries: integer, range_page_bytes: integer,
        txn_ops: integer, watches: integer, watches_per_session: integer,
        watch_lag_events: integer, watch_lag_bytes: integer,
    }
);
section!(
    /// The `[session]` section.
    Session, "session" { ttl_ms: integer }
);
section!(
    /// The `[tls]` section.
    Tls, "tls" {
        mode: text, ca: text, client_cert: text, client_key: text, peer_cert: text, peer_key: text,
        peer_identity: text, client_certificates: bool, certificate_logins: bool,
        connections: text, peer_ca: text, client_crl: text, peer_crl: text, client_hosts: list,
        peer_hosts: list, peer_names: list, versions: text, cipher_suites: list,
    }
);
section!(
    /// One issuer of JWTs: the `[jwt]` section, or a `[jwt.NAME]`.
    Jwt, "jwt" {
        keys: text, issuer: text, audience: text, claim: text, names: list, rsa_algorithm: text,
        format: text,
    }
);
section!(
    /// The `[listen]` section.
    Listen, "listen" { clients: list, http: list, peers: list, probes: list }
);
section!(
    /// The `[http]` section.
    Http, "http" {
        enabled: bool, ui: bool, allowed_hosts: list, only_hosts: list, allowed_origins: list,
    }
);
section!(
    /// The `[etcd]` section.
    Etcd, "etcd" {
        enabled: bool, json: bool, check_peer_source: bool, version: text, name: text,
        login_ttl_ms: integer, login_idle_ms: integer, progress_ms: integer, streams: integer,
        passwords: bool,
    }
);
section!(
    /// The `[runtime]` section.
    Runtime, "runtime" { threads: integer, memory_bytes: integer, stop_delay_ms: integer }
);
section!(
    /// The `[log]` section.
    Log, "log" { level: text, format: text, slow_sync_ms: integer }
);
section!(
    /// The `[metrics]` section.
    Metrics, "metrics" { enabled: bool, address: text }
);

/// One `[[node]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node's id.
    pub id: NodeId,
    /// The address on which the node listens for clients.
    pub client: String,
    /// The address on which the node listens for other nodes.
    pub peer: String,
    /// The address that clients connect to.
    pub client_advertise: String,
    /// The address that other nodes connect to.
    pub peer_advertise: String,
    /// The directory for the node's data.
    pub data_dir: PathBuf,
    /// Addresses that this node uses for other nodes instead of their advertised ones.
    pub dial: BTreeMap<NodeId, String>,
    /// Whether the node may listen on all addresses without encryption.
    pub insecure_listen: bool,
    /// Leadership moves to the voter with the highest priority.
    pub priority: u16,
}

/// A validated configuration.
#[derive(Clone)]
pub struct Config {
    /// `[cluster]`.
    pub cluster: Cluster,
    /// `[[node]]`, in the order of the file.
    pub nodes: Vec<Node>,
    /// `[raft]`.
    pub raft: Raft,
    /// `[storage]`.
    pub storage: Storage,
    /// `[limits]`.
    pub limits: Limits,
    /// `[session]`.
    pub session: Session,
    /// `[tls]`.
    pub tls: Tls,
    /// The issuers of JWTs, by the names of their sections: `jwt`, and each `jwt.NAME`.
    pub jwt: BTreeMap<String, Jwt>,
    /// `[listen]`.
    pub listen: Listen,
    /// `[http]`.
    pub http: Http,
    /// `[etcd]`.
    pub etcd: Etcd,
    /// `[runtime]`.
    pub runtime: Runtime,
    /// `[log]`.
    pub log: Log,
    /// `[metrics]`.
    pub metrics: Metrics,
    /// The secret that the nodes share, if one is configured.
    pub secret: Option<Vec<u8>>,
    /// The second secret that this node accepts.
    pub other_secret: Option<Vec<u8>>,
    file: String,
    folder: PathBuf,
    values: BTreeMap<&'static str, Setting>,
    issuers: jwt::NamedIssuers,
}

/// Leaves out the secret.
impl std::fmt::Debug for Config {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&print(self, false))
    }
}

impl Tls {
    /// `tls.mode` as it applies to clients.
    #[must_use]
    pub fn client_mode(&self) -> &str {
        if self.connections == "peers" { "off" } else { &self.mode }
    }

    /// `tls.mode` as it applies to other nodes.
    #[must_use]
    pub fn peer_mode(&self) -> &str {
        if self.connections == "clients" { "off" } else { &self.mode }
    }

    /// The certificate and the key that a node, or a command on its machine, uses when it connects
    /// as a client.
    #[must_use]
    pub fn own_as_client(&self) -> [&String; 2] {
        match self.peer_ca.is_empty() && self.peer_mode() != "off" {
            true => [&self.peer_cert, &self.peer_key],
            false => [&self.client_cert, &self.client_key],
        }
    }
}

impl Cluster {
    /// The id and the peer address of each member in `cluster.peers`.
    pub fn other_peers(&self) -> impl Iterator<Item = (NodeId, &str)> {
        self.peers.iter().filter_map(|entry| peer_in(entry))
    }
}

impl Storage {
    /// The options with which the log of `owner` is opened for writing.
    #[must_use]
    pub fn log_options(&self, owner: wal::Identity) -> wal::Options {
        let Self { segment_bytes, preallocate_bytes, .. } = *self;
        wal::Options { segment_bytes, preallocate_bytes, identity: owner }
    }
}

impl Config {
    /// Reads a file, then the environment (`QUORATE__SECTION__KEY`, and `QUORATE_NODE_*` for
    /// the node that runs), then flags.
    ///
    /// # Errors
    /// All problems in the configuration.
    pub fn load(
        path: &Path,
        env: &BTreeMap<String, String>,
        flags: &[(String, String)],
        node: Option<NodeId>,
    ) -> Result<(Self, Vec<Warning>), ConfigErrors> {
        let name = path.display().to_string();
        let text = read_text(path)?;
        let folder = path.parent().map(Path::to_owned).unwrap_or_default();
        Self::parse(&name, &text, &folder, env, flags, node)
    }

    /// Like [`load`](Self::load), but takes the file's text.
    ///
    /// # Errors
    /// All problems in the configuration.
    pub fn parse(
        name: &str,
        text: &str,
        folder: &Path,
        env: &BTreeMap<String, String>,
        flags: &[(String, String)],
        node: Option<NodeId>,
    ) -> Result<(Self, Vec<Warning>), ConfigErrors> {
        let source = ConfigText { name, text };
        if let Some(problem) = source.unquotable() {
            return Err(ConfigErrors { file: name.to_owned(), problems: vec![problem] });
        }
        let mut read = RawConfig::default();
        read.file(&source);
        read.environment(env);
        read.node_environment(env, node);
        read.flags(flags);
        read.adapt_defaults();
        let mut check = Check { source: &source, folder, read: &read, problems: vec![] };
        check.keys();
        check.probe_address();
        let secret = check.secret("cluster.secret_file", node.is_some());
        let other_secret = check.secret("cluster.other_secret_file", node.is_some());
        let nodes = check.nodes();
        check.further_addresses(&nodes);
        check.certificate_rules();
        check.jwt();
        let mut problems = read.problems.clone();
        problems.append(&mut check.problems);
        if problems.iter().any(|problem| !problem.warning) {
            problems.sort_by_key(|problem| (problem.warning, problem.offset));
            return Err(ConfigErrors { file: name.to_owned(), problems });
        }
        let mut config = Self::of(nodes, read.values, read.issuers, secret, name);
        config.other_secret = other_secret;
        config.folder = folder.to_owned();
        Ok((config, problems.into_iter().map(Warning).collect()))
    }

    fn of(
        nodes: Vec<Node>,
        set: BTreeMap<&'static str, Setting>,
        issuers: jwt::NamedIssuers,
        secret: Option<Vec<u8>>,
        file: &str,
    ) -> Self {
        let values = Values(&set);
        Self {
            cluster: Cluster::of(&values),
            nodes,
            raft: Raft::of(&values),
            storage: Storage::of(&values),
            limits: Limits::of(&values),
            session: Session::of(&values),
            tls: Tls::of(&values),
            jwt: jwt::in_use(&set, &issuers),
            listen: Listen::of(&values),
            http: Http::of(&values),
            etcd: Etcd::of(&values),
            runtime: Runtime::of(&values),
            log: Log::of(&values),
            metrics: Metrics::of(&values),
            secret,
            other_secret: None,
            file: file.to_owned(),
            folder: PathBuf::new(),
            values: set,
            issuers,
        }
    }

    /// Whether a key was set explicitly, or has a default that was adapted to other keys. Only a key
    /// that shows no default may behave differently while it is unset.
    ///
    /// # Panics
    /// If the key shows a default.
    #[must_use]
    pub fn is_set(&self, key: &str) -> bool {
        assert!(find(key).is_some_and(|it| it.unset != Unset::Default), "{key} has a default");
        self.values.contains_key(key)
    }

    /// The value of a key that takes a text; empty if it has none.
    #[must_use]
    pub fn text(&self, key: &str) -> String {
        Values(&self.values).text(key)
    }

    /// The name of the configuration file.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.file
    }

    /// Resolves a configured path relative to the configuration file, replacing `{id}` with `node`.
    #[must_use]
    pub fn file(&self, written: &str, node: NodeId) -> PathBuf {
        self.folder.join(written.replace("{id}", &node.to_string()))
    }

    /// Whether two nodes have the same `data_dir`, so that they cannot run on one machine.
    #[must_use]
    pub fn needs_several_machines(&self) -> bool {
        let dirs: BTreeSet<&PathBuf> = self.nodes.iter().map(|node| &node.data_dir).collect();
        dirs.len() < self.nodes.len()
    }

    /// Returns the node with this id.
    ///
    /// # Errors
    /// If there is no such node. The message lists the configured ids.
    pub fn node(&self, id: NodeId) -> Result<&Node, String> {
        self.nodes.iter().find(|node| node.id == id).ok_or_else(|| {
            let ids: Vec<String> = self.nodes.iter().map(|node| node.id.to_string()).collect();
            format!("{} has no node {id} (it has {})", self.file, ids.join(", "))
        })
    }
}

/// The most bytes of a configuration file.
const FILE_BYTES: u64 = 16 << 20;

/// Reads a configuration file.
///
/// # Errors
/// If the file cannot be read, or is not text.
pub fn read_text(path: &Path) -> Result<String, ConfigErrors> {
    let name = path.display().to_string();
    quorate_net::text::read_file(path, FILE_BYTES).map_err(|error| unreadable(&name, &error))
}

/// The values that were set, and the defaults of the others.
struct Values<'a>(&'a BTreeMap<&'static str, Setting>);

impl Values<'_> {
    fn integer(&self, name: &str) -> u64 {
        match self.0.get(name).map(|set| &set.value) {
            Some(Value::Integer(number)) => *number,
            _ => default_integer(name),
        }
    }

    fn bool(&self, name: &str) -> bool {
        match (self.0.get(name).map(|set| &set.value), find(name).map(|key| key.kind)) {
            (Some(Value::Bool(flag)), _) => *flag,
            (_, Some(Kind::Bool(default))) => default,
            _ => false,
        }
    }

    fn text(&self, name: &str) -> String {
        match (self.0.get(name).map(|set| &set.value), find(name).map(|key| key.kind)) {
            (Some(Value::Text(text)), _) => text.clone(),
            (_, Some(Kind::Choice(words))) => (*words.first().unwrap_or(&"")).to_owned(),
            (_, Some(Kind::File(default) | Kind::Version(default))) => default.to_owned(),
            _ => String::new(),
        }
    }

    fn list(&self, name: &str) -> Vec<String> {
        match self.0.get(name).map(|set| &set.value) {
            Some(Value::List(items)) => items.clone(),
            _ => vec![],
        }
    }
}

/// The default of an integer key.
fn default_integer(name: &str) -> u64 {
    match find(name).map(|key| key.kind) {
        Some(Kind::Integer { default, .. }) => default,
        _ => 0,
    }
}

fn unreadable(name: &str, error: &std::io::Error) -> ConfigErrors {
    let what = format!("cannot be read: {error}");
    let help = "run where config.toml is, put it in /etc/quorate, or name another file with \
                --config FILE. `quorate config init` writes a new one";
    let help = (error.kind() != std::io::ErrorKind::InvalidData).then_some(help);
    let problem = diagnostics::Problem::new(name.to_owned(), &what, help);
    ConfigErrors { file: name.to_owned(), problems: vec![problem] }
}
