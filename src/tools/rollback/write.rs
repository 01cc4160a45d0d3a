//! Writes the changes of a plan in transactions. Each key is written only if it is unchanged.

use std::collections::BTreeMap;
use std::iter::Peekable;

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, Error as ClientError, ErrorCode, Limits, Txn};

use super::plan::{Action, Change, Leases, Version, is_same};
use crate::Error;
use crate::text::escape;

/// The most transactions in flight.
const IN_FLIGHT: usize = 4;
/// The most bytes in a transaction of several keys.
const BATCH_BYTES: u64 = 1 << 20;
/// The size of a comparison and a write, apart from their key and value.
const OVERHEAD_BYTES: usize = 160;

/// Groups the changes that need a write into transactions. Fails if the cluster would refuse a key.
pub(super) fn batches(
    changes: impl Iterator<Item = Result<Change, Error>>,
    limits: Limits,
) -> impl Iterator<Item = Result<Vec<Change>, Error>> {
    let mut writes =
        changes.filter(|it| !it.as_ref().is_ok_and(|it| !it.action.writes())).peekable();
    std::iter::from_fn(move || {
        writes.peek()?;
        Some(next_batch(&mut writes, &limits))
    })
}

fn next_batch(
    writes: &mut Peekable<impl Iterator<Item = Result<Change, Error>>>,
    limits: &Limits,
) -> Result<Vec<Change>, Error> {
    let length = |version: &Option<Version>| version.as_ref().map_or(0, |it| it.value.len());
    // Count the longer of the two values, because the replaced one is in memory too.
    let size = |it: &Change| {
        (2 * it.key.len() + length(&it.earlier).max(length(&it.now)) + OVERHEAD_BYTES) as u64
    };
    let mut batch = Vec::new();
    let mut room = limits.request_bytes.min(BATCH_BYTES);
    while (batch.len() as u64) < limits.txn_ops
        && let Some(change) =
            writes.next_if(|it| batch.is_empty() || !it.as_ref().is_ok_and(|it| size(it) > room))
    {
        let change = change?;
        let value_bytes = length(&change.earlier) as u64;
        if change.key.len() as u64 > limits.key_bytes || value_bytes > limits.value_bytes {
            let key = escape(&change.key);
            return Err(Error::usage(format!(
                "\"{key}\" exceeds limits.key_bytes or limits.value_bytes. Nothing was written"
            )));
        }
        room = room.saturating_sub(size(&change));
        batch.push(change);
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
    batches: impl Iterator<Item = Result<Vec<Change>, Error>>,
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
async fn write_batch(client: &Client, mut batch: Vec<Change>) -> Result<Written, ClientError> {
    let mut written = Written::default();
    while !batch.is_empty() {
        match client.transaction(batch.iter().fold(Txn::new(), guarded)).await {
            Ok(done) if done.succeeded => {
                return Ok(Written { revision: done.revision, ..written });
            }
            Ok(_) | Err(ClientError::NotExecuted { code: ErrorCode::NotFound, .. }) => {}
            Err(error) => return Err(error),
        }
        let found =
            try_join_all(batch.iter().map(async |it| client.get(it.key.clone()).await)).await?;
        let mut leases = Leases::new(client);
        for (change, read) in std::mem::take(&mut batch).into_iter().zip(found) {
            let seen = read.entry.as_ref().map_or(0, |entry| entry.mod_revision);
            if is_same(change.earlier.as_ref(), read.entry.map(Version::of).as_ref()) {
                written.revision = written.revision.max(read.revision);
                written.already += 1;
            } else if seen != change.seen {
                written.left.insert(change.key, Action::KeepChanged);
            } else if leases.has_ended(change.lease()).await? {
                written.left.insert(change.key, Action::KeepExpired);
            } else {
                batch.push(change);
            }
        }
    }
    Ok(written)
}

fn guarded(txn: Txn, Change { key, earlier, seen, .. }: &Change) -> Txn {
    let txn = txn.if_mod_revision(key.clone(), *seen);
    match earlier {
        Some(Version { value, lease: 0, .. }) => txn.put(key.clone(), value.clone()),
        Some(Version { value, lease, .. }) => txn.put_on(*lease, key.clone(), value.clone()),
        None => txn.delete(key.clone()),
    }
}
