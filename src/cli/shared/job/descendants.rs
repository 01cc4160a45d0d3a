//! Finds the processes that a job has started, in any process group or session. Linux only.

use std::collections::HashMap;
use std::fs;

use rustix::process::{Pid, WaitId, WaitIdOptions, getpid, waitid};

/// A process, as proc(5) describes it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Process {
    pub(super) id: Pid,
    pub(super) group: Option<Pid>,
    parent: Pid,
    /// Distinguishes processes that had the same id.
    started: u64,
}

/// Tracks the descendants that this process gains after this value is created.
pub(super) struct Descendants {
    /// Children that do not belong to the job: the shell started them before exec, as for `2> >(tee
    /// log)`.
    earlier: Vec<Process>,
}

impl Descendants {
    /// Makes this process adopt its orphaned descendants, which could not be found otherwise. The
    /// caller must reap them.
    pub(super) fn track() -> Self {
        #[cfg(target_os = "linux")]
        if let Err(error) = rustix::process::set_child_subreaper(Some(getpid())) {
            log::error!("daemons that the command starts cannot be ended with it: {error}");
        }
        Self { earlier: Self { earlier: Vec::new() }.list() }
    }

    /// Lists the job's processes, parents before their children.
    pub(super) fn list(&self) -> Vec<Process> {
        // Reading all of /proc is slow, and needless for a process without children.
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        if matches!(waitid(WaitId::All, peek), Err(rustix::io::Errno::CHILD)) {
            return Vec::new();
        }
        let mut children: HashMap<Pid, Vec<Process>> = HashMap::new();
        for process in processes().into_iter().filter(|process| !self.is_earlier(process)) {
            children.entry(process.parent).or_default().push(process);
        }
        let mut found = Vec::new();
        let mut parents = vec![getpid()];
        while let Some(parent) = parents.pop() {
            let below = children.remove(&parent).unwrap_or_default();
            parents.extend(below.iter().map(|child| child.id));
            found.extend(below);
        }
        found
    }

    fn is_earlier(&self, process: &Process) -> bool {
        self.earlier.iter().any(|known| known.id == process.id && known.started == process.started)
    }
}

fn processes() -> Vec<Process> {
    // If /proc belongs to another PID namespace, its ids refer to other processes.
    let own = std::process::id().to_string();
    if !fs::read_link("/proc/self").is_ok_and(|link| link.as_os_str() == own.as_str()) {
        return Vec::new();
    }
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| read(entry.file_name().to_str()?)).collect()
}

fn read(name: &str) -> Option<Process> {
    let pid = |text: &str| text.parse().ok().filter(|id| *id > 0).and_then(Pid::from_raw);
    let id = pid(name)?;
    let stat = fs::read(format!("/proc/{name}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The fields after the program's name, which may contain spaces and parentheses.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    Some(Process {
        id,
        parent: pid(fields.get(1)?)?,
        group: pid(fields.get(2)?),
        started: fields.get(19)?.parse().ok()?,
    })
}
