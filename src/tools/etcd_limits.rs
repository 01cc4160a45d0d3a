//! Checks etcd's data against a cluster's limits, for `restore` and `migrate`.

use quorate_backup::etcd_snapshot::{Longest, Snapshot};
use quorate_state::kv::{Outline, in_words};

use crate::text::escape;
use crate::{Cause, Error};

/// Checks the snapshot against the limits for keys and values, and the quota.
pub(crate) fn check_fits(
    snapshot: &Snapshot,
    outline: &Outline,
    [key_bytes, value_bytes, quota_bytes]: [u64; 3],
) -> Result<(), Error> {
    check_lengths(&snapshot.longest, key_bytes, value_bytes)?;
    let size = outline.summary().size_bytes;
    if size >= quota_bytes {
        return Err(does_not_fit(&format!(
            "it takes {} here, and the quota is {}: give the nodes more memory, or raise \
             storage.quota_bytes. With etcd's flags, that is --quota-backend-bytes",
            in_words(size),
            in_words(quota_bytes)
        )));
    }
    check_users(snapshot)
}

pub(crate) fn check_users(snapshot: &Snapshot) -> Result<(), Error> {
    let fits = snapshot.file.access.users().fits();
    fits.then_some(()).ok_or_else(|| does_not_fit("its users and roles exceed 1 MiB: delete some"))
}

pub(crate) fn check_lengths(
    longest: &Longest,
    key_bytes: u64,
    value_bytes: u64,
) -> Result<(), Error> {
    let all = [
        ("the key", &longest.key, longest.key.len(), key_bytes, "limits.key_bytes"),
        ("the value of", &longest.value.0, longest.value.1, value_bytes, "limits.value_bytes"),
    ];
    let exceeded = all.into_iter().find(|(_, _, bytes, limit, _)| *bytes as u64 > *limit);
    let Some((what, key, bytes, limit, setting)) = exceeded else { return Ok(()) };
    let key = escape(key.get(..100).unwrap_or(key));
    Err(does_not_fit(&format!(
        "{what} \"{key}\" has {bytes} bytes, and the limit is {limit}: raise {setting}"
    )))
}

fn does_not_fit(why: &str) -> Error {
    Error::new(Cause::TooLarge, format!("etcd's data does not fit: {why}"))
}
