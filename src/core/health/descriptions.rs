//! Describes health in text, for both the commands and the web UI.

use super::{Condition, Health, MemberHealth, Verdict};
use quorate_protocol::types::NodeId;

impl Health {
    /// A summary such as `2 of 3 voters up, may lose 0`.
    #[must_use]
    pub fn summary(&self) -> String {
        let up = format!("{} of {} voters up", self.voters_up, self.voters);
        match self.verdict {
            Verdict::Healthy | Verdict::Degraded | Verdict::Stalled => {
                format!("{up}, may lose {}", self.may_lose.unwrap_or(0))
            }
            Verdict::NoLeader | Verdict::NoQuorum => up,
            Verdict::Unknown => {
                "the leader is not reachable from here, so it is unknown how many voters may \
                 fail"
                    .into()
            }
            Verdict::Split => "not one cluster".into(),
        }
    }

    fn words(&self, it: &MemberHealth) -> &'static str {
        match it.member.id {
            id if self.stuck.contains(&id) => "is stuck",
            id if self.lost_disks.contains(&id) => "has lost its disk: run quorate doctor",
            id if self.went_back.contains(&id) => "has a log that went back: run quorate doctor",
            _ => it.condition.words(),
        }
    }

    /// A sentence for each unhealthy member and each broken link.
    #[must_use]
    pub fn faults(&self) -> Vec<String> {
        let unwell = self.members.iter().filter(|it| it.condition != Condition::Well);
        let members = unwell.map(|it| format!("n{} {}", it.member.id, self.words(it)));
        let link = |[a, b]: &[NodeId; 2]| format!("n{a} and n{b} do not reach each other");
        members.chain(self.broken_links.iter().map(link)).collect()
    }
}

impl Condition {
    /// Describes the condition, in words that follow the member's name.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Condition::Well => "is well",
            Condition::Unreachable => "does not answer",
            Condition::CutOff => "runs, but has no contact with the leader",
            Condition::Behind => "answers the leader, but does not keep up with its log",
            Condition::DiskHangs => "waits for its disk",
            Condition::NeedsSnapshot => "needs a snapshot",
            Condition::DirectoryLost => "has lost its data directory",
            Condition::NoReport => "runs, but gives no status",
        }
    }
}

/// Formats node ids, as in `n2, n3`.
pub fn names(ids: impl IntoIterator<Item = NodeId>) -> String {
    ids.into_iter().map(|id| format!("n{id}")).collect::<Vec<_>>().join(", ")
}
