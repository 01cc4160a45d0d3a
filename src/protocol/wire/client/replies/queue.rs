//! Decodes the replies to the operations on queues.

use serde::de::DeserializeOwned;

use super::{Field, Map, truth, uint, uint_or};
use crate::wire::client::Success;
use crate::wire::deserialize;

pub(super) fn written(ok: Map<'_>) -> Result<Success, String> {
    let [revision, index, item, dead, more] =
        ok.pick(["revision", "index", "item", "dead", "more"])?;
    Ok(Success::Queue {
        revision: uint(revision)?,
        index: uint(index)?,
        item: named(item)?,
        dead: uint_or(dead, 0)?,
        more: more.raw.is_some() && truth(more)?,
    })
}

pub(super) fn queues(ok: Map<'_>) -> Result<Success, String> {
    let [revision, index, queues, more] = ok.pick(["revision", "index", "queues", "more"])?;
    let revision = uint(revision)?;
    let index = uint(index)?;
    Ok(Success::Queues { revision, index, queues: named(queues)?, more: truth(more)? })
}

pub(super) fn items(ok: Map<'_>) -> Result<Success, String> {
    let [revision, index, items, more] = ok.pick(["revision", "index", "items", "more"])?;
    let revision = uint(revision)?;
    let index = uint(index)?;
    Ok(Success::QueueItems { revision, index, items: named(items)?, more: truth(more)? })
}

fn named<T: DeserializeOwned>(field: Field<'_>) -> Result<T, String> {
    deserialize::from_slice(field.present()?).map_err(|error| format!("`{}`: {error}", field.name))
}
