//! Reports to the timeline what only the state machine sees. The leader reports for all nodes.

use quorate_protocol::types::Entry;
use quorate_protocol::wire::client::Failure;
use quorate_state::kv::Quota;

use super::StateMachineActor;
use crate::shared::events::timeline::{Incident, QUOTA};

impl StateMachineActor {
    /// Reports a refusal by a prefix's quota, once a minute for each prefix.
    pub(super) fn report_refusal(&self, failure: &Failure) {
        if let Some(prefix) = Quota::exceeded_in(failure)
            && self.refusals.is_due(prefix)
        {
            self.node_status
                .event_store
                .record(QUOTA, format!("The quota of {prefix} refuses writes."));
        }
    }

    /// Reports the keys that expired in these entries, which follow `revision`. `all` is the state's
    /// count. Entries of earlier terms may be a replay after a restart, so they are left out.
    pub(super) fn report_expiry(&mut self, entries: &[Entry], revision: u64, all: u64) {
        let keys = all - std::mem::replace(&mut self.expired_keys, all);
        let is_current = |entry: &Entry| entry.term == self.node_status.raft().term;
        if keys > 0 && self.node_status.leads() && entries.first().is_some_and(is_current) {
            self.node_status.event_store.report(Incident::Expiry { keys, revision });
        }
    }
}
