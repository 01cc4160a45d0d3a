//! What an archiver needs from the program that runs it: requests to nodes, and its messages.

use std::io::Read;
use std::time::Duration;

use quorate_core::log_feed::{Excerpt, StateStamp};
use quorate_protocol::types::{Index, StoreId};

/// The program that runs an archiver.
pub trait Host: Send + Sync {
    /// A client of the nodes, with connections of its own.
    fn connect(&self) -> Box<dyn Nodes>;

    /// A clock that never jumps.
    fn now(&self) -> Duration;

    /// Reports a step.
    fn note(&self, text: &str);

    /// Warns of a single event.
    fn warn(&self, text: &str);

    /// The warnings of one task that is retried.
    fn complaints(&self) -> Box<dyn Complaints>;

    /// Makes a name from an archive's file safe to show.
    fn escape(&self, name: &str) -> String;
}

/// Warns of a lasting failure without repeating itself at each attempt.
pub trait Complaints: Send {
    /// Records a failure.
    fn complain(&mut self, text: &str);

    /// Records a success. Returns whether a failure had been reported before it.
    fn end(&mut self) -> bool;
}

/// An archiver's requests, each to the node at `address`.
pub trait Nodes: Sync {
    /// The next entries after an index, and the node's present state. A node with another store
    /// sends no entries.
    ///
    /// # Errors
    /// If the node refuses, or does not answer in time.
    fn log(
        &self,
        address: &str,
        after: (StoreId, Index),
        time_limit: Duration,
    ) -> Result<(Excerpt, StateStamp), String>;

    /// Begins to download a base.
    ///
    /// # Errors
    /// If the node refuses, or does not answer in time.
    fn base(
        &self,
        address: &str,
        store: StoreId,
        time_limit: Duration,
    ) -> Result<Box<dyn Read>, String>;

    /// Sends a report, and returns the members' addresses from the answer.
    fn report(&self, address: &str, report: &Report<'_>) -> Option<Vec<String>>;
}

/// The first answers of a cluster, from which an archiver chooses its timeline.
#[derive(Debug)]
pub struct Contact {
    /// The cluster's name.
    pub cluster: String,
    /// Its store.
    pub store: StoreId,
    /// Its present state.
    pub mark: StateStamp,
    /// The node that has reported that state.
    pub address: String,
    /// All nodes, in the order in which to ask them.
    pub addresses: Vec<String>,
    /// The archives that the cluster knows: the number and the location of each.
    pub archives: Vec<(u64, String)>,
}

/// How far an archive is.
#[derive(Debug)]
pub struct Report<'a> {
    /// The store that is archived.
    pub store: StoreId,
    /// The number in the archive's manifest; 0 if the archiver was refused before it had an
    /// archive.
    pub id: u64,
    /// The archive's location.
    pub name: &'a str,
    /// The archive's log reaches this index.
    pub index: Index,
    /// The newest revision that can be restored; 0 for none.
    pub revision: u64,
    /// The lag that raises the alarm.
    pub time_limit: Duration,
    /// The age of the newest moment that can be restored.
    pub lag_ms: Option<u64>,
    /// Why files cannot be written now.
    pub trouble: Option<String>,
}
