//! Decides where a request is executed, and how current the caller's rights must be for that.
//!
//! A write's token is checked again in the log, and a read's rights when it is answered. Renewals and
//! operators' commands carry no token, so the leader trusts the check of the node that sends them.

use std::time::Duration;

use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{Admin, Consistency};
use quorate_raft::{RoleKind, Status};

/// How a request reaches a node. `tests/protocols/gateway` tests every rule with each of these
/// ways.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// A websocket of Quorate's own protocol. A follower redirects its writes.
    Native,
    /// A websocket of Quorate's own protocol that a follower relays.
    Tunnel,
    /// Plain HTTP at the leader.
    Http,
    /// Plain HTTP at another node, which relays it.
    RelayedHttp,
    /// etcd's API as JSON.
    EtcdJson,
    /// etcd's API as gRPC.
    EtcdGrpc,
}

/// How a command reaches the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteRoute {
    /// It goes to this node's Raft, which names the leader if that is another node.
    Direct,
    /// It goes through the [tunnel](crate::tunnel), once. The client retries.
    Tunnel,
    /// The [forwarder](crate::forward) sends it, and retries for the client.
    Forwarder,
}

/// Where a read is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadRoute {
    /// Here, from the applied state.
    Here,
    /// Here, once this node has applied up to an index that a quorum confirms.
    Confirmed,
    /// Like `Confirmed`, but a leader with a read lease asks nobody.
    Leased,
    /// Like `Confirmed`, but the forwarder repeats it while no leader is known.
    Retried,
    /// On another node: the client is sent to the leader.
    Elsewhere,
}

/// What a node does before it renews a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenewalCheck {
    /// Nothing.
    Nothing,
    /// It catches up, to learn whether the caller's token was revoked.
    Token,
    /// It also reads the lease's keys, which must all be the caller's.
    Keys,
}

/// What a node knows about the age of its state.
#[derive(Clone, Copy, Debug)]
pub struct Freshness<'a> {
    /// The time.
    pub now: Moment,
    /// The node's newest status.
    pub raft: &'a Status,
    /// Whether it is at its first start, and may not belong to the cluster.
    pub is_bootstrapping: bool,
    /// The arrival time of the latest confirmed read that the node has answered; 0 for none.
    pub confirmed: Moment,
}

impl Freshness<'_> {
    /// The route of a stale read. Contact with the leader does not prove that the state is recent:
    /// a lagging follower gets heartbeats too, and they do not carry the leader's full commit
    /// index. A confirmed read does prove that everything committed before it is applied.
    fn stale_route(&self, max_age_ms: Option<u64>) -> ReadRoute {
        // The node may not belong to the cluster, or waits for a snapshot in place of its state.
        if self.is_bootstrapping || self.raft.lacks_state {
            return ReadRoute::Elsewhere;
        }
        let Some(most) = max_age_ms.map(Duration::from_millis) else { return ReadRoute::Here };
        let is_recent = |moment: Moment| self.now.since(moment) <= most;
        if !self.raft.leader_contact.is_some_and(is_recent) {
            return ReadRoute::Elsewhere;
        }
        let is_current = self.confirmed > Moment(0) && is_recent(self.confirmed);
        if is_current { ReadRoute::Here } else { ReadRoute::Confirmed }
    }
}

impl Way {
    /// All ways.
    pub const ALL: [Self; 6] =
        [Self::Native, Self::Tunnel, Self::Http, Self::RelayedHttp, Self::EtcdJson, Self::EtcdGrpc];

    /// Whether the client speaks etcd's API, which has no redirects.
    #[must_use]
    pub fn is_etcd(self) -> bool {
        matches!(self, Self::EtcdJson | Self::EtcdGrpc)
    }

    /// The route of a write, a renewal, or a command about a session.
    #[must_use]
    pub fn write_route(self) -> WriteRoute {
        match self {
            Self::Native | Self::Http => WriteRoute::Direct,
            Self::Tunnel => WriteRoute::Tunnel,
            Self::RelayedHttp | Self::EtcdJson | Self::EtcdGrpc => WriteRoute::Forwarder,
        }
    }

    /// Whether writes get to the leader from a node that `leads`, or does not.
    #[must_use]
    pub fn reaches_leader(self, leads: impl FnOnce() -> bool) -> bool {
        self.write_route() != WriteRoute::Direct || leads()
    }

    /// The route of an operator's command. Unless it is direct, the node must catch up and check the
    /// rights again first.
    #[must_use]
    pub fn admin_route(self, admin: &Admin) -> WriteRoute {
        match self.write_route() {
            // The web UI asks for a checkpoint of the node that serves it.
            _ if self == Self::RelayedHttp && *admin == Admin::Snapshot => WriteRoute::Direct,
            WriteRoute::Direct => WriteRoute::Direct,
            // The command may change the leader, which would end a tunnel before the answer.
            WriteRoute::Tunnel | WriteRoute::Forwarder => WriteRoute::Forwarder,
        }
    }

    /// What must precede a renewal. `is_limited` says that the caller may write only some keys.
    #[must_use]
    pub fn renewal_check(self, has_token: bool, is_limited: bool) -> RenewalCheck {
        match self.write_route() {
            _ if is_limited => RenewalCheck::Keys,
            WriteRoute::Tunnel | WriteRoute::Forwarder if has_token => RenewalCheck::Token,
            WriteRoute::Direct | WriteRoute::Tunnel | WriteRoute::Forwarder => {
                RenewalCheck::Nothing
            }
        }
    }

    /// The route of a read that the node makes for itself, to catch up.
    #[must_use]
    pub fn catch_up_route(self) -> ReadRoute {
        if self.is_etcd() { ReadRoute::Retried } else { ReadRoute::Confirmed }
    }

    /// The route of a client's read.
    #[must_use]
    pub fn read_route(
        self,
        has_session: bool,
        consistency: Consistency,
        max_age_ms: Option<u64>,
        node: &Freshness<'_>,
    ) -> ReadRoute {
        // A follower could answer, but could not keep the session alive.
        let needs_leader = self == Self::Native && has_session;
        let route = match consistency {
            Consistency::Stale => node.stale_route(max_age_ms),
            _ if needs_leader && node.raft.role != RoleKind::Leader => ReadRoute::Elsewhere,
            _ if node.raft.inability.is_some() => ReadRoute::Elsewhere,
            Consistency::Lease => ReadRoute::Leased,
            Consistency::Linearizable => ReadRoute::Confirmed,
        };
        if self.is_etcd() && route != ReadRoute::Here { ReadRoute::Retried } else { route }
    }
}

/// Whether a node must catch up before it refuses this caller for lack of a right. That is so for a
/// user, who may just have been granted a role through another node. A token's refusal must
/// not need a leader, so a token gets its new rights on each node when that has applied them.
#[must_use]
pub fn may_gain_rights(rights: &Rights) -> bool {
    matches!(rights, Rights::Roles(_))
}
