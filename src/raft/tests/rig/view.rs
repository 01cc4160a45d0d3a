//! Helpers that inspect the test cluster and wait for conditions.

use super::checks::Outcome;
use super::cluster::Cluster;
use super::machine::Machine;
use crate::Node;
use crate::types::{Index, Moment, Ticket};

impl Cluster {
    pub(crate) fn is_leader(&self, id: u64) -> bool {
        self.machines[&id].node().is_some_and(Node::leads)
    }

    /// The leader of the highest term, among the leaders that have committed in their own term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let settled = |id: &u64| self.is_leader(*id) && self.node(*id).status().settled;
        self.ids().into_iter().filter(settled).max_by_key(|id| self.node(*id).state().term())
    }

    /// Runs until there is a leader that has committed in its term.
    pub(crate) fn elect(&mut self) -> u64 {
        self.run_until(10_000, "a leader", |cluster| cluster.leader().is_some());
        self.leader().expect("just seen")
    }

    /// Makes this node's election timer fire now, and disables the timers of all other nodes.
    pub(crate) fn campaign(&mut self, id: u64) {
        for other in self.ids() {
            if let Some(solo) = &mut self.machine(other).solo {
                let due = if other == id { 0 } else { u64::MAX };
                solo.node.parts().election.set_deadline(Moment(due));
            }
        }
    }

    /// Makes this node the leader, while keeping the others from campaigning.
    pub(crate) fn elect_node(&mut self, id: u64) {
        self.campaign(id);
        self.run_until(2_000, "that leader", |cluster| cluster.leader() == Some(id));
    }

    /// Runs until every node that is up has committed and applied the same log.
    pub(crate) fn settle(&mut self) {
        self.run_until(10_000, "all equal", Cluster::all_equal);
    }

    pub(crate) fn all_equal(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let last = self.node(leader).log().last();
        let up = self.machines.values().filter_map(Machine::node);
        up.clone().all(|node| {
            node.log().last() == last
                && node.state().commit() == last.index
                && node.status().applied == last.index
                && node.log().durable() == last.index
        })
    }

    /// The terms of a node's log after the first entry.
    pub(crate) fn terms(&self, id: u64) -> Vec<u64> {
        let node = self.node(id);
        (2..=node.log().last().index.0).map(|i| node.log().term_at(Index(i)).unwrap().0).collect()
    }

    /// One line per node, for failure messages.
    pub(crate) fn picture(&self) -> String {
        let line = |(id, machine): (&u64, &Machine)| match machine.node() {
            None => format!("  {id}: down\n"),
            Some(node) => {
                let s = node.status();
                let term = s.term;
                let last = node.log().last();
                let durable = s.durable_index;
                let deadline = node.election_deadline().0 / 1_000;
                format!(
                    "  {id}: {:?} term {term} last {last} durable {durable} commit {} applied {} \
                     leader {:?} deadline {deadline} followers {:?}\n",
                    s.role, s.commit, s.applied, s.leader, s.followers
                )
            }
        };
        let lines: String = self.machines.iter().map(line).collect();
        format!("at {} ms, cut {:?}\n{lines}", self.now, self.cut)
    }

    /// Asserts that the write was applied, or that the read was answered.
    pub(crate) fn assert_done(&self, ticket: Ticket) {
        let outcome = self.outcome(ticket);
        let done = matches!(outcome, Some(Outcome::Applied(_) | Outcome::Read(_)));
        assert!(done, "{ticket:?} ended as {outcome:?}\n{}", self.picture());
    }
}
