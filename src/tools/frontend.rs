//! What a tool needs from the program that runs it.

use std::any::Any;
use std::io;
use std::path::PathBuf;

use quorate_backup::Observer;

/// The program that runs a tool. It owns the output and the signals.
pub trait Frontend: Observer {
    /// Warns in plain text, before a node has its logger.
    fn warn_at_start(&self, text: &str);

    /// Tells the service manager what a starting node is doing.
    fn set_service_status(&self, text: &str);

    /// Calls `create`. Until the returned guard is dropped, a signal that ends the process removes
    /// the path.
    ///
    /// # Errors
    /// If `create` fails, or the signal handlers cannot be installed.
    fn remove_on_signal(
        &self,
        create: &mut dyn FnMut() -> io::Result<PathBuf>,
    ) -> io::Result<Box<dyn Any>>;
}
