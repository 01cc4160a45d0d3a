//! Recent handshakes that failed because the nodes belong to different clusters, or to a cluster
//! that was founded twice. Conflicts are only reported; no decision depends on them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::wire::peer::RefusedWhy;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Conflict;

/// How long a conflict is remembered. Nodes dial each other more than once a second.
const KEPT: Duration = Duration::from_secs(2);

type ConflictMap = BTreeMap<(NodeId, &'static str), Seen>;

/// The conflicts of one node.
#[derive(Debug, Default)]
pub struct Conflicts(Mutex<ConflictMap>);

#[derive(Debug)]
struct Seen {
    at: Instant,
    /// Only a repeated conflict is reported, because many nodes exit at their first refusal.
    repeated: bool,
}

impl Conflicts {
    /// A peer has refused this node.
    pub(crate) fn refused_by(&self, peer: NodeId, why: RefusedWhy) {
        self.note(peer, why, Conflict::REFUSES_DISK);
    }

    /// This node has refused a peer that is a member, or in its configuration.
    pub fn refused(&self, peer: NodeId, why: RefusedWhy) {
        self.note(peer, why, Conflict::OTHER_DISK);
    }

    /// A handshake with the peer has succeeded.
    pub(crate) fn clear(&self, peer: NodeId) {
        self.recent().retain(|(id, _), _| *id != peer);
    }

    pub(super) fn rows(&self) -> Vec<Conflict> {
        let recent = self.recent();
        let lasting = recent.iter().filter(|(_, seen)| seen.repeated);
        lasting.map(|(&(id, kind), _)| Conflict { id, kind: kind.to_owned() }).collect()
    }

    fn note(&self, peer: NodeId, why: RefusedWhy, kind_for_disk: &'static str) {
        let kind = match why {
            RefusedWhy::Cluster => Conflict::OTHER_CLUSTER,
            RefusedWhy::Incarnation => kind_for_disk,
            RefusedWhy::Version
            | RefusedWhy::Node
            | RefusedWhy::Removed
            | RefusedWhy::Secret
            | RefusedWhy::Malformed => return,
        };
        let mut recent = self.recent();
        let repeated = recent.contains_key(&(peer, kind));
        recent.insert((peer, kind), Seen { at: Instant::now(), repeated });
    }

    fn recent(&self) -> MutexGuard<'_, ConflictMap> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|_, seen| seen.at.elapsed() < KEPT);
        known
    }
}
