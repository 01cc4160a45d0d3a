//! The rules that depend on time: a lease never ends early, and a lock has one holder.
//!
//! Clients only know that something had happened by the time they learned of it. A violation is
//! reported only if even that time is too early, so a slow machine causes none.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{ErrorCode, EventKind, LeaseOp, Op, Success};
use quorate_sim::history::Operation;

use crate::recorder::{Hold, Record};

/// What is known about one lease. Times are in microseconds.
#[derive(Default)]
struct Lease {
    /// The earliest time at which the lease may expire: the latest start of an acknowledged grant
    /// or renewal, plus the time to live.
    promised: u64,
    /// The first time at which a client knew of its end.
    ended: Option<u64>,
    /// The start of the first revocation.
    revoked: Option<u64>,
}

/// The ends of leases and keys in a run.
pub(super) struct Ends<'a> {
    holds: &'a [Hold],
    leases: BTreeMap<u64, Lease>,
    /// The revisions that deleted each key, each with the time by which a client knew of it.
    deletes: BTreeMap<&'a Bytes, Vec<(u64, u64)>>,
}

impl<'a> Ends<'a> {
    pub(super) fn of(record: &'a Record) -> Self {
        let mut ends =
            Self { holds: &record.holds, leases: BTreeMap::new(), deletes: BTreeMap::new() };
        record.operations.iter().for_each(|operation| ends.add(operation));
        let mut sightings = record.sightings.clone();
        sightings.sort_unstable();
        // A client that saw a revision also proves that all earlier ones had happened.
        let mut known = u64::MAX;
        for change in record.changes.iter().rev() {
            while let Some((_, time)) = sightings.pop_if(|(seen, _)| *seen >= change.revision) {
                known = known.min(time);
            }
            for event in change.events.iter().filter(|event| event.kind == EventKind::Delete) {
                ends.deletes.entry(&event.entry.key).or_default().push((change.revision, known));
                if event.entry.lease != 0 {
                    keep_earliest(&mut ends.lease(event.entry.lease).ended, known);
                }
            }
        }
        ends
    }

    fn add(&mut self, Operation { invoked, ended, op, outcome, .. }: &Operation) {
        match (op, outcome) {
            (Op::Lease(LeaseOp::Revoke(lease) | LeaseOp::EndWhenEmpty(lease)), _) => {
                keep_earliest(&mut self.lease(*lease).revoked, *invoked);
            }
            (
                Op::Lease(LeaseOp::Grant { .. } | LeaseOp::KeepAlive(_)),
                Some(Outcome::Done(Success::Lease(told))),
            ) => {
                let lease = self.lease(told.lease);
                lease.promised = lease.promised.max(invoked + told.ttl_ms * 1_000);
            }
            (_, Some(Outcome::NotExecuted(failure))) if failure.code == ErrorCode::NotFound => {
                let lease = match op {
                    Op::Lease(LeaseOp::KeepAlive(lease) | LeaseOp::Info(lease)) => *lease,
                    Op::Put(put) => put.lease,
                    _ => return,
                };
                keep_earliest(&mut self.lease(lease).ended, ended.unwrap_or(u64::MAX));
            }
            _ => {}
        }
    }

    fn lease(&mut self, id: u64) -> &mut Lease {
        self.leases.entry(id).or_default()
    }

    /// The leases that ended before anybody revoked them, each with its promised and its actual
    /// end.
    fn expired(&self) -> impl Iterator<Item = (u64, u64, u64)> {
        self.leases.iter().filter(|(_, lease)| lease.promised > 0).filter_map(|(id, lease)| {
            let ended = lease.ended.filter(|ended| lease.revoked.is_none_or(|it| *ended < it))?;
            Some((*id, lease.promised, ended))
        })
    }

    pub(super) fn expired_leases(&self) -> u64 {
        self.expired().count() as u64
    }

    pub(super) fn early_leases(&self) -> impl Iterator<Item = String> {
        let early = self.expired().filter(|(_, promised, ended)| ended < promised);
        early.map(|(id, promised, ended)| {
            format!(
                "lease {id} ended early: by {ended} µs, and it was promised until {promised} µs"
            )
        })
    }

    pub(super) fn broken_locks(&self) -> Vec<String> {
        let mut holds: Vec<&Hold> = self.holds.iter().collect();
        holds.sort_by_key(|hold| (hold.lock, hold.from));
        let mut failures = Vec::new();
        for pair in holds.windows(2).filter(|pair| pair[0].lock == pair[1].lock) {
            if pair[1].from < pair[0].until {
                failures.push(format!("a lock had two holders: {pair:?}"));
            } else if pair[1].fence <= pair[0].fence {
                failures.push(format!("a fencing token did not increase: {pair:?}"));
            }
        }
        // A holder whose key is deleted has lost the lock, whether or not another client was
        // waiting.
        for hold in holds {
            let mut deletes = self.deletes.get(&hold.key).into_iter().flatten();
            if deletes.any(|(revision, known)| *revision > hold.fence && *known < hold.until) {
                failures.push(format!("a holder's key was deleted: {hold:?}"));
            }
        }
        failures
    }
}

fn keep_earliest(earliest: &mut Option<u64>, time: u64) {
    *earliest = Some(earliest.map_or(time, |earliest| earliest.min(time)));
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::client::{self, Event, Events, Failure, KeyValue};

    use super::*;

    const SECOND: u64 = 1_000_000;

    fn call(invoked: u64, op: LeaseOp, outcome: Outcome) -> Operation {
        let ended = Some(invoked + 10);
        Operation { client: 1, invoked, ended, op: Op::Lease(op), outcome: Some(outcome) }
    }

    fn renewal(invoked: u64) -> Operation {
        let lease = client::Lease { lease: 7, ttl_ms: 2_000, ..client::Lease::default() };
        call(invoked, LeaseOp::KeepAlive(7), Outcome::Done(Success::Lease(lease)))
    }

    /// Lease 7 ends at revision 5 and deletes the key `a`. A client sees revision 6 at `time`.
    fn ending_by(time: u64) -> Record {
        let entry = KeyValue {
            key: "a".into(),
            value: Bytes::new(),
            create_revision: 0,
            mod_revision: 5,
            version: 0,
            lease: 7,
        };
        let events = vec![Event { kind: EventKind::Delete, entry, previous: None }];
        Record {
            operations: vec![renewal(0), renewal(SECOND)],
            changes: vec![Events { revision: 5, events }],
            sightings: vec![(4, 0), (5, 9 * SECOND), (6, time)],
            ..Record::default()
        }
    }

    fn early(record: &Record) -> usize {
        Ends::of(record).early_leases().count()
    }

    #[test]
    fn a_lease_may_end_before_its_time_only_after_a_revocation() {
        assert_eq!(early(&ending_by(3 * SECOND)), 0);
        let mut record = ending_by(3 * SECOND - 1);
        assert_eq!(early(&record), 1);
        record.operations.push(call(4 * SECOND, LeaseOp::Revoke(7), Outcome::Done(Success::Empty)));
        assert_eq!(early(&record), 1);
        record.operations.push(call(2 * SECOND, LeaseOp::Revoke(7), Outcome::Done(Success::Empty)));
        assert_eq!(early(&record), 0);
    }

    #[test]
    fn a_lease_that_is_not_found_has_ended() {
        let mut record = ending_by(3 * SECOND);
        let missing = Outcome::NotExecuted(Failure::new(ErrorCode::NotFound, "no such lease"));
        record.operations.push(call(2 * SECOND, LeaseOp::Info(7), missing));
        assert_eq!(early(&record), 1);
    }

    #[test]
    fn holders_must_not_overlap_share_a_fence_or_lose_their_key() {
        let hold = |key: &'static str, fence, from| Hold {
            lock: "job",
            key: key.into(),
            fence,
            from,
            until: from + 10,
        };
        let failures = |holds| Ends::of(&Record { holds, ..ending_by(15) }).broken_locks().concat();
        assert_eq!(failures(vec![hold("a", 2, 0), hold("b", 5, 10)]), "");
        assert!(failures(vec![hold("a", 2, 0), hold("b", 5, 9)]).contains("two holders"));
        assert!(failures(vec![hold("a", 2, 0), hold("b", 2, 10)]).contains("fencing"));
        assert!(failures(vec![hold("a", 2, 10)]).contains("key was deleted"));
    }
}
