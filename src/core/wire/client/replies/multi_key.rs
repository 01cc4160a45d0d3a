//! Decodes the replies to ranges and transactions.

use super::{Field, Map, decode_success, entry, key_value, previous_entry, uint};
use crate::wire::client::{KeyValue, MAX_DEPTH, Success, Transaction};
use crate::wire::scan::{Reader, Token};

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

fn truth(field: Field<'_>) -> Result<bool, String> {
    let Token::Bool(truth) = field.token()? else { return Err(field.must_be("a boolean")) };
    Ok(truth)
}

/// The bytes of each element of an array.
pub(super) fn elements(field: Field<'_>) -> Result<Vec<&[u8]>, String> {
    let mut reader = Reader::new(field.present()?);
    let Ok(Token::Array(count)) = reader.token() else { return Err(field.must_be("an array")) };
    let element = |_| reader.raw(MAX_DEPTH).map_err(|error| error.to_string());
    (0..count).map(element).collect()
}

/// Decodes the result of an unknown write, as returned by `resolve`. The fields present determine
/// its type.
pub(super) fn any_success(ok: Map<'_>) -> Result<Success, String> {
    let names =
        ["revision", "index", "length", "number", "swapped", "succeeded", "oldest", "lease"];
    let [revision, index, length, number, swapped, succeeded, oldest, lease] = ok.pick(names)?;
    let [deleted, previous, value, entries, results] =
        ok.pick(["deleted", "previous", "entry", "entries", "results"])?;
    if lease.raw.is_some() {
        return super::lease::lease(ok).map(Success::Lease);
    }
    if revision.raw.is_none() {
        return Ok(Success::Empty);
    }
    let revision = uint(revision)?;
    let index = uint(index)?;
    if length.raw.is_some() {
        Ok(Success::Append { revision, index, length: uint(length)? })
    } else if number.raw.is_some() {
        let number = number.token()?.int().ok_or_else(|| number.must_be("an integer"))?;
        Ok(Success::Increment { revision, index, number })
    } else if oldest.raw.is_some() {
        Ok(Success::Compact { revision, index, oldest: uint(oldest)? })
    } else if swapped.raw.is_some() {
        let swapped = truth(swapped)?;
        Ok(Success::CompareAndSwap { revision, index, swapped, entry: entry(value)? })
    } else if succeeded.raw.is_some() {
        let results = elements(results)?.into_iter().map(|raw| any_success(Map(raw)));
        let succeeded = truth(succeeded)?;
        let results = results.collect::<Result<_, _>>()?;
        Ok(Success::Transaction { revision, index, succeeded, results })
    } else if entries.raw.is_some() {
        range(ok)
    } else if value.raw.is_some() {
        Ok(Success::Get { revision, index, entry: entry(value)? })
    } else if deleted.raw.is_none() {
        Ok(Success::Put { revision, index, previous: previous_entry(previous)? })
    } else if matches!(previous.token(), Ok(Token::Array(_))) {
        delete_range(ok)
    } else {
        let deleted = uint(deleted)?;
        let previous = previous_entry(previous)?;
        Ok(Success::Delete { revision, index, deleted, previous })
    }
}
