//! Converts a node's Raft status to the types of the client protocol.

use std::time::Duration;

use quorate_protocol::types::{Membership, Moment};
use quorate_protocol::wire::client::{
    DISK_HANGS, LACKS_STATE, Leader, MemberInfo, PeerStatus, Status, Successor,
};
use quorate_raft::{self as raft, Follower, RoleKind};

/// The state of a follower that has lost entries which it had acknowledged.
pub(super) const WENT_BACK: &str = "went_back";

/// The fields of `status` that Raft knows. The others have their defaults.
#[must_use]
pub fn report(raft: &raft::Status, now: Moment) -> Status {
    let hangs = raft.disk_hangs(now).then(|| DISK_HANGS.to_owned());
    let lacks = raft.lacks_state.then(|| LACKS_STATE.to_owned());
    let leader = raft.leader.and_then(|id| raft.membership.member(id));
    Status {
        node: raft.id.0,
        role: own_role(raft).to_owned(),
        term: raft.term.0,
        leader: leader.map(|member| Leader { id: member.id, address: member.client.clone() }),
        commit_index: raft.commit.0,
        applied_index: raft.applied.0,
        first_index: raft.first_index.0,
        last_index: raft.last_index.0,
        last_term: Some(raft.last_term.0),
        applied_term: raft.applied_term.map(|term| term.0),
        snapshot_index: raft.checkpoint_index.0,
        alarms: hangs.into_iter().chain(lacks).collect(),
        peers: raft.followers.iter().map(|it| peer_row(&raft.membership, it, now)).collect(),
        members: member_rows(&raft.membership),
        outgoing: raft.membership.outgoing.clone(),
        disconnected: raft.disconnected.clone(),
        election_timeout_ms: Some(millis(raft.election_timeout)),
        leader_contact_ms: raft.leader_contact.map(|contact| millis(now.since(contact))),
        went_back: raft.went_back,
        priority: raft.priority,
        successor: raft.successor.map(|(id, wait)| Successor { id, wait_ms: millis(wait) }),
        ..Status::default()
    }
}

/// Converts a membership to the rows of a `members` reply.
#[must_use]
pub fn member_rows(membership: &Membership) -> Vec<MemberInfo> {
    let rows = membership.members.iter().map(|member| MemberInfo {
        id: member.id,
        peer: member.peer.clone(),
        client: member.client.clone(),
        role: member.role.as_str().to_owned(),
    });
    rows.collect()
}

fn peer_row(membership: &Membership, follower: &Follower, now: Moment) -> PeerStatus {
    let member = membership.member(follower.id);
    PeerStatus {
        id: follower.id.0,
        address: member.map(|member| member.peer.clone()).unwrap_or_default(),
        role: member.map_or("leaving", |member| member.role.as_str()).to_owned(),
        match_index: follower.match_index.0,
        next_index: follower.next_index.0,
        state: if follower.went_back { WENT_BACK } else { follower.state.as_str() }.to_owned(),
        connected: follower.connected,
        last_contact_ms: millis(now.since(follower.last_contact)),
        keeps_up: Some(follower.keeps_up),
    }
}

/// A node's role in its term; `learner` if it has no vote.
fn own_role(raft: &raft::Status) -> &'static str {
    if raft.role == RoleKind::Leader || raft.membership.votes(raft.id) {
        raft.role.as_str()
    } else {
        "learner"
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
