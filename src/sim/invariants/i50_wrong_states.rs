//! I50: a node whose state is wrong stops serving within 10 s, and no other node raises an alarm.
//!
//! The end of a run shows that it also heals, because all states must be equal there.

use quorate_core::corruption_check::Stage;
use quorate_protocol::types::NodeId;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

const FOUND_WITHIN_US: u64 = 10_000_000;

/// Nodes compare their states.
#[derive(Debug, Default)]
pub(super) struct WrongStates {
    /// The node that has executed an entry wrongly, and when.
    culprit: Option<(NodeId, u64)>,
    is_found: bool,
}

impl Invariant for WrongStates {
    fn id(&self) -> &'static str {
        "I50"
    }

    fn claim(&self) -> &'static str {
        "a node with a wrong state stops serving within 10 s until it has healed, and no other does"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::WentWrong { node } = fact {
            self.culprit = Some((*node, known.now));
        }
        let Fact::Compared { node, stage, is_wrong, serves } = *fact else { return Ok(()) };
        let Some((culprit, since)) = self.culprit else {
            return Err(format!("node {node} raises an alarm, although all states are right"));
        };
        self.is_found |= stage.is_quarantine();
        let is_overdue = self.is_found || known.now > since + FOUND_WITHIN_US;
        let what = match stage {
            _ if node != culprit && is_wrong => "has got the wrong state of another node",
            _ if node != culprit && stage != Stage::Trusted => "takes its right state for wrong",
            _ if is_wrong && serves && is_overdue => "serves from its wrong state",
            Stage::Repeated | Stage::Contested => "raises a second alarm for one fault",
            Stage::Trusted | Stage::Found | Stage::Healing | Stage::Healed => return Ok(()),
        };
        Err(format!("node {node} {what}"))
    }
}
