//! Decides when mimalloc gives freed memory back to the system. jemalloc has `malloc_conf.c` for that.

use std::time::Duration;

use mimalloc::sys::{mi_option_page_max_reclaim, mi_option_purge_delay};

/// A node with less memory than this cannot afford to keep freed memory for a few seconds.
const ROOMY_BYTES: u64 = 1 << 30;
/// mimalloc's default. Giving memory back at once makes writes up to a fifth more costly.
const DELAY_MS: std::ffi::c_long = 1_000;
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// How many partly used pages of each size a thread takes back. Only that thread can release them,
/// which an idle one never does. Any thread can release the others.
const OWNED_PAGES: std::ffi::c_long = 4;

const IS_USED: bool = !cfg!(all(unix, feature = "jemalloc"));

/// Makes mimalloc return freed memory at once, until the node knows how much memory it has.
pub(super) fn begin() {
    // With huge pages, a node would keep 2 MiB for every few bytes that are still in use. This
    // covers stacks too. If the kernel refuses, the allocator's own setting remains.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    if IS_USED {
        mimalloc::option_set(mi_option_page_max_reclaim, OWNED_PAGES);
        mimalloc::option_set(mi_option_purge_delay, 0);
    }
}

/// If the node has enough memory, lets mimalloc keep freed memory for a while, for reuse.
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
