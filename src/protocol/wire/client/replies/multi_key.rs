//! Decodes the replies to ranges and transactions.

use super::{Field, Map, decode_success, elements, key_value, truth, uint};
use crate::wire::client::{KeyValue, Success, Transaction};

pub(super) fn range(ok: Map<'_>) -> Result<Success, String> {
    let [revision, index, entries, count, more] =
        ok.pick(["revision", "index", "entries", "count", "more"])?;
    Ok(Success::Range {
        revision: uint(revision)?,
        index: uint(index)?,
        entries: key_values(entries)?,
        count: uint(count)?,
        more: truth(more)?,
    })
}

pub(super) fn delete_range(ok: Map<'_>) -> Result<Success, String> {
    let [revision, index, deleted, previous] =
        ok.pick(["revision", "index", "deleted", "previous"])?;
    let revision = uint(revision)?;
    let index = uint(index)?;
    let deleted = uint(deleted)?;
    let previous = if previous.raw.is_none() { None } else { Some(key_values(previous)?) };
    Ok(Success::DeleteRange { revision, index, deleted, previous })
}

/// Decodes a transaction's reply. The operations of the branch that ran determine each result's
/// type.
pub(super) fn transaction(asked: &Transaction, ok: Map<'_>) -> Result<Success, String> {
    let [revision, index, succeeded, results] =
        ok.pick(["revision", "index", "succeeded", "results"])?;
    let revision = uint(revision)?;
    let index = uint(index)?;
    let succeeded = truth(succeeded)?;
    let ops = if succeeded { &asked.success } else { &asked.failure };
    let found = elements(results)?;
    if found.len() != ops.len() {
        let found = found.len();
        let asked = ops.len();
        return Err(format!("`results` has {found} elements for {asked} operations"));
    }
    let results = ops.iter().zip(found).map(|(op, ok)| decode_success(op, ok));
    let results = results.collect::<Result<_, _>>()?;
    Ok(Success::Transaction { revision, index, succeeded, results })
}

fn key_values(field: Field<'_>) -> Result<Vec<KeyValue>, String> {
    elements(field)?.into_iter().map(|raw| key_value(Map(raw))).collect()
}
