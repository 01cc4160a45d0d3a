//! Freezes one thread of a node, as a deadlock would. `shim/freeze.c` does that, and needs root.

use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::Pid;
use tempfile::TempDir;

use crate::{Running, run, wait_until};

/// The compiled program. A thread stays frozen until the returned process is dropped.
#[derive(Debug)]
pub struct Freezer(TempDir);

impl Freezer {
    /// Compiles the program with the machine's C compiler.
    #[must_use]
    pub fn compile() -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("shim/freeze.c");
        run(Command::new("cc").arg(source).arg("-o").arg(dir.path().join("freeze"))).success();
        Self(dir)
    }

    /// Freezes the first thread of this name, in a system call.
    #[must_use]
    pub fn freeze(&self, process: Pid, name: &str) -> Running {
        self.hold(process, name, "waiting")
    }

    /// Freezes it in the middle of its work, where it may hold a lock.
    #[must_use]
    pub fn freeze_at_work(&self, process: Pid, name: &str) -> Running {
        self.hold(process, name, "working")
    }

    fn hold(&self, process: Pid, name: &str, place: &str) -> Running {
        wait_until(&format!("thread named {name}"), || find(process, name).is_some());
        let mut command = Command::new(self.0.path().join("freeze"));
        command.args(find(process, name)).arg(place).stdout(Stdio::piped());
        let mut holder = Running::start(&mut command);
        let output = holder.stdout.as_mut().expect("it is piped");
        output.read_exact(&mut [0]).expect("this test needs root, for ptrace");
        holder
    }
}

fn find(process: Pid, name: &str) -> Option<std::ffi::OsString> {
    let tasks = std::fs::read_dir(format!("/proc/{}/task", process.as_raw_nonzero())).ok()?;
    let is_named = |task: &std::fs::DirEntry| {
        std::fs::read_to_string(task.path().join("comm")).is_ok_and(|it| it.trim_end() == name)
    };
    tasks.flatten().find(is_named).map(|task| task.file_name())
}
