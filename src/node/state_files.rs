//! Gives the scrub's thread the files of a node's data directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_actors::background::scrub::StateFiles;
use quorate_client::Bytes;
use quorate_core::corruption_check::QuarantineState;
use quorate_core::wal::{Identity, ScrubStep};
use quorate_protocol::store::Scrubbed;
use quorate_protocol::types::Index;
use quorate_store::checkpoint::SledCheckpoints;
use quorate_store::log_scrub::LogScrub;
use quorate_store::quarantine;
use quorate_store::sled_scrub::SledScrub;
use quorate_store::values::ValueFiles;

pub(crate) struct StateFilesOnDisk {
    data_dir: PathBuf,
    values: Arc<ValueFiles>,
    checkpoint: SledScrub,
    log: LogScrub,
}

impl StateFilesOnDisk {
    pub(crate) fn of(data_dir: &Path, store: &SledCheckpoints, log_owner: Identity) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            values: store.values(),
            checkpoint: store.scrub(),
            log: LogScrub::new(data_dir, log_owner),
        }
    }
}

impl StateFiles for StateFilesOnDisk {
    fn quarantine_state(&self) -> Option<QuarantineState> {
        quarantine::load(&self.data_dir)
    }

    fn save_quarantine_state(&self, quarantine_state: &QuarantineState) -> io::Result<()> {
        quarantine::save(&self.data_dir, quarantine_state)
    }

    fn set_aside(
        &self,
        applied: Index,
        pieces: &mut dyn Iterator<Item = io::Result<Bytes>>,
    ) -> io::Result<PathBuf> {
        quarantine::set_aside(&self.data_dir, applied, pieces)
    }

    fn forget_cached_values(&self) {
        self.values.forget_cached();
    }

    fn scrub_checkpoint(&mut self) -> Scrubbed {
        self.checkpoint.step()
    }

    fn scrub_log(&mut self) -> ScrubStep {
        self.log.step()
    }
}
