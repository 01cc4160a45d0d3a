//! Recovers a node before any actor starts: reads the data directory, follows the
//! [decision](quorate_core::start) on it, and only then opens the log and the checkpoint.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use quorate_actors::lifecycle::Start;
use quorate_actors::runtime::fatal::disk_failed;
use quorate_config::{Config, Node};
use quorate_core::file_consistency::LogDamage;
use quorate_core::start::{Decision, Refusal};
use quorate_core::wal::{Keep, Recovered};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{ClusterId, Index, Membership, NodeId};
use quorate_raft::{Boot, LogStore};
use quorate_state::kv::StateMachine;
use quorate_store::applied_watermark::WatermarkFile;
use quorate_store::checkpoint::{CheckpointError, Loaded, SledCheckpoints};
use quorate_store::damaged_checkpoints;
use quorate_store::data_dir::{DataDir, Wanted};
use quorate_store::disk::Disk;
use quorate_store::log_engines::{self, Unopened};
use quorate_store::open_file_check::OpenFileCheck;
use quorate_store::scratch_copy::WithoutRoom;
use quorate_store::space::DiskSpace;
use quorate_store::startup_check::{Examined, StartupExaminer};

use crate::file_checks::{Files, Reread};
use crate::open_files::{self, Share};
use crate::settings::{cluster_id, membership, settings};
use crate::start::{Launcher, decide_opened};
use crate::state_files::StateFilesOnDisk;
use crate::{Error, ErrorKind, memory};

/// Loads everything a node needs to start, after [`advance`](crate::start::advance). `joins` is the
/// id of the cluster that a new node joins.
///
/// # Errors
/// If the data directory is unusable or damaged.
pub fn prepare(
    config: &Config,
    node: &Node,
    launcher: Launcher,
    joins: Option<ClusterId>,
    share: Share,
    reread: Option<Reread>,
) -> Result<Start, Error> {
    let measure = memory::gauge(config, share);
    let may_borrow = memory::may_borrow(config);
    let config = &memory::fitted(config, share);
    if let Some(warning) = memory::warning(config) {
        log::warn!("memory: {warning}");
    }
    // An embedded node may have glibc's allocator. That reuses freed memory only within an arena, and
    // hands an exited thread's arena to the next new thread (`arena_thread_freeres`), which here is
    // the state machine's. If any other thread loaded the state, overwrites would double its memory.
    let threads = match share {
        Share::All => std::thread::available_parallelism().map_or(1, usize::from),
        Share::Half => 1,
    };
    let loaded = std::thread::scope(|scope| {
        scope.spawn(|| load(config, node, launcher, joins, threads, reread)).join()
    });
    let mut start = loaded.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    start.settings.room.measure = measure;
    start.settings.room.may_borrow = may_borrow;
    let is_chosen = config.is_set("limits.connections");
    open_files::fit(&mut start.settings, is_chosen, share);
    Ok(start)
}

fn load(
    config: &Config,
    node: &Node,
    launcher: Launcher,
    joins: Option<ClusterId>,
    threads: usize,
    reread: Option<Reread>,
) -> Result<Start, Error> {
    let first = membership(config);
    let wanted = Wanted {
        cluster_name: config.cluster.name.clone(),
        cluster_id: joins.unwrap_or_else(|| cluster_id(&config.cluster.name, &first)),
        node: node.id,
        joins: joins.is_some(),
    };
    let mut data = DataDir::open(&node.data_dir, &wanted)?;
    let disk = Box::new(DiskSpace::of(&node.data_dir));
    let log_files = Arc::new(Disk::new(&node.data_dir));
    let examiner = StartupExaminer {
        data: &data,
        disk: Arc::clone(&log_files),
        options: config.storage.log_options(data.log_owner()),
        keep_bytes: settings(config, node, &data).raft.piece_bytes(),
        cache_bytes: config.storage.sled_cache_bytes,
        threads,
        without_room: WithoutRoom::OpenOriginal,
    };
    let started = Instant::now();
    let (log, checkpoint) = follow_decision(config, node, launcher, &examiner)?;
    let (checkpoints, state) = open_checkpoint(config, node, checkpoint)?;
    let keep = Keep { after: state.applied(), bytes: examiner.keep_bytes };
    let log = log_engines::open_on(examiner.disk, &config.storage.log, examiner.options, keep, log);
    let (mut log_store, recovered) = log.map_err(|error| damaged(node, &error))?;
    let boot = begin(node, &mut data, first, &mut *log_store, recovered, &state)?;
    report(&boot, started);
    if let Some(hash) = state.restored_history() {
        data.set_restored_history(hash)?;
    }
    let settings = settings(config, node, &data);
    let values = checkpoints.values();
    values.halt_with(disk_failed);
    let state_files =
        Box::new(StateFilesOnDisk::of(&node.data_dir, &checkpoints, data.log_owner()));
    let presence = OpenFileCheck::of(log_files, &checkpoints);
    let checkpoints = Box::new(checkpoints.beside_other_work());
    let watermark = WatermarkFile::open(&node.data_dir, data.incarnation());
    let watermark = Arc::new(watermark.map_err(|error| damaged(node, &error))?);
    let node_files = Some(Box::new(Files {
        config: config.clone(),
        node: node.clone(),
        launcher,
        reread,
        wanted,
        incarnation: data.incarnation(),
        presence,
    }) as _);
    let incarnations = Box::new(StoredIncarnations(data));
    Ok(Start {
        settings,
        boot,
        log_store,
        state,
        checkpoints,
        values,
        watermark,
        incarnations,
        disk,
        node_files,
        state_files,
    })
}

/// Returns the log and the checkpoint to start from, after setting a damaged checkpoint aside.
fn follow_decision(
    config: &Config,
    node: &Node,
    launcher: Launcher,
    examiner: &StartupExaminer<'_>,
) -> Result<(Option<Unopened>, Loaded), Error> {
    let started = Instant::now();
    let failed = |error| damaged(node, &error);
    let examine = || {
        let found = examiner.examine().map_err(failed)?;
        let (decision, _) = decide_opened(config, node, launcher, found.startup_check.clone())?;
        Ok::<_, Error>((decision, found))
    };
    let (mut decision, mut found) = examine()?;
    if let Decision::Repair { cause, needs_leader } = decision.clone() {
        let is_empty = found.checkpoint.as_ref().is_ok_and(|it| it.state.applied() == Index(0));
        drop(found);
        let path = node.data_dir.join("state");
        if !(is_empty && damaged_checkpoints::is_blank(&path)) {
            set_aside(&path, &cause, needs_leader).map_err(failed)?;
        }
        if needs_leader && let Some(usable) = examiner.usable_aside() {
            damaged_checkpoints::take_back(&usable, &path).map_err(failed)?;
            log::warn!("checkpoint: {} is intact, and is in use again", usable.display());
        }
        (decision, found) = examine()?;
    }
    let Examined { log, checkpoint, .. } = found;
    let checkpoint = match decision {
        Decision::Refuse(refusal) => return Err(refusal.into()),
        Decision::Repair { cause, .. }
            if !damaged_checkpoints::is_blank(&node.data_dir.join("state")) =>
        {
            Err(cause)
        }
        Decision::Start | Decision::Repair { .. } => checkpoint,
        _ => {
            let dir = node.data_dir.display();
            let text = format!("{dir} has changed while the node started: start it again");
            return Err(Error::new(ErrorKind::Disk, "disk", text));
        }
    };
    let loaded = checkpoint.map_err(|cause| unsteady(&cause))?;
    if loaded.state.applied() > Index(0) {
        let keys = loaded.state.summary().keys;
        let position = loaded.state.position();
        let took = started.elapsed().as_millis();
        log::info!("checkpoint: {keys} keys as of {position}, loaded in {took} ms");
    }
    Ok((log, loaded))
}

/// Replaces the checkpoint's directory with a blank one, and keeps what it held.
fn set_aside(path: &Path, cause: &str, needs_leader: bool) -> Result<(), StoreError> {
    if path.exists() {
        let aside = damaged_checkpoints::put(path)?;
        let source = if needs_leader { "leader" } else { "log" };
        log::warn!(
            "checkpoint: {cause}. It was moved to {} and is kept there, and this node gets the \
             state from its {source}",
            aside.display()
        );
    }
    damaged_checkpoints::make_blank(path)
}

fn open_checkpoint(
    config: &Config,
    node: &Node,
    loaded: Loaded,
) -> Result<(SledCheckpoints, StateMachine), Error> {
    loaded.open(config.storage.sled_cache_bytes).map_err(|error| match error {
        CheckpointError::Store(error) => damaged(node, &error),
        CheckpointError::Damaged { what, .. } => unsteady(&what),
    })
}

/// The error for a checkpoint that could be read a moment ago.
fn unsteady(cause: &str) -> Error {
    let text = format!("disk error: the checkpoint changed while it was read: {cause}");
    Error::new(ErrorKind::Disk, "disk", text)
}

/// Returns Raft's initial state. At a bootstrap member's first start, writes the log's first entry.
fn begin(
    node: &Node,
    data: &mut DataDir,
    first: Membership,
    log: &mut dyn LogStore,
    recovered: Recovered,
    state: &StateMachine,
) -> Result<Boot, Error> {
    warn_of_damage(&recovered);
    let empty = log.last_index() == Index(0) && state.applied() == Index(0);
    let boot = if empty && !data.joined() {
        let boot = Boot::first(first);
        write_first(log, &boot).map_err(|error| damaged(node, &error))?;
        log::info!("log: new, the first entry holds the members of the configuration");
        boot
    } else {
        reconcile(node, log, recovered, state)?
    };
    if !data.initialized() {
        data.set_initialized()?;
    }
    Ok(boot)
}

fn report(boot: &Boot, started: Instant) {
    log::info!(
        "log: {} entries after {}, term {}, recovered in {} ms",
        boot.last().index.0 - boot.base.index.0,
        boot.base,
        boot.hard_state.term,
        started.elapsed().as_millis()
    );
}

fn warn_of_damage(recovered: &Recovered) {
    for flaw in &recovered.flaws {
        log::warn!("log: {flaw}. Check this disk");
    }
    if let Some(torn) = &recovered.torn {
        let path = &torn.path;
        let offset = torn.offset;
        log::warn!(
            "log: cut a torn tail of {path} at byte {offset}; no file shows that it had been synced"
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

fn write_first(log: &mut dyn LogStore, boot: &Boot) -> Result<(), StoreError> {
    log.save_hard_state(boot.hard_state)?;
    log.append(&boot.entries)?;
    log.sync()
}

fn damaged(node: &Node, error: &StoreError) -> Error {
    let damage = LogDamage::Unreadable(error.clone());
    Refusal::of_log(&node.data_dir.to_string_lossy(), node.id, &damage).into()
}

/// The other nodes' incarnations, stored in this node's data directory.
struct StoredIncarnations(DataDir);

impl quorate_protocol::store::Incarnations for StoredIncarnations {
    fn known(&self) -> quorate_protocol::store::KnownDisks {
        self.0.known_disks()
    }

    fn remember(&mut self, node: NodeId, added: Index, incarnation: u64) -> std::io::Result<()> {
        self.0.remember(node, added, incarnation)
    }

    fn store(&self) -> quorate_protocol::types::StoreId {
        self.0.store()
    }

    fn remember_store(&mut self, store: quorate_protocol::types::StoreId) -> std::io::Result<()> {
        self.0.remember_store(store)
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

    fn record_fenced(&mut self, why: &str) -> String {
        crate::bootstrap::record_fenced(self.0.path(), why)
    }
}
