//! Refuses to recover from a log that is shorter than another node's, which would lose writes.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_core::health::names;
use quorate_protocol::types::{ClusterId, Membership, NodeId, Position, StoreId};

use crate::cli::args::{Common, RecoverArgs};
use crate::cli::cluster::status::{Answer, Survey};
use crate::cli::repair::doctor::{offline, unusable};
use crate::cli::shared::access;
use crate::cli::shared::config_file::found_config;
use crate::cli::shared::connect;
use crate::cli::shared::output::{Failed, exit, warn};
use crate::store::data_dir::DataDir;
use crate::store::salvage::{Rebuilt, reach};

/// Compares the log that gave `rebuilt` with those of the named directories, and with the directories
/// and running nodes of the configuration. The length of another store's log says nothing about this one.
pub(super) fn require(
    common: &Common,
    args: &RecoverArgs,
    data: &DataDir,
    rebuilt: &Rebuilt,
) -> Result<(), Failed> {
    let own = rebuilt.to;
    let store = Some(rebuilt.state.store()).filter(|it| it.is_known()).unwrap_or(data.store());
    let is_ours = |cluster: ClusterId, theirs: StoreId| {
        cluster == data.cluster_id() && (theirs == store || !theirs.is_known() || !store.is_known())
    };
    let mut compared = BTreeSet::from([data.node()]);
    let is_other = |dir: &&Path| dir.canonicalize().ok() != args.from.canonicalize().ok();
    let mut longer = Vec::new();
    for dir in args.compare.iter().map(AsRef::as_ref).filter(is_other) {
        let other = DataDir::look(dir).map_err(|error| unusable(&error))?;
        if !is_ours(other.cluster_id(), other.store()) {
            return Err(Failed::usage(format!("{} belongs to another cluster", dir.display())));
        }
        compared.insert(other.node());
        longer.extend(of_directory(common, dir, &other, own)?);
    }
    let config = found_config(common).filter(|config| config.cluster.name == data.cluster());
    let listed = config.iter().flat_map(|config| &config.nodes).map(|node| node.data_dir.as_path());
    for dir in listed.filter(is_other).filter(|dir| !args.compare.iter().any(|it| it == dir)) {
        // A directory that is in use belongs to a node that is asked below.
        if let Some(other) =
            DataDir::look(dir).ok().filter(|it| is_ours(it.cluster_id(), it.store()))
        {
            compared.insert(other.node());
            longer.extend(of_directory(common, dir, &other, own)?);
        }
    }
    if config.is_some() || !common.endpoints.is_empty() {
        let mut answers = answers(common);
        answers.retain(|answer| {
            let status = answer.status.as_ref().ok();
            status.is_none_or(|it| is_ours(ClusterId(it.cluster_id), StoreId(it.store)))
        });
        let reports = answers.iter().filter_map(|answer| answer.status.as_ref().ok());
        compared.extend(reports.map(|it| NodeId(it.node)));
        longer.extend(answers.iter().filter_map(|answer| of_node(answer, own)));
    }
    if longer.is_empty() {
        let voters = rebuilt.state.membership().into_iter().flat_map(Membership::voters);
        let others = names(voters.filter(|id| !compared.contains(id)));
        if !others.is_empty() {
            let text = format!(
                "this log ends at {own}, and was not compared with {others}: if their disks \
                 survive, run `quorate doctor DIRECTORY` on them to see where their logs end"
            );
            warn(common.json(), &text);
        }
        return Ok(());
    }
    let text = format!(
        "nothing was written, because writes could be lost: the log in {} ends at {own}, but {}. Stop all \
         nodes and recover from the longest log, or pass --force",
        args.from.display(),
        longer.join(", and ")
    );
    Err(Failed::new(exit::NO, "shorter_log", text))
}

/// A log with a later term is the longer one, as in an election (Raft §5.4.1).
fn of_directory(
    common: &Common,
    dir: &Path,
    other: &DataDir,
    own: Position,
) -> Result<Option<String>, Failed> {
    let name = dir.display();
    Ok(match offline(other, reach) {
        Ok(end) if (end.term, end.index) > (own.term, own.index) => {
            Some(format!("the log in {name} ends at {end}"))
        }
        Ok(_) => None,
        Err(failed) if failed.exit == exit::DISK => return Err(failed),
        Err(damage) => {
            warn(common.json(), &format!("{name} was not compared: {}", damage.message));
            None
        }
    })
}

fn answers(common: &Common) -> Vec<Answer> {
    let survey = access::prepare(common).and_then(|()| connect::run(Survey::take_now(common)));
    survey.map(|survey| survey.answers).unwrap_or_else(|failed| {
        warn(common.json(), &format!("running nodes were not compared: {}", failed.message));
        Vec::new()
    })
}

/// A node does not report the term of its last entry, so its current term is used instead.
fn of_node(answer: &Answer, own: Position) -> Option<String> {
    let Answer { address, status, runs, .. } = answer;
    match status {
        Ok(it) if it.term > own.term.0 || it.last_index > own.index.0 => Some(format!(
            "node {} runs at {address} and has {} entries in term {}",
            it.node, it.last_index, it.term
        )),
        Ok(_) => None,
        Err(_) => {
            runs.as_ref().map(|why| format!("a node runs at {address} and gives no status ({why})"))
        }
    }
}
