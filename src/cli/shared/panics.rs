//! The binary's panic hooks. The libraries install none.

use std::panic::{set_hook, take_hook};

/// Keeps sled's panics about a damaged database off standard error. They are reported as errors.
pub fn hide_expected_panics() {
    let print = take_hook();
    set_hook(Box::new(move |panic| {
        if crate::store::expects_panics() {
            log::debug!("sled: {panic}");
        } else {
            print(panic);
        }
    }));
}

/// Logs a panic on any thread and ends the process with `SIGABRT`, which leaves a core dump.
pub fn abort_on_panic() {
    set_hook(Box::new(|panic| {
        let backtrace = std::backtrace::Backtrace::capture();
        log::error!("this node stops: internal error: {panic}\n{backtrace}");
        log::logger().flush();
        std::process::abort();
    }));
}
