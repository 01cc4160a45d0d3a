//! Checks etcd's data against a cluster's limits, for `restore`, `migrate` and a takeover.

use quorate_backup::etcd_snapshot::{Demands, Longest, Snapshot};
use quorate_config::keys::LONGEST_KEY_BYTES;
use quorate_state::kv::{Outline, in_words};

use crate::text::escape;
use crate::{Cause, Error};

/// Checks the snapshot against the limits for keys and values, and the quota.
pub(crate) fn check_fits(
    snapshot: &Snapshot,
    outline: &Outline,
    limits: [u64; 3],
) -> Result<(), Error> {
    check_demands(&snapshot.demands(outline), limits)
}

/// Like [`check_fits`], for a snapshot that is no longer open.
pub(crate) fn check_demands(
    demands: &Demands,
    [key_bytes, value_bytes, quota_bytes]: [u64; 3],
) -> Result<(), Error> {
    check_lengths(&demands.longest, key_bytes, value_bytes)?;
    let size = demands.size_bytes;
    if size >= quota_bytes {
        return Err(does_not_fit(&format!(
            "it takes {} here, and the quota is {}: give the nodes more memory, or raise \
             storage.quota_bytes. With etcd's flags, that is --quota-backend-bytes",
            in_words(size),
            in_words(quota_bytes)
        )));
    }
    demands.users_fit.then_some(()).ok_or_else(too_many_users)
}

pub(crate) fn check_users(snapshot: &Snapshot) -> Result<(), Error> {
    snapshot.file.access.users().fits().then_some(()).ok_or_else(too_many_users)
}

fn too_many_users() -> Error {
    does_not_fit("its users and roles exceed 1 MiB: delete some")
}

pub(crate) fn check_lengths(
    longest: &Longest,
    key_bytes: u64,
    value_bytes: u64,
) -> Result<(), Error> {
    let for_key = if longest.key.len() as u64 > LONGEST_KEY_BYTES {
        "delete it in etcd, because limits.key_bytes is at most 64 KiB"
    } else {
        "raise limits.key_bytes"
    };
    let for_value = "raise limits.value_bytes. With etcd's flags, that is --max-request-bytes";
    let all = [
        ("the key", &longest.key, longest.key.len(), key_bytes, for_key),
        ("the value of", &longest.value.0, longest.value.1, value_bytes, for_value),
    ];
    let exceeded = all.into_iter().find(|(_, _, bytes, limit, _)| *bytes as u64 > *limit);
    let Some((what, key, bytes, limit, remedy)) = exceeded else { return Ok(()) };
    let key = escape(key.get(..100).unwrap_or(key));
    Err(does_not_fit(&format!(
        "{what} \"{key}\" has {bytes} bytes, and the limit is {limit}: {remedy}"
    )))
}

fn does_not_fit(why: &str) -> Error {
    Error::new(Cause::TooLarge, format!("etcd's data does not fit: {why}"))
}
