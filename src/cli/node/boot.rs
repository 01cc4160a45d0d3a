//! Recovers a node before any actor starts: opens the data directory, loads the log and the
//! checkpoint, and reconciles the two.

use std::time::{Duration, Instant};

use quorate_actors::node::Start;
use quorate_core::kv::StateMachine;
use quorate_core::raft::Boot;
use quorate_core::store::{LogStore, StoreError};
use quorate_core::types::{Index, Membership, NodeId};
use quorate_core::wal::{Identity, Keep, Options, Recovered};

use super::open_files;
use super::settings::{cluster_id, membership, settings};
use crate::cli::access::plain;
use crate::cli::connect::http_get;
use crate::cli::output::{Failed, exit};
use crate::config::{Config, Node};
use crate::store::aside::{self, Opened};
use crate::store::checkpoint::{CheckpointError, SledCheckpoints};
use crate::store::data_dir::{DataDir, DataDirError, Wanted, refuse_unfinished};
use crate::store::logs;
use crate::store::restoring;
use crate::store::space::FileSystem;

/// How long and how often a joining node retries. The other nodes may still be starting.
const JOIN_TIME: Duration = Duration::from_secs(60);
const JOIN_PAUSE: Duration = Duration::from_millis(500);
/// The timeout for each request while joining. A suspended node would never answer.
const ANSWER_TIME: Duration = Duration::from_secs(3);

/// Loads everything a node needs to start. `join` holds the client addresses of a cluster to join.
///
/// # Errors
/// If the data directory is unusable or damaged, or the cluster cannot be joined.
pub fn prepare(config: &Config, node: &Node, join: &[String]) -> Result<Start, Failed> {
    // glibc reuses freed memory only within an arena, and hands an exited thread's arena to the
    // next new thread (`arena_thread_freeres` in malloc/arena.c), which here is the node's thread.
    // If the main thread loaded the state, memory use would double as the state is overwritten.
    let loaded = std::thread::scope(|scope| scope.spawn(|| load(config, node, join)).join());
    loaded.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn load(config: &Config, node: &Node, join: &[String]) -> Result<Start, Failed> {
    let first = membership(config);
    let wanted = wanted(config, node, &first, join)?;
    if !wanted.joins && DataDir::is_new(&node.data_dir) {
        refuse_beside_a_restore(config)?;
    }
    let mut data = DataDir::open(&node.data_dir, &wanted).map_err(|error| not_opened(&error))?;
    let disk = Box::new(FileSystem::of(&node.data_dir));
    let mut settings = settings(config, node, &data);
    open_files::fit(&mut settings.queues);
    let mut opened = open_checkpoints(config, node)?;
    let keep = Keep { after: opened.1.applied(), bytes: settings.raft.piece_bytes() };
    let (log_store, boot) = recover(config, node, &mut data, first, &mut opened, keep)?;
    let (checkpoints, state) = opened;
    let checkpoints = Box::new(checkpoints.beside_other_work());
    let incarnations = Box::new(StoredIncarnations(data));
    Ok(Start { settings, boot, log_store, state, checkpoints, incarnations, disk })
}

/// Refuses to start if another node's directory holds an unfinished restore. A restore that was
/// interrupted early marks only some directories, and the rest would form an empty cluster.
fn refuse_beside_a_restore(config: &Config) -> Result<(), Failed> {
    // A directory that this process cannot read belongs to another user; ignore it.
    let unfinished = |node: &&Node| restoring::is_unfinished(&node.data_dir).unwrap_or(false);
    let other = config.nodes.iter().find(unfinished);
    let refused = other.map_or(Ok(()), |other| refuse_unfinished(&other.data_dir));
    refused.map_err(|error| not_opened(&error))
}

/// The identity that the data directory must have. A joining node asks the cluster for its id.
fn wanted(
    config: &Config,
    node: &Node,
    first: &Membership,
    join: &[String],
) -> Result<Wanted, Failed> {
    let name = &config.cluster.name;
    let join = if join.is_empty() { &config.cluster.join } else { join };
    let joins = !join.is_empty() && DataDir::is_new(&node.data_dir);
    let cluster_id =
        if joins { ask_cluster_id(name, node.id, join)? } else { cluster_id(name, first) };
    Ok(Wanted { cluster_name: name.clone(), cluster_id, node: node.id, joins })
}

/// The id of the cluster that runs at these client addresses.
fn ask_cluster_id(name: &str, node: NodeId, join: &[String]) -> Result<u64, Failed> {
    let deadline = Instant::now() + JOIN_TIME;
    let mut warned = false;
    loop {
        match ask_once(name, node, join)? {
            Ok(id) => return Ok(id),
            Err(failed) if Instant::now() >= deadline => return Err(failed),
            Err(failed) => {
                if !std::mem::replace(&mut warned, true) {
                    log::warn!("node: {failed}; it goes on asking for {} s", JOIN_TIME.as_secs());
                }
                std::thread::sleep(JOIN_PAUSE);
            }
        }
    }
}

/// Asks each address once. The inner error can be retried; the outer one, a wrong cluster name,
/// cannot.
fn ask_once(name: &str, node: NodeId, join: &[String]) -> Result<Result<u64, Failed>, Failed> {
    let mut errors = Vec::new();
    for address in join {
        let request = http_get(address, "/v1/status").config();
        let answer = request.timeout_global(Some(ANSWER_TIME)).build().call();
        let answer = answer.and_then(|mut answer| answer.body_mut().read_to_string());
        let status: serde_json::Value = match answer.map(|text| serde_json::from_str(&text)) {
            Ok(Ok(status)) => status,
            Ok(Err(error)) => {
                errors.push(format!("{address}: no status: {error}"));
                continue;
            }
            Err(error) => {
                errors.push(format!("{address}: {}", plain(&error)));
                continue;
            }
        };
        let theirs = status.get("cluster").and_then(|value| value.as_str()).unwrap_or_default();
        if theirs != name {
            let text = format!(
                "{address} belongs to cluster \"{theirs}\", and node {node} is configured for \"{name}\": \
                 make cluster.name equal, or join another cluster"
            );
            return Err(Failed::new(exit::CONFIG, "wrong_cluster", text));
        }
        if let Some(id) = status.get("cluster_id").and_then(serde_json::Value::as_u64) {
            log::info!("node: joins cluster \"{name}\" at {address}");
            return Ok(Ok(id));
        }
        errors.push(format!("{address}: it does not report its cluster's id"));
    }
    let text = format!(
        "node {node} cannot join: none of the nodes in cluster.join answers ({})",
        errors.join("; ")
    );
    Ok(Err(Failed::new(exit::UNREACHABLE, "unreachable", text)))
}

/// Opens the checkpoint and loads its state. A damaged checkpoint is moved aside, since the leader
/// can send the state again.
fn open_checkpoints(config: &Config, node: &Node) -> Result<Opened, Failed> {
    let started = Instant::now();
    let path = node.data_dir.join("state");
    let cache = config.storage.sled_cache_bytes;
    let opened = match SledCheckpoints::open(&path, cache) {
        Err(CheckpointError::Damaged { what, .. }) => {
            let aside = aside::put(&path).map_err(|error| damaged(node, &error))?;
            log::warn!(
                "checkpoint: {what}. It was moved to {} and is kept there, and this node gets the state from its leader",
                aside.display()
            );
            SledCheckpoints::open(&path, cache)
        }
        other => other,
    };
    let (store, state) = opened.map_err(|error| match error {
        CheckpointError::Store(error) => damaged(node, &error),
        CheckpointError::Damaged { .. } => {
            Failed::new(exit::DISK, "disk", format!("disk error: {error}"))
        }
    })?;
    let state = state.unwrap_or_default();
    if state.applied() > Index(0) {
        let keys = state.summary().keys;
        let position = state.position();
        let took = started.elapsed().as_millis();
        log::info!("checkpoint: {keys} keys as of {position}, loaded in {took} ms");
    }
    Ok((store, state))
}

fn recover(
    config: &Config,
    node: &Node,
    data: &mut DataDir,
    first: Membership,
    opened: &mut Opened,
    keep: Keep,
) -> Result<(Box<dyn LogStore>, Boot), Failed> {
    let started = Instant::now();
    let identity =
        Identity { cluster: data.cluster_id(), node: node.id, incarnation: data.incarnation() };
    // A joining node may have an empty log, but a missing log means that data was lost.
    let had_log = logs::kept_in(&node.data_dir).is_some();
    if is_lost(data, had_log, false) {
        return Err(lost(node));
    }
    let (mut log, recovered) = open_log(config, node, identity, keep)?;
    warn_of_torn_tail(&recovered);
    if opened.1.applied() < recovered.base.index {
        take_back(config, node, opened, recovered.base.index)?;
    }
    let state = &opened.1;
    let nothing = log.last_index() == Index(0);
    let empty = nothing && state.applied() == Index(0);
    // A checkpoint cannot replace the log: it lacks the vote and any later acknowledged entries.
    if is_lost(data, had_log, nothing) {
        return Err(lost(node));
    }
    let boot = if empty && !data.joined() {
        let boot = Boot::first(first);
        write_first(&mut *log, &boot).map_err(|error| damaged(node, &error))?;
        log::info!("log: new, the first entry holds the members of the configuration");
        boot
    } else {
        reconcile(node, &mut *log, recovered, state)?
    };
    if !data.initialized() {
        data.set_initialized().map_err(|error| not_opened(&error))?;
    }
    log::info!(
        "log: {} entries after {}, term {}, recovered in {} ms",
        boot.last().index.0 - boot.base.index.0,
        boot.base,
        boot.hard_state.term,
        started.elapsed().as_millis()
    );
    Ok((log, boot))
}

/// Tries to close a gap between the checkpoint and the log with a checkpoint that was moved aside.
fn take_back(
    config: &Config,
    node: &Node,
    opened: &mut Opened,
    begin: Index,
) -> Result<(), Failed> {
    let path = node.data_dir.join("state");
    let cache = config.storage.sled_cache_bytes;
    let taken = aside::take_back(&path, cache, opened, begin);
    taken.map_err(|error| damaged(node, &error))
}

/// Opens the log with the backend that `storage.log` selects.
fn open_log(
    config: &Config,
    node: &Node,
    identity: Identity,
    keep: Keep,
) -> Result<(Box<dyn LogStore>, Recovered), Failed> {
    let wanted = config.storage.log.as_str();
    let there = logs::kept_in(&node.data_dir).unwrap_or(wanted);
    if there != wanted {
        let text = format!(
            "node {} keeps its log in {there}, and storage.log says {wanted}: set it back to \"{there}\". A log is not \
             moved from one to the other; replace the node to change it",
            node.id
        );
        return Err(Failed::new(exit::CONFIG, "config", text));
    }
    let options = Options {
        segment_bytes: config.storage.segment_bytes,
        preallocate_bytes: config.storage.preallocate_bytes,
        identity,
    };
    logs::open(&node.data_dir, wanted, options, keep).map_err(|error| damaged(node, &error))
}

fn warn_of_torn_tail(recovered: &Recovered) {
    if let Some(torn) = &recovered.torn {
        let path = &torn.path;
        let offset = torn.offset;
        log::warn!(
            "log: cut a torn tail of {path} at byte {offset}; nothing acknowledged was in it"
        );
    }
}

/// Makes the log consistent with the checkpoint, and returns Raft's initial state.
fn reconcile(
    node: &Node,
    log: &mut dyn LogStore,
    recovered: Recovered,
    state: &StateMachine,
) -> Result<Boot, Failed> {
    let boot = Boot {
        hard_state: recovered.hard_state,
        settled: recovered.settled,
        base: recovered.base,
        unloaded: recovered.unloaded,
        entries: recovered.entries,
        state: state.position(),
        state_membership: state.membership().cloned(),
    };
    let found = recovered.hard_state;
    let (boot, begins_at) = boot.reconciled();
    if let Some(base) = begins_at {
        log::info!("log: it is older than the checkpoint, and restarts after {base}");
        log.reset(base).map_err(|error| damaged(node, &error))?;
    }
    if boot.hard_state != found {
        log.save_hard_state(boot.hard_state).map_err(|error| damaged(node, &error))?;
    }
    log.sync().map_err(|error| damaged(node, &error))?;
    if boot.state.index < boot.base.index {
        log::warn!(
            "checkpoint: it holds the state up to {}, and the log begins after {}: this node votes, \
             and serves again when its leader has sent it a snapshot. If no other node has the state, restore a backup",
            boot.state,
            boot.base
        );
    }
    Ok(boot)
}

fn not_opened(error: &DataDirError) -> Failed {
    Failed::new(error.exit_code(), "data_directory", error.to_string())
}

/// Whether an initialized node has lost its log. An empty log is normal only for a node that joined
/// and has not received entries yet.
pub(crate) fn is_lost(data: &DataDir, had_log: bool, nothing: bool) -> bool {
    data.initialized() && (!had_log || nothing && !data.joined())
}

/// The error for a node that has lost its log.
fn lost(node: &Node) -> Failed {
    let text = format!(
        "damaged data: the log in {} is empty, but it held entries before. Node {} does not start, because it \
         would vote as if it had never voted. The other nodes have its data: replace this node",
        node.data_dir.display(),
        node.id
    );
    Failed::new(exit::DAMAGED, "damaged", text)
}

fn write_first(log: &mut dyn LogStore, boot: &Boot) -> Result<(), StoreError> {
    log.save_hard_state(boot.hard_state)?;
    log.append(&boot.entries)?;
    log.sync()
}

fn damaged(node: &Node, error: &StoreError) -> Failed {
    let dir = node.data_dir.display();
    match error {
        StoreError::Io { .. } => Failed::new(
            exit::DISK,
            "disk",
            format!(
                "disk error: {error}. Node {} does not start; nothing was changed in {dir}",
                node.id
            ),
        ),
        StoreError::Damaged { .. } => Failed::new(
            exit::DAMAGED,
            "damaged",
            format!(
                "damaged data: {error}. Node {} does not start, because it could vote on a shortened log. \
                 The other nodes have its data: keep {dir} for inspection and replace this node",
                node.id
            ),
        ),
        StoreError::Foreign { .. } => Failed::new(
            exit::WRONG_DATA_DIRECTORY,
            "data_directory",
            format!("{error}. Check `data_dir` in the configuration or --id"),
        ),
    }
}

/// The other nodes' incarnations, stored in this node's data directory.
struct StoredIncarnations(DataDir);

impl quorate_actors::peer::handshake::Incarnations for StoredIncarnations {
    fn known(&self, node: NodeId, added: Index) -> Option<u64> {
        self.0.known_incarnation(node, added)
    }

    fn met(&self, node: NodeId, incarnation: u64) -> bool {
        self.0.met(node, incarnation)
    }

    fn remember(&mut self, node: NodeId, added: Index, incarnation: u64) -> std::io::Result<()> {
        self.0.remember(node, added, incarnation)
    }

    fn level(&self) -> u64 {
        self.0.level()
    }

    fn require_level(&mut self, level: u64) -> std::io::Result<()> {
        self.0.require_level(level)
    }

    fn remember_level(&mut self, level: u64) -> std::io::Result<()> {
        self.0.remember_level(level)
    }
}
