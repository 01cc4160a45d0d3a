//! A child process and everything that it starts.

use std::io;
use std::process::Command;

use rustix::process::{
    Pid, Signal, WaitOptions, kill_process, kill_process_group, test_kill_process_group, wait,
};

use super::descendants::Descendants;
use crate::cli::shared::output::exit;

/// A process may have only one at a time, because it reaps all children.
pub(super) struct ProcessTree {
    /// The id of the first process, which is also its process group's id.
    leader: Pid,
    descendants: Descendants,
    exit_code: Option<i32>,
}

impl ProcessTree {
    /// Starts a command that becomes the leader of a process group.
    pub(super) fn start(command: &mut Command) -> io::Result<Self> {
        let descendants = Descendants::track();
        Ok(Self { leader: Pid::from_child(&command.spawn()?), descendants, exit_code: None })
    }

    /// Reaps all exited children, including orphans. Returns the leader's exit code, as a shell
    /// reports it, once it has exited.
    pub(super) fn exit_code(&mut self) -> Option<i32> {
        while let Ok(Some((id, status))) = wait(WaitOptions::NOHANG) {
            if id == self.leader {
                let by_signal = status.terminating_signal().map(|signal| 128 + signal);
                self.exit_code
                    .get_or_insert(status.exit_status().or(by_signal).unwrap_or(exit::INTERNAL));
            }
        }
        self.exit_code
    }

    pub(super) fn is_alive(&mut self) -> bool {
        self.exit_code().is_none()
            || test_kill_process_group(self.leader).is_ok()
            || !self.descendants.list().is_empty()
    }

    pub(super) fn send_to_leader(&self, signal: Signal) {
        // Once the leader is reaped, its id may belong to another process.
        if self.exit_code.is_none() {
            let _ = kill_process(self.leader, signal);
        }
    }

    /// Sends each signal once to each process, ignoring any that have just exited.
    pub(super) fn send(&self, signals: &[Signal]) {
        let mut outside = self.descendants.list();
        outside.retain(|process| process.group != Some(self.leader));
        for signal in signals {
            let _ = kill_process_group(self.leader, *signal);
            for process in &outside {
                let _ = kill_process(process.id, *signal);
            }
        }
    }
}
