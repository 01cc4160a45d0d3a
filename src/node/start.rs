//! Gives [the decision at a start](quorate_core::start) its inputs from a node's configuration, and
//! carries out the steps that all launchers share.

use quorate_config::{Config, Node};
use quorate_core::file_consistency::StartupCheck;
use quorate_core::start::{
    Answers, Configured, Decision, EtcdFlags, Files, Flags, Part, Step, decide,
};
use quorate_store::data_dir::{DataDir, DataDirError, survey, survey_unlocked};
use quorate_store::layout::FENCED;
use quorate_store::restoring;
use quorate_store::sync_time::is_in_memory;

use crate::Error;
use crate::bootstrap::is_unused;
use crate::settings::{cluster_id, membership};

/// Where a node's configuration comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Launcher {
    /// A file, or a program.
    Config,
    /// Like `Config`, for a node whose data need not last: one of `quorate cluster`, of the
    /// playground or of a test.
    Trial,
    /// etcd's flags. The launcher has already acted on those that only etcd has.
    Etcd,
}

/// Checks that a node's writes would outlast a reboot. The directory need not exist yet.
///
/// # Errors
/// If it is in memory, and nobody has asked for that.
pub fn require_disk(config: &Config, node: &Node, launcher: Launcher) -> Result<(), Error> {
    if launcher != Launcher::Config || config.storage.allow_tmpfs {
        return Ok(());
    }
    let dir = std::path::absolute(&node.data_dir).unwrap_or_else(|_| node.data_dir.clone());
    if !dir.ancestors().find(|it| it.exists()).is_some_and(is_in_memory) {
        return Ok(());
    }
    Err(Error::config(format!(
        "node {}: the data directory {} is in memory (tmpfs or ramfs), so a reboot would erase \
         acknowledged writes. Choose a data_dir on a disk, and move any data there. For a store in \
         memory, set storage.allow_tmpfs = true",
        node.id,
        dir.display()
    )))
}

/// The flags of a configured node.
#[must_use]
pub fn flags(config: &Config, node: &Node, launcher: Launcher) -> Flags {
    let is_etcd = launcher == Launcher::Etcd;
    let joins_listed = config.cluster.join_listed;
    let node = Configured {
        cluster: config.cluster.name.clone(),
        cluster_id: cluster_id(&config.cluster.name, &membership(config)),
        id: node.id,
        engine: Some(config.storage.log.clone()),
        seeks_cluster: !is_etcd && joins_listed,
    };
    let joins = !config.cluster.join.is_empty();
    Flags { node: Some(node), joins, etcd: is_etcd.then(EtcdFlags::default) }
}

/// Follows the decision until it needs the peers' answer, or the directory can be opened.
///
/// # Errors
/// If the start is refused, or the directory cannot be read or prepared.
pub fn advance(
    config: &Config,
    node: &Node,
    flags: &Flags,
    answers: &Answers,
) -> Result<Decision, Error> {
    let dir = &node.data_dir;
    let failed = |error| Error::file(dir, &error);
    // A directory that this process cannot read belongs to another user; ignore it.
    let beside = config.nodes.iter().find_map(|it| restoring::interrupted(&it.data_dir).ok()?);
    loop {
        let files = Files { restore_beside: beside.clone(), ..survey_unlocked(dir)? };
        let mut decision = decide(&files, flags, answers);
        if decision == Decision::Read(Part::Term) {
            // One lock covers the reading and the discarding, so that no node runs in between.
            let data = DataDir::look(dir)?;
            let files = Files { is_unused: Some(is_unused(&data)), ..survey(dir)? };
            decision = decide(&files, flags, answers);
            if decision == Decision::Prepare(Step::Discard) {
                log::info!("node: the earlier first start stored no data; this one starts afresh");
                data.discard().map_err(failed)?;
                continue;
            }
        }
        match decision {
            Decision::Prepare(Step::ForgetFenced) => {
                std::fs::remove_file(dir.join(FENCED)).map_err(failed)?;
            }
            Decision::Refuse(refusal) => return Err(refusal.into()),
            Decision::Join(_) => {
                if let Some(it) = answers.cluster.as_ref().filter(|_| flags.etcd.is_none()) {
                    log::info!("node: joins cluster \"{}\" at {}", it.name, it.address);
                }
                return Ok(decision);
            }
            other => return Ok(other),
        }
    }
}

/// Reads the directory that this process has opened, and decides with that check of its data.
pub(crate) fn decide_opened(
    config: &Config,
    node: &Node,
    launcher: Launcher,
    startup_check: StartupCheck,
) -> Result<(Decision, Files), DataDirError> {
    let files = survey(&node.data_dir)?;
    // Whether the node bootstraps or joins has been settled.
    let files = Files { first_start: None, startup_check: Some(startup_check), ..files };
    Ok((decide(&files, &flags(config, node, launcher), &Answers::default()), files))
}
