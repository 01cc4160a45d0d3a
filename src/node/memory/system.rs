//! Asks the system how much memory the node may use, and how much it uses.

use std::cell::RefCell;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use quorate_actors::settings::Memory;

/// The memory size to assume if the system does not report it.
const UNKNOWN_BYTES: u64 = 4 << 30;
/// How long a running node caches the memory limit before it reads the limit again.
const LIMIT_KEPT: Duration = Duration::from_secs(2);

/// What the kernel keeps for a cgroup and cannot reclaim, apart from the sockets' queues (`memory.stat`
/// in the kernel's admin-guide/cgroup-v2).
const OF_KERNEL: [&str; 4] = ["kernel_stack", "pagetables", "percpu", "slab_unreclaimable"];

/// Where a node's memory is limited.
struct Limit {
    bytes: u64,
    /// The figures of its cgroup, if that is of version 2 and has a limit. Version 1 charges sockets
    /// separately, and by default without a limit.
    figures: Option<PathBuf>,
}

impl Limit {
    fn below(root: &Path) -> Self {
        let files = all_limit_files(root);
        let of_version_2 = || {
            files
                .iter()
                .filter(|file| file.ends_with("memory.max") || file.ends_with("memory.high"))
        };
        let is_limited = of_version_2().any(|file| limit_in(&read(file)).is_some());
        let own = of_version_2().next().filter(|_| is_limited);
        Self {
            bytes: lowest(root, &files),
            figures: own.map(|file| file.with_file_name("memory.stat")),
        }
    }

    fn measure(&self) -> Memory {
        let figures = self.figures.as_deref().map(read).unwrap_or_default();
        let figure = |name: &str| {
            figures
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok())
        };
        Memory {
            used_bytes: used(),
            socket_bytes: figure("sock"),
            kernel_bytes: OF_KERNEL.into_iter().filter_map(figure).sum(),
            limit_bytes: Some(self.bytes),
        }
    }
}

/// Measures all that the kernel charges the node. Finding the limit means reading a dozen files, so it
/// is cached for a while.
pub(super) fn measure() -> Memory {
    thread_local!(static KNOWN: RefCell<Option<(Instant, Limit)>> = const { RefCell::new(None) });
    KNOWN.with_borrow_mut(|known| {
        known.take_if(|(at, _)| at.elapsed() >= LIMIT_KEPT);
        known.get_or_insert_with(|| (Instant::now(), Limit::below(Path::new("/")))).1.measure()
    })
}

/// The process's memory apart from mapped files, which the kernel drops before it kills a process
/// (`resident` minus `shared` in proc_pid_statm(5)). It is 0 where the system does not say.
pub(super) fn used() -> u64 {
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

/// The lowest of the machine's memory and the limits of the process's cgroups, below `root`.
pub(super) fn available(root: &Path) -> u64 {
    lowest(root, &all_limit_files(root))
}

fn all_limit_files(root: &Path) -> Vec<PathBuf> {
    let mounts = read(&root.join("proc/self/mountinfo"));
    let groups = read(&root.join("proc/self/cgroup"));
    groups.lines().flat_map(|group| limit_files(root, group, &mounts)).collect()
}

fn lowest(root: &Path, files: &[PathBuf]) -> u64 {
    let limits = files.iter().filter_map(|file| limit_in(&read(file)));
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
        available(root_with(files).path())
    }

    fn root_with(files: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [("proc/meminfo", "MemTotal:        8388608 kB\n")].iter().chain(files)
        {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        root
    }

    #[test]
    fn the_sockets_of_a_limited_cgroup_count() {
        let measured = |limit| {
            let root = root_with(&[
                ("proc/self/mountinfo", "35 24 0:30 / /cgroup rw - cgroup2 cgroup2 rw\n"),
                ("proc/self/cgroup", "0::/pod/node\n"),
                ("cgroup/pod/memory.max", limit),
                ("cgroup/pod/memory.stat", "sock 1\n"),
                (
                    "cgroup/pod/node/memory.stat",
                    "kernel 9\nkernel_stack 20\npagetables 3\nsock_throttled 8\nsock 700\n",
                ),
            ]);
            let memory = Limit::below(root.path()).measure();
            (memory.socket_bytes, memory.kernel_bytes, memory.limit_bytes)
        };
        assert_eq!(measured("5000\n"), (Some(700), 23, Some(5_000)));
        assert_eq!(measured("max\n"), (None, 0, Some(8 << 30)));
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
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
