//! Measures a node's use of memory and disk.

use std::path::Path;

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

    /// The size of the node's data directory, in bytes.
    #[must_use]
    pub fn disk_bytes(&self, id: u64) -> u64 {
        bytes_below(&self.data_dir(id))
    }

    /// How many bytes the node has read since it started (`rchar` in proc_pid_io(5)).
    #[must_use]
    pub fn read_bytes(&self, id: u64) -> u64 {
        let io = std::fs::read_to_string(format!("/proc/{}/io", self.pid(id).as_raw_nonzero()));
        let io = io.expect("the node runs");
        io.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok()).expect("a count")
    }
}

/// The size of all files in a directory and below it. Files may vanish meanwhile.
#[must_use]
pub fn bytes_below(path: &Path) -> u64 {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_below(&entry.path()),
        found => found.map_or(0, |found| found.len()),
    });
    sizes.sum()
}
