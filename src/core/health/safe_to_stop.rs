//! Decides whether a member can be stopped now: writes must continue, and the member must be able
//! to start again.

use super::{Condition, Health, MemberHealth, Sides, Verdict, best_informed, condition};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    CANNOT_RECONNECT, CANNOT_RESTART, DIRECTORY_LOST, LOW_SPACE, Status, THREAD_STUCK,
};

impl Health {
    /// Why member `id` must not be stopped now, or `None` if that is safe. `reports` are those
    /// that were assessed. A voter without a report does not count: it may just have died.
    #[must_use]
    pub fn why_not_stop(&self, id: NodeId, reports: &[&Status]) -> Option<String> {
        let own = reports.iter().find(|it| it.node == id.0);
        if own.is_some_and(|it| it.has_alarm(DIRECTORY_LOST)) {
            return Some("its data is only in memory: run quorate doctor".into());
        }
        let leader = match (self.verdict, best_informed(reports)) {
            (_, None) => return Some("no node answers".into()),
            (Verdict::Healthy | Verdict::Degraded | Verdict::Stalled, Some(leader)) => leader,
            (Verdict::NoLeader | Verdict::NoQuorum, _) => return Some("no node leads".into()),
            (Verdict::Unknown, _) => return Some("the leading node does not answer".into()),
            (Verdict::Split, _) => return Some("the nodes form two clusters".into()),
        };
        let mut causes =
            [CANNOT_RESTART, CANNOT_RECONNECT].iter().filter_map(|it| own?.causes.get(*it));
        if let Some(cause) = causes.next() {
            return Some(format!("node {id} {cause}"));
        }
        // Stuck followers must be restarted in turn, and those that store entries keep the quorum.
        let is_remedy = self.stuck.contains(&id) && !self.stuck.contains(&NodeId(leader.node));
        let still_stores = |voter: NodeId| {
            let report = reports.iter().copied().find(|it| it.node == voter.0);
            self.stuck.contains(&voter) && condition(voter, report, Some(leader)) == Condition::Well
        };
        let mut remaining = Vec::new();
        let mut faults = Vec::new();
        for voter in self.members.iter().filter(|it| it.votes && it.member.id != id) {
            match fault(voter, reports).filter(|_| !(is_remedy && still_stores(voter.member.id))) {
                Some(fault) => faults.push(format!("node {} {fault}", voter.member.id)),
                None => remaining.push(voter.member.id),
            }
        }
        let sides = Sides::of(leader);
        if sides.spare(|voter| remaining.contains(&voter)).is_none() {
            let count = format!("only {} of {} voters would remain", remaining.len(), self.voters);
            faults.insert(0, count);
            return Some(faults.join("; "));
        }
        if leader.node != id.0 {
            return None;
        }
        // Any of the others may win the election.
        remaining.iter().find_map(|next| {
            let reaches = |voter: NodeId| {
                let link = [voter.min(*next), voter.max(*next)];
                remaining.contains(&voter) && !self.broken_links.contains(&link)
            };
            if sides.spare(reaches).is_none() {
                return Some(format!("node {next} would not reach a quorum"));
            }
            let is_worse = reports.iter().any(|it| it.node == next.0 && is_full(it));
            (is_worse && !is_full(leader)).then(|| {
                format!(
                    "node {next} may take over, and has too little disk space or too few inodes"
                )
            })
        })
    }
}

fn is_full(report: &Status) -> bool {
    report.has_alarm(LOW_SPACE)
}

/// Why the cluster cannot rely on this voter.
fn fault(voter: &MemberHealth, reports: &[&Status]) -> Option<String> {
    let Some(own) = reports.iter().find(|it| it.node == voter.member.id.0) else {
        return Some(Condition::Unreachable.words().into());
    };
    if voter.condition != Condition::Well && !own.has_alarm(THREAD_STUCK) {
        return Some(voter.condition.words().into());
    }
    own.not_ready.as_ref().map(|why| format!("is not ready: {why}"))
}
