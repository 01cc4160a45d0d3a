//! The rules that every state of the search must satisfy: Raft figure 3, and the additional
//! guarantees of `quorate_raft`.
//!
//! Some rules refer to the past, so [`History`] is part of the state.

use std::collections::BTreeMap;
use std::rc::Rc;

use quorate_protocol::types::{Entry, Index, Membership, NodeId, Payload, Term};
use quorate_raft::{Message, RoleKind};

use super::fingerprint::{Print, print};
use super::machine::{Machine, Outcome};
use crate::global_state::is_quorum;

/// An entry that some node has committed.
#[derive(Clone, Debug, Hash)]
struct Committed {
    entry: Entry,
    /// The term of the first node that committed the entry.
    by: Term,
    /// The members of which a majority had stored the entry at its first commit.
    members: Rc<Membership>,
}

/// The past leaders, votes and commits that later states must agree with.
#[derive(Clone, Debug)]
pub(super) struct History {
    leaders: BTreeMap<Term, NodeId>,
    /// Each node's newest vote and its term. Votes are sent in term order.
    votes: BTreeMap<NodeId, (Term, NodeId)>,
    committed: BTreeMap<Index, Committed>,
    /// The highest committed index when the read arrived.
    pub(super) read_floor: Option<Index>,
    pub(super) print: Print,
}

/// One step: the affected machine before and after it.
pub(super) struct Happened<'a> {
    pub(super) before: &'a Machine,
    pub(super) after: &'a Machine,
    pub(super) outcome: &'a Outcome,
    /// All machines, with the affected one in its new state.
    pub(super) machines: &'a [Rc<Machine>],
}

impl Happened<'_> {
    /// Whether the step can extend the history or break a rule. Most cannot. The answer depends
    /// only on the affected machine.
    pub(super) fn matters(&self) -> bool {
        self.after.commit > self.before.commit
            || self.leads_anew()
            || self.votes().next().is_some()
            || !self.outcome.early.is_empty()
            || !self.outcome.applied.is_empty()
            || !self.outcome.reads.is_empty()
            || self.has_new_log()
    }

    /// The votes sent in this step, as term and candidate. A vote request counts as the candidate's
    /// own vote.
    fn votes(&self) -> impl Iterator<Item = (Term, NodeId)> + '_ {
        self.outcome.left.iter().filter_map(|(to, message)| match message {
            Message::RequestVoteReply { term, granted: true } => Some((*term, *to)),
            Message::RequestVote { term, .. } => Some((*term, self.after.id)),
            _ => None,
        })
    }

    fn has_new_log(&self) -> bool {
        self.after.chain != self.before.chain
    }

    fn leads_anew(&self) -> bool {
        self.after.role == RoleKind::Leader
            && (self.before.role != RoleKind::Leader || self.before.term != self.after.term)
    }
}

/// Checks a step against the history and records it. Call this only if [`Happened::matters`].
///
/// # Errors
/// A description of the broken rule.
pub(super) fn check(history: &mut Rc<History>, happened: &Happened<'_>) -> Result<(), String> {
    nothing_leaves_early(happened)?;
    if happened.has_new_log() {
        log_matching(happened)?;
    }
    let mut next = History::clone(history);
    next.one_vote(happened)?;
    if happened.leads_anew() {
        next.one_leader(happened)?;
    }
    if happened.after.commit > happened.before.commit {
        next.commit_stands(happened)?;
    }
    next.reads_are_current(happened)?;
    next.applies_in_order(happened)?;
    next.settle();
    if next.print != history.print {
        *history = Rc::new(next);
    }
    Ok(())
}

/// Durability: votes, acknowledgements and requests of a new term leave only after their sync.
fn nothing_leaves_early(happened: &Happened<'_>) -> Result<(), String> {
    match happened.outcome.early.first() {
        None => Ok(()),
        Some((to, message)) => Err(format!(
            "a promise leaves before its sync: n{} sends n{to} {message:?}",
            happened.after.id
        )),
    }
}

/// Log matching (Raft §5.3): two logs with one entry in common are equal up to it.
fn log_matching(happened: &Happened<'_>) -> Result<(), String> {
    let ours = &happened.after.log;
    for other in happened.machines.iter().filter(|other| other.id != happened.after.id) {
        let mut both = ours.iter().zip(&other.log);
        let common = both.rposition(|(a, b)| a.position() == b.position());
        let Some(common) = common else { continue };
        if happened.after.chain[common] != other.chain[common] {
            return Err(format!(
                "log matching: n{} and n{} agree on {} and not on all before it",
                happened.after.id,
                other.id,
                ours[common].position()
            ));
        }
    }
    Ok(())
}

/// The memberships whose majority may commit an entry: the one in effect at that entry, and later
/// ones (Raft §6). Only its own majority may commit a membership.
fn deciders<'a>(log: &'a [Entry], entry: &'a Entry) -> Vec<&'a Membership> {
    let membership = |entry: &'a Entry| match &entry.payload {
        Payload::Membership(membership) => Some(membership),
        _ => None,
    };
    if let Some(own) = membership(entry) {
        return vec![own];
    }
    let (earlier, later) = log.split_at(log.partition_point(|it| it.index < entry.index));
    let current = earlier.iter().rev().find_map(membership);
    current.into_iter().chain(later.iter().filter_map(membership)).collect()
}

impl History {
    /// An empty history.
    pub(super) fn new() -> Self {
        let (leaders, votes, committed) = <(_, _, _)>::default();
        let mut history = Self { leaders, votes, committed, read_floor: None, print: 0 };
        history.settle();
        history
    }

    fn settle(&mut self) {
        self.print = print(&(&self.leaders, &self.votes, &self.committed, self.read_floor));
    }

    pub(super) fn begin_read(&mut self) {
        self.read_floor = Some(self.committed.keys().next_back().copied().unwrap_or_default());
        self.settle();
    }

    /// Checks that a read sees all earlier commits, and that any read at this term's leader would
    /// too.
    fn reads_are_current(&self, happened: &Happened<'_>) -> Result<(), String> {
        let Machine { id, term, commit, .. } = happened.after;
        if let Some(index) = happened.outcome.reads.iter().find(|it| Some(**it) < self.read_floor) {
            return Err(format!("stale read: n{id} reads at {index}"));
        }
        let is_of_term = self.committed.get(commit).is_some_and(|it| it.entry.term == *term);
        let leads = |it: &&Rc<Machine>| it.role == RoleKind::Leader && it.term == *term;
        if is_of_term && happened.machines.iter().filter(leads).any(|it| it.read_index < *commit) {
            return Err(format!("stale read: n{id} commits {commit}, beyond the read index"));
        }
        Ok(())
    }

    /// A node gives at most one vote in a term (Raft §5.2), restarts or not.
    fn one_vote(&mut self, happened: &Happened<'_>) -> Result<(), String> {
        let id = happened.after.id;
        for (term, candidate) in happened.votes() {
            let (newest, voted) = *self.votes.entry(id).or_insert((term, candidate));
            if term < newest || (term == newest && candidate != voted) {
                return Err(format!(
                    "one vote: n{id} votes for n{candidate} in term {term}, after its vote for \
                     n{voted} in term {newest}"
                ));
            }
            self.votes.insert(id, (term, candidate));
        }
        Ok(())
    }

    /// Election safety (Raft §5.2), and leader completeness (§5.4): a leader's log holds every
    /// entry that was committed in an earlier term.
    fn one_leader(&mut self, happened: &Happened<'_>) -> Result<(), String> {
        let Machine { id, term, log, .. } = happened.after;
        let leader = *self.leaders.entry(*term).or_insert(*id);
        if leader != *id {
            return Err(format!("election safety: n{leader} and n{id} lead in term {term}"));
        }
        let earlier = self.committed.values().filter(|committed| committed.by < *term);
        match earlier.into_iter().find(|committed| !log.contains(&committed.entry)) {
            None => Ok(()),
            Some(lacking) => Err(format!(
                "leader completeness: n{id} leads in term {term} without {}, committed in term {}",
                lacking.entry.position(),
                lacking.by
            )),
        }
    }

    /// A committed entry is on the disks of a majority and never changes.
    fn commit_stands(&mut self, happened: &Happened<'_>) -> Result<(), String> {
        let Machine { id, term, log, .. } = happened.after;
        let news = (happened.before.commit, happened.after.commit);
        for entry in log.iter().filter(|entry| news.0 < entry.index && entry.index <= news.1) {
            let holds = |id| happened.machines.iter().any(|it| it.id == id && it.disk.holds(entry));
            let deciders = match self.committed.get(&entry.index) {
                Some(committed) => vec![&*committed.members],
                None => deciders(log, entry),
            };
            let position = entry.position();
            let Some(members) = deciders.into_iter().find(|it| is_quorum(it, holds)).cloned()
            else {
                return Err(format!(
                    "durability: n{id} commits {position}, on no majority of disks"
                ));
            };
            let newer =
                |machine: &&Rc<Machine>| machine.role == RoleKind::Leader && machine.term > *term;
            let lacks = |machine: &&Rc<Machine>| !machine.log.contains(entry);
            if let Some(leader) = happened.machines.iter().filter(newer).find(lacks) {
                return Err(format!(
                    "leader completeness: n{} leads in term {} without {position}, which n{id} \
                     commits in term {term}",
                    leader.id, leader.term
                ));
            }
            let fresh = || Committed { entry: entry.clone(), by: *term, members: Rc::new(members) };
            let committed = self.committed.entry(entry.index).or_insert_with(fresh);
            if committed.entry != *entry {
                return Err(format!(
                    "committed entries are final: n{id} commits {position} where {} was committed",
                    committed.entry.position()
                ));
            }
            committed.by = committed.by.min(*term);
        }
        Ok(())
    }

    /// State machine safety (Raft §5.4.3): an applied entry was committed at that index.
    fn applies_in_order(&self, happened: &Happened<'_>) -> Result<(), String> {
        let Machine { id, disk, .. } = happened.after;
        let mut last = happened.before.applied;
        for entry in &happened.outcome.applied {
            if entry.index != last.next() {
                return Err(format!("n{id} applies {} right after {last}", entry.index));
            }
            last = entry.index;
            let committed = self.committed.get(&entry.index);
            if committed.is_none_or(|committed| committed.entry != *entry) {
                return Err(format!("state machine safety: n{id} applies {}", entry.position()));
            }
            if !disk.holds(entry) {
                return Err(format!("n{id} applies {} before it is durable", entry.position()));
            }
        }
        Ok(())
    }
}
