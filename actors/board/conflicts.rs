//! Recent handshakes that failed because the nodes belong to different clusters, or to a cluster
//! that was founded twice. Conflicts are only reported; no decision depends on them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_core::wire::peer::RefusedWhy;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Conflict;
use quorate_sync::Published;

/// How long a conflict is remembered. Nodes dial each other more than once a second.
const KEPT: Duration = Duration::from_secs(2);

type ConflictMap = BTreeMap<(NodeId, &'static str), Seen>;

/// The conflicts of one node.
#[derive(Debug, Default)]
pub struct Conflicts(Published<ConflictMap>);

#[derive(Clone, Debug)]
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
        self.0.update(|all| all.retain(|(id, _), _| *id != peer));
    }

    pub(crate) fn rows(&self) -> Vec<Conflict> {
        let all = self.0.get();
        let lasting = all.iter().filter(|(_, seen)| seen.repeated && seen.at.elapsed() < KEPT);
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
        self.0.update(|all| {
            all.retain(|_, seen| seen.at.elapsed() < KEPT);
            let repeated = all.contains_key(&(peer, kind));
            all.insert((peer, kind), Seen { at: Instant::now(), repeated });
        });
    }
}
