//! Runs a command under a lock. Terminates the command and its descendants before another client
//! can get the lock.

use std::io;
use std::time::Duration;

use quorate_client::Held;
use quorate_tools::text::escape;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, kill_process, kill_process_group,
    test_kill_process_group, wait,
};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep, timeout};

use super::descendants::Descendants;
use super::stop_signals::StopSignals;
use super::{lost, process_group};
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::say;

/// How long an interrupted job's remaining processes get to clean up after its main process exits.
const CLEANUP: Duration = Duration::from_secs(5);

/// How long to wait for killed processes. Processes of another user cannot be killed.
const KILLING: Duration = Duration::from_secs(2);

/// How often to check whether all processes have exited.
const POLL: Duration = Duration::from_millis(10);

/// Runs the command. If the lock is considered lost, the job gets SIGTERM, and then SIGKILL halfway
/// to the lease's expiry.
pub(super) async fn run(
    held: &Held,
    endings: &mut StopSignals,
    program: &str,
    words: &[String],
) -> Result<(), Failed> {
    let mut job = Job::start(held, program, words)
        .map_err(|error| process_group::not_started(program, &error))?;
    let Ok(status) = held.lease().during(job.finish(endings)).await else {
        job.end(held.lease().ttl() / 20).await;
        return Err(lost("the lock was lost, so the command was ended"));
    };
    let by_signal = status.terminating_signal().map(|signal| 128 + signal);
    match status.exit_status().or(by_signal).unwrap_or(exit::INTERNAL) {
        0 => Ok(()),
        code => Err(Failed::silent(code)),
    }
}

struct Job {
    /// The id of the job's main process, which is also its process group's id.
    leader: Pid,
    descendants: Descendants,
    child_ended: unix::Signal,
    /// Whether the job has been sent SIGTERM.
    is_ending: bool,
}

impl Job {
    fn start(held: &Held, program: &str, words: &[String]) -> io::Result<Self> {
        // These signals would suspend this process while the job keeps running. Tokio's handler
        // stays installed after the drop.
        for stop in [Signal::TSTP, Signal::TTIN] {
            drop(unix::signal(SignalKind::from_raw(stop.as_raw()))?);
        }
        let child_ended = unix::signal(SignalKind::child())?;
        let descendants = Descendants::track();
        let mut command = process_group::command(program)?;
        command.args(words);
        command.env("QUORATE_FENCE", held.fence().to_string());
        command.env("QUORATE_LOCK_KEY", escape(held.key()));
        let leader = Pid::from_child(&command.spawn()?);
        Ok(Self { leader, descendants, child_ended, is_ending: false })
    }

    /// Forwards signals until the command exits. If it was interrupted, also terminates its
    /// descendants.
    async fn finish(&mut self, endings: &mut StopSignals) -> WaitStatus {
        let mut hung_up = false;
        let status = loop {
            if let Some(status) = self.reap() {
                break status;
            }
            tokio::select! {
                _ = self.child_ended.recv() => {}
                number = endings.next() => {
                    hung_up |= number == Signal::HUP.as_raw();
                    self.pass_on(number);
                }
            }
        };
        if self.is_ending || hung_up || status.signaled() {
            self.end(CLEANUP).await;
        }
        status
    }

    fn pass_on(&mut self, number: i32) {
        match Signal::from_named_raw(number) {
            // Only the main process knows what these mean; they would terminate its children.
            Some(signal @ (Signal::USR1 | Signal::USR2)) => {
                let _ = kill_process(self.leader, signal);
            }
            Some(Signal::HUP) => self.send(&[Signal::HUP, Signal::CONT]),
            Some(_) | None => self.terminate(),
        }
    }

    fn terminate(&mut self) {
        self.is_ending = true;
        // A stopped process handles a signal only when it is continued.
        self.send(&[Signal::TERM, Signal::CONT]);
    }

    /// Sends SIGTERM to all of the job's processes, and kills those still running after `time`.
    async fn end(&mut self, time: Duration) {
        let ended = async {
            if !self.is_ending {
                self.terminate();
            }
            while self.is_alive() {
                sleep(POLL).await;
            }
        };
        let _ = timeout(time, ended).await;
        // Repeated, because a process may start another one just before it is killed.
        let began = Instant::now();
        while self.is_alive() {
            if began.elapsed() > KILLING {
                return say(
                    "quorate: some processes of the command could not be killed, and keep running \
                     without the lock",
                );
            }
            self.send(&[Signal::KILL]);
            sleep(POLL).await;
        }
    }

    /// Sends each signal once to each of the job's processes, ignoring any that have just exited.
    fn send(&self, signals: &[Signal]) {
        let mut outside = self.descendants.list();
        outside.retain(|process| process.group != Some(self.leader));
        for signal in signals {
            let _ = kill_process_group(self.leader, *signal);
            for process in &outside {
                let _ = kill_process(process.id, *signal);
            }
        }
    }

    fn is_alive(&self) -> bool {
        self.reap();
        test_kill_process_group(self.leader).is_ok() || !self.descendants.list().is_empty()
    }

    /// Reaps all exited children, including orphans. Returns the main process's status if it has
    /// exited.
    fn reap(&self) -> Option<WaitStatus> {
        let mut of_leader = None;
        while let Ok(Some((id, status))) = wait(WaitOptions::NOHANG) {
            if id == self.leader {
                of_leader = Some(status);
            }
        }
        of_leader
    }
}
