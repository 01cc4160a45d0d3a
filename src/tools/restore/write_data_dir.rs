//! Writes the first state of a new cluster into a data directory.

use quorate_backup::verified_source::Verified;
use quorate_config::Config;
use quorate_core::wal::Keep;
use quorate_node::last_heard::expect_archives;
use quorate_node::settings::cluster_id;
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{ClusterId, HardState};
use quorate_state::feature_levels::LEVEL;
use quorate_state::kv::backup::Head;
use quorate_state::kv::{Outline, Record};
use quorate_store::checkpoint::SledCheckpoints;
use quorate_store::data_dir::DataDir;
use quorate_store::{etcd_member_file, log_engines};

use crate::offline::unusable;
use crate::{Cause, Error};

/// The size of sled's cache. A restore never reads what it has written.
const CACHE_BYTES: u64 = 8 << 20;

/// Derives an id that differs from the original cluster's, and from that of any restore with a
/// different state or configuration. The state's hash does not cover a kept history. Only that
/// history's size limit, `history`, goes into the id, as in every version. The nodes compare the
/// rest when they connect.
pub(crate) fn new_cluster_id(
    name: &str,
    head: &Head,
    state: &Outline,
    history: Option<u64>,
) -> ClusterId {
    let summary = state.summary();
    let salt = format!("{} {:x} {:x} {}", head.position, head.hash, summary.hash, summary.revision);
    let salt = xxhash_rust::xxh3::xxh3_64_with_seed(salt.as_bytes(), history.unwrap_or(0));
    let members = state.membership().cloned().unwrap_or_default();
    ClusterId(cluster_id(name, &members).0 ^ (salt >> 11))
}

pub(crate) fn nothing_restored(error: &dyn std::fmt::Display) -> Error {
    Error::new(Cause::Disk, format!("disk error: {error}. Nothing was restored: try again"))
}

/// Fills a node's directory as if the node had just installed this state as a snapshot.
pub(crate) fn fill(
    config: &Config,
    data: &mut DataDir,
    backup: &Verified<'_>,
    state: &Outline,
) -> Result<(), Error> {
    let dir = data.path();
    let disk = |error: StoreError| nothing_restored(&error);
    let (checkpoints, _) = SledCheckpoints::open(&dir.join("state"), CACHE_BYTES)
        .map_err(|error| nothing_restored(&error))?;
    let state_bytes = state.summary().state_bytes;
    backup.with_keys(|keys: &mut dyn Iterator<Item = Record>| {
        checkpoints.fill(state.records(keys), state_bytes).map_err(disk)
    })?;
    let options = config.storage.log_options(data.log_owner());
    let begin = || {
        let (mut log, _) = log_engines::open(dir, &config.storage.log, options, Keep::ALL)?;
        log.reset(state.position())?;
        log.save_hard_state(HardState { term: state.position().term, vote: None })?;
        log.sync()
    };
    begin().map_err(disk)?;
    expect_archives(dir, &backup.head.archives).map_err(|error| nothing_restored(&error))?;
    if !config.etcd.name.is_empty() {
        etcd_member_file::put(dir).map_err(|error| nothing_restored(&error))?;
    }
    // The backup may hold anything that this version can store, and an older version could see
    // such a checkpoint as damaged.
    data.require_level(LEVEL).map_err(|error| nothing_restored(&error))?;
    data.set_initialized().map_err(|error| unusable(&error))
}
