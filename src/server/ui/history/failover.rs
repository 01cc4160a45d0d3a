//! Finds each change of leader, with its cause, its length and what it cost.

use std::collections::{BTreeMap, BTreeSet};

use quorate_actors::events::EventKind as Kind;
use quorate_raft::StepDownReason;

use super::timeline::{Record, Timeline};
use quorate_actors::events::describe::{duration, names};

/// The most failovers that are described.
const NEWEST: usize = 60;
/// Events within this many microseconds of the last message count as simultaneous with it.
const AT_ONCE: u64 = 400_000;
/// How long a busy machine may take to close the connections of a process, in microseconds.
const CLOSING: u64 = 1_500_000;

/// A term that had a leader.
#[derive(Clone, Copy)]
pub(super) struct LeaderTerm {
    pub(super) term: u64,
    pub(super) leader: u64,
    pub(super) from: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Unknown,
    HandOver,
    Closed,
    Silence,
    LostQuorum,
    StalledDisk,
    Resigned,
}

pub(super) struct Failover {
    /// `None` for the first election, and if there may have been other leaders in between.
    pub(super) old: Option<LeaderTerm>,
    pub(super) new: LeaderTerm,
    pub(super) cause: Cause,
    pub(super) began: u64,
    pub(super) ended: u64,
    /// How long the old leader's process stood still, if it has reported that.
    standstill: Option<u64>,
    /// The most uncommitted entries that a node removed for the new leader.
    discarded: u64,
    /// The nodes that started while there was no leader.
    started: Vec<u64>,
}

/// The newest failovers, oldest first.
pub(super) fn find(timeline: &Timeline) -> Vec<Failover> {
    let mut leader_terms = BTreeMap::new();
    let mut observed = BTreeSet::new();
    for record in &timeline.records {
        let term = record.event.term;
        if let Some(leader) = record.leader() {
            leader_terms.entry(term).or_insert(LeaderTerm { term, leader, from: record.at });
        }
        if matches!(record.event.what, Kind::Campaigns | Kind::Votes | Kind::Leads) {
            observed.insert(term);
        }
    }
    let leader_terms: Vec<LeaderTerm> = leader_terms.into_values().collect();
    let describe = |index: usize| {
        let new = leader_terms[index];
        let previous = leader_terms[..index].last().copied();
        let old =
            previous.filter(|old| (old.term + 1..=new.term).all(|term| observed.contains(&term)));
        let before = timeline.between(previous.map_or(0, |old| old.from), new.from);
        let until = leader_terms.get(index + 1).map_or(u64::MAX, |next| next.from);
        let mut failover = Failover::new(new, before, timeline.between(new.from, until));
        if let Some(old) = old {
            failover.explain(old, before, timeline.between(old.from, u64::MAX));
        }
        failover
    };
    (leader_terms.len().saturating_sub(NEWEST)..leader_terms.len()).map(describe).collect()
}

impl Failover {
    fn new(new: LeaderTerm, before: &[Record], after: &[Record]) -> Self {
        let serves = after.iter().find(|it| it.is(&Kind::Serves) && it.event.term == new.term);
        let truncations = after.iter().filter(|it| it.is(&Kind::Truncates));
        Self {
            old: None,
            new,
            cause: Cause::Unknown,
            began: start_of_voting(before, new.from),
            ended: serves.map_or(new.from, |serves| serves.at),
            standstill: None,
            started: Vec::new(),
            discarded: truncations.filter_map(|it| it.event.count).max().unwrap_or(0),
        }
    }

    /// `before` runs from the old leader's election to the new one's, and `all` from there to now.
    fn explain(&mut self, old: LeaderTerm, before: &[Record], all: &[Record]) {
        self.old = Some(old);
        if let Some(began) = hand_over(before, self.new.leader) {
            self.cause = Cause::HandOver;
            self.began = began;
            return;
        }
        let heard = last_heard(before).filter(|heard| *heard >= old.from);
        let around = heard.unwrap_or(self.began);
        let own = || all.iter().filter(|it| it.node == old.leader);
        self.standstill = own()
            .filter(|it| it.is(&Kind::StoodStill) && it.at > around + AT_ONCE)
            .find_map(|it| it.at.checked_sub(it.since.filter(|since| *since < self.new.from)?));
        let stepped_down = own()
            .find(|it| it.is(&Kind::StepsDown) && it.event.term == old.term)
            .filter(|_| self.standstill.is_none())
            .and_then(|it| Some((reason(&it.event.why)?, it.since.unwrap_or(it.at))))
            .filter(|(_, at)| *at < self.new.from);
        let closed = before
            .iter()
            .filter(|it| it.is(&Kind::Lost) && it.event.other == old.leader)
            .find(|it| it.at + AT_ONCE >= around && it.at <= around + CLOSING)
            .map(|it| (Cause::Closed, heard.unwrap_or(it.at).min(it.at)));
        let silence = heard.map(|heard| (Cause::Silence, heard));
        if let Some((cause, began)) = stepped_down.or(closed).or(silence) {
            self.cause = cause;
            self.began = began.clamp(old.from.min(self.new.from), self.new.from);
            let starts = before.iter().filter(|it| it.is(&Kind::Starts) && it.at > began);
            self.started = starts.map(|it| it.node).collect();
        }
    }

    /// What happened. It is in the past tense, so that it stays true.
    pub(super) fn headline(&self) -> String {
        let new = self.new.leader;
        let Some(LeaderTerm { leader: old, .. }) = self.old else {
            return format!("n{new} became the leader.");
        };
        let length = duration(self.ended.saturating_sub(self.began));
        let what = match self.cause {
            Cause::Unknown if old == new => return format!("n{new} became the leader again."),
            Cause::Unknown => return format!("n{new} replaced n{old} as the leader."),
            Cause::HandOver => {
                return format!("n{old} handed leadership over to n{new} in {length}.");
            }
            Cause::Closed => "went away",
            Cause::Silence => "fell silent",
            Cause::LostQuorum => "lost contact with the majority",
            Cause::StalledDisk | Cause::Resigned => "stepped down",
        };
        if old == new {
            format!("n{new} became the leader again, {length} after it {what}.")
        } else {
            format!("n{new} became the leader, {length} after n{old} {what}.")
        }
    }

    /// More about the cause, and what was lost.
    pub(super) fn summary(&self) -> String {
        let Some(LeaderTerm { leader: old, .. }) = self.old else { return String::new() };
        let cause = match (self.standstill, self.cause) {
            (Some(length), _) => {
                format!("The process of n{old} stood still for {}. ", duration(length))
            }
            (_, Cause::Closed) => {
                format!("The connections of n{old} closed, as when a process is killed. ")
            }
            (_, Cause::StalledDisk) => format!("The disk of n{old} had stalled. "),
            (_, Cause::Unknown) => "The cause and the length are not known. ".to_owned(),
            _ => String::new(),
        };
        let started = match self.started.as_slice() {
            [] => String::new(),
            nodes => format!("There was no leader until {} had started. ", names(nodes)),
        };
        let discarded = match self.discarded {
            0 => String::new(),
            1 => " One unacknowledged log entry was discarded.".to_owned(),
            count => format!(" {count} unacknowledged log entries were discarded."),
        };
        // Only a node that has every committed entry can win an election (Raft §5.4.1).
        format!("{cause}{started}No acknowledged write was lost.{discarded}")
    }
}

/// Why a leader stepped down; `None` if it only noticed that there is a new leader.
fn reason(why: &str) -> Option<Cause> {
    let causes = [
        (StepDownReason::NoQuorum, Cause::LostQuorum),
        (StepDownReason::DiskStalled, Cause::StalledDisk),
        (StepDownReason::Asked, Cause::Resigned),
        (StepDownReason::Removed, Cause::Resigned),
        (StepDownReason::WrongState, Cause::Resigned),
    ];
    causes.into_iter().find(|(reason, _)| reason.to_string() == why).map(|(_, cause)| cause)
}

/// When the hand-over to `new` began, if `new` won by a hand-over. Such a successor asks for no
/// pre-votes.
fn hand_over(before: &[Record], new: u64) -> Option<u64> {
    let has_failed = |it: &Record| match it.event.what {
        Kind::KeepsLeading => true,
        Kind::AsksPreVotes => it.node == new,
        Kind::WouldVote => it.event.other == new,
        _ => false,
    };
    let begins = |it: &&Record| match it.event.what {
        Kind::HandsOver => it.event.other == new,
        Kind::TakesOver => it.node == new,
        _ => false,
    };
    before.rsplit(has_failed).next()?.iter().find(begins).map(|it| it.at)
}

/// When the old leader was last heard by a node that then gave up on it.
pub(super) fn last_heard(records: &[Record]) -> Option<u64> {
    let gave_up = records.iter().filter(|it| it.is(&Kind::AsksPreVotes) || it.is(&Kind::WouldVote));
    gave_up.filter_map(|it| it.since).max()
}

/// The start of the unbroken run of requests and votes that ended at `elected`.
fn start_of_voting(before: &[Record], elected: u64) -> u64 {
    const BREAK: u64 = 3_000_000;
    let voting = before.iter().rev().filter(|it| it.event.what.is_about_votes());
    voting.fold(elected, |start, it| if start - it.at <= BREAK { it.at } else { start })
}
