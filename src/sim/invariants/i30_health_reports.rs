//! I30: health reports are true.
//!
//! This file checks throughout the run that a member reported as healthy has stored the entries
//! committed a while ago. `ending/health.rs` checks the reported fault tolerance by stopping nodes
//! and then writing.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::health::{Condition, assess, report};
use quorate_protocol::types::{Index, Moment, NodeId, Term};
use quorate_raft::longest_lag;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// For the leader of each term, its clock and commit index at the last check, and the longest write
/// delay that it has measured. A healthy member may lag by two writes with that delay, or wait for
/// two syncs.
#[derive(Debug, Default)]
pub(super) struct HealthReports(BTreeMap<(NodeId, Term), (Moment, Index, Duration)>);

impl Invariant for HealthReports {
    fn id(&self) -> &'static str {
        "I30"
    }

    fn claim(&self) -> &'static str {
        "members reported as healthy are storing the log, and the cluster survives as many \
         failures as it reports"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Drained { node, now, status } = *fact else { return Ok(()) };
        if !status.settled {
            return Ok(());
        }
        let look =
            self.0.entry((node, status.term)).or_insert((now, status.commit, Duration::ZERO));
        look.2 = look.2.max(status.write_delay);
        if now.since(look.0) <= longest_lag(status.election_timeout) + look.2 * 4 {
            return Ok(());
        }
        let (then, commit, _) = std::mem::replace(look, (now, status.commit, status.write_delay));
        let members = assess(&[&report(status, now)]).members;
        let well = members.iter().filter(|it| it.condition == Condition::Well);
        for id in well.map(|it| it.member.id) {
            let Some(image) = known.nodes.get(&id) else { continue };
            if !image.has_promised(commit, known.committed.get(commit)) {
                return Err(format!(
                    "node {node} reports node {id} as well, whose disk lacks entry {commit}, \
                     committed {:?} ago",
                    now.since(then)
                ));
            }
        }
        Ok(())
    }
}
