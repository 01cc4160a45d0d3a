//! Decodes the replies to lease operations.

use bytes::Bytes;

use super::multi_key::elements;
use super::{Map, uint};
use crate::wire::client::{Lease, Success};
use crate::wire::scan::Reader;

pub(super) fn lease(ok: Map<'_>) -> Result<Lease, String> {
    let [lease, ttl_ms, left_ms, keys] = ok.pick(["lease", "ttl_ms", "left_ms", "keys"])?;
    let left_ms = left_ms.raw.is_some().then(|| uint(left_ms)).transpose()?;
    let key = |raw: &[u8]| {
        let token = Reader::new(raw).token().map_err(|error| error.to_string())?;
        let key = token.bytes().ok_or_else(|| "`keys` must have bytes".to_owned())?;
        Ok::<_, String>(Bytes::copy_from_slice(key))
    };
    let keys = match keys.raw {
        None => None,
        Some(_) => Some(elements(keys)?.into_iter().map(key).collect::<Result<_, _>>()?),
    };
    Ok(Lease { lease: uint(lease)?, ttl_ms: uint(ttl_ms)?, left_ms, keys })
}

pub(super) fn leases(ok: Map<'_>) -> Result<Success, String> {
    let [leases] = ok.pick(["leases"])?;
    let found = elements(leases)?.into_iter().map(|raw| lease(Map(raw)));
    found.collect::<Result<_, _>>().map(Success::Leases)
}
