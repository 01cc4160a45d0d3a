//! Decides whether a call that requires a leader (`hasleader`) may go on.

use std::time::Duration;

use quorate_etcd::{Code, Error};
use tokio::time::{Instant, sleep};

use super::Api;

const INTERVAL: Duration = Duration::from_millis(10);
/// A node lacks a leader after this many election timeouts. An ordinary failover takes fewer.
const ELECTION_TIMEOUTS: u32 = 3;
/// How long a stream lasts at most without a leader on etcd, in Quorate's election timeouts and as
/// a time. etcd's default timeout is twice Quorate's. Its follower waits up to two, and its stream
/// three more.
const AS_ON_ETCD: (u32, Duration) = (10, Duration::from_secs(5));

impl Api {
    /// How long a stream stays open while no write reaches this node.
    pub(super) fn stream_patience(&self) -> Duration {
        let timeout = self.settings.raft.election_timeout;
        let usual = (timeout * AS_ON_ETCD.0).min(AS_ON_ETCD.1).max(timeout * ELECTION_TIMEOUTS);
        usual + self.gateway.view.lock().write_delay * 2
    }

    /// Waits out a transfer of leadership. etcd's clients never retry a watch after `no leader`. A
    /// starting etcd never sends that, because it takes no calls until it has a leader. So a
    /// starting node holds a stream for a while, and then gives an error that they retry.
    pub(super) async fn require_leader(&self, is_stream: bool) -> Result<(), Error> {
        let view = &self.gateway.view;
        let timeout = self.settings.raft.election_timeout;
        let began = Instant::now();
        while view.lock().leader.is_none() {
            match view.since_leader_lost() {
                Some(time) if time >= timeout => return Err(Error::NO_LEADER),
                None if !is_stream => return Err(Error::NO_LEADER),
                None if began.elapsed() >= timeout * ELECTION_TIMEOUTS
                    || view.departure.is_leaving() =>
                {
                    let text = "quorate: this node has started, and has not found a leader yet";
                    return Err(Error::new(Code::Unavailable, text));
                }
                Some(_) | None => Box::pin(sleep(INTERVAL)).await,
            }
        }
        Ok(())
    }
}
