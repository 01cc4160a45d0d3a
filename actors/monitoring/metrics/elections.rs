//! Counts elections, refused votes and changes of leader.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use quorate_protocol::types::Term;
use quorate_raft::{NoVote, Note};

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
    /// The latest term in which a leader was known; 0 for none.
    led_term: AtomicU64,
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
            led_term: AtomicU64::new(0),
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
            Note::Campaigns { .. } => drop(self.started.inc()),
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
