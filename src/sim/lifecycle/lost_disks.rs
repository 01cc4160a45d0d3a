//! O7 and O8: while the node with the last copy of a write is away, the others do not go on without
//! that write.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_protocol::types::NodeId;

use super::launch::Flag;
use super::{BOOTSTRAP_MEMBERS, Site};

/// Enough rounds for several elections.
const ELECTION_ROUNDS: u64 = 150;

impl Site {
    pub(super) fn lose_disks(&mut self) {
        self.start_all(&BOOTSTRAP_MEMBERS);
        let leader = self.await_service(&BOOTSTRAP_MEMBERS).ok().and_then(|()| self.some_leader());
        let Some(leader) = leader else {
            return self.history.violated("O4", "the bootstrap members do not serve".to_owned());
        };
        let mut others: Vec<NodeId> =
            BOOTSTRAP_MEMBERS.into_iter().filter(|id| *id != leader).collect();
        others.rotate_left(usize::from(self.chance.percent(50)));
        let [first, second] = others.try_into().expect("there are three bootstrap members");
        let claim = if self.chance.percent(30) {
            self.go_away(leader);
            self.wipe(first);
            self.wipe(second);
            "O7"
        } else if self.goes_back_noticed(leader, first, second) {
            self.go_away(leader);
            "O8"
        } else {
            return;
        };
        let owed: BTreeSet<Bytes> = self.history.acknowledged.keys().cloned().collect();
        for _ in 0..2 {
            self.start_all(&[first, second]);
            self.pass(ELECTION_ROUNDS);
            self.check_leaders_have(&owed, claim);
            self.stop(first);
        }
    }

    fn go_away(&mut self, host: NodeId) {
        if self.chance.percent(50) {
            self.stop(host);
        } else {
            self.links.apart = [host].into();
        }
    }

    /// Lets `victim` acknowledge writes that `absent` lacks, and restarts it on an older copy.
    /// Returns whether the leader has noticed.
    fn goes_back_noticed(&mut self, leader: NodeId, victim: NodeId, absent: NodeId) -> bool {
        self.stop(absent);
        let older = self.directory(victim).clone();
        if self.await_service(&[leader, victim]).is_err() {
            return false;
        }
        self.stop(victim);
        self.history.note_older_copy(older.identity.map_or(0, |it| it.incarnation));
        self.stopped.insert(victim, older);
        self.start(victim, Flag::None);
        self.pass_until(ELECTION_ROUNDS, |site| {
            let status = site.nodes.get(&leader).map(|it| it.shared.status());
            status.is_some_and(|it| it.followers.iter().any(|follower| follower.went_back))
        })
    }

    fn check_leaders_have(&mut self, owed: &BTreeSet<Bytes>, claim: &str) {
        let mut leaders = self.nodes.values().filter(|it| it.shared.leads());
        if let Some(node) = leaders.find(|it| !owed.is_subset(&it.directory.commands())) {
            self.history.violated(claim, format!("node {} leads without all writes", node.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chance::Chance;

    fn lives(has_impatient_members: bool) -> impl Iterator<Item = Site> {
        (0..20).map(move |seed| {
            let mut site = Site::new(Chance::stream(seed, "lost disks", 0, 0));
            site.has_impatient_members = has_impatient_members;
            site.lose_disks();
            site
        })
    }

    #[test]
    fn bootstrap_members_that_do_not_wait_break_the_claim() {
        assert!(lives(true).any(|it| it.history.violations.iter().any(|it| it.invariant == "O7")));
    }

    #[test]
    fn some_lives_end_with_a_recorded_loss() {
        assert!(
            lives(false).any(|it| BOOTSTRAP_MEMBERS.iter().any(|id| it.directory(*id).is_fenced))
        );
    }
}
