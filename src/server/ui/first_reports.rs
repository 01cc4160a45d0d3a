//! Holds back a page's first update until there is something to draw.

use std::time::{Duration, Instant};

use quorate_actors::node_status::NodeStatus;
use quorate_protocol::types::NodeId;

use super::Collector;

/// How long to wait for this node's own report. A page switches to another node after a second of
/// silence.
const OWN_WAIT: Duration = Duration::from_millis(600);
/// How long to wait for peers that neither answer nor refuse the connection.
const PEER_WAIT: Duration = Duration::from_millis(150);
const POLL_INTERVAL: Duration = Duration::from_millis(4);

impl Collector {
    /// Waits briefly until each member has reported or is known to be away.
    pub(crate) async fn await_first_reports(&self, node_status: &NodeStatus) {
        let began = Instant::now();
        loop {
            let states = self.states();
            let is_known = |id: NodeId| {
                states.get(&id).is_some_and(|state| state.report.is_some() || state.away.is_some())
            };
            let max_wait = if is_known(node_status.node()) { PEER_WAIT } else { OWN_WAIT };
            if began.elapsed() >= max_wait
                || node_status.members().iter().all(|member| is_known(member.id))
            {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
