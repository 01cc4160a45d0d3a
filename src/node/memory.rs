//! Finds out how much memory the node may use, and fits its quota and its limits into that.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use quorate_actors::settings::{Memory, Room};
use quorate_config::Config;
use quorate_core::capacity::{Capacity, Policy};

use crate::open_files::Share;

const MIB: u64 = 1 << 20;
/// The memory size to assume if the system does not report it.
const UNKNOWN_BYTES: u64 = 4 << 30;
/// The most that an embedded node takes by default.
const EMBEDDED_BYTES: u64 = 2 << 30;
/// How long a running node caches the memory limit before it reads the limit again.
const LIMIT_KEPT: Duration = Duration::from_secs(2);

/// Returns the configuration with `runtime.memory_bytes` filled in. Default limits that are too
/// large for that memory are lowered.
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
    let default = Capacity::of_memory(memory);
    let quota_bytes = if has_own_quota { config.storage.quota_bytes } else { default.quota_bytes };
    Room {
        memory_bytes: memory,
        capacity: Capacity { quota_bytes, ..default },
        measure: None,
        policy: Policy {
            has_own_quota,
            has_own_history: config.is_set("storage.history_bytes"),
            recent_ms: config.storage.history_ms,
            least_reply_bytes: Policy::LEAST_REPLY_BYTES,
        },
    }
}

/// How a node measures its memory while it runs. `config` must not be [fitted] yet.
pub(crate) fn gauge(config: &Config, share: Share) -> Option<fn() -> Memory> {
    match (config.runtime.memory_bytes, share) {
        (_, Share::Half) => None,
        (0, Share::All) => {
            Some(|| Memory { used_bytes: used(), limit_bytes: Some(recent_limit()) })
        }
        (_, Share::All) => Some(|| Memory { used_bytes: used(), limit_bytes: None }),
    }
}

/// The process's memory apart from mapped files, which the kernel drops before it kills a process
/// (`resident` minus `shared` in proc_pid_statm(5)). It is 0 where the system does not say.
fn used() -> u64 {
    thread_local!(static FIGURES: RefCell<Option<File>> = const { RefCell::new(None) });
    let pages = FIGURES.with_borrow_mut(|file| {
        *file = file.take().or_else(|| File::open("/proc/self/statm").ok());
        let mut line = [0; 160];
        let length = file.as_ref()?.read_at(&mut line, 0).ok()?;
        let mut figures = str::from_utf8(&line[..length]).ok()?.split(' ').map(str::parse::<u64>);
        figures.nth(1)?.ok()?.checked_sub(figures.next()?.ok()?)
    });
    pages.unwrap_or(0) * rustix::param::page_size() as u64
}

/// The text of one of the kernel's files; empty if it is missing. These files report a size of 0, so
/// `read_to_string` alone would read them in many small steps.
fn read(path: &Path) -> String {
    let mut text = String::with_capacity(8 << 10);
    drop(File::open(path).and_then(|file| file.take(u64::MAX).read_to_string(&mut text)));
    text
}

/// Finding the limit means reading a dozen files, so it is cached for a while.
fn recent_limit() -> u64 {
    thread_local!(static KNOWN: Cell<Option<(Instant, u64)>> = const { Cell::new(None) });
    let known = KNOWN.get().filter(|(at, _)| at.elapsed() < LIMIT_KEPT);
    let (at, limit) = known.unwrap_or_else(|| (Instant::now(), available(Path::new("/"))));
    KNOWN.set(Some((at, limit)));
    limit
}

/// The lowest of the machine's memory and the limits of the process's cgroups, below `root`.
fn available(root: &Path) -> u64 {
    let mounts = read(&root.join("proc/self/mountinfo"));
    let groups = read(&root.join("proc/self/cgroup"));
    let files = groups.lines().flat_map(|group| limit_files(root, group, &mounts));
    let limits = files.filter_map(|file| limit_in(&read(&file)));
    let machine = kibibytes(&read(&root.join("proc/meminfo")), "MemTotal:");
    limits.fold(machine.or(*MAC_BYTES).unwrap_or(UNKNOWN_BYTES), u64::min)
}

/// A Mac has no `/proc`, and safe Rust cannot call sysctl(3). Its memory never changes.
static MAC_BYTES: LazyLock<Option<u64>> = LazyLock::new(|| {
    let ask = || Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output();
    let output = cfg!(target_os = "macos").then(ask)?.ok()?;
    str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
});

/// Parses the limit in a cgroup file. A file without a limit contains `max` or a huge number. In
/// cgroups version 1, `memory.stat` has the lowest limit of all parent groups, even those that a
/// container cannot see (the kernel's admin-guide/cgroup-v1/memory, section 5.2).
fn limit_in(file: &str) -> Option<u64> {
    let inherited = file.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
    inherited.unwrap_or(file).trim().parse().ok()
}

/// A figure of `/proc/meminfo`, in bytes.
fn kibibytes(file: &str, name: &str) -> Option<u64> {
    let line = file.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}

/// The files with the memory limits of a cgroup and its parents. `group` is a line of
/// `/proc/self/cgroup` (cgroups(7)). A container sees only a part of the cgroup tree; `mounts`
/// gives the root of that part (proc_pid_mountinfo(5)).
fn limit_files(root: &Path, group: &str, mounts: &str) -> Vec<PathBuf> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let (system, names, path) = match group.splitn(3, ':').collect::<Vec<_>>()[..] {
        [_, "", path] => ("cgroup2", &["memory.max", "memory.high"][..], path),
        [_, list, path] if has_memory(list) => {
            ("cgroup", &["memory.limit_in_bytes", "memory.stat"][..], path)
        }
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
    #[cfg(target_os = "linux")]
    fn each_measurement_is_a_new_one() {
        let before = used();
        let block = std::hint::black_box(vec![1_u8; 256 << 20]);
        assert!(before > 0 && used() > before + block.len() as u64 / 2);
    }

    #[test]
    #[cfg(target_os = "macos")]
    fn a_mac_reports_its_memory() {
        assert_eq!(*MAC_BYTES, Some(available(Path::new("/"))));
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
        let with_parent = |stat| {
            available_with(&[
                ("proc/self/mountinfo", mounts),
                ("proc/self/cgroup", "4:memory:/docker/1f\n1:cpu:/docker/1f\n"),
                ("sys/fs/cgroup/memory/memory.limit_in_bytes", "268435456\n"),
                ("sys/fs/cgroup/memory/memory.stat", stat),
            ])
        };
        assert_eq!(with_parent("cache 0\n"), 256 << 20);
        assert_eq!(with_parent("cache 0\nhierarchical_memory_limit 134217728\n"), 128 << 20);
    }
}
