//! What archives may look like although this version never writes them so. Stored data
//! needs all of this.

use std::time::Duration;

/// The longest time between two logs of an archiver that was running. An archive may have only one
/// log in six times `within` for a time in which the cluster was idle.
pub(crate) fn longest_step(within: Duration) -> Duration {
    (within * 7).max(Duration::from_secs(70))
}
