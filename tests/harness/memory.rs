//! Measures a node's memory use.

use crate::Cluster;

impl Cluster {
    /// The node's peak resident memory, in MiB (`VmHWM` in proc(5)).
    #[must_use]
    pub fn peak_memory_mib(&self, id: u64) -> u64 {
        let path = format!("/proc/{}/status", self.pid(id).as_raw_nonzero());
        let status = std::fs::read_to_string(path).expect("the node runs");
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
        peak.and_then(|kib| kib.trim().parse::<u64>().ok()).expect("Linux reports it") >> 10
    }
}
