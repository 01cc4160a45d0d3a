//! A memory cgroup, in which the kernel kills a node that takes too much. It needs root.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// The group is removed when this is dropped, which must be after its processes have ended.
pub(crate) struct Cgroup {
    path: PathBuf,
    folder: TempDir,
    /// With cgroups of version 1, processor time has a group of its own.
    of_processor: Option<PathBuf>,
}

impl Cgroup {
    /// Creates a group without swap, for `program`.
    pub(crate) fn new(bytes: u64, program: &Path) -> Self {
        let made = tempfile::Builder::new().prefix("quorate-bench-").tempdir_in(parent());
        let path = made.expect("root may create a cgroup").keep();
        let group = Self {
            path,
            folder: TempDir::new().expect("a temporary directory"),
            of_processor: None,
        };
        let set = |name, bytes: u64| fs::write(group.path.join(name), bytes.to_string());
        set("memory.max", bytes).or_else(|_| set("memory.limit_in_bytes", bytes)).expect("a limit");
        // A kernel without swap has neither file.
        let _ = set("memory.swap.max", 0).or_else(|_| set("memory.memsw.limit_in_bytes", bytes));
        // With these variables, the allocators ask for huge pages. So a machine that is set to
        // `madvise` gives them out as if it were set to `always`.
        let script = format!(
            "#!/bin/sh\nexport MIMALLOC_ALLOW_THP=1 _RJEM_MALLOC_CONF=thp:always\n\
             echo $$ > '{}/cgroup.procs' && exec '{}' \"$@\"\n",
            group.path.display(),
            program.display()
        );
        fs::write(group.program(), script).expect("a script");
        fs::set_permissions(group.program(), Permissions::from_mode(0o700)).expect("its mode");
        group
    }

    /// Limits a process of the group to this many thousandths of a core, as Kubernetes does.
    pub(crate) fn limit_processor(&mut self, pid: i32, millicores: u64) {
        let quota = (millicores * 100).to_string();
        if self.path.join("cpu.max").exists() {
            return fs::write(self.path.join("cpu.max"), quota).expect("a quota");
        }
        let own = own_group("cpu").expect("a controller for processor time");
        let made = tempfile::Builder::new().prefix("quorate-bench-").tempdir_in(own);
        let path = self.of_processor.insert(made.expect("root may create a cgroup").keep());
        fs::write(path.join("cpu.cfs_quota_us"), quota).expect("a quota");
        fs::write(path.join("cgroup.procs"), pid.to_string()).expect("the node runs");
    }

    /// The group's memory without files, in MiB. The two versions have different names for it.
    pub(crate) fn anonymous_mib(&self) -> u64 {
        let figures = fs::read_to_string(self.path.join("memory.stat")).expect("the group exists");
        let figures = figures.lines().filter_map(|line| line.split_once(' '));
        let own = figures.filter(|(name, _)| ["rss", "anon", "sock"].contains(name));
        own.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum::<u64>() >> 20
    }

    /// A script that runs the program in the group.
    pub(crate) fn program(&self) -> PathBuf {
        self.folder.path().join("quorate")
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        self.of_processor.iter().chain([&self.path]).for_each(|path| drop(fs::remove_dir(path)));
    }
}

/// `BENCH_CGROUP`, or with cgroups of version 1 this process's own group. With version 2 it is the
/// root, because a group with processes cannot limit its children (cgroups(7)).
fn parent() -> PathBuf {
    let chosen = std::env::var("BENCH_CGROUP").ok().or_else(|| own_group("memory"));
    chosen.unwrap_or_else(|| "/sys/fs/cgroup".to_owned()).into()
}

/// This process's group for a controller of version 1.
fn own_group(controller: &str) -> Option<String> {
    let groups = fs::read_to_string("/proc/self/cgroup").expect("Linux");
    groups.lines().find_map(|line| {
        let (names, path) = line.split_once(':')?.1.split_once(':')?;
        let is_it = names.split(',').any(|name| name == controller);
        is_it.then(|| format!("/sys/fs/cgroup/{controller}{path}"))
    })
}
