//! Turns incidents into records. Those that come in floods are summed up.

use std::collections::BTreeMap;

use super::{DELETE, EXPIRY, EventLog};

/// Deletes and expiries are recorded from this many keys on.
pub(crate) const LARGE_DELETE: u64 = 100;
/// A caller's large deletes are one series until it pauses this long. Expiries are summed up over
/// the same time.
pub(super) const SERIES_MS: u64 = 2_000;

/// Something that belongs in the event log.
#[derive(Debug)]
pub(crate) enum Incident {
    Plain {
        kind: &'static str,
        text: String,
    },
    /// In a series of large deletes, as from a rollback, all after the first share one record.
    Delete {
        who: String,
        text: String,
        keys: u64,
        revision: u64,
    },
    /// Keys have expired after this revision. Many small leases count like one large one.
    Expiry {
        keys: u64,
        revision: u64,
    },
}

/// The sums that have no record yet.
#[derive(Debug, Default)]
pub(super) struct Sums {
    /// By caller, with the time and the revision of the last delete.
    deletes: BTreeMap<String, Sum>,
    /// With the time and the revision of the first expiry.
    expiries: Option<Sum>,
}

#[derive(Debug)]
struct Sum {
    time_ms: u64,
    keys: u64,
    revision: u64,
}

impl EventLog {
    pub(crate) fn note(&mut self, time_ms: u64, incident: Incident) {
        match incident {
            Incident::Plain { kind, text } => self.add(time_ms, kind, &text),
            Incident::Delete { who, text, keys, revision } => {
                if let Some(sum) = self.sums.deletes.get_mut(&who) {
                    *sum = Sum { time_ms, keys: sum.keys + keys, revision };
                } else {
                    self.add(time_ms, DELETE, &text);
                    self.sums.deletes.insert(who, Sum { time_ms, keys: 0, revision });
                }
            }
            Incident::Expiry { keys, revision } => {
                self.sums.expiries.get_or_insert(Sum { time_ms, keys: 0, revision }).keys += keys;
            }
        }
    }

    /// Records the sums whose time is over.
    pub(crate) fn end_series(&mut self, now_ms: u64) {
        let is_over = |sum: &Sum| sum.time_ms.abs_diff(now_ms) >= SERIES_MS;
        for (who, sum) in std::mem::take(&mut self.sums.deletes) {
            let Sum { time_ms, keys, revision } = sum;
            if !is_over(&sum) {
                self.sums.deletes.insert(who, sum);
            } else if keys > 0 {
                let text = format!(
                    "{who}: further deletes: removed {keys} keys, up to revision {revision}"
                );
                self.add(time_ms, DELETE, &text);
            }
        }
        if let Some(Sum { time_ms, keys, revision }) = self.sums.expiries.take_if(|it| is_over(it))
            && keys >= LARGE_DELETE
        {
            let text = format!("Expired leases removed {keys} keys, after revision {revision}.");
            self.add(time_ms, EXPIRY, &text);
        }
    }
}
