//! Refuses to recover from a log that is shorter than another node's, which would lose writes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_config::Config;
use quorate_core::health::{end_of_copy, names};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{ClusterId, Membership, NodeId, Position, StoreId};
use quorate_protocol::wire::client::{DIRECTORY_LOST, Status};
use quorate_store::applied_watermark;
use quorate_store::data_dir::{DataDir, DataDirError};
use quorate_store::salvage::{Rebuilt, reach};

use crate::offline::{offline, unusable};
use crate::{Cause, Error, Frontend};

/// Where a longer log may be.
pub struct OtherNodes<'a> {
    /// Data directories that the user has named.
    pub directories: &'a [PathBuf],
    /// The cluster's configuration, which names more directories.
    pub config: Option<Config>,
    /// Asks the nodes that may be running, or says why it cannot.
    pub ask: Box<dyn Fn() -> Result<Vec<NodeReport>, String> + 'a>,
}

/// What was found at a node's address.
pub struct NodeReport {
    /// The client address.
    pub address: String,
    /// The node's status, or why the request failed.
    pub status: Result<Box<Status>, String>,
    /// If the node gives no status although it is running, why.
    pub runs: Option<String>,
}

/// Where more data is or may be, the most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    /// In a node that has lost its directory.
    Memory,
    /// In a node that gives no status, and so may have lost its directory.
    SilentNode,
    RunningNode,
    Directory,
    /// In a directory whose log has no known end.
    DamagedDirectory,
}

impl Place {
    fn advice(self) -> &'static str {
        match self {
            Self::Memory => {
                "Stop no node, because some data is only in memory: run quorate backup save --stale \
                 FILE. To save this directory too, pass --force and another name"
            }
            Self::SilentNode => {
                "Leave those nodes running. To compare them, pass --token-file FILE. To save this \
                 directory as it is, pass --force"
            }
            Self::RunningNode => {
                "Save the running nodes' data with quorate backup save --stale FILE. To save this \
                 directory too, pass --force and another name"
            }
            Self::Directory => "Recover from the longest log, or pass --force",
            Self::DamagedDirectory => {
                "Recover from each directory with --force, into files of their own, and restore \
                 the one with the highest revision"
            }
        }
    }
}

/// How far a node's copy of the data goes.
#[derive(Clone, Copy)]
struct Extent {
    /// The term and index of the last entry that can be saved.
    end: (u64, u64),
    applied: u64,
    lacks_store: bool,
}

impl Extent {
    /// Until it has a store, a node records no entry after the first as applied. Without a record,
    /// the log decides, as at a start.
    fn of_directory(data: &DataDir, end: Position) -> Result<Self, StoreError> {
        let recorded = applied_watermark::read(data.path(), data.incarnation())?;
        let applied = recorded.map_or(end, |it| it.entry).index.0;
        Ok(Self { end: (end.term.0, end.index.0), applied, lacks_store: applied <= 1 })
    }

    fn of_node(status: &Status) -> Self {
        let applied = status.applied_index;
        Self { end: end_of_copy(status), applied, lacks_store: status.lacks_store() }
    }

    /// A log with a later term is the longer one, as in an election (Raft §5.4.1). But emptied nodes
    /// can hold an election among themselves, and so get a later term without any data. `doctor`
    /// passes over those too.
    fn is_longer_than(self, other: Self) -> bool {
        let has_begun_anew = |it: Self, rival: Self| it.lacks_store && it.end.1 < rival.applied;
        (!has_begun_anew(self, other), self.end) > (!has_begun_anew(other, self), other.end)
    }
}

/// Compares the log that gave `rebuilt` with those of the named directories, and with the directories
/// and running nodes of the configuration. The length of another store's log says nothing about this one.
pub(super) fn require(
    frontend: &dyn Frontend,
    from: &Path,
    others: &OtherNodes<'_>,
    data: &DataDir,
    rebuilt: &Rebuilt,
) -> Result<(), Error> {
    let end = rebuilt.to;
    let own = offline(frontend, data, |_| Extent::of_directory(data, end))?;
    let store = Some(rebuilt.state.store()).filter(|it| it.is_known()).unwrap_or(data.store());
    let is_ours = |cluster: ClusterId, theirs: StoreId| {
        cluster == data.cluster_id() && (theirs == store || !theirs.is_known() || !store.is_known())
    };
    let mut compared = BTreeSet::from([data.node()]);
    let is_other = |dir: &&Path| dir.canonicalize().ok() != from.canonicalize().ok();
    let mut longer = Vec::new();
    for dir in others.directories.iter().map(AsRef::as_ref).filter(is_other) {
        let other = DataDir::look(dir).map_err(|error| not_compared(&error))?;
        if !is_ours(other.cluster_id(), other.store()) {
            return Err(Error::usage(format!("{} belongs to another cluster", dir.display())));
        }
        compared.insert(other.node());
        longer.extend(of_directory(frontend, dir, &other, own)?);
    }

    let listed =
        others.config.iter().flat_map(|config| &config.nodes).map(|node| node.data_dir.as_path());
    for dir in listed.filter(is_other).filter(|dir| !others.directories.iter().any(|it| it == dir))
    {
        // A directory that is in use belongs to a node that is asked below.
        if let Some(other) =
            DataDir::look(dir).ok().filter(|it| is_ours(it.cluster_id(), it.store()))
        {
            compared.insert(other.node());
            longer.extend(of_directory(frontend, dir, &other, own)?);
        }
    }
    let mut answers = (others.ask)().unwrap_or_else(|why| {
        longer.push((Place::SilentNode, format!("running nodes cannot be asked ({why})")));
        Vec::new()
    });
    answers.retain(|answer| {
        let status = answer.status.as_ref().ok();
        status.is_none_or(|it| is_ours(ClusterId(it.cluster_id), StoreId(it.store)))
    });
    let reports = answers.iter().filter_map(|answer| answer.status.as_ref().ok());
    compared.extend(reports.map(|it| NodeId(it.node)));
    longer.extend(answers.iter().filter_map(|answer| of_node(answer, own)));
    let Some(place) = longer.iter().map(|(place, _)| *place).min() else {
        let voters = rebuilt.state.membership().into_iter().flat_map(Membership::voters);
        let others = names(voters.filter(|id| !compared.contains(id)));
        if !others.is_empty() {
            let text = format!(
                "this log ends at {end}, and was not compared with {others}: if their disks \
                 survive, run `quorate doctor DIRECTORY` on them to see where their logs end"
            );
            frontend.warn(&text);
        }
        return Ok(());
    };
    let text = format!(
        "nothing was written, because writes could be lost: the log in {} ends at {end}, but {}. {}",
        from.display(),
        longer.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join(", and "),
        place.advice()
    );
    Err(Error::new(Cause::ShorterLog, text))
}

fn of_directory(
    frontend: &dyn Frontend,
    dir: &Path,
    other: &DataDir,
    own: Extent,
) -> Result<Option<(Place, String)>, Error> {
    let name = dir.display();
    let found = offline(frontend, other, |examiner| {
        let end = reach(examiner)?;
        Ok((end, Extent::of_directory(other, end)?))
    });
    Ok(match found {
        Ok((end, extent)) if extent.is_longer_than(own) => {
            Some((Place::Directory, format!("the log in {name} ends at {end}")))
        }
        Ok(_) => None,
        Err(failed) if matches!(failed.cause, Cause::Disk) => return Err(failed),
        Err(damage) => {
            let text = format!("the log in {name} may be longer ({})", damage.message);
            Some((Place::DamagedDirectory, text))
        }
    })
}

fn of_node(answer: &NodeReport, own: Extent) -> Option<(Place, String)> {
    let NodeReport { address, status, runs } = answer;
    match status {
        Ok(it) if !it.is_blank() && Extent::of_node(it).is_longer_than(own) => {
            let place =
                if it.has_alarm(DIRECTORY_LOST) { Place::Memory } else { Place::RunningNode };
            let Status { node, last_index, term, .. } = **it;
            let text = format!(
                "node {node} runs at {address} and has {last_index} entries in term {term}"
            );
            Some((place, text))
        }
        Ok(_) => None,
        Err(_) => runs.as_ref().map(|why| {
            (Place::SilentNode, format!("a node runs at {address} and gives no status ({why})"))
        }),
    }
}

/// The usual advice for a damaged directory is the command that is running.
fn not_compared(error: &DataDirError) -> Error {
    let DataDirError::Damaged { path, what } = error else { return unusable(error) };
    let message = format!(
        "{path} cannot be compared: {what}. Make a backup from each directory, with --force, and \
         use the one with the higher revision"
    );
    Error { message, ..unusable(error) }
}
