//! I42: a node never answers from an older state than one that it has served, even across restarts.
//!
//! A power failure may set the node's state back by up to a second. This catches a node that
//! answers from its checkpoint before it has applied its log. It also catches a node that has no
//! record of what it has served, and mistakes that for a first start.

use std::collections::BTreeMap;

use quorate_protocol::types::{Index, NodeId};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

const SECOND_US: u64 = 1_000_000;

/// A node's answers only go forward.
#[derive(Debug, Default)]
pub(super) struct NoGoingBack {
    /// When each node first served each newer state.
    served: BTreeMap<NodeId, Vec<(u64, Index)>>,
}

impl Invariant for NoGoingBack {
    fn id(&self) -> &'static str {
        "I42"
    }

    fn claim(&self) -> &'static str {
        "a node never answers with older data than it has already served; after a power failure \
         it may go back by one second"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Replaced { node } => drop(self.served.remove(node)),
            Fact::PowerFailed { node } => {
                let served = self.served.entry(*node).or_default();
                let last = served.last().map_or(0, |(at, _)| *at);
                served.retain(|(at, _)| at + SECOND_US <= last);
            }
            Fact::Served { node, index } => {
                let served = self.served.entry(*node).or_default();
                let newest = served.last().map_or(Index(0), |(_, index)| *index);
                if *index > newest {
                    served.push((known.now, *index));
                } else if *index < newest {
                    return Err(format!("node {node} serves index {index} after index {newest}"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
