//! Logs when an alarm begins and when it ends.

use std::collections::BTreeMap;

use crate::node_status::NodeStatus;

#[derive(Default)]
pub(super) struct AlarmLog {
    /// The alarms that have been logged, with their causes.
    logged: BTreeMap<String, String>,
}

impl AlarmLog {
    pub(super) fn update(&mut self, node_status: &NodeStatus) {
        let causes = node_status.with_signs(|signs| signs.causes());
        for (alarm, cause) in causes.iter().filter(|(it, _)| !self.logged.contains_key(*it)) {
            log::warn!("alarm: {alarm}: this node {cause}");
        }
        for alarm in self.logged.keys().filter(|alarm| !causes.contains_key(*alarm)) {
            log::info!("alarm: {alarm} has ended");
        }
        self.logged = causes;
    }
}
