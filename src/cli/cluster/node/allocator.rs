//! Decides when mimalloc gives freed memory back to the system. jemalloc has `malloc_conf.c` for that.

use std::time::Duration;

use mimalloc::sys::mi_option_purge_delay;

/// With less memory, a node cannot afford to keep what it has freed in the last seconds.
const ROOMY_BYTES: u64 = 1 << 30;
/// mimalloc's default. Giving memory back at once makes writes up to a fifth more costly.
const DELAY_MS: std::ffi::c_long = 1_000;
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

const IS_USED: bool = !cfg!(all(unix, feature = "jemalloc"));

/// Gives memory back at once, as long as the node does not know how much it has.
pub(super) fn begin() {
    if IS_USED {
        mimalloc::option_set(mi_option_purge_delay, 0);
    }
}

/// Lets a node with enough memory reuse it for a while.
pub(super) fn fit(memory_bytes: u64) {
    if !IS_USED || memory_bytes < ROOMY_BYTES {
        return;
    }
    mimalloc::option_set(mi_option_purge_delay, DELAY_MS);
    // mimalloc returns memory only during later frees, so an idle node would keep it forever.
    let collect = || {
        loop {
            std::thread::sleep(IDLE_INTERVAL);
            mimalloc::collect(true);
        }
    };
    // A node works without this thread.
    let _ = std::thread::Builder::new().name("memory".to_owned()).spawn(collect);
}
