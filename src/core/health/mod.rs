//! [`assess`] decides which members are healthy and how many voters may fail.
//!
//! The commands, the metrics, the web UI and the simulator all call it with the reports that they
//! could get. The membership comes from the log, never from a configuration file. Only the leader
//! knows which members store entries, so without its report the number that may fail is unknown.
//!
//! Disks are not probed, so a hung disk in an idle cluster is only detected at the next write.

use std::time::Duration;

use serde::Serialize;

use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    Conflict, DIRECTORY_LOST, DISK_HANGS, LACKS_STATE, MemberInfo, PeerStatus, STATE_WRONG, Status,
    THREAD_STUCK,
};

mod advice;
mod alarms;
mod archives;
mod clock_skew;
mod cluster_alarms;
mod corruption;
mod descriptions;
mod greedy_clients;
mod report;
mod round_trips;
mod safe_to_stop;
mod self_checks;
mod short_history;
mod split_brain;
pub mod stuck_threads;
#[cfg(test)]
mod tests;

pub use advice::{Advice, Loss, Otherwise, Source, end_of_copy};
pub use alarms::{AlarmInputs, alarms, disables_node, documented_alarms, explained};
pub use archives::{ArchiveReport, Archives};
pub use clock_skew::{Offset, Offsets, TOLERANCE_MS, differing_clocks, widest_difference};
pub use cluster_alarms::{all_alarms, half_applied_settings, lesser_alarms, memory_alarm};
pub use descriptions::names;
pub use greedy_clients::Greed;
pub use report::{member_rows, report};
pub use round_trips::too_far;
pub use self_checks::Findings;
pub use short_history::{Irreversible, short_history, time_in_words};
pub use split_brain::serving_verdict;

/// The health of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Health {
    /// A one-word summary.
    pub verdict: Verdict,
    /// If the nodes belong to different clusters, the evidence and the remedy.
    pub split: Option<String>,
    /// The leader, according to its own report or that of a node in contact with it.
    pub leader: Option<NodeId>,
    /// The number of voters. During a membership change, both old and new voters count.
    pub voters: usize,
    /// The number of healthy voters.
    pub voters_up: usize,
    /// How many more voters, in any combination, may fail without stopping writes. `None` if
    /// unknown.
    pub may_lose: Option<usize>,
    /// Every member.
    pub members: Vec<MemberHealth>,
    /// Pairs of healthy voters that cannot reach each other, which matters in an election.
    pub broken_links: Vec<[NodeId; 2]>,
    /// The members that are [behind](Condition::Behind) because a thread is stuck.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stuck: Vec<NodeId>,
    /// The members that are behind because they have lost entries which they had acknowledged.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub went_back: Vec<NodeId>,
    /// The members that have started again without the disks that the cluster knows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lost_disks: Vec<NodeId>,
}

/// A one-word summary of a cluster's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// There is a leader, and all voters are healthy.
    Healthy,
    /// There is a leader, and a quorum is healthy.
    Degraded,
    /// A node is in contact with a leader, but the leader's own report is missing.
    Unknown,
    /// There is a leader, but the healthy voters do not form a quorum.
    Stalled,
    /// A quorum has reported, and has no leader.
    NoLeader,
    /// Fewer than a quorum have reported, and they have no leader.
    NoQuorum,
    /// The nodes belong to different clusters.
    Split,
}

/// The health of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberHealth {
    /// The member's row in the member list.
    #[serde(flatten)]
    pub member: MemberInfo,
    /// Whether the member counts toward a quorum.
    pub votes: bool,
    /// The member's condition.
    pub condition: Condition,
}

/// Whether a member is healthy, and if not, why.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// The member stores the leader's entries. Without a leader's report, this only means that the
    /// member is running.
    Well,
    /// The member has not reported, and no leader reports contact with it.
    Unreachable,
    /// The member is running, but has no contact with the leader.
    CutOff,
    /// The member answers the leader, but lacks entries that it should have by now. Or a thread
    /// that its requests need is stuck.
    Behind,
    /// The member's disk does not respond.
    DiskHangs,
    /// The member is waiting for a snapshot or receiving one.
    NeedsSnapshot,
    /// The member's data directory is gone, so it takes no part in Raft.
    DirectoryLost,
    /// The member is running, but refuses to report its status. Only the command line detects this.
    NoReport,
}

/// Assesses a cluster from reports that some of its nodes made at about the same time.
#[must_use]
pub fn assess(reports: &[&Status]) -> Health {
    assess_with_stuck(reports, Vec::new())
}

/// Like [`assess`], given the members that cannot report because a thread is stuck.
#[must_use]
pub fn assess_with_stuck(reports: &[&Status], mut stuck: Vec<NodeId>) -> Health {
    // A node in quarantine applies nothing either, and still stores entries.
    let is_stuck = |it: &Status| it.has_alarm(THREAD_STUCK) || it.has_alarm(STATE_WRONG);
    stuck.extend(reports.iter().filter(|it| is_stuck(it)).map(|it| NodeId(it.node)));
    let split = split_brain::find(reports);
    let nobody = Status::default();
    let best = best_informed(reports).unwrap_or(&nobody);
    let leader = leads(best).then_some(best);
    let belongs = |it: &Status| it.is_blank() || split_brain::same_cluster(it, best);
    let report_of = |id: NodeId| reports.iter().copied().find(|it| it.node == id.0 && belongs(it));
    let sides = Sides::of(best);
    let ids = best.members.iter().map(|member| member.id);
    let lost_disks: Vec<NodeId> =
        ids.filter(|id| split.is_none() && has_lost_disk(*id, report_of(*id), best)).collect();
    let judged = best.members.iter().map(|member| {
        let found = condition(member.id, report_of(member.id), leader);
        let is_empty = found == Condition::Well && lost_disks.contains(&member.id);
        let found = if is_empty { Condition::CutOff } else { found };
        let is_stuck = stuck.contains(&member.id) && found != Condition::DirectoryLost;
        let condition = if is_stuck { Condition::Behind } else { found };
        MemberHealth { member: member.clone(), votes: sides.contains(member.id), condition }
    });
    let members: Vec<MemberHealth> = judged.collect();
    let voters = members.iter().filter(|it| it.votes).count();
    let up = members.iter().filter(|it| it.votes && it.condition == Condition::Well);
    let up: Vec<NodeId> = up.map(|it| it.member.id).collect();
    let broken_links = broken_links(&up, report_of);
    let can_vote = |id| {
        report_of(id).is_some_and(|it| !it.has_alarm(DIRECTORY_LOST) && !it.went_back)
            && !lost_disks.contains(&id)
    };
    // A stuck voter may still store entries, which is enough under a leader that is well.
    let stores = |id| condition(id, report_of(id), leader) == Condition::Well;
    let helps = |id| {
        up.contains(&id) || (up.contains(&NodeId(best.node)) && stuck.contains(&id) && stores(id))
    };
    let verdict = match leader {
        _ if split.is_some() => Verdict::Split,
        Some(_) if members.is_empty() => Verdict::Unknown,
        Some(_) if sides.spare(helps).is_none() => Verdict::Stalled,
        Some(_) if up.len() == voters && broken_links.is_empty() => Verdict::Healthy,
        Some(_) => Verdict::Degraded,
        None if known_leader(best).is_some() => Verdict::Unknown,
        None if sides.spare(can_vote).is_some() => Verdict::NoLeader,
        None => Verdict::NoQuorum,
    };
    let may_lose = match verdict {
        Verdict::Healthy | Verdict::Degraded => Some(sides.may_lose(&up, &broken_links)),
        Verdict::Stalled => Some(0),
        Verdict::Unknown | Verdict::NoLeader | Verdict::NoQuorum | Verdict::Split => None,
    };
    let went_back = best.members.iter().map(|it| it.id).filter(|id| {
        report_of(*id).is_some_and(|own| own.went_back)
            || best.peers.iter().any(|it| it.id == id.0 && has_gone_back(it))
    });
    Health {
        verdict,
        split,
        leader: known_leader(best),
        voters,
        voters_up: up.len(),
        may_lose,
        members,
        broken_links,
        stuck,
        went_back: went_back.collect(),
        lost_disks,
    }
}

/// The size of a quorum for this number of voters.
#[must_use]
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// A node's election timeout, or the default if the report has none.
#[must_use]
pub fn election_timeout(report: &Status) -> Duration {
    Duration::from_millis(report.election_timeout_ms.unwrap_or(500))
}

/// The new and the old voters of a membership change in progress. Each set needs a quorum.
struct Sides(Vec<Vec<NodeId>>);

impl Sides {
    fn of(report: &Status) -> Self {
        let voters =
            report.members.iter().filter(|it| it.role == "voter").map(|it| it.id).collect();
        let outgoing = Some(report.outgoing.clone()).filter(|outgoing| !outgoing.is_empty());
        Self(std::iter::once(voters).chain(outgoing).collect())
    }

    fn contains(&self, id: NodeId) -> bool {
        self.0.iter().any(|side| side.contains(&id))
    }

    /// By how many the counted voters exceed a quorum; `None` if they do not form one.
    fn spare(&self, counts: impl Fn(NodeId) -> bool) -> Option<usize> {
        let spare = |side: &Vec<NodeId>| {
            side.iter().filter(|id| counts(**id)).count().checked_sub(quorum(side.len()))
        };
        self.0.iter().map(spare).min().flatten()
    }

    /// How many more voters may fail. After a failure, any voter may have the longest log and so
    /// have to lead. Each voter must therefore still reach a quorum.
    fn may_lose(&self, up: &[NodeId], broken_links: &[[NodeId; 2]]) -> usize {
        let linked = |a: NodeId, b: NodeId| !broken_links.contains(&[a.min(b), a.max(b)]);
        let spare = |next: &NodeId| self.spare(|id| up.contains(&id) && linked(*next, id));
        up.iter().map(spare).min().flatten().unwrap_or(0)
    }
}

/// The report whose member list is used: the newest leader's, or else the most up-to-date one.
fn best_informed<'a>(reports: &[&'a Status]) -> Option<&'a Status> {
    reports.iter().copied().max_by_key(|it| {
        let is_led = known_leader(it).is_some();
        // A blank node may have heard of a later term, but does not know the members.
        let is_informed = is_led || !it.is_blank();
        (is_led, is_informed, it.term, leads(it), !it.members.is_empty(), it.last_index)
    })
}

fn leads(report: &Status) -> bool {
    report.role == "leader"
}

/// The node itself if it leads, or else the leader that it is still in contact with.
fn known_leader(report: &Status) -> Option<NodeId> {
    if leads(report) {
        return Some(NodeId(report.node));
    }
    let hears = match report.leader_contact_ms {
        Some(ms) => Duration::from_millis(ms) < election_timeout(report),
        None => report.role == "follower",
    };
    report.leader.as_ref().filter(|_| hears).map(|leader| leader.id)
}

fn condition(id: NodeId, own: Option<&Status>, leader: Option<&Status>) -> Condition {
    let has = |alarm: &str| own.is_some_and(|own| own.has_alarm(alarm));
    match leader {
        _ if has(DIRECTORY_LOST) => Condition::DirectoryLost,
        _ if own.is_some_and(|own| own.went_back) => Condition::Behind,
        _ if has(DISK_HANGS) => Condition::DiskHangs,
        _ if has(LACKS_STATE) && !has(STATE_WRONG) => Condition::NeedsSnapshot,
        Some(leader) if leader.node != id.0 => as_follower(id, own, leader),
        _ if own.is_some() => Condition::Well,
        _ => Condition::Unreachable,
    }
}

/// Whether a member has started without its data. A new member is blank too, but it has no vote
/// until it has a log, and no handshake fails because of it.
fn has_lost_disk(id: NodeId, own: Option<&Status>, best: &Status) -> bool {
    let is_heard = leads(best)
        && !matches!(as_follower(id, own, best), Condition::CutOff | Condition::Unreachable);
    let mut conflicts = best.conflicts.iter().filter(|it| it.id == id);
    let votes = Sides::of(best).contains(id);
    let is_missed = match own {
        // A conflict is still reported for a moment after its member was replaced by a learner.
        None => votes && conflicts.any(|it| it.kind == Conflict::OTHER_DISK),
        Some(own) if !own.is_blank() => false,
        Some(own) => conflicts.next().is_some() || (own.last_index == 0 && votes),
    };
    is_missed && !is_heard && !best.is_blank()
}

fn has_gone_back(peer: &PeerStatus) -> bool {
    peer.connected && peer.state == report::WENT_BACK
}

fn as_follower(id: NodeId, own: Option<&Status>, leader: &Status) -> Condition {
    // The leader ignores its replies, so it would seem to be cut off.
    if leader.peers.iter().any(|peer| peer.id == id.0 && has_gone_back(peer)) {
        return Condition::Behind;
    }
    let is_heard = |peer: &&PeerStatus| {
        peer.connected && Duration::from_millis(peer.last_contact_ms) < election_timeout(leader) * 2
    };
    match leader.peers.iter().find(|peer| peer.id == id.0).filter(is_heard) {
        None if own.is_none() => Condition::Unreachable,
        None => Condition::CutOff,
        Some(peer) if peer.state.starts_with("snapshot") => Condition::NeedsSnapshot,
        Some(peer) if peer.keeps_up == Some(false) => Condition::Behind,
        Some(_) if own.is_some_and(|own| own.leader.is_none()) => Condition::CutOff,
        Some(_) => Condition::Well,
    }
}

fn broken_links<'a>(
    up: &[NodeId],
    report_of: impl Fn(NodeId) -> Option<&'a Status>,
) -> Vec<[NodeId; 2]> {
    let misses = |from, to| report_of(from).is_some_and(|it| it.disconnected.contains(&to));
    let pairs = up.iter().flat_map(|a| up.iter().map(|b| [*a, *b]));
    pairs.filter(|&[a, b]| a < b && (misses(a, b) || misses(b, a))).collect()
}
