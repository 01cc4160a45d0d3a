//! The events that an operator may need later: alarms, elections, large deletes and the like.
//!
//! Each node records what it has seen itself, by its own clock, and `quorate events` merges the
//! nodes' records. Each kind has its own limit, so that a flood of one kind does not push out the
//! others. The checkup thread saves new records once a second. They are for people only: nothing is
//! decided by them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use quorate_core::health::explained;
use quorate_protocol::wire::client::{QUOTA_REACHED, Status};
use serde::{Deserialize, Serialize};

use super::View;
use crate::census::is_unprintable;
use crate::runtime::clock::millis;

/// An alarm has begun or ended.
pub const ALARM: &str = "alarm";
/// A node has won, given up or handed over the leadership.
pub const ELECTION: &str = "election";
/// A node has started, was paused, or has lost or regained contact.
pub const NODE: &str = "node";
/// The members have changed.
pub const MEMBERS: &str = "members";
/// A backup was sent.
pub const BACKUP: &str = "backup";
/// One write has removed many keys.
pub const DELETE: &str = "delete";
/// A lease with keys was revoked by another connection than its holder's.
pub const LEASE: &str = "lease";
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
const CALM_MS: u64 = 5_000;
/// A caller's large deletes are one series until it pauses this long.
const SERIES_MS: u64 = 2_000;
const INTERVAL: Duration = Duration::from_millis(500);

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
pub struct Timeline(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    kinds: BTreeMap<String, VecDeque<Record>>,
    /// The records that are not saved yet; `None` if they were too many, so that all must be saved.
    unsaved: Option<Vec<Record>>,
    /// When each alarm began, and when it was last seen.
    alarms: BTreeMap<String, (u64, u64)>,
    /// The large deletes that have closely followed a caller's first one.
    series: BTreeMap<String, Series>,
}

#[derive(Debug, Default)]
struct Series {
    last_ms: u64,
    keys: u64,
    revision: u64,
}

/// What to do to the file of records.
#[derive(Debug, PartialEq, Eq)]
pub enum Unsaved {
    /// Add these.
    More(Vec<Record>),
    /// Replace it by these.
    All(Vec<Record>),
}

impl Kept {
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

    fn since(&self, time_ms: u64) -> Vec<Record> {
        let all = self.kinds.values().flatten();
        let is_on =
            |it: &Record| it.kind == ALARM && self.alarms.values().any(|on| on.0 == it.time_ms);
        let mut records: Vec<_> =
            all.filter(|it| it.time_ms >= time_ms || is_on(it)).cloned().collect();
        records.sort_by_key(|record| record.time_ms);
        records
    }
}

impl Timeline {
    /// Records something that has happened now.
    pub fn add(&self, kind: &str, text: &str) {
        self.lock().add(unix_ms(), kind, text);
    }

    /// Records a large delete. In a series of them, as from a rollback, all deletes after the first
    /// are summed up in one record.
    pub(crate) fn add_delete(&self, who: &str, text: &str, keys: u64, revision: u64) {
        let (mut kept, last_ms) = (self.lock(), unix_ms());
        if let Some(series) = kept.series.get_mut(who) {
            *series = Series { last_ms, keys: series.keys + keys, revision };
        } else {
            kept.add(last_ms, DELETE, text);
            kept.series.insert(who.to_owned(), Series { last_ms, ..Series::default() });
        }
    }

    fn end_series(&self, now_ms: u64) {
        let mut kept = self.lock();
        for (who, series) in std::mem::take(&mut kept.series) {
            let Series { last_ms, keys, revision } = series;
            if last_ms.abs_diff(now_ms) < SERIES_MS {
                kept.series.insert(who, series);
            } else if keys > 0 {
                let text = format!(
                    "{who}: further deletes: removed {keys} keys, up to revision {revision}"
                );
                kept.add(last_ms, DELETE, &text);
            }
        }
    }

    /// The records since `time_ms`, oldest first, and the record of the start of each alarm that is
    /// still raised.
    #[must_use]
    pub fn since(&self, time_ms: u64) -> Vec<Record> {
        self.lock().since(time_ms)
    }

    /// The time of the last record of a kind.
    #[must_use]
    pub fn last(&self, kind: &str) -> Option<u64> {
        Some(self.lock().kinds.get(kind)?.back()?.time_ms)
    }

    /// Puts the records of earlier runs before those of this one.
    pub(crate) fn add_earlier(&self, earlier: Vec<Record>) {
        let mut kept = self.lock();
        let own = std::mem::take(&mut kept.kinds).into_values().flatten();
        let end_ms = earlier.iter().map(|record| record.time_ms).max().unwrap_or(0);
        let mut is_on = BTreeMap::new();
        for record in earlier {
            if let Some((alarm, rest)) =
                record.text.split_once(' ').filter(|_| record.kind == ALARM)
            {
                is_on.insert(alarm.to_owned(), rest.starts_with("begins"));
            }
            kept.keep(record);
        }
        for (alarm, _) in is_on.into_iter().filter(|(_, is_on)| *is_on) {
            kept.add(end_ms + 1, ALARM, &format!("{alarm} was still on when the node ended."));
        }
        own.for_each(|record| kept.keep(record));
    }

    /// What is not saved yet, or all records if `wants_all`. The first call returns all.
    pub(crate) fn take_unsaved(&self, wants_all: bool) -> Unsaved {
        let mut kept = self.lock();
        let unsaved = kept.unsaved.replace(Vec::new()).filter(|_| !wants_all);
        unsaved.map_or_else(|| Unsaved::All(kept.since(0)), Unsaved::More)
    }

    /// When an alarm began, in UTC. One that is not recorded yet has just begun.
    pub(crate) fn alarm_since(&self, alarm: &str) -> String {
        let began = self.lock().alarms.get(alarm).map_or_else(unix_ms, |(began, _)| *began);
        let time = jiff::Timestamp::from_second((began / 1_000).cast_signed());
        time.unwrap_or_default().to_string()
    }

    /// Records the alarms that begin or end. `raised` has the name and the text of each current
    /// alarm.
    fn follow_alarms(&self, now_ms: u64, raised: Vec<(String, String)>) {
        let mut kept = self.lock();
        for (alarm, text) in raised {
            if !kept.alarms.contains_key(&alarm) {
                kept.add(now_ms, ALARM, &format!("{alarm} begins: {text}"));
            }
            kept.alarms.entry(alarm).or_insert((now_ms, now_ms)).1 = now_ms;
        }
        let is_over = |(_, (_, seen)): &(String, (u64, u64))| seen.abs_diff(now_ms) >= CALM_MS;
        let (over, others): (BTreeMap<_, _>, _) =
            std::mem::take(&mut kept.alarms).into_iter().partition(is_over);
        kept.alarms = others;
        for (alarm, (began, seen)) in over {
            let length = super::sentences::duration(seen.saturating_sub(began).max(1) * 1_000);
            kept.add(seen + 1, ALARM, &format!("{alarm} has ended, after {length}."));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Records the node's alarms. It reads no file, so it goes on while the disk hangs.
pub(crate) async fn record_alarms(view: Arc<View>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let is_calm = view.with_signs(|signs| signs.alarms(&signs.causes()).is_empty());
        let raised = if is_calm { Vec::new() } else { raised(&view.status()) };
        view.events.timeline.follow_alarms(unix_ms(), raised);
        view.events.timeline.end_series(unix_ms());
    }
}

/// The current alarms, with their texts. The quota alarm is left out just after a start, because
/// the node replays old states, in which the store may have been full.
fn raised(status: &Status) -> Vec<(String, String)> {
    let is_catching_up = status.not_ready.is_some() && status.uptime_ms < CALM_MS;
    let mut raised = explained(status);
    raised.retain(|(alarm, _)| alarm != QUOTA_REACHED || !is_catching_up);
    raised
}

/// This machine's time, in milliseconds since 1970.
pub(crate) fn unix_ms() -> u64 {
    UNIX_EPOCH.elapsed().map_or(0, millis)
}

#[cfg(test)]
mod tests;
