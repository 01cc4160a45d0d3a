//! Reads the data directory of a stopped node.

use quorate_core::start::Refusal;
use quorate_protocol::store::StoreError;
use quorate_store::data_dir::{DataDir, DataDirError};
use quorate_store::scratch_copy;
use quorate_store::startup_check::StartupExaminer;

use crate::{Cause, Error, Frontend};

/// Reads a stopped node's directory. A signal meanwhile leaves no temporary copy on the disk.
///
/// # Errors
/// If the disk fails, or the data is damaged.
pub fn offline<T>(
    frontend: &dyn Frontend,
    data: &DataDir,
    read: impl FnOnce(&StartupExaminer<'_>) -> Result<T, StoreError>,
) -> Result<T, Error> {
    let _copies = scratch_copy::places(data.path())
        .map(|place| frontend.remove_on_signal(&mut || Ok(place.clone())));
    read(&StartupExaminer::offline(data)).map_err(|error| match error {
        StoreError::Io { .. } => {
            Error::new(Cause::Disk, format!("disk error: {error}. The rest was not checked"))
        }
        StoreError::Damaged { .. } | StoreError::Foreign { .. } => {
            Error::new(Cause::Damaged, format!("damaged data: {error}"))
        }
    })
}

/// The failure for a directory that cannot be opened.
pub fn unusable(error: &DataDirError) -> Error {
    Error::new(Cause::DataDir(error.exit_code()), error.to_string())
}

/// The failure of a start that is refused.
pub fn refused_start(refusal: Refusal) -> Error {
    quorate_node::Error::from(refusal).into()
}
