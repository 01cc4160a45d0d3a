//! What a node knows about its connections to the other members.
//!
//! # Narrow links
//!
//! A heartbeat follows the appends on the same connection, so its reply reveals a lost append.
//! While appends are backed up, the leader also sends a *fast heartbeat* on another connection.
//! Parts of a long message count as contact too, but confirm no read and give no read lease.
//!
//! A follower answers fast heartbeats only while bytes arrive on the connection of the appends.
//! Otherwise a leader whose large packets are lost would stay for ever, and commit nothing.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::config::Config;
use crate::types::{Index, Moment, NodeId, Term};

/// How long a leader keeps its followers when only its fast heartbeats arrive. TCP needs a few
/// round trips to repair a loss. This must be well below the time after which a stuck connection is
/// replaced.
const LONGEST_STALL: Duration = Duration::from_millis(2_500);

/// How long a congested link may be silent. A full queue drops packets of every connection, and
/// makes TCP slow to send them again.
pub(crate) const CONGESTED_SILENCE: Duration = Duration::from_secs(2);

/// The connections to the peers. They are tracked in every role, because a new leader needs them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Links {
    connected: BTreeMap<NodeId, bool>,
    /// The latest [`Input::Advertised`](crate::Input::Advertised) of each member.
    advertised: BTreeMap<NodeId, String>,
    /// When an append, a heartbeat or a part of a message last arrived from each peer.
    bytes_arrived: BTreeMap<NodeId, Moment>,
    /// The latest heartbeat on the connection that carries the appends.
    heartbeat: Heartbeat,
    /// Until when the link from the leader counts as congested.
    congested_until: Moment,
}

/// A heartbeat that has arrived.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Heartbeat {
    pub(crate) at: Moment,
    pub(crate) term: Term,
    pub(crate) round: u64,
    pub(crate) commit: Index,
}

impl Heartbeat {
    /// Whether the leader repeats the round of `previous` only to announce a commit.
    pub(crate) fn only_announces_commit(&self, previous: &Self) -> bool {
        (self.term, self.round) == (previous.term, previous.round) && self.commit > previous.commit
    }
}

impl Links {
    pub(crate) fn connect(&mut self, peer: NodeId) {
        self.connected.insert(peer, true);
    }

    pub(crate) fn disconnect(&mut self, peer: NodeId) {
        self.connected.insert(peer, false);
    }

    /// A peer counts as connected unless the caller has reported otherwise.
    pub(crate) fn is_connected(&self, peer: NodeId) -> bool {
        self.connected.get(&peer) != Some(&false)
    }

    /// Records a member's own word on its peer address.
    pub(crate) fn advertise(&mut self, member: NodeId, address: String) {
        self.advertised.insert(member, address);
    }

    pub(crate) fn advertises(&self, member: NodeId, address: &str) -> bool {
        self.advertised.get(&member).is_some_and(|own| own == address)
    }

    pub(crate) fn bytes_arrive(&mut self, now: Moment, from: NodeId) {
        self.bytes_arrived.insert(from, now);
    }

    /// Records that the peer's own connection to this node has ended.
    pub(crate) fn silence(&mut self, peer: NodeId) {
        self.bytes_arrived.remove(&peer);
    }

    /// Whether appends from this peer still get through.
    pub(crate) fn gets_bytes_from(&self, now: Moment, config: &Config, peer: NodeId) -> bool {
        let timeout = config.election_timeout;
        let longest = LONGEST_STALL.saturating_sub(timeout).max(timeout / 4);
        self.bytes_arrived.get(&peer).is_some_and(|arrived| now.since(*arrived) < longest)
    }

    /// Records a heartbeat, and returns the previous one.
    pub(crate) fn replace_heartbeat(&mut self, heartbeat: Heartbeat) -> Heartbeat {
        std::mem::replace(&mut self.heartbeat, heartbeat)
    }

    /// Records a part of a long message from the leader. The link is congested if that message
    /// holds up a heartbeat.
    pub(crate) fn check_congestion(&mut self, now: Moment, config: &Config) {
        if now.since(self.heartbeat.at) > config.heartbeat * 3 / 2 {
            self.congested_until = now + CONGESTED_SILENCE;
        }
    }

    /// How much longer than usual a follower waits for its leader.
    pub(crate) fn extra_patience(&self, now: Moment, config: &Config) -> Duration {
        if now >= self.congested_until {
            return Duration::ZERO;
        }
        CONGESTED_SILENCE.saturating_sub(config.election_timeout)
    }

    pub(crate) fn fingerprint(&self, into: &mut impl Hasher) {
        self.connected.hash(into);
    }
}
