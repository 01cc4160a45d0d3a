//! The members' names, as etcd's API lists them. No decision depends on them, so they are not in
//! the log. A node sends its own name when it connects to a peer, and each node remembers the names
//! that it has received.

use std::collections::BTreeMap;

use quorate_protocol::types::NodeId;
use quorate_sync::Published;

/// The header in which a dialler sends its name. Older versions ignore it.
pub const HEADER: &str = "x-quorate-name";
const NAME_BYTES: usize = 255;

/// The name of each member that has one, by its id.
#[derive(Debug, Default)]
pub struct Names(pub(crate) Published<BTreeMap<u64, String>>);

impl Names {
    /// Records the header of an authenticated peer.
    pub fn learn(&self, node: NodeId, header: Option<&[u8]>) {
        let name = header.filter(|name| (1..=NAME_BYTES).contains(&name.len()));
        self.0.update(|all| match name.and_then(|name| str::from_utf8(name).ok()) {
            Some(name) => all.insert(node.0, name.to_owned()),
            None => all.remove(&node.0),
        });
    }

    /// A member without a name gets one that is made from its id.
    pub fn of(&self, node: NodeId) -> String {
        self.0.get().get(&node.0).cloned().unwrap_or_else(|| format!("n{node}"))
    }
}
