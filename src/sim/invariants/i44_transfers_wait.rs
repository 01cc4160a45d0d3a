//! I44 (dissertation §3.10): a leader asks the target of a transfer to campaign only when that
//! node has its whole log.
//!
//! A target that lacks entries deposes the leader and then loses the election, so a planned change
//! of leader becomes an outage.

use std::collections::BTreeMap;

use quorate_protocol::types::NodeId;
use quorate_raft::Message;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The node that each leader has asked to campaign in its present drain.
#[derive(Debug, Default)]
pub(super) struct TransfersWait(BTreeMap<NodeId, NodeId>);

impl Invariant for TransfersWait {
    fn id(&self) -> &'static str {
        "I44"
    }

    fn claim(&self) -> &'static str {
        "the target of a transfer is asked to campaign only when it has the leader's whole log"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match *fact {
            Fact::Sent { from, to, message: Message::TimeoutNow { .. } } => {
                self.0.insert(from, to);
            }
            Fact::Drained { node, status, .. } => {
                let asked = self.0.remove(&node).filter(|to| status.transfers_to == Some(*to));
                let target = status.followers.iter().find(|follower| Some(follower.id) == asked);
                if let Some(target) = target.filter(|it| it.match_index < status.last_index) {
                    return Err(format!(
                        "node {node} asks node {} to campaign, which has {} of {} entries",
                        target.id, target.match_index, status.last_index
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
