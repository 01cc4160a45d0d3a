//! Stores a node's quarantine state, and sets a wrong state aside before a snapshot replaces it.

use std::io::{self, ErrorKind};

use quorate_core::corruption_check::{FILE, Stage};
use quorate_state::kv::backup::Writer;

use super::{StateFiles, announce};
use crate::gateway::forward::local::Local;
use crate::messages::EndWatches;
use crate::node_status::NodeStatus;
use crate::runtime::logging::Repeated;
use crate::runtime::tasks;

pub(super) struct QuarantineWriter {
    /// The stage in the file, and the stage that was last acted on.
    saved: Stage,
    seen: Stage,
    warnings: Repeated,
}

impl QuarantineWriter {
    pub(super) fn new(files: &dyn StateFiles) -> Self {
        let saved = files.quarantine_state().unwrap_or_default().stage;
        Self { saved, seen: saved, warnings: Repeated::default() }
    }

    pub(super) fn follow(&mut self, files: &dyn StateFiles, local: &Local) {
        let node_status = &local.node_status;
        let comparison = &node_status.shared.comparison;
        let has_file = self.saved != Stage::Trusted && !node_status.shared.is_directory_lost();
        if has_file && files.quarantine_state().is_none() {
            comparison.acknowledge(std::mem::take(&mut self.saved));
        }
        let quarantine_state = comparison.quarantine_state();
        let is_news =
            std::mem::replace(&mut self.seen, quarantine_state.stage) != quarantine_state.stage;
        if is_news && matches!(quarantine_state.stage, Stage::Found | Stage::Repeated) {
            local.state_machine.do_send(EndWatches);
            announce(
                node_status,
                &format!("has a wrong state, and stops serving: {}", quarantine_state.cause),
            );
        }
        self.save(files, node_status);
        if quarantine_state.stage == Stage::Found {
            match set_aside(files, local) {
                Ok(path) => announce(node_status, &format!("has kept its wrong state as {path}")),
                Err(error) if error.kind() == ErrorKind::Interrupted => return,
                Err(error) => {
                    announce(node_status, &format!("could not keep its wrong state: {error}"));
                }
            }
            comparison.note_set_aside();
            self.save(files, node_status);
        }
    }

    /// A failure does not hold up the healing, and the next call tries again.
    pub(super) fn save(&mut self, files: &dyn StateFiles, node_status: &NodeStatus) {
        let quarantine_state = node_status.shared.comparison.quarantine_state();
        if quarantine_state.stage == self.saved || node_status.shared.is_directory_lost() {
            return;
        }
        match files.save_quarantine_state(&quarantine_state) {
            Ok(()) => self.saved = quarantine_state.stage,
            Err(error) if self.warnings.is_due(FILE) => {
                log::warn!("state: cannot save {FILE}: {error}");
            }
            Err(_) => {}
        }
    }
}

fn set_aside(
    files: &dyn StateFiles,
    Local { node_status, state, .. }: &Local,
) -> io::Result<String> {
    let state = state.read().point_in_time();
    let summary = state.summary();
    node_status.space.measure_now();
    // The snapshot needs room too.
    let needed = 2 * summary.state_bytes + state.history().bytes();
    if node_status.shared.is_directory_lost() || !node_status.space.has_plenty_for(needed) {
        return Err(io::Error::other("there is too little disk space"));
    }
    let pieces =
        Writer::new(state, node_status.cluster(), node_status.cluster_id(), node_status.version());
    let mut pieces = pieces
        .map(|piece| if tasks::goes_on() { Ok(piece) } else { Err(ErrorKind::Interrupted.into()) });
    Ok(files.set_aside(summary.applied, &mut pieces)?.display().to_string())
}
