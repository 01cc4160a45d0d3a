//! The round trips to the connected peers, as measured by `peer/pings.rs`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_core::types::NodeId;
use quorate_core::wire::client::RoundTrip;

/// From this round trip on, saving one is worth extra messages.
const DISTANT: Duration = Duration::from_millis(1);

/// The current round trip to each peer; `None` if its last ping went unanswered.
#[derive(Debug, Default)]
pub struct RoundTrips(Mutex<BTreeMap<NodeId, Option<Duration>>>);

impl RoundTrips {
    /// All round trips, sorted by peer.
    pub fn all(&self) -> Vec<(NodeId, Duration)> {
        self.lock().iter().filter_map(|(peer, time)| Some((*peer, (*time)?))).collect()
    }

    pub(crate) fn rows(&self) -> Vec<RoundTrip> {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.all().into_iter().map(|(id, time)| RoundTrip { id, micros: micros(time) }).collect()
    }

    pub(crate) fn is_distant(&self, peer: NodeId) -> bool {
        self.lock().get(&peer).is_some_and(|time| *time >= Some(DISTANT))
    }

    pub(crate) fn set(&self, peer: NodeId, time: Duration) {
        self.lock().insert(peer, Some(time));
    }

    /// The peers whose connection is open but carries nothing, as through a stalled proxy.
    pub(crate) fn silent(&self) -> Vec<NodeId> {
        self.lock().iter().filter(|(_, time)| time.is_none()).map(|(peer, _)| *peer).collect()
    }

    pub(crate) fn set_silent(&self, peer: NodeId) {
        self.lock().insert(peer, None);
    }

    pub(crate) fn forget(&self, peer: NodeId) {
        self.lock().remove(&peer);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Option<Duration>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
