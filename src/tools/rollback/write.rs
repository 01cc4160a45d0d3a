//! Writes the changes of a plan in transactions. Each key is written only if it is unchanged, and the
//! keys of a queue's item only together, also if it was moved.

use std::collections::BTreeMap;
use std::iter::Peekable;

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, Error as ClientError, ErrorCode, KeyValue, Limits, Txn};

use super::missing_items::place_of;
use super::plan::{Action, Change, Leases, Version, is_same};
use crate::Error;
use crate::text::escape;

/// The most transactions in flight.
const IN_FLIGHT: usize = 4;
/// The most bytes in a transaction of several keys.
const BATCH_BYTES: u64 = 1 << 20;
/// The size of a comparison and a write, apart from their key and value.
const OVERHEAD_BYTES: usize = 160;

/// One key, the keys of one item, or those of one move.
type Unit = Vec<Change>;

/// Groups the changes that need a write into transactions. Fails if the cluster would refuse a key.
pub(super) fn batches(
    changes: impl Iterator<Item = Result<Change, Error>>,
    limits: Limits,
) -> impl Iterator<Item = Result<Vec<Unit>, Error>> {
    let is_sent = |it: &Change| it.action.writes() || it.action == Action::Guard;
    let mut sent = changes.filter(move |it| it.as_ref().map_or(true, is_sent)).peekable();
    let units = std::iter::from_fn(move || {
        sent.peek()?;
        Some(next_unit(&mut sent, &limits))
    });
    let writes = |unit: &Unit| unit.iter().any(|it| it.action.writes());
    let mut units = units.filter(move |it| it.as_ref().map_or(true, writes)).peekable();
    std::iter::from_fn(move || {
        units.peek()?;
        Some(next_batch(&mut units, &limits))
    })
}

fn length(version: Option<&Version>) -> usize {
    version.map_or(0, |it| it.value.len())
}

fn sent_bytes(change: &Change) -> u64 {
    (2 * change.key.len() + length(change.earlier.as_ref()) + OVERHEAD_BYTES) as u64
}

/// Whether one transaction can write all these keys.
pub(super) fn fit<'a>(changes: impl Iterator<Item = &'a Change>, limits: &Limits) -> bool {
    let (keys, bytes) =
        changes.fold((0, 0), |(keys, bytes), it| (keys + 1, bytes + sent_bytes(it)));
    keys <= limits.txn_ops && bytes <= limits.request_bytes
}

/// An item is split only if no request can hold it.
fn next_unit(
    changes: &mut Peekable<impl Iterator<Item = Result<Change, Error>>>,
    limits: &Limits,
) -> Result<Unit, Error> {
    let mut unit = Unit::new();
    let belongs = |unit: &Unit, next: &Change| {
        let is_same_item = place_of(&next.key).is_some_and(|it| place_of(&unit[0].key) == Some(it));
        let is_same_move = next.tie.is_some() && next.tie == unit[0].tie;
        (is_same_item || is_same_move) && fit(unit.iter().chain([next]), limits)
    };
    while let Some(change) =
        changes.next_if(|it| unit.is_empty() || it.as_ref().is_ok_and(|it| belongs(&unit, it)))
    {
        let change = change?;
        let value_bytes = length(change.earlier.as_ref()) as u64;
        if change.key.len() as u64 > limits.key_bytes || value_bytes > limits.value_bytes {
            let key = escape(&change.key);
            return Err(Error::usage(format!(
                "\"{key}\" exceeds limits.key_bytes or limits.value_bytes. Nothing was written"
            )));
        }
        unit.push(change);
    }
    Ok(unit)
}

fn next_batch(
    units: &mut Peekable<impl Iterator<Item = Result<Unit, Error>>>,
    limits: &Limits,
) -> Result<Vec<Unit>, Error> {
    // Count the longer of the two values, because the replaced one is in memory too.
    let held = |it: &Change| {
        sent_bytes(it) + length(it.now.as_ref()).saturating_sub(length(it.earlier.as_ref())) as u64
    };
    let size = |unit: &Unit| unit.iter().map(held).sum::<u64>();
    let mut batch = Vec::new();
    let mut bytes_left = limits.request_bytes.min(BATCH_BYTES);
    let mut keys_left = limits.txn_ops;
    while let Some(unit) = units.next_if(|it| {
        let fits = |unit: &Unit| size(unit) <= bytes_left && unit.len() as u64 <= keys_left;
        batch.is_empty() || it.as_ref().map_or(true, fits)
    }) {
        let unit = unit?;
        bytes_left = bytes_left.saturating_sub(size(&unit));
        keys_left = keys_left.saturating_sub(unit.len() as u64);
        batch.push(unit);
    }
    Ok(batch)
}

/// The result of applying a plan.
#[derive(Default)]
pub struct Written {
    /// All its writes are at this revision or before.
    pub revision: u64,
    /// How many keys had their earlier values already.
    pub already: usize,
    /// The keys that were left alone after all, and why.
    pub left: BTreeMap<Bytes, Action>,
}

pub(super) async fn write(
    client: &Client,
    batches: impl Iterator<Item = Result<Vec<Unit>, Error>>,
) -> Result<Written, Error> {
    let writes = stream::iter(batches).map(async |batch| Ok(write_batch(client, batch?).await?));
    let add = async |mut all: Written, one: Written| {
        all.revision = all.revision.max(one.revision);
        all.already += one.already;
        all.left.extend(one.left);
        Ok(all)
    };
    writes.buffer_unordered(IN_FLIGHT).try_fold(Written::default(), add).await
}

/// If a transaction's conditions fail, reads its keys: an earlier run or another client may have
/// written them.
async fn write_batch(client: &Client, mut batch: Vec<Unit>) -> Result<Written, ClientError> {
    let mut written = Written::default();
    while !batch.is_empty() {
        match client.transaction(batch.iter().flatten().fold(Txn::new(), guarded)).await {
            Ok(done) if done.succeeded => {
                return Ok(Written { revision: done.revision, ..written });
            }
            Ok(_) | Err(ClientError::NotExecuted { code: ErrorCode::NotFound, .. }) => {}
            Err(error) => return Err(error),
        }
        let reads = batch.iter().flatten().map(async |it| client.get(it.key.clone()).await);
        let reads = try_join_all(reads).await?;
        let revision = reads.iter().map(|read| read.revision).max().unwrap_or(0);
        let mut found = reads.into_iter().map(|read| read.entry);
        let mut leases = Leases::new(client);
        let already = written.already;
        for unit in std::mem::take(&mut batch) {
            let compared =
                unit.into_iter().zip(&mut found).map(|(it, now)| (Progress::of(&it, now), it));
            let rest = what_is_left(compared.collect(), &mut leases, &mut written).await?;
            batch.extend(rest.iter().any(|it| it.action.writes()).then_some(rest));
        }
        if written.already > already {
            written.revision = written.revision.max(revision);
        }
    }
    Ok(written)
}

/// What has become of a key since it was compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Unchanged,
    /// It has what the plan would write.
    Done,
    Changed,
}

impl Progress {
    fn of(change: &Change, entry: Option<KeyValue>) -> Self {
        let seen = entry.as_ref().map_or(0, |entry| entry.mod_revision);
        let now = entry.map(Version::of);
        if change.action.writes() && is_same(change.earlier.as_ref(), now.as_ref()) {
            Self::Done
        } else if seen == change.seen {
            Self::Unchanged
        } else {
            Self::Changed
        }
    }
}

/// Returns the changes of a unit that can still be sent, and records the others in `written`.
async fn what_is_left(
    unit: Vec<(Progress, Change)>,
    leases: &mut Leases<'_>,
    written: &mut Written,
) -> Result<Unit, ClientError> {
    let is_changed = unit.iter().any(|(progress, _)| *progress == Progress::Changed);
    let mut rest = Unit::new();
    for (progress, change) in unit {
        if change.action == Action::Guard {
            rest.push(change);
        } else if is_changed {
            written.left.insert(change.key, Action::KeepChanged);
        } else if progress == Progress::Done {
            written.already += 1;
        } else if leases.has_ended(change.lease()).await? {
            written.left.insert(change.key, Action::KeepExpired);
        } else {
            rest.push(change);
        }
    }
    Ok(rest)
}

fn guarded(txn: Txn, Change { key, action, earlier, seen, .. }: &Change) -> Txn {
    let txn = txn.if_mod_revision(key.clone(), *seen);
    match earlier {
        _ if *action == Action::Guard => txn,
        Some(Version { value, lease: 0, .. }) => txn.put(key.clone(), value.clone()),
        Some(Version { value, lease, .. }) => txn.put_on(*lease, key.clone(), value.clone()),
        None => txn.delete(key.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_items_of_a_move_are_one_unit() {
        let change = |(queue, tie): (&str, Option<u64>)| {
            let key = format!("queue/{queue}/0000000000000000001").into();
            Ok(Change { key, action: Action::Remove, earlier: None, now: None, seen: 1, tie })
        };
        let plan = [("a", Some(7)), ("b", Some(7)), ("c", Some(8)), ("d", None), ("e", None)];
        let all = batches(plan.into_iter().map(change), Limits::default());
        let sizes: Vec<usize> = all.flat_map(Result::unwrap).map(|unit| unit.len()).collect();
        assert_eq!(sizes, [2, 1, 1, 1]);
    }
}
