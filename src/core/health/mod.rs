//! Which members are well, and how many voters may fail: [`assess`].
//!
//! The commands, the metrics, the page and the simulator all call it, each with the reports that it
//! could get. The members are those of the log, never those of a configuration file. Only a leader
//! knows which of them store entries, so without its report no failure is promised to be harmless.
//!
//! Nothing is probed: a disk that hangs in an idle cluster shows with the next write.

use std::time::Duration;

use serde::Serialize;

use crate::types::NodeId;
use crate::wire::client::{DISK_HANGS, LACKS_STATE, MemberInfo, PeerStatus, Status};

mod report;
mod split;
#[cfg(test)]
mod tests;
mod words;

pub use report::{member_rows, report};
pub use words::names;

/// How a cluster is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Health {
    /// All of it in a word.
    pub verdict: Verdict,
    /// Why the nodes are not one cluster, and what to do.
    pub split: Option<String>,
    /// The leader, by its own report or by that of a node that hears it.
    pub leader: Option<NodeId>,
    /// How many members vote, before or after a change that is under way.
    pub voters: usize,
    /// How many of them are well.
    pub voters_up: usize,
    /// How many more voters may fail, whichever they are, while writes go on. `None`: not known.
    pub may_lose: Option<usize>,
    /// Every member.
    pub members: Vec<MemberHealth>,
    /// Pairs of voters that are well and do not reach each other, which matters in an election.
    pub broken_links: Vec<[NodeId; 2]>,
}

/// How a cluster is, in a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// There is a leader, and all voters are well.
    Healthy,
    /// There is a leader, and a quorum is well.
    Degraded,
    /// A node hears a leader whose own report is missing.
    Unknown,
    /// There is a leader, and fewer than a quorum are well.
    Stalled,
    /// A quorum has reported, and has no leader.
    NoLeader,
    /// Fewer than a quorum have reported, and they have no leader.
    NoQuorum,
    /// The nodes are not one cluster.
    Split,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberHealth {
    /// Its row in the members' list.
    #[serde(flatten)]
    pub member: MemberInfo,
    /// Whether it counts in a quorum.
    pub votes: bool,
    /// How it is.
    pub condition: Condition,
}

/// How a member is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// It stores the leader's entries. Without a leader's report: it runs.
    Well,
    /// It has not reported, and no leader says that it hears it.
    Unreachable,
    /// It runs, and has no contact with the leader.
    CutOff,
    /// It answers the leader, and lacks entries that it should have by now.
    Behind,
    /// Its disk does not answer.
    DiskHangs,
    /// It waits for a snapshot, or is getting one.
    NeedsSnapshot,
}

/// Judges a cluster by what some of its nodes report, at about the same time.
#[must_use]
pub fn assess(reports: &[&Status]) -> Health {
    let split = split::find(reports);
    let nobody = Status::default();
    let best = best_informed(reports).unwrap_or(&nobody);
    let leader = leads(best).then_some(best);
    let report_of = |id: NodeId| {
        reports.iter().copied().find(|it| it.node == id.0 && split::same_cluster(it, best))
    };
    let sides = Sides::of(best);
    let judged = best.members.iter().map(|member| MemberHealth {
        member: member.clone(),
        votes: sides.contains(member.id),
        condition: condition(member.id, report_of(member.id), leader),
    });
    let members: Vec<MemberHealth> = judged.collect();
    let voters = members.iter().filter(|it| it.votes).count();
    let up = members.iter().filter(|it| it.votes && it.condition == Condition::Well);
    let up: Vec<NodeId> = up.map(|it| it.member.id).collect();
    let broken_links = broken_links(&up, report_of);
    let verdict = match leader {
        _ if split.is_some() => Verdict::Split,
        Some(_) if members.is_empty() => Verdict::Unknown,
        Some(_) if sides.spare(|id| up.contains(&id)).is_none() => Verdict::Stalled,
        Some(_) if up.len() == voters && broken_links.is_empty() => Verdict::Healthy,
        Some(_) => Verdict::Degraded,
        None if known_leader(best).is_some() => Verdict::Unknown,
        None if sides.spare(|id| report_of(id).is_some()).is_some() => Verdict::NoLeader,
        None => Verdict::NoQuorum,
    };
    let may_lose = match verdict {
        Verdict::Healthy | Verdict::Degraded => Some(sides.may_lose(&up, &broken_links)),
        Verdict::Stalled => Some(0),
        Verdict::Unknown | Verdict::NoLeader | Verdict::NoQuorum | Verdict::Split => None,
    };
    let leader = known_leader(best);
    Health { verdict, split, leader, voters, voters_up: up.len(), may_lose, members, broken_links }
}

/// How many of that many voters are a quorum.
#[must_use]
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// How long a member may lack an entry and still be well.
#[must_use]
pub fn longest_lag(election_timeout: Duration) -> Duration {
    election_timeout * 4
}

/// A node's election timeout; the default where its version does not report it.
#[must_use]
pub fn election_timeout(report: &Status) -> Duration {
    Duration::from_millis(report.election_timeout_ms.unwrap_or(500))
}

/// The voters after the change that is under way, and those before it: each needs a quorum.
struct Sides(Vec<Vec<NodeId>>);

impl Sides {
    fn of(report: &Status) -> Self {
        let with = |role: &str| -> Vec<NodeId> {
            report.members.iter().filter(|it| it.role == role).map(|it| it.id).collect()
        };
        let incoming = with("voter");
        // Older versions show a change only by the role of those that leave.
        let outgoing = if report.outgoing.is_empty() {
            [incoming.clone(), with("leaving")].concat()
        } else {
            report.outgoing.clone()
        };
        Self(vec![incoming, outgoing])
    }

    fn contains(&self, id: NodeId) -> bool {
        self.0.iter().any(|side| side.contains(&id))
    }

    /// How many more than a quorum count; `None` where they are fewer.
    fn spare(&self, counts: impl Fn(NodeId) -> bool) -> Option<usize> {
        let spare = |side: &Vec<NodeId>| {
            side.iter().filter(|id| counts(**id)).count().checked_sub(quorum(side.len()))
        };
        self.0.iter().map(spare).min().flatten()
    }

    /// Any voter may be left with the longest log, so each must still reach a quorum.
    fn may_lose(&self, up: &[NodeId], broken_links: &[[NodeId; 2]]) -> usize {
        let linked = |a: NodeId, b: NodeId| !broken_links.contains(&[a.min(b), a.max(b)]);
        let spare = |next: &NodeId| self.spare(|id| up.contains(&id) && linked(*next, id));
        up.iter().map(spare).min().flatten().unwrap_or(0)
    }
}

/// The report whose members' list counts: the newest leader's, or the nearest to that.
fn best_informed<'a>(reports: &[&'a Status]) -> Option<&'a Status> {
    reports.iter().copied().max_by_key(|it| {
        (known_leader(it).is_some(), it.term, leads(it), !it.members.is_empty(), it.last_index)
    })
}

fn leads(report: &Status) -> bool {
    report.role == "leader"
}

/// The leader that a node is, or still hears.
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
    let has = |alarm: &str| own.is_some_and(|own| own.alarms.iter().any(|it| it == alarm));
    match leader {
        _ if has(DISK_HANGS) => Condition::DiskHangs,
        _ if has(LACKS_STATE) => Condition::NeedsSnapshot,
        Some(leader) if leader.node != id.0 => as_follower(id, own, leader),
        _ if own.is_some() => Condition::Well,
        _ => Condition::Unreachable,
    }
}

fn as_follower(id: NodeId, own: Option<&Status>, leader: &Status) -> Condition {
    let is_heard = |peer: &&PeerStatus| {
        peer.connected && Duration::from_millis(peer.last_contact_ms) < election_timeout(leader) * 2
    };
    match leader.peers.iter().find(|peer| peer.id == id.0).filter(is_heard) {
        None if own.is_none() => Condition::Unreachable,
        None => Condition::CutOff,
        Some(peer) if peer.state.starts_with("snapshot") => Condition::NeedsSnapshot,
        Some(peer) if !peer.keeps_up.unwrap_or(peer.match_index > 0) => Condition::Behind,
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
