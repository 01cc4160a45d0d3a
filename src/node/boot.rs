//! Recovers a node before any actor starts: opens the data directory, loads the log and the
//! checkpoint, and reconciles the two.

use std::sync::Arc;
use std::time::Instant;

use quorate_actors::lifecycle::Start;
use quorate_actors::runtime::fatal::disk_failed;
use quorate_config::{Config, Node};
use quorate_core::floor::FloorStore;
use quorate_core::kv::StateMachine;
use quorate_core::raft::Boot;
use quorate_core::store::{LogStore, StoreError};
use quorate_core::types::{ClusterId, Index, Membership, NodeId, Position};
use quorate_core::wal::{Keep, Recovered};
use quorate_store::aside::{self, Opened};
use quorate_store::checkpoint::{CheckpointError, SledCheckpoints};
use quorate_store::data_dir::{DataDir, Wanted, refuse_unfinished};
use quorate_store::disk::Disk;
use quorate_store::floor::FloorFile;
use quorate_store::logs;
use quorate_store::presence::Presence;
use quorate_store::restoring;
use quorate_store::space::FileSystem;

use crate::inspector::{Files, Reread};
use crate::open_files::{self, Share};
use crate::settings::{cluster_id, membership, settings};
use crate::{Error, ErrorKind, memory};

/// Loads everything a node needs to start. `joins` is the id of the cluster that a new node joins.
///
/// # Errors
/// If the data directory is unusable or damaged.
pub fn prepare(
    config: &Config,
    node: &Node,
    joins: Option<ClusterId>,
    share: Share,
    reread: Option<Reread>,
) -> Result<Start, Error> {
    let measure = memory::gauge(config, share);
    let config = &memory::fitted(config, share);
    // An embedded node may have glibc's allocator. That reuses freed memory only within an arena, and
    // hands an exited thread's arena to the next new thread (`arena_thread_freeres`), which here is
    // the state machine's. If the main thread loaded the state, overwrites would double its memory.
    let loaded =
        std::thread::scope(|scope| scope.spawn(|| load(config, node, joins, reread)).join());
    let mut start = loaded.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    start.settings.room.measure = measure;
    let is_chosen = config.is_set("limits.connections");
    open_files::fit(&mut start.settings, is_chosen, share);
    Ok(start)
}

fn load(
    config: &Config,
    node: &Node,
    joins: Option<ClusterId>,
    reread: Option<Reread>,
) -> Result<Start, Error> {
    let first = membership(config);
    let wanted = Wanted {
        cluster_name: config.cluster.name.clone(),
        cluster_id: joins.unwrap_or_else(|| cluster_id(&config.cluster.name, &first)),
        node: node.id,
        joins: joins.is_some(),
    };
    if DataDir::is_new(&node.data_dir) {
        crate::founding::refuse_etcds_data(&node.data_dir)?;
    }
    if !wanted.joins && DataDir::is_new(&node.data_dir) {
        refuse_beside_a_restore(config)?;
    }
    let mut data = DataDir::open(&node.data_dir, &wanted)?;
    let disk = Box::new(FileSystem::of(&node.data_dir));
    let mut opened = open_checkpoints(config, node, &data)?;
    if let Some(hash) = opened.1.restored_history() {
        data.set_restored_history(hash)?;
    }
    let mut settings = settings(config, node, &data);
    // The history omits times only to allow a downgrade to 0.3.0, which is impossible after a
    // restore.
    settings.queues.history_times |= data.required_level() >= quorate_core::levels::V0_4;
    let keep = Keep { after: opened.1.applied(), bytes: settings.raft.piece_bytes() };
    let log_files = Arc::new(Disk::new(&node.data_dir));
    let (log_store, boot) =
        recover(config, node, &mut data, first, &mut opened, (&log_files, keep))?;
    let (checkpoints, state) = opened;
    let values = checkpoints.values();
    values.halt_with(disk_failed);
    let checkpoints = Box::new(checkpoints.beside_other_work());
    let floor = FloorFile::open(&node.data_dir, data.incarnation());
    let floor = Arc::new(floor.map_err(|error| damaged(node, &error))?);
    let inspector = Some(Box::new(Files {
        config: config.clone(),
        node: node.clone(),
        reread,
        wanted,
        incarnation: data.incarnation(),
        presence: Presence::of(log_files, Arc::clone(&values)),
    }) as _);
    let incarnations = Box::new(StoredIncarnations(data));
    Ok(Start {
        settings,
        boot,
        log_store,
        state,
        checkpoints,
        values,
        floor,
        incarnations,
        disk,
        inspector,
    })
}

/// Refuses to start if another node's directory holds an unfinished restore. A restore that was
/// interrupted early marks only some directories, and the rest would form an empty cluster.
fn refuse_beside_a_restore(config: &Config) -> Result<(), Error> {
    // A directory that this process cannot read belongs to another user; ignore it.
    let unfinished = |node: &&Node| restoring::is_unfinished(&node.data_dir).unwrap_or(false);
    let other = config.nodes.iter().find(unfinished);
    let refused = other.map_or(Ok(()), |other| refuse_unfinished(&other.data_dir));
    Ok(refused?)
}

/// Opens the checkpoint and loads its state. A damaged checkpoint is moved aside, since the leader
/// can send the state again.
fn open_checkpoints(config: &Config, node: &Node, data: &DataDir) -> Result<Opened, Error> {
    let started = Instant::now();
    let path = node.data_dir.join("state");
    let cache = config.storage.sled_cache_bytes;
    let opened = match SledCheckpoints::open_with_log(&path, cache, |state| {
        replay_applied(state, node, data);
    }) {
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
            Error::new(ErrorKind::Disk, "disk", format!("disk error: {error}"))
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

/// Applies the log entries after the state's index. As on node startup, a log that predates an
/// installed snapshot is ignored.
///
/// # Errors
/// Returns the log's base position if there is a gap between the state and the log.
pub fn replay(state: &mut StateMachine, found: Recovered) -> Result<(), Position> {
    let boot = Boot {
        settled: found.settled,
        hard_state: found.hard_state,
        base: found.base,
        unloaded: found.unloaded,
        entries: found.entries,
        state: state.position(),
        state_membership: state.membership().cloned(),
    };
    let (boot, _) = boot.reconciled();
    if boot.base.index > state.applied() {
        return Err(boot.base);
    }
    let from = state.applied();
    for entry in boot.entries.iter().filter(|entry| entry.index > from) {
        state.apply(entry);
        state.trim_history();
    }
    Ok(())
}

/// Applies the entries that the node had applied before it stopped, as far as its log can be read.
fn replay_applied(state: &mut StateMachine, node: &Node, data: &DataDir) {
    let floor = FloorFile::open(&node.data_dir, data.incarnation()).ok().and_then(|it| it.found());
    let Ok(mut log) = logs::inspect(&node.data_dir, data.log_owner()) else { return };
    if let Some(last) = log.entries.iter().position(|entry| Some(entry.position()) == floor) {
        log.entries.truncate(last + 1);
        _ = replay(state, log);
    }
}

fn recover(
    config: &Config,
    node: &Node,
    data: &mut DataDir,
    first: Membership,
    opened: &mut Opened,
    (files, keep): (&Arc<Disk>, Keep),
) -> Result<(Box<dyn LogStore>, Boot), Error> {
    let started = Instant::now();
    // A joining node may have an empty log, but a missing log means that data was lost.
    let had_log = logs::kept_in(&node.data_dir).is_some();
    if is_lost(data, had_log, false) {
        return Err(lost(node));
    }
    check_engine(config, node)?;
    let options = config.storage.log_options(data.log_owner());
    let log = logs::open_on(Arc::clone(files), &config.storage.log, options, keep);
    let (mut log, recovered) = log.map_err(|error| damaged(node, &error))?;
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
        data.set_initialized()?;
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
fn take_back(config: &Config, node: &Node, opened: &mut Opened, begin: Index) -> Result<(), Error> {
    let path = node.data_dir.join("state");
    let cache = config.storage.sled_cache_bytes;
    let taken = aside::take_back(&path, cache, opened, begin);
    taken.map_err(|error| damaged(node, &error))
}

/// Checks that `storage.log` names the engine of the log that is there.
pub(crate) fn check_engine(config: &Config, node: &Node) -> Result<(), Error> {
    let wanted = config.storage.log.as_str();
    let there = logs::kept_in(&node.data_dir).unwrap_or(wanted);
    if there != wanted {
        let text = format!(
            "node {} keeps its log in {there}, and storage.log says {wanted}: set it back to \
             \"{there}\". A log cannot be converted; replace the node to change its storage",
            node.id
        );
        return Err(Error::config(text));
    }
    Ok(())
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
) -> Result<Boot, Error> {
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
        log::info!("log: the log is older than the checkpoint, so a new log begins after {base}");
        log.reset(base).map_err(|error| damaged(node, &error))?;
    }
    if boot.hard_state != found {
        log.save_hard_state(boot.hard_state).map_err(|error| damaged(node, &error))?;
    }
    log.sync().map_err(|error| damaged(node, &error))?;
    if boot.state.index < boot.base.index {
        log::warn!(
            "checkpoint: it holds the state up to {}, but the log only begins after {}: this node \
             can vote now, and will serve clients again when its leader has sent it a snapshot. If \
             no other node has the state, stop this node and try quorate recover before you \
             restore a backup",
            boot.state,
            boot.base
        );
    }
    Ok(boot)
}

/// Whether an initialized node has lost its log. An empty log is normal only for a node that joined
/// and has not received entries yet.
#[must_use]
pub fn is_lost(data: &DataDir, had_log: bool, nothing: bool) -> bool {
    data.initialized() && (!had_log || nothing && !data.joined())
}

/// The error for a node that has lost its log.
fn lost(node: &Node) -> Error {
    let text = format!(
        "damaged data: the log in {} is empty, but it held entries before. Node {} does not start, because it \
         would vote as if it had never voted. The other nodes have its data: replace this node",
        node.data_dir.display(),
        node.id
    );
    Error::new(ErrorKind::Damaged, "damaged", text)
}

fn write_first(log: &mut dyn LogStore, boot: &Boot) -> Result<(), StoreError> {
    log.save_hard_state(boot.hard_state)?;
    log.append(&boot.entries)?;
    log.sync()
}

fn damaged(node: &Node, error: &StoreError) -> Error {
    let dir = node.data_dir.display();
    match error {
        StoreError::Io { .. } => Error::new(
            ErrorKind::Disk,
            "disk",
            format!(
                "disk error: {error}. Node {} does not start; nothing was changed in {dir}",
                node.id
            ),
        ),
        StoreError::Damaged { .. } => Error::new(
            ErrorKind::Damaged,
            "damaged",
            format!(
                "damaged data: {error}. Node {} does not start, because it could vote on a shortened log. \
                 The other nodes have its data: keep {dir} for inspection and replace this node",
                node.id
            ),
        ),
        StoreError::Foreign { .. } => Error::new(
            ErrorKind::WrongData,
            "data_directory",
            format!("{error}. Check `data_dir` in the configuration or --id"),
        ),
    }
}

/// The other nodes' incarnations, stored in this node's data directory.
struct StoredIncarnations(DataDir);

impl quorate_core::store::Incarnations for StoredIncarnations {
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

    fn require_level(&mut self, level: u64) -> quorate_core::store::DeferredWrite {
        self.0.require_level(level)
    }

    fn remember_level(&mut self, level: u64) -> quorate_core::store::DeferredWrite {
        self.0.remember_level(level)
    }
}
