//! Compares round trips between voters with the election timeout.

use std::time::Duration;

use quorate_protocol::types::NodeId;

/// A warning with advice, if the round trip to the voter `peer` is too long for the timeout.
///
/// A vote or a heartbeat must be answered within the timeout. A third of it is left for the disk
/// and for jitter.
#[must_use]
pub fn too_far(peer: NodeId, round_trip: Duration, election_timeout: Duration) -> Option<String> {
    let trip = round_trip.as_millis();
    let timeout = election_timeout.as_millis();
    (trip * 3 > timeout * 2).then(|| {
        let advice = (trip * 3).next_multiple_of(100);
        format!(
            "a round trip to node {peer} takes {trip} ms, too long for raft.election_timeout_ms \
             = {timeout}, so elections may fail: check the link, or set {advice} on all nodes"
        )
    })
}
