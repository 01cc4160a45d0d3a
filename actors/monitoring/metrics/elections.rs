//! Counts elections, refused votes and changes of leader.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use quorate_protocol::types::Term;
use quorate_raft::{Message, NoVote, Note};

use super::{Labels, registered};

/// The counters that Raft's notes feed.
#[derive(Debug)]
pub(crate) struct Elections {
    pre_votes: Counter,
    started: Counter,
    won: Counter,
    step_downs: Counter,
    /// By kind and reason. All exist from the start, because adding one would wait for a scrape.
    refused: BTreeMap<(&'static str, &'static str), Counter>,
    pub(super) leader_changes: Counter,
    /// The changes of leader in which this node was asked for its vote, or stood itself, although no
    /// leader had handed over. A node without a vote cannot tell, and counts none.
    pub(super) failovers: Counter,
    /// The latest term in which a leader was known; 0 for none.
    led_term: AtomicU64,
    /// The latest term whose election a leader has asked for.
    planned_term: AtomicU64,
    /// The latest term of any other election.
    unplanned_term: AtomicU64,
}

impl Elections {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let mut counter = |name, help| registered::<Counter>(registry, name, help);
        Self {
            pre_votes: counter("raft_pre_votes_started", "Times this node began to seek pre-votes"),
            started: counter("raft_elections_started", "Elections this node has started"),
            won: counter("raft_elections_won", "Elections this node has won"),
            step_downs: counter("raft_step_downs", "Times this node stopped leading"),
            leader_changes: counter("raft_leader_changes", "Leaders seen after the first one"),
            refused: refusals(registry),
            failovers: Counter::default(),
            led_term: AtomicU64::new(0),
            planned_term: AtomicU64::new(0),
            unplanned_term: AtomicU64::new(0),
        }
    }

    /// Notes whether a message belongs to an election that a leader has asked for.
    pub(crate) fn hear(&self, message: &Message) {
        match message {
            Message::TimeoutNow { term } => {
                self.planned_term.store(term.0.saturating_add(1), Ordering::Relaxed);
            }
            Message::RequestVote { term, transfer: false, .. } => {
                self.unplanned_term.store(term.0, Ordering::Relaxed);
            }
            _ => {}
        }
    }

    pub(crate) fn count(&self, note: &Note) {
        match note {
            Note::Leads { term, .. } => {
                self.won.inc();
                self.saw_leader(*term);
            }
            Note::Follows { term, leader: Some(_) } => self.saw_leader(*term),
            Note::SteppedDown { .. } => drop(self.step_downs.inc()),
            Note::AsksPreVotes { .. } => drop(self.pre_votes.inc()),
            Note::Campaigns { term } => {
                self.started.inc();
                if self.planned_term.load(Ordering::Relaxed) != term.0 {
                    self.unplanned_term.store(term.0, Ordering::Relaxed);
                }
            }
            Note::NoVote { would, why, .. } => {
                let kind = if *would { "pre_vote" } else { "vote" };
                self.refused.get(&(kind, reason(why))).map(Counter::inc);
            }
            Note::Follows { leader: None, .. }
            | Note::Voted { .. }
            | Note::WouldVote { .. }
            | Note::Serves { .. }
            | Note::Truncated { .. }
            | Note::Diverged { .. }
            | Note::WentBack { .. }
            | Note::Dropped { .. }
            | Note::NeedsSnapshot { .. }
            | Note::SnapshotSent { .. }
            | Note::Members { .. }
            | Note::Transfers { .. }
            | Note::TransferFailed { .. }
            | Note::Installed { .. } => {}
        }
    }

    pub(super) fn leaders_seen(&self) -> u64 {
        self.leader_changes.get() + u64::from(self.led_term.load(Ordering::Relaxed) != 0)
    }

    fn saw_leader(&self, term: Term) {
        let previous = self.led_term.swap(term.0, Ordering::Relaxed);
        if previous != 0 && previous != term.0 {
            self.leader_changes.inc();
            self.failovers
                .inc_by(u64::from(self.unplanned_term.load(Ordering::Relaxed) > previous));
        }
    }
}

fn refusals(registry: &mut Registry) -> BTreeMap<(&'static str, &'static str), Counter> {
    let family: Family<Labels, Counter> =
        registered(registry, "raft_votes_refused", "Votes this node has refused");
    let all = REASONS.into_iter().flat_map(|reason| [("pre_vote", reason), ("vote", reason)]);
    let counter =
        |(kind, reason)| family.get_or_create_owned(&vec![("kind", kind), ("reason", reason)]);
    all.map(|labels| (labels, counter(labels))).collect()
}

const REASONS: [&str; 5] =
    ["has_leader", "old_term", "log_behind", "already_voted", "leader_lease"];

fn reason(why: &NoVote) -> &'static str {
    let [has_leader, old_term, log_behind, already_voted, leader_lease] = REASONS;
    match why {
        NoVote::HearsLeader => has_leader,
        NoVote::LateTerm => old_term,
        NoVote::Lacks { .. } => log_behind,
        NoVote::Given => already_voted,
        NoVote::Promised => leader_lease,
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::types::{Index, NodeId, Position};

    use super::*;

    #[test]
    fn a_handover_is_a_change_of_leader_but_no_failover() {
        let elections = Elections::new(&mut Registry::default());
        let vote = |term, transfer| {
            let term = Term(term);
            elections.hear(&Message::RequestVote { term, last: Position::default(), transfer });
            elections.count(&Note::Follows { term, leader: Some(NodeId(2)) });
            elections.failovers.get()
        };
        let win = |term| {
            elections.count(&Note::Campaigns { term: Term(term) });
            elections.count(&Note::Leads { term: Term(term), from: Index(1) });
            elections.failovers.get()
        };
        assert_eq!([vote(2, false), vote(3, true), vote(4, false)], [0, 0, 1]);
        elections.hear(&Message::TimeoutNow { term: Term(4) });
        assert_eq!([win(5), win(6), elections.leader_changes.get()], [1, 2, 4]);
    }
}
