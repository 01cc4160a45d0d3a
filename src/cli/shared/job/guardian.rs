//! The process between a command and its job. It is this program, started under another name.
//!
//! It has a session of its own, so that no signal to the command's group or terminal reaches it. That
//! also leaves the job without a terminal: a terminal suspends a background process group that reads
//! from it, and a suspended job would hold its lock forever.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use quorate_client::lease_clock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::Signal;
use signal_hook::consts::SIGCHLD;

use super::process_tree::ProcessTree;
use super::{CLEANUP, KILLING, Limit, Order, POLL, not_started, stop_signals};
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::Lines;

/// It lacks the program's name, so that killing processes by that name spares the guardian.
pub(super) const NAME: &str = "job-guardian";

/// How long background processes may outlive the command, as `> >(tee log)` does to finish.
const LINGER: Duration = Duration::from_secs(1);

/// Timers stop while the machine is suspended, so the clock is read at least this often.
const LONGEST_SLEEP: Duration = Duration::from_millis(250);

const DESCRIPTORS: &str = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };

/// Guards a job and exits, if this process was started for that. Otherwise returns.
pub fn become_guardian_if_asked() {
    if std::env::args_os().next().is_none_or(|name| name != NAME) {
        return;
    }
    let words: Vec<_> = std::env::args_os().collect();
    let [_, pipe, format, program, arguments @ ..] = &words[..] else { return };
    let code = Guardian::new(pipe)
        .map_err(|error| Failed::file("the command's guardian", &error))
        .and_then(|guardian| guardian.run(Command::new(program).args(arguments)));
    std::process::exit(code.unwrap_or_else(|failed| {
        failed.print(format == "json");
        failed.exit
    }));
}

struct Guardian {
    /// `None` once the command has gone.
    orders: Option<BufReader<File>>,
    /// Becomes readable when a child exits.
    child_ended: UnixStream,
    /// The limit that the command has sent last.
    limit: Limit,
    /// A limit that cannot be extended, as after another has passed or the main process has exited.
    final_limit: Limit,
    /// Whether the job has been sent SIGTERM.
    is_ending: bool,
}

impl Guardian {
    fn new(pipe: &OsStr) -> io::Result<Self> {
        rustix::process::setsid()?;
        // A supervisor may signal all processes at once. The command passes that on.
        for number in stop_signals::numbers() {
            let _ = signal_hook::flag::register(number, Arc::default());
        }
        let (child_ended, notice) = UnixStream::pair()?;
        child_ended.set_nonblocking(true)?;
        signal_hook::low_level::pipe::register(SIGCHLD, notice)?;
        // Safe Rust reaches an inherited descriptor only by its path.
        let orders = File::open(Path::new(DESCRIPTORS).join(pipe))?;
        rustix::io::ioctl_fionbio(&orders, true)?;
        let orders = Some(BufReader::new(orders));
        Ok(Self {
            orders,
            child_ended,
            limit: Limit::NONE,
            final_limit: Limit::NONE,
            is_ending: false,
        })
    }

    /// Returns the job's exit code, once none of its processes is left.
    fn run(mut self, command: &mut Command) -> Result<i32, Failed> {
        let now = lease_clock();
        let early_signals = self.read_orders(now);
        if self.next_limit().terminate_at <= now {
            return Ok(exit::OVERLOADED);
        }
        // mimalloc has turned huge pages off for this process, and the job would inherit that.
        #[cfg(all(target_os = "linux", not(feature = "jemalloc")))]
        let _ = rustix::thread::disable_transparent_huge_pages(false);
        let mut job = ProcessTree::start(command.process_group(0))
            .map_err(|error| not_started(&command.get_program().to_string_lossy(), &error))?;
        early_signals.into_iter().for_each(|number| self.pass_on(&job, number));
        loop {
            // Read before the orders, so that an extension that was sent in time always counts.
            let now = lease_clock();
            self.read_orders(now).into_iter().for_each(|number| self.pass_on(&job, number));
            if let Some(code) = job.exit_code() {
                if !job.is_alive() {
                    return Ok(code);
                }
                self.end_by(Limit::at(now + LINGER, CLEANUP));
            }
            self.enforce(&mut job, now);
            self.sleep();
        }
    }

    /// Notes new limits, and returns the signals to pass on.
    fn read_orders(&mut self, now: Duration) -> Vec<i32> {
        let mut signals = Vec::new();
        while let Some(orders) = &mut self.orders {
            // Each order is written at once, so no line is ever incomplete.
            let mut line = String::new();
            if orders.read_line(&mut line).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            {
                break;
            }
            match serde_json::from_str(&line) {
                Ok(Order::Limit(limit)) => self.limit = limit,
                Ok(Order::PassOn(number)) => signals.push(number),
                // The command was killed, and its successor may start at any moment.
                Err(_) => {
                    self.orders = None;
                    self.end_by(Limit::at(now, Duration::ZERO));
                }
            }
        }
        signals
    }

    fn pass_on(&mut self, job: &ProcessTree, number: i32) {
        match Signal::from_named_raw(number) {
            // Only the main process knows what these mean; they would terminate its children.
            Some(signal @ (Signal::USR1 | Signal::USR2)) => job.send_to_leader(signal),
            Some(Signal::HUP) => job.send(&[Signal::HUP, Signal::CONT]),
            Some(_) | None => self.terminate(job),
        }
    }

    fn terminate(&mut self, job: &ProcessTree) {
        self.is_ending = true;
        // A stopped process handles a signal only when it is continued.
        job.send(&[Signal::TERM, Signal::CONT]);
    }

    fn enforce(&mut self, job: &mut ProcessTree, now: Duration) {
        let limit = self.next_limit();
        if now < limit.terminate_at {
            return;
        }
        self.end_by(limit);
        if now >= limit.kill_at {
            job.send(&[Signal::KILL]);
        } else if !self.is_ending {
            self.terminate(job);
            if job.exit_code().is_some() && now < self.limit.terminate_at {
                // Unlike `say`, this does not wait long for a stalled reader.
                let text =
                    b"quorate: the command has exited, so its background processes are ended\n";
                let _ = io::Write::write_all(&mut Lines, text);
            }
        }
    }

    fn end_by(&mut self, limit: Limit) {
        self.final_limit = self.final_limit.earliest(limit);
    }

    fn next_limit(&self) -> Limit {
        self.limit.earliest(self.final_limit)
    }

    /// Waits for an order, the exit of a child, or the next step of the limit.
    fn sleep(&mut self) {
        let Limit { terminate_at, kill_at } = self.next_limit();
        let next = if self.is_ending { kill_at } else { terminate_at };
        // Processes of another user cannot be killed, and are waited for however long they run.
        let is_stuck = kill_at.saturating_add(KILLING) < lease_clock();
        let left = if is_stuck { KILLING } else { next.saturating_sub(lease_clock()) };
        let left = left.clamp(POLL, LONGEST_SLEEP);
        let mut sources = vec![PollFd::new(&self.child_ended, PollFlags::IN)];
        sources.extend(self.orders.iter().map(|it| PollFd::new(it.get_ref(), PollFlags::IN)));
        let _ = poll(&mut sources, Timespec::try_from(left).ok().as_ref());
        let _ = self.child_ended.read(&mut [0; 64]);
    }
}
