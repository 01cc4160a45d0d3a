//! A memory cgroup, in which the kernel kills a node that takes too much. It needs root.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

/// The group is removed when this is dropped, which must be after its processes have ended.
pub(crate) struct Cgroup {
    path: PathBuf,
    folder: TempDir,
}

impl Cgroup {
    /// Creates a group without swap, for `program`.
    pub(crate) fn new(bytes: u64, program: &Path) -> Self {
        let made = tempfile::Builder::new().prefix("quorate-bench-").tempdir_in(parent());
        let path = made.expect("root may create a cgroup").keep();
        let group = Self { path, folder: TempDir::new().expect("a temporary directory") };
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

    /// A script that runs the program in the group.
    pub(crate) fn program(&self) -> PathBuf {
        self.folder.path().join("quorate")
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.path);
    }
}

/// `BENCH_CGROUP`, or with cgroups of version 1 this process's own group. With version 2 it is the
/// root, because a group with processes cannot limit its children (cgroups(7)).
fn parent() -> PathBuf {
    let groups = fs::read_to_string("/proc/self/cgroup").expect("Linux");
    let own = groups.lines().find_map(|line| line.split_once(":memory:"));
    let own = own.map(|(_, path)| format!("/sys/fs/cgroup/memory{path}"));
    std::env::var("BENCH_CGROUP").ok().or(own).unwrap_or_else(|| "/sys/fs/cgroup".to_owned()).into()
}
