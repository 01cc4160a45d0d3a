//! Decides whether a call that requires a store, or a leader (`hasleader`), may go on.

use std::time::Duration;

use quorate_etcd::{Code, Error};
use tokio::time::{Instant, sleep};

use super::Api;

const INTERVAL: Duration = Duration::from_millis(10);
/// A node lacks a leader after this many election timeouts. An ordinary failover takes fewer.
const ELECTION_TIMEOUTS: u32 = 3;
/// The longest that etcd keeps a stream open without a leader, both in Quorate's election timeouts
/// and as a duration. etcd's default timeout is twice Quorate's. In etcd, a follower waits up to
/// two timeouts, and a stream three more.
const AS_ON_ETCD: (u32, Duration) = (10, Duration::from_secs(5));

impl Api {
    /// Refuses a call at once if the store is on other nodes.
    pub(super) fn send_on_without_store(&self) -> Result<(), Error> {
        let is_elsewhere = self.node_status.shared.store_presence().sends_clients_on();
        if is_elsewhere { Err(Error::NO_STORE) } else { Ok(()) }
    }

    /// How long a stream stays open while no write reaches this node.
    pub(super) fn stream_patience(&self) -> Duration {
        let timeout = self.settings.raft.election_timeout;
        let usual = (timeout * AS_ON_ETCD.0).min(AS_ON_ETCD.1).max(timeout * ELECTION_TIMEOUTS);
        usual + self.node_status.raft().write_delay * 2
    }

    /// Waits out a transfer of leadership. etcd's clients never retry a watch after `no leader`. A
    /// starting etcd never sends that error, because it takes no calls until it has a leader. So a
    /// starting Quorate node lets a stream wait for a while, and then returns an error that the
    /// clients retry.
    pub(super) async fn require_leader(&self, is_stream: bool) -> Result<(), Error> {
        let node_status = &self.node_status;
        let timeout = self.settings.raft.election_timeout;
        let began = Instant::now();
        while node_status.raft().leader.is_none() {
            match node_status.since_leader_lost() {
                Some(time) if time >= timeout => return Err(Error::NO_LEADER),
                None if !is_stream => return Err(Error::NO_LEADER),
                None if began.elapsed() >= timeout * ELECTION_TIMEOUTS
                    || node_status.shutdown_stage.is_leaving() =>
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
