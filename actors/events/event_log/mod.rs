//! The events that an operator may need later: alarms, elections, large deletes and the like.
//!
//! Each node records what it has seen itself, by its own clock, and `quorate events` merges the
//! nodes' records. Each kind has its own limit, so that a flood of one kind does not push out the
//! others. Housekeeping saves new records once a second. They are for people only: nothing is
//! decided by them.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::runtime::logging::is_unprintable;

mod incidents;
mod starts_and_stops;

use incidents::Sums;
pub(crate) use incidents::{Incident, LARGE_DELETE};
pub use starts_and_stops::Earlier;
pub(crate) use starts_and_stops::{started, stopping};

/// An alarm has begun or ended.
pub const ALARM: &str = "alarm";
/// A node has won, given up or handed over the leadership.
pub const ELECTION: &str = "election";
/// A node has started, stopped or crashed, was paused, or has lost or regained contact.
pub const NODE: &str = "node";
/// The members have changed.
pub const MEMBERS: &str = "members";
/// A backup was sent.
pub const BACKUP: &str = "backup";
/// One write has removed many keys.
pub const DELETE: &str = "delete";
/// A lease with keys was revoked by another connection than its holder's.
pub const LEASE: &str = "lease";
/// Many keys have expired with their leases.
pub const EXPIRY: &str = "expiry";
/// The quota of a prefix has refused a write.
pub const QUOTA: &str = "quota";
/// The node has closed connections to free memory.
pub const MEMORY: &str = "memory";
/// Tokens, users or roles have changed.
pub const ACCESS: &str = "access";
/// A rollback has begun or ended.
pub const ROLLBACK: &str = "rollback";
/// A compaction, which Kubernetes asks for every five minutes.
pub const COMPACTION: &str = "compaction";
/// Any other action of an operator.
pub const ACTION: &str = "action";

/// The most records of one kind.
const KEPT: usize = 250;
/// The longest text of a record. All records together must fit in one report.
const TEXT_BYTES: usize = 500;
/// An alarm counts as ended only after it has been absent this long, because some alarms come and
/// go with every write.
pub(crate) const CALM_MS: u64 = 5_000;

/// One thing that has happened. Other versions may have other kinds.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// Milliseconds since 1970, by the clock of the node that has recorded it.
    pub time_ms: u64,
    /// One of this module's constants.
    pub kind: String,
    /// What has happened. It is printable.
    pub text: String,
}

impl Record {
    /// Whether it names no key, token or client, so that every token may see it.
    #[must_use]
    pub fn is_for_everybody(&self) -> bool {
        [ALARM, ELECTION, NODE, MEMBERS, BACKUP].contains(&self.kind.as_str())
    }
}

/// A node's records.
#[derive(Debug, Default)]
pub(crate) struct EventLog {
    kinds: BTreeMap<String, VecDeque<Record>>,
    /// The records that are not saved yet; `None` if they were too many, so that all must be saved.
    unsaved: Option<Vec<Record>>,
    /// When each alarm began, and when it was last seen.
    alarms: BTreeMap<String, (u64, u64)>,
    sums: Sums,
}

/// What to do to the file of records.
#[derive(Debug, PartialEq, Eq)]
pub enum Unsaved {
    /// Add these.
    More(Vec<Record>),
    /// Replace it by these.
    All(Vec<Record>),
}

impl EventLog {
    fn add(&mut self, time_ms: u64, kind: &str, text: &str) {
        let fits = text.char_indices().take_while(|(at, it)| at + it.len_utf8() <= TEXT_BYTES);
        let text = fits.map(|(_, it)| if is_unprintable(it) { '?' } else { it }).collect();
        let record = Record { time_ms, kind: kind.to_owned(), text };
        self.unsaved = self.unsaved.take().filter(|unsaved| unsaved.len() < KEPT);
        self.unsaved.iter_mut().for_each(|unsaved| unsaved.push(record.clone()));
        self.keep(record);
    }

    fn keep(&mut self, record: Record) {
        let records = self.kinds.entry(record.kind.clone()).or_default();
        if records.len() == KEPT {
            records.pop_front();
        }
        records.push_back(record);
    }

    /// The records since `time_ms`, oldest first, and the record of the start of each alarm that is
    /// still raised.
    pub(crate) fn since(&self, time_ms: u64) -> Vec<Record> {
        let all = self.kinds.values().flatten();
        let is_on =
            |it: &Record| it.kind == ALARM && self.alarms.values().any(|on| on.0 == it.time_ms);
        let mut records: Vec<_> =
            all.filter(|it| it.time_ms >= time_ms || is_on(it)).cloned().collect();
        records.sort_by_key(|record| record.time_ms);
        records
    }

    /// The time of the last record of a kind.
    pub(crate) fn last(&self, kind: &str) -> Option<u64> {
        Some(self.kinds.get(kind)?.back()?.time_ms)
    }

    /// What is not saved yet, or all records if `wants_all`. The first call returns all.
    pub(crate) fn take_unsaved(&mut self, wants_all: bool) -> Unsaved {
        let unsaved = self.unsaved.replace(Vec::new()).filter(|_| !wants_all);
        unsaved.map_or_else(|| Unsaved::All(self.since(0)), Unsaved::More)
    }

    /// When each current alarm began.
    pub(crate) fn alarms(&self) -> BTreeMap<String, u64> {
        self.alarms.iter().map(|(alarm, (began, _))| (alarm.clone(), *began)).collect()
    }

    /// Records the alarms that begin or end. `raised` has the name and the text of each current
    /// alarm.
    pub(crate) fn follow_alarms(&mut self, now_ms: u64, raised: Vec<(String, String)>) {
        for (alarm, text) in raised {
            if !self.alarms.contains_key(&alarm) {
                self.add(now_ms, ALARM, &format!("{alarm} {}: {text}", starts_and_stops::BEGINS));
            }
            self.alarms.entry(alarm).or_insert((now_ms, now_ms)).1 = now_ms;
        }
        let is_over = |(_, (_, seen)): &(String, (u64, u64))| seen.abs_diff(now_ms) >= CALM_MS;
        let (over, others): (BTreeMap<_, _>, _) =
            std::mem::take(&mut self.alarms).into_iter().partition(is_over);
        self.alarms = others;
        for (alarm, (began, seen)) in over {
            let length = super::describe::duration(seen.saturating_sub(began).max(1) * 1_000);
            self.add(seen + 1, ALARM, &format!("{alarm} has ended, after {length}."));
        }
    }
}

#[cfg(test)]
mod tests;
