//! Decides whether a follower serves a client itself, or sends it to the leader.

use std::time::Duration;

use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Relay;

/// How long a `hello` may wait for an election or for the connection to the leader.
const LONGEST_WAIT: Duration = Duration::from_millis(1_500);

/// What a node knows when a client asks it to relay.
#[derive(Clone, Copy, Debug)]
pub struct Situation {
    /// This node.
    pub node: NodeId,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The round trip to the leader; `None` if it is too short to matter. During an election, the
    /// round trip to the farthest member.
    pub distance: Option<Duration>,
    /// Whether the leader's version accepts relayed requests, this node has not lagged lately, and
    /// the store has its id. Until the store has one, nodes may disagree on what all members
    /// can read.
    pub is_possible: bool,
    /// The open tunnel, if this node has also caught up.
    pub tunnel: Option<u64>,
}

/// What to do with a `hello`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Treat the `hello` as if it had not asked for a relay: this node leads, or knows no leader.
    Direct,
    /// Bind the connection to this tunnel.
    Through(u64),
    /// Refuse it, and name the leader.
    Redirect,
    /// Decide again soon.
    Wait,
}

impl Situation {
    /// Decides what to do with a client's `hello`. `round_trip` is between the client and this
    /// node, and `waited` is how long the `hello` has waited.
    #[must_use]
    pub fn admit(&self, wish: Relay, round_trip: Duration, waited: Duration) -> Admission {
        // A client near the leader is about as far from this node as the leader is. The margin
        // allows for jitter.
        let is_near = self.distance.is_some_and(|distance| round_trip < distance * 3 / 4);
        let may_wait = waited < LONGEST_WAIT;
        match (self.leader, self.tunnel) {
            (Some(leader), _) if leader == self.node => Admission::Direct,
            (None, _) if is_near && may_wait => Admission::Wait,
            (None, _) => Admission::Direct,
            _ if !self.is_possible || !(is_near || self.is_demanded(wish)) => Admission::Redirect,
            (Some(_), Some(tunnel)) => Admission::Through(tunnel),
            (Some(_), None) if may_wait => Admission::Wait,
            (Some(_), None) => Admission::Redirect,
        }
    }

    /// Whether the client wants to be served here even if the leader is close.
    #[must_use]
    pub fn is_demanded(&self, wish: Relay) -> bool {
        match wish {
            Relay::Near | Relay::Never => false,
            Relay::Unreachable(node) => self.leader == Some(node),
            Relay::Always => true,
        }
    }
}
