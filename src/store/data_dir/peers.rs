//! What a node compares its peers with: the store id, and in `peers.toml` the incarnation that
//! each other member had at first contact.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use quorate_protocol::store::KnownDisks;
use quorate_protocol::types::{Index, NodeId, StoreId};

use super::files::{parse, read, toml_of, write};
use super::{DataDir, DataDirError};

/// Begins the comment on the first line of `peers.toml`.
const CHECKSUM: &str = "# checksum ";

impl DataDir {
    /// The store id, if it is recorded. Stored data needs this to be optional: an identity may
    /// lack the number although the state has one.
    #[must_use]
    pub fn store(&self) -> StoreId {
        self.identity.store.map_or(StoreId::UNKNOWN, StoreId)
    }

    /// Durably records the store id.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn remember_store(&mut self, store: StoreId) -> io::Result<()> {
        self.identity.store = Some(store.0);
        write(&self.path, "identity.toml", &toml_of(&self.identity))
    }

    /// The incarnations that the members had at first contact.
    #[must_use]
    pub fn known_disks(&self) -> KnownDisks {
        self.peers.iter().filter_map(|(key, disk)| Some((member_of(key)?, *disk))).collect()
    }

    /// Remembers a member's incarnation, durably.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn remember(&mut self, node: NodeId, added: Index, incarnation: u64) -> io::Result<()> {
        self.peers.insert(peer_key(node, added), incarnation);
        write(&self.path, "peers.toml", &with_checksum(&toml_of(&self.peers)))
    }
}

/// The key in `peers.toml`. A member that was removed and added again gets a new key.
fn peer_key(node: NodeId, added: Index) -> String {
    if added == Index(0) { node.to_string() } else { format!("{node}@{added}") }
}

fn member_of(key: &str) -> Option<(NodeId, Index)> {
    let (node, added) = key.split_once('@').unwrap_or((key, "0"));
    Some((NodeId(node.parse().ok()?), Index(added.parse().ok()?)))
}

pub(super) fn read_peers(path: &Path) -> Result<BTreeMap<String, u64>, DataDirError> {
    let text = read(&path.join("peers.toml"))?.unwrap_or_default();
    let peers = parse(path, "peers.toml", &text)?;
    let is_cut = !text.is_empty() && !text.ends_with('\n');
    if is_cut || text.contains(CHECKSUM) && with_checksum(&toml_of(&peers)) != text {
        let what = "peers.toml is cut short, or its checksum is wrong".to_owned();
        return Err(DataDirError::Damaged { path: path.display().to_string(), what });
    }
    Ok(peers)
}

/// With one wrong digit, a node would tell a healthy member that it has lost its disk. The checksum
/// is a comment. Stored data needs it to be optional: a file may have none.
fn with_checksum(lines: &str) -> String {
    let checksum = xxhash_rust::xxh3::xxh3_64(lines.as_bytes());
    lines.replacen('\n', &format!(" {CHECKSUM}{checksum:016x}\n"), 1)
}
