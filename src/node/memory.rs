//! Finds out how much memory the node may use, and fits its quota and its limits into that.
//!
//! The data gets half, because a node that receives a snapshot holds two states for a while. The
//! history and what is in passing share the rest with the allocator's waste.

use std::path::{Path, PathBuf};

use quorate_actors::settings::Room;
use quorate_config::Config;
use quorate_core::capacity::{Capacity, Policy};

use crate::open_files::Share;

const MIB: u64 = 1 << 20;
/// Assumed where the system does not say.
const UNKNOWN_BYTES: u64 = 4 << 30;
/// The most that an embedded node takes by default.
const EMBEDDED_BYTES: u64 = 2 << 30;
/// Half of what a busy node needs without any data.
const BASE_BYTES: u64 = 48 * MIB;

/// Returns the configuration with `runtime.memory_bytes` filled in, and with lower defaults where
/// that memory has no room for the usual ones.
pub(crate) fn fitted(config: &Config, share: Share) -> Config {
    let memory = match (config.runtime.memory_bytes, share) {
        (0, Share::All) => available(Path::new("/")),
        (0, Share::Half) => (available(Path::new("/")) / 4).min(EMBEDDED_BYTES),
        (given, _) => given,
    };
    let mut fitted = config.clone();
    fitted.runtime.memory_bytes = memory;
    let Config { raft, limits, storage, .. } = &mut fitted;
    let request = limits.request_bytes;
    let defaults = [
        ("limits.arriving_bytes", &mut limits.arriving_bytes, memory / 64),
        ("limits.reply_bytes", &mut limits.reply_bytes, (memory / 256).max(MIB)),
        ("limits.http_requests", &mut limits.http_requests, (memory >> 21).max(64)),
        ("limits.connections", &mut limits.connections, (memory / 200_000).max(256)),
        ("limits.watches", &mut limits.watches, (memory / 20_000).max(1_000)),
        ("raft.uncommitted_bytes", &mut raft.uncommitted_bytes, (memory / 64).max(2 * request)),
        ("raft.inflight_bytes", &mut raft.inflight_bytes, (memory / 64).max(2 * request)),
        ("raft.snapshot_bytes", &mut raft.snapshot_bytes, (memory / 8).max(8 * MIB)),
        ("raft.memory_bytes", &mut raft.memory_bytes, (memory / 64).max(MIB)),
        ("storage.sled_cache_bytes", &mut storage.sled_cache_bytes, (memory / 128).max(MIB)),
    ];
    for (_, value, most) in defaults.into_iter().filter(|(key, ..)| !config.is_set(key)) {
        *value = most.min(*value);
    }
    fitted
}

/// What a node with this [fitted] configuration can hold.
pub(crate) fn room(config: &Config) -> Room {
    let memory = config.runtime.memory_bytes;
    let has_own_quota = config.storage.quota_bytes > 0;
    let default_quota = (memory / 2).saturating_sub(BASE_BYTES).max(memory / 8);
    Room {
        memory_bytes: memory,
        capacity: Capacity {
            quota_bytes: if has_own_quota { config.storage.quota_bytes } else { default_quota },
            history_memory_bytes: (memory / 16).max((memory / 10).min(64 * MIB)),
            history_disk_bytes: u64::MAX,
        },
        policy: Policy {
            has_own_quota,
            has_own_history: config.is_set("storage.history_bytes"),
            recent_ms: config.storage.history_ms,
        },
    }
}

/// The lowest of the machine's memory and the limits of the process's cgroups, below `root`.
fn available(root: &Path) -> u64 {
    let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
    let mounts = read(&root.join("proc/self/mountinfo"));
    let groups = read(&root.join("proc/self/cgroup"));
    let files = groups.lines().flat_map(|group| limit_files(root, group, &mounts));
    // A file without a limit has `max`, or a number beyond any machine.
    let limits = files.filter_map(|file| read(&file).trim().parse().ok());
    limits.fold(machine(&read(&root.join("proc/meminfo"))).unwrap_or(UNKNOWN_BYTES), u64::min)
}

fn machine(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}

/// The files that limit a cgroup and those above it. `group` is a line of `/proc/self/cgroup`
/// (cgroups(7)). A container sees only a part of the tree, whose root is in proc_pid_mountinfo(5).
fn limit_files(root: &Path, group: &str, mounts: &str) -> Vec<PathBuf> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let (system, names, path) = match group.splitn(3, ':').collect::<Vec<_>>()[..] {
        [_, "", path] => ("cgroup2", &["memory.max", "memory.high"][..], path),
        [_, list, path] if has_memory(list) => ("cgroup", &["memory.limit_in_bytes"][..], path),
        _ => return Vec::new(),
    };
    let folders = mounts.lines().filter_map(|mount| {
        let (place, kind) = mount.split_once(" - ")?;
        let [_, _, _, shown, at, ..] = place.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let [kind, _, options] = kind.split(' ').collect::<Vec<_>>()[..] else { return None };
        let is_it = kind == system && (system == "cgroup2" || has_memory(options));
        let within = Path::new(path).strip_prefix(shown).unwrap_or(Path::new(""));
        let at = root.join(at.trim_start_matches('/'));
        is_it.then(|| within.ancestors().map(|folder| at.join(folder)).collect::<Vec<_>>())
    });
    folders.flatten().flat_map(|folder| names.iter().map(move |name| folder.join(name))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn available_with(files: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [("proc/meminfo", "MemTotal:        8388608 kB\n")].iter().chain(files)
        {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        available(root.path())
    }

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let mount = "35 24 0:30 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw\n";
        let tree = |slice| {
            available_with(&[
                ("proc/self/mountinfo", mount),
                ("proc/self/cgroup", "0::/system.slice/quorate.service\n"),
                ("sys/fs/cgroup/system.slice/quorate.service/memory.max", "max\n"),
                ("sys/fs/cgroup/system.slice/memory.max", slice),
            ])
        };
        assert_eq!(tree("1073741824\n"), 1 << 30);
        assert_eq!(tree("max\n"), 8 << 30);
        assert_eq!(tree("99999999999999\n"), 8 << 30);
    }

    #[test]
    fn a_container_with_cgroups_of_version_1_sees_its_limit_at_the_mount() {
        let mounts = "7 5 0:27 /docker/1f /sys/fs/cgroup/cpu ro - cgroup cgroup rw,cpu\n\
                      8 5 0:28 /docker/1f /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n";
        let found = available_with(&[
            ("proc/self/mountinfo", mounts),
            ("proc/self/cgroup", "4:memory:/docker/1f\n1:cpu:/docker/1f\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "268435456\n"),
        ]);
        assert_eq!(found, 256 << 20);
    }
}
