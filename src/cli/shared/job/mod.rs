//! Runs a user's command so that none of its processes is left behind, however this program ends.
//!
//! A process that was killed or stopped can do nothing, so a `guardian` stands in between:
//!
//! ```text
//! quorate lock --- orders, through a pipe ---> guardian ---> the command and its descendants
//! ```
//!
//! The guardian ends the job when its `Limit` passes or the pipe closes, and exits only after the
//! job's last process. If the guardian itself is killed, this process kills the job.

use std::io::{self, IsTerminal, PipeWriter, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_client::lease_clock;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep, timeout};

use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::say;
use process_tree::ProcessTree;

mod descendants;
mod guardian;
mod process_tree;
mod stop_signals;

pub use guardian::become_guardian_if_asked;
pub(crate) use stop_signals::StopSignals;

/// How long processes get to clean up after SIGTERM, unless a lease leaves them less.
pub(crate) const CLEANUP: Duration = Duration::from_secs(5);

/// How long killed processes may take to go. Processes of another user cannot be killed.
const KILLING: Duration = Duration::from_secs(2);

/// How often to check whether killed processes have gone.
const POLL: Duration = Duration::from_millis(10);

/// When a job gets SIGTERM and SIGKILL, on [`lease_clock`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limit {
    terminate_at: Duration,
    kill_at: Duration,
}

impl Limit {
    pub(crate) const NONE: Self = Self { terminate_at: Duration::MAX, kill_at: Duration::MAX };

    pub(crate) fn at(terminate_at: Duration, grace: Duration) -> Self {
        Self { terminate_at, kill_at: terminate_at + grace }
    }

    fn earliest(self, other: Self) -> Self {
        Self {
            terminate_at: self.terminate_at.min(other.terminate_at),
            kill_at: self.kill_at.min(other.kill_at),
        }
    }
}

/// What the guardian is told, as a line of JSON.
#[derive(Debug, Serialize, Deserialize)]
enum Order {
    Limit(Limit),
    PassOn(i32),
}

/// A running command with its descendants. Dropping this value kills them.
pub(crate) struct Job {
    guardian: ProcessTree,
    orders: PipeWriter,
    child_ended: unix::Signal,
    limit: Limit,
}

impl Job {
    /// Starts `program`. `prepare` adds its arguments, variables and input.
    ///
    /// # Errors
    /// If the guardian cannot be started. The guardian itself reports a program that cannot.
    pub(crate) fn start(
        common: &Common,
        program: &str,
        limit: Limit,
        prepare: impl FnOnce(&mut Command),
    ) -> Result<Self, Failed> {
        let start = || {
            let child_ended = unix::signal(SignalKind::child())?;
            let (reader, orders) = io::pipe()?;
            // A guardian that does not read must not hold up the renewals of a lease.
            rustix::io::ioctl_fionbio(&orders, true)?;
            send(&orders, &Order::Limit(limit));
            // Unlike the original, a duplicate stays open through exec.
            let inherited = rustix::io::dup(reader)?;
            let mut command = own_program()?;
            command.arg0(guardian::NAME).arg(inherited.as_raw_fd().to_string());
            command.arg(if common.json() { "json" } else { "text" }).arg(program);
            if io::stdin().is_terminal() {
                command.stdin(Stdio::null());
            }
            prepare(&mut command);
            Ok(Self { guardian: ProcessTree::start(&mut command)?, orders, child_ended, limit })
        };
        start().map_err(|error| Failed::file("the command's guardian", &error))
    }

    /// Waits until all of the job's processes have ended, and returns the command's exit code.
    /// Dropping the future loses nothing.
    pub(crate) async fn wait(&mut self) -> i32 {
        loop {
            if let Some(code) = self.guardian.exit_code() {
                self.kill_orphans().await;
                return code;
            }
            self.child_ended.recv().await;
        }
    }

    /// Passes on a signal that this process has received.
    pub(crate) fn pass_on(&self, number: i32) {
        send(&self.orders, &Order::PassOn(number));
    }

    /// Replaces the limit, unless it has passed.
    pub(crate) fn set_limit(&mut self, limit: Limit) {
        send(&self.orders, &Order::Limit(limit));
        // Checked afterwards, so that this process knows of every limit that the guardian acts on.
        if !self.is_overdue() {
            self.limit = limit;
        }
    }

    /// Whether a limit has passed, so that the guardian may have ended the job.
    pub(crate) fn is_overdue(&self) -> bool {
        self.limit.terminate_at <= lease_clock()
    }

    /// Sends SIGTERM to all of the job's processes, and kills those still running after `grace`.
    pub(crate) async fn end(mut self, grace: Duration) {
        self.set_limit(self.limit.earliest(Limit::at(lease_clock(), grace)));
        self.guardian.send_to_leader(Signal::CONT);
        if timeout(grace + KILLING, self.wait()).await.is_err() {
            say("quorate: some processes of the command could not be killed, and keep running");
        }
    }

    /// Only a guardian that was killed leaves any.
    async fn kill_orphans(&mut self) {
        // Repeated, because a process may start another one just before it is killed.
        let began = Instant::now();
        while self.guardian.is_alive() {
            self.guardian.send(&[Signal::KILL]);
            sleep(if began.elapsed() < KILLING { POLL } else { KILLING }).await;
        }
    }
}

/// A failure needs no report: the guardian has ended, or will act on the limit that it knows.
fn send(mut orders: &PipeWriter, order: &Order) {
    let line = serde_json::to_string(order).expect("an order has only numbers") + "\n";
    let _ = orders.write_all(line.as_bytes());
}

fn own_program() -> io::Result<Command> {
    // The link works even if an upgrade replaced the file while this process waited.
    let link = Path::new("/proc/self/exe");
    Ok(Command::new(if link.exists() { link.into() } else { std::env::current_exe()? }))
}

/// The failure of a job whose program could not be started.
fn not_started(program: &str, error: &io::Error) -> Failed {
    let advice = match error.kind() {
        io::ErrorKind::NotFound if program.contains([' ', '=', ';', '|']) => {
            ". No shell reads the command: for that, write -- sh -c 'COMMAND'"
        }
        io::ErrorKind::NotFound if !program.contains('/') => {
            ". It is not in PATH: for a file in this directory, begin with ./"
        }
        io::ErrorKind::PermissionDenied => ". If it is a script, allow that with chmod +x",
        _ => "",
    };
    Failed::new(exit::DISK, "file", format!("cannot run \"{program}\": {error}{advice}"))
}
