//! The file `first-start` of a data directory. It exists while the node has not taken part in a
//! cluster, and lists the nodes that have refused it, one id a line.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use quorate_core::bootstrap::Record;
use quorate_protocol::types::NodeId;

use super::data_dir::files::write;

const NAME: &str = "first-start";

/// The file of one data directory.
#[derive(Debug)]
pub struct FirstStartFile(PathBuf);

impl FirstStartFile {
    /// The file of that directory, whether it exists or not.
    #[must_use]
    pub fn of(data_dir: &Path) -> Self {
        Self(data_dir.to_owned())
    }

    /// Whether the file exists.
    #[must_use]
    pub fn exists(&self) -> bool {
        self.0.join(NAME).exists()
    }

    /// The nodes that have refused this one. Creates the file if it is missing.
    ///
    /// # Errors
    /// If the file cannot be accessed, or has a line that is not a node id.
    pub fn load(&self) -> io::Result<BTreeSet<NodeId>> {
        if !self.exists() {
            self.save(&BTreeSet::new())?;
        }
        self.read()
    }

    pub(crate) fn read(&self) -> io::Result<BTreeSet<NodeId>> {
        let id = |line: &str| {
            let invalid = |_| io::Error::other(format!("{NAME} has a line that is not a node id"));
            line.parse().map(NodeId).map_err(invalid)
        };
        std::fs::read_to_string(self.0.join(NAME))?.lines().map(id).collect()
    }

    /// Replaces the list, durably.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn save(&self, refused_by: &BTreeSet<NodeId>) -> io::Result<()> {
        let lines: String = refused_by.iter().map(|id| format!("{id}\n")).collect();
        write(&self.0, NAME, &lines)
    }

    /// Removes the file. The removal need not be durable, because the file alone never counts as
    /// proof that a node has no data: the log is checked too.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn remove(&self) -> io::Result<()> {
        if self.exists() { std::fs::remove_file(self.0.join(NAME)) } else { Ok(()) }
    }
}

impl Record for FirstStartFile {
    fn refused(&mut self, by: &BTreeSet<NodeId>) -> io::Result<()> {
        self.save(by)
    }

    fn begun(&mut self) -> io::Result<()> {
        self.remove()
    }
}
