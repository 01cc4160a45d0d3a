//! Measures a node's use of memory.

use crate::Cluster;

impl Cluster {
    /// The node's peak resident memory, in MiB (`VmHWM` in proc(5)).
    #[must_use]
    pub fn peak_memory_mib(&self, id: u64) -> u64 {
        self.status_mib(id, "VmHWM:")
    }

    /// The node's resident memory without mapped files, which the kernel drops before it kills a
    /// process, in MiB.
    #[must_use]
    pub fn anonymous_memory_mib(&self, id: u64) -> u64 {
        self.status_mib(id, "RssAnon:")
    }

    fn status_mib(&self, id: u64, name: &str) -> u64 {
        let path = format!("/proc/{}/status", self.pid(id).as_raw_nonzero());
        let status = std::fs::read_to_string(path).expect("the node runs");
        let found = status.lines().find_map(|line| line.strip_prefix(name)?.strip_suffix("kB"));
        found.and_then(|kib| kib.trim().parse::<u64>().ok()).expect("Linux reports it") >> 10
    }
}
