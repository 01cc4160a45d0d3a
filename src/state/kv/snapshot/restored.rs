//! Turns a backup's state into the first state of a new store, whose revisions are higher than any
//! that the lost store may have used.
//!
//! The lost store's last revision is unknown, and that store may itself have been restored from the
//! same backup. Only a clock can order the two stores. So the new store's revision becomes the Unix
//! time in microseconds, which stays ahead of any store that makes fewer than a million revisions a
//! second.
//!
//! Nodes may be restored at different moments, but all must begin with the same state. So a restore
//! only marks the state. The first leader reads its clock, and puts the revision into
//! [`NameStore`](crate::kv::Command::NameStore). Until that is applied, the state refuses every other command.

/// The first integer that JavaScript cannot distinguish from the next one.
const INEXACT: u64 = 1 << 53;

/// The year 2200, in microseconds. A later time would leave too few revisions below [`INEXACT`].
const LATEST_US: u64 = 7_258_118_400_000_000;

/// The smallest jump if the clock is not usable. It equals 115 days at a million writes a second.
const MARGIN: u64 = 10_000_000_000_000;

/// How a restore raises the revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Jump {
    /// To the time of the new store's first leader; see [`first_revision`].
    ToClock,
    /// At once, by this much. It must not exceed [`longest_jump`].
    By(u64),
}

/// The revision at which a restored store begins, given the backup's revision and the Unix time in
/// microseconds. It is that time, unless the clock is clearly wrong or behind the backup.
#[must_use]
pub fn first_revision(backup: u64, now_us: u64) -> u64 {
    if now_us > backup && (MARGIN..LATEST_US).contains(&now_us) {
        return now_us;
    }
    // A wrong clock still runs, and so still orders two restores of one backup.
    let jump = MARGIN + now_us % MARGIN;
    backup + jump.min(longest_jump(backup) / 2)
}

/// The largest jump that keeps this revision exact in every client. Stored data may have a revision
/// that is already too high for that. Then it only has to fit in etcd's signed numbers.
#[must_use]
pub fn longest_jump(revision: u64) -> u64 {
    let end = if revision < INEXACT { INEXACT } else { 1 << 63 };
    (end - 1).saturating_sub(revision)
}
