//! Low priorities for threads that do long work which no client waits for.

/// The nice value of the snapshot thread. It still gets a share of a busy processor.
pub(crate) const SNAPSHOTS: i32 = 10;
/// The nice value of the checkpoint thread. It must not starve, or the log keeps growing.
pub(crate) const CHECKPOINTS: i32 = 10;

/// Lowers the calling thread's priority. Does nothing outside Linux, because other systems have one
/// priority for the whole process.
pub(crate) fn lower_priority(nice: i32) {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::setpriority_process(None, nice) {
        log::debug!("node: cannot lower a thread's priority: {error}");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = nice;
}
