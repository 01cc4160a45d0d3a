//! Lets a program that is leaving stop waiting for a cluster without a quorum. A lease or a session
//! expires by itself, so its release is not worth a whole deadline.

use std::time::Duration;

use tokio::time::Instant;

use crate::Client;
use crate::runtime::sleep;
use crate::wait_limits::{PAUSE, RELEASE_WAIT};

/// An outage of this length is more than a change of leader.
const LONG: Duration = Duration::from_secs(3);
/// A connection must last this long to end an outage, since a node without a leader may accept a
/// client.
const STEADY: Duration = Duration::from_secs(1);

/// The error text when the client stops waiting for a call.
pub(crate) const OUTAGE_REASON: &str = "no node has served this client for 3 s";

/// Measures how long no node has served a client.
#[derive(Debug)]
pub(crate) struct Outage {
    began: Instant,
    /// When the current connection opened.
    opened: Option<Instant>,
}

impl Outage {
    pub(crate) fn new() -> Self {
        Self { began: Instant::now(), opened: None }
    }

    pub(crate) fn observe(&mut self, is_open: bool) {
        if is_open {
            self.opened.get_or_insert_with(Instant::now);
        } else if self.opened.take().is_some_and(|opened| opened.elapsed() >= STEADY) {
            self.began = Instant::now();
        }
    }

    pub(crate) fn is_long(&self) -> bool {
        self.opened.is_none() && self.began.elapsed() >= LONG
    }
}

impl Client {
    /// Awaits `call`, or returns `None` in a long outage. It keeps waiting if the cluster is only
    /// slow.
    pub(crate) async fn unless_out_of_service<T>(
        &self,
        call: impl Future<Output = T>,
    ) -> Option<T> {
        let outage = async {
            // Wait briefly in any case: the cluster may be back, and the client about to reconnect.
            sleep(RELEASE_WAIT).await;
            while !self.is_in_long_outage().await {
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            biased;
            outcome = call => Some(outcome),
            () = outage => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_steady_connection_ends_an_outage() {
        let ago = |time| Instant::now() - time;
        let mut outage = Outage { began: ago(LONG), opened: None };
        assert!(outage.is_long());
        outage.observe(true);
        assert!(!outage.is_long());
        outage.opened = Some(Instant::now() + LONG);
        outage.observe(false);
        assert!(outage.is_long(), "the connection was brief");
        outage.opened = Some(ago(STEADY));
        outage.observe(false);
        assert!(outage.began > ago(LONG));
    }
}
