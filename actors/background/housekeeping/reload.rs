//! Reloads the certificates and secrets, and checks that the node could restart with its present
//! configuration.

use std::sync::Arc;

use super::node_files::{NodeFiles, Reloaded};
use crate::node_status::NodeStatus;
use crate::settings::Settings;

pub(super) struct Reloader {
    files: Arc<dyn NodeFiles>,
    /// Whether the previous reload found a fault.
    had_fault: bool,
}

impl Reloader {
    pub(super) fn new(files: Arc<dyn NodeFiles>) -> Self {
        Self { files, had_fault: false }
    }

    pub(super) fn reload(&mut self, settings: &Settings, node_status: &NodeStatus) {
        let (_, membership) = node_status.membership();
        let Reloaded { fault, listed, awaits_restart, has_changed } =
            self.files.reload(settings, &membership);
        if has_changed {
            node_status.findings.note_files_changed();
        }
        // While files are being replaced, they may not match each other for a moment.
        let is_repeated = std::mem::replace(&mut self.had_fault, fault.is_some());
        node_status.findings.update(|found| {
            found.restart = fault.clone().filter(|_| is_repeated);
            found.listed.clone_from(&listed);
            found.awaits_restart.clone_from(&awaits_restart);
        });
    }
}
