//! Runs asynchronous work from blocking code.

use std::pin::{Pin, pin};

use crate::Error;

/// Runs a future to completion on a new single-threaded runtime.
///
/// # Errors
/// If the runtime cannot be created, or `work` fails.
pub fn block_on<T, E: From<Error>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::file("the runtime", &error))?;
    // With `dyn`, tokio's scheduler is not compiled again for each command.
    runtime.block_on::<Pin<&mut dyn Future<Output = _>>>(pin!(work))
}
