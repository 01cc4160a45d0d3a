//! Decodes the reply to `resolve`, which can hold the result of any write.

use super::multi_key::{delete_range, range};
use super::{Map, elements, entry, failure, previous_entry, text, truth, uint};
use crate::wire::client::{Resolved, Success};
use crate::wire::scan::Token;

pub(super) fn resolved(ok: Map<'_>) -> Result<Success, String> {
    let [state, reply] = ok.pick(["state", "reply"])?;
    let resolved = match text(state)?.as_str() {
        "executed" => {
            let [ok, error] = Map(reply.present()?).pick(["ok", "error"])?;
            Resolved::Executed(match error.raw {
                Some(error) => Err(failure(error)?),
                None => Ok(any_success(Map(ok.present()?))?),
            })
        }
        "not_executed" => Resolved::NotExecuted,
        "forgotten" => Resolved::Forgotten,
        _ => return Err(state.must_be("a known state")),
    };
    Ok(Success::Resolved(Box::new(resolved)))
}

/// Decodes the result of an unknown write, as returned by `resolve`. The fields present determine
/// its type.
fn any_success(ok: Map<'_>) -> Result<Success, String> {
    let names =
        ["revision", "index", "length", "number", "swapped", "succeeded", "oldest", "lease"];
    let [revision, index, length, number, swapped, succeeded, oldest, lease] = ok.pick(names)?;
    let [deleted, previous, value, entries, results, item] =
        ok.pick(["deleted", "previous", "entry", "entries", "results", "item"])?;
    if item.raw.is_some() {
        return super::queue::written(ok);
    }
    if lease.raw.is_some() {
        return super::lease(ok).map(Success::Lease);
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
