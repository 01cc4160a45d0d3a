//! Makes etcd's Go client repeat a refused call at the next of its addresses.
//!
//! That client uses its nodes in turn, whatever their health. It repeats a write only after an
//! error with one of two texts (`isSafeRetryMutableRPC` in etcd's package `clientv3`), and it gives
//! a watch up after `no leader`. Closing the connection would also send the client to another node.
//! But that would block `status` and serializable reads, which are needed most at a node in
//! trouble.
//!
//! That client never repeats `RangeStream`. But gRPC itself repeats a call once if its stream is
//! refused before any response (`shouldRetry` in grpc-go).

use std::borrow::Cow;
use std::cell::Cell;
use std::time::Duration;

use quorate_actors::node_status::NodeStatus;
use quorate_actors::runtime::supervisor;
use quorate_etcd::{Code, Error};
use tokio::time::{Instant, sleep};

pub(super) const TRY_ANOTHER: Error =
    Error { code: Code::Unavailable, message: Cow::Borrowed("there is no connection available") };

/// The client tries 100 times, 25 ms apart. With this extra pause, a client that has no other
/// address survives an outage of 7 s, which is how long etcd holds a call.
const PAUSE: Duration = Duration::from_millis(50);

/// If a client keeps opening streams here for this long, it has no better node to use.
const INSISTS: Duration = Duration::from_secs(1);
/// A longer gap between two refusals shows that the client was served elsewhere.
const GAP: Duration = Duration::from_millis(750);

/// The refusals on one connection.
#[derive(Default)]
pub(super) struct Elsewhere {
    /// When the current series of refusals began, and when the latest one was. Only refusals of
    /// streams that require a leader count.
    run: Cell<Option<(Instant, Instant)>>,
}

impl Elsewhere {
    /// The error for a call that was refused with `no leader` or for lack of a store, and has had no
    /// effect.
    pub(super) async fn refusal(
        &self,
        error: Error,
        node_status: &NodeStatus,
        requires_leader: bool,
        is_stream: bool,
    ) -> Error {
        let (is_unable, has_leader) = {
            let raft = node_status.raft();
            (raft.inability.is_some(), raft.leader.is_some())
        };
        // A unary call fails when its attempts run out. But the client reopens a stream for ever,
        // so its program would never learn that there is no leader.
        let is_sent_on = if error == Error::NO_STORE {
            true
        } else if requires_leader && !has_leader {
            node_status.others_may_serve() && !(is_stream && self.insists(Instant::now()))
        } else {
            is_unable || supervisor::refusal().is_some()
        };
        if !is_sent_on {
            return error;
        }
        sleep(PAUSE).await;
        TRY_ANOTHER
    }

    fn insists(&self, now: Instant) -> bool {
        let run = self.run.get().filter(|(_, latest)| now - *latest < GAP);
        let first = run.map_or(now, |(first, _)| first);
        self.run.set(Some((first, now)));
        now - first >= INSISTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_that_keeps_coming_back_insists() {
        let start = Instant::now();
        let first_to_insist = |every_ms| {
            let elsewhere = Elsewhere::default();
            (0..100_u64).find(|n| elsewhere.insists(start + Duration::from_millis(n * every_ms)))
        };
        assert_eq!(first_to_insist(100), Some(10));
        assert_eq!(first_to_insist(800), None);
    }
}
