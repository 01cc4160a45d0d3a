//! Writes the changes of a rollback in transactions. Each key is written only if it is unchanged.

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, Error, ErrorCode, Limits, Txn};

use super::plan::{Action, Change};
use crate::cli::shared::output::{Failed, escape};

/// The most transactions in flight.
const IN_FLIGHT: usize = 4;
/// The most bytes in a transaction of several keys.
const BATCH_BYTES: u64 = 1 << 20;
/// The size of a comparison and a write, apart from their key and value.
const OVERHEAD_BYTES: usize = 160;

/// Groups the changes that write into transactions. Fails if the cluster would refuse a key.
pub(super) fn batches<'a>(
    changes: &'a mut [Change],
    limits: &Limits,
) -> Result<Vec<Vec<&'a mut Change>>, Failed> {
    let mut batches: Vec<Vec<&mut Change>> = Vec::new();
    let mut bytes = 0;
    for change in changes.iter_mut().filter(|change| change.action.writes()) {
        let value_bytes = change.earlier.as_ref().map_or(0, |(value, _)| value.len());
        if change.key.len() as u64 > limits.key_bytes || value_bytes as u64 > limits.value_bytes {
            let key = escape(&change.key);
            return Err(Failed::usage(format!(
                "\"{key}\" exceeds limits.key_bytes or limits.value_bytes. Nothing was written"
            )));
        }
        let size = (2 * change.key.len() + value_bytes + OVERHEAD_BYTES) as u64;
        bytes += size;
        let fits = bytes <= limits.request_bytes.min(BATCH_BYTES);
        match batches.last_mut().filter(|batch| fits && (batch.len() as u64) < limits.txn_ops) {
            Some(batch) => batch.push(change),
            None => {
                batches.push(vec![change]);
                bytes = size;
            }
        }
    }
    Ok(batches)
}

/// Writes all batches, and marks the keys that were left alone. Returns the last revision written.
pub(super) async fn write(client: &Client, batches: Vec<Vec<&mut Change>>) -> Result<u64, Error> {
    let writes = stream::iter(batches).map(|batch| write_batch(client, batch));
    writes
        .buffer_unordered(IN_FLIGHT)
        .try_fold(0, async |last: u64, revision| Ok(last.max(revision)))
        .await
}

/// Halves a batch that fails, until the keys that cause this are found.
async fn write_batch(client: &Client, mut batch: Vec<&mut Change>) -> Result<u64, Error> {
    let txn = batch.iter().fold(Txn::new(), |txn, change| guarded(txn, change));
    let why = match client.transaction(txn).await {
        Ok(done) if done.succeeded => return Ok(done.revision),
        Ok(_) => Action::KeepChanged,
        Err(Error::NotExecuted { code: ErrorCode::NotFound, .. }) => Action::KeepExpired,
        Err(error) => return Err(error),
    };
    if let [change] = &mut batch[..] {
        change.action = why;
        return Ok(0);
    }
    let second = batch.split_off(batch.len() / 2);
    let first = Box::pin(write_batch(client, batch)).await?;
    Ok(first.max(Box::pin(write_batch(client, second)).await?))
}

fn guarded(txn: Txn, Change { key, earlier, seen, .. }: &Change) -> Txn {
    let txn = txn.if_mod_revision(key.clone(), *seen);
    match earlier {
        Some((value, lease)) => txn.put_on(*lease, key.clone(), value.clone()),
        None => txn.delete(key.clone()),
    }
}
