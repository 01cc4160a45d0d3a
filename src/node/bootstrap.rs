//! Manages the data directory during a first start. Until a node has taken part in a cluster, its
//! directory counts as empty, so it can restart with a corrected member list or with `--join`.

use std::fs::DirEntry;
use std::io;
use std::path::{Path, PathBuf};

use quorate_actors::lifecycle::Start;
use quorate_actors::node_status::first_start::FirstStart;
use quorate_config::{Config, Node};
use quorate_core::bootstrap::{Bootstrap, FIRST_TERM, bootstrap_members};
use quorate_core::wal::Keep;
use quorate_protocol::types::Index;
use quorate_store::data_dir::DataDir;
use quorate_store::first_start::FirstStartFile;
use quorate_store::layout::{self, FENCED, Property};
use quorate_store::startup_check::StartupExaminer;

use crate::Error;
use crate::settings::{cluster_id, membership};

/// The first line of the `config.toml` that a node with etcd's flags saves in its directory.
pub const FROM_FLAGS: &str =
    "# Made from etcd's flags. A node that is started with them does not read this file.";

/// Whether a node has written this configuration, and not a person.
#[must_use]
pub fn is_from_flags(file: &Path) -> bool {
    std::fs::read_to_string(file).is_ok_and(|text| text.starts_with(FROM_FLAGS))
}

/// The file in which a node records that it must not serve this data again: its log went back, or
/// its cluster runs elsewhere. kubeadm's first member only ever lists itself, so after losing its disk
/// it bootstraps a second cluster.
#[must_use]
pub fn fenced_file(dir: &Path) -> PathBuf {
    dir.join(FENCED)
}

/// Durably writes [`fenced_file`], and returns the message with which the node stops.
#[must_use]
pub fn record_fenced(dir: &Path, why: &str) -> String {
    match quorate_store::data_dir::write(dir, FENCED, why) {
        Ok(()) => why.to_owned(),
        Err(error) => format!(
            "{why}. Do not restart this node as it is: it cannot record this in {}: {error}",
            fenced_file(dir).display()
        ),
    }
}

/// Whether a node has bootstrapped its cluster without data, and has neither joined nor been
/// restored.
pub(crate) fn has_bootstrapped(config: &Config, data: &DataDir) -> bool {
    data.cluster_id() == cluster_id(&config.cluster.name, &membership(config))
        && data.bootstrapped_at().is_some()
}

/// Locks the node's directory if it holds nothing but the files of an unfinished first start.
#[must_use]
pub fn lock_if_unused(node: &Node) -> Option<DataDir> {
    if !FirstStartFile::of(&node.data_dir).exists() {
        return None;
    }
    let data = DataDir::look(&node.data_dir).ok()?;
    let is_ours = |entry: DirEntry| {
        layout::has(&entry.file_name().to_string_lossy(), Property::FirstStart)
            || entry.file_name() == "config.toml" && is_from_flags(&entry.path())
    };
    let has_only_ours = node.data_dir.read_dir().ok()?.all(|entry| entry.is_ok_and(is_ours));
    (has_only_ours && data.node() == node.id && is_unused(&data)).then_some(data)
}

/// Checks in the log that the node never took part in a cluster. The first-start file does not
/// prove that, because a stored directory may still have that file after it has served.
pub(crate) fn is_unused(data: &DataDir) -> bool {
    if !data.initialized() {
        return true;
    }
    let Ok(Some(log)) = StartupExaminer::offline(data).log(Keep::default()) else { return false };
    log.found().hard_state.term == FIRST_TERM && log.found().base.index == Index(0)
}

/// Prepares the check that a new node makes with the other bootstrap members. Returns `None` if the
/// node has data, is joining, or is the only member.
///
/// # Errors
/// If the record of an earlier first start cannot be read or removed.
pub fn prepare(node: &Node, start: &Start) -> Result<Option<FirstStart>, Error> {
    let file = FirstStartFile::of(&node.data_dir);
    let mut others = bootstrap_members(&start.boot).unwrap_or_default();
    others.remove(&node.id);
    if others.is_empty() {
        file.remove().map_err(|error| failed(node, &error))?;
        return Ok(None);
    }
    let refused_by = file.load().map_err(|error| failed(node, &error))?;
    let bootstrap = Bootstrap::new(&others, &refused_by);
    Ok(Some(FirstStart { bootstrap, record: Box::new(file) }))
}

fn failed(node: &Node, error: &io::Error) -> Error {
    Error::file(&node.data_dir, error)
}
