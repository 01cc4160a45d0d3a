//! Recent handshakes that failed because the nodes belong to different clusters or stores. They are
//! only reported: whether a peer may connect does not depend on them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_core::wire::peer::RefusedWhy;
use quorate_protocol::types::{NodeId, StoreId};
use quorate_protocol::wire::client::{Conflict, OtherStore};
use quorate_sync::Published;

/// How long a conflict is remembered. Nodes dial each other more than once a second.
const KEPT: Duration = Duration::from_secs(2);
/// A conflict is reported only after this long, because many nodes exit at their first refusals.
const LASTING: Duration = Duration::from_millis(250);
/// The most conflicts that are remembered, and the most characters of an address. A refused peer
/// chooses its own id and address.
const MOST: usize = 256;

type ConflictMap = BTreeMap<(NodeId, &'static str), Seen>;

/// The conflicts of one node.
#[derive(Debug, Default)]
pub struct Conflicts(Published<ConflictMap>);

#[derive(Clone, Debug)]
struct Seen {
    at: Instant,
    /// When this conflict was first seen.
    since: Instant,
    other: Option<OtherStore>,
}

impl Conflicts {
    /// A peer has refused this node's disk.
    pub(crate) fn refuses_disk(&self, peer: NodeId) {
        self.note(peer, Conflict::REFUSES_DISK, None);
    }

    /// This node has refused the peer at `address`, which has named `store`.
    pub fn refused(&self, peer: NodeId, why: RefusedWhy, address: &str, store: StoreId) {
        match why {
            RefusedWhy::Cluster => self.other_cluster(peer, address, store),
            RefusedWhy::Incarnation => self.note(peer, Conflict::OTHER_DISK, None),
            RefusedWhy::Version
            | RefusedWhy::Node
            | RefusedWhy::Removed
            | RefusedWhy::Secret
            | RefusedWhy::Malformed => {}
        }
    }

    /// The peer at `address` belongs to another cluster or store.
    pub(crate) fn other_cluster(&self, id: NodeId, address: &str, store: StoreId) {
        let peer = address.chars().filter(char::is_ascii_graphic).take(MOST).collect();
        let other = store.is_known().then_some(OtherStore { id, peer, store: store.0 });
        self.note(id, Conflict::OTHER_CLUSTER, other.as_ref());
    }

    /// A handshake with the peer has succeeded.
    pub(crate) fn clear(&self, peer: NodeId) {
        self.0.update(|all| all.retain(|(id, _), _| *id != peer));
    }

    pub(crate) fn rows(&self) -> Vec<Conflict> {
        let all = self.0.get();
        let lasting = all.iter().filter(|(_, seen)| seen.lasts());
        lasting.map(|(&(id, kind), _)| Conflict { id, kind: kind.to_owned() }).collect()
    }

    pub(crate) fn other_stores(&self) -> Vec<OtherStore> {
        let all = self.0.get();
        all.values().filter(|seen| seen.lasts()).filter_map(|seen| seen.other.clone()).collect()
    }

    fn note(&self, peer: NodeId, kind: &'static str, other: Option<&OtherStore>) {
        self.0.update(|all| {
            all.retain(|_, seen| seen.at.elapsed() < KEPT);
            let since = all.get(&(peer, kind)).map(|seen| seen.since);
            if since.is_some() || all.len() < MOST {
                let at = Instant::now();
                let seen = Seen { at, since: since.unwrap_or(at), other: other.cloned() };
                all.insert((peer, kind), seen);
            }
        });
    }
}

impl Seen {
    fn lasts(&self) -> bool {
        self.at - self.since >= LASTING && self.at.elapsed() < KEPT
    }
}
