//! Ends the process after an unrecoverable error.
//!
//! Any panic, and any error on the durability path, ends the process at once: a node that sends
//! heartbeats but cannot persist is worse than a dead one. actix would let a panicking actor die
//! silently, so a panic hook is installed before any actor starts.

use std::fmt::Display;

/// The node's exit codes.
pub mod exit {
    /// The data directory is not this node's.
    pub const WRONG_DATA_DIRECTORY: i32 = 65;
    /// This node was removed from its cluster.
    pub const REMOVED: i32 = 66;
    /// An internal invariant was violated.
    pub const INTERNAL: i32 = 70;
    /// The disk failed.
    pub const DISK: i32 = 74;
}

/// Logs the reason and exits with `code`.
pub fn fatal(code: i32, why: impl Display) -> ! {
    log::error!("{why}");
    log::logger().flush();
    std::process::exit(code)
}

/// Installs a hook that logs a panic on any thread and ends the process with `SIGABRT`.
pub fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let backtrace = std::backtrace::Backtrace::capture();
        log::error!("this node stops: a rule was broken inside it: {panic}\n{backtrace}");
        log::logger().flush();
        std::process::abort();
    }));
}
