//! What a playground needs from the program that runs it.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use quorate_protocol::wire::client::Status;

/// The user's terminal, and the nodes as the user sees them.
pub trait Console {
    /// Shows a line above the status line.
    fn print(&self, line: &str);

    /// Shows a status line, and keeps it up to date by calling `line`.
    fn show_status(&self, line: Box<dyn Fn() -> String + Send>);

    /// Removes the status line.
    fn clear_status(&self);

    /// Completes at the first request to stop after this call.
    fn stop_signal(&self) -> LocalBoxFuture<'_, ()>;

    /// Asks the nodes at these addresses, as `quorate status` does.
    fn ask_nodes(&self, addresses: Vec<String>, timeout: Duration) -> LocalBoxFuture<'_, Statuses>;
}

/// The nodes' answers.
pub struct Statuses {
    /// The id of the node that leads.
    pub leader: Option<u64>,
    /// Each address, with its node's status if it has answered.
    pub nodes: Vec<(String, Option<Box<Status>>)>,
}
