//! Ends a node after an unrecoverable error, without ending its process.
//!
//! A node that sends heartbeats but cannot persist is worse than a dead one, and its actors cannot
//! be trusted to finish their work. So a panic, or any error on the durability path, halts the node:
//!
//! 1. The failing thread marks the node's [`ShutdownHandle`]. Every task checks that mark before it runs
//!    (`tasks.rs`), and none runs again.
//! 2. Once the threads that serve connections have seen the mark, the listeners close.
//! 3. The reason is reported to the node's owner. The binary exits here.
//! 4. The failing call unwinds, and the owner ends the threads with [`ShutdownHandle::join_threads`]. That
//!    frees the node's memory, sockets and files. No actor handles another message meanwhile.
//!
//! Panics are caught around each task instead of in a panic hook. The hook belongs to the program,
//! which may replace it at any time. The unwinding in step 4 does not call that hook.

use std::any::Any;
use std::cell::OnceCell;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::{self, ThreadId};
use std::time::Duration;

use actix_rt::{Arbiter, ArbiterHandle};
use actix_web::dev::ServerHandle;
use quorate_protocol::store::StoreError;
use quorate_sync::Published;

use super::thread_progress::SupervisedThreads;
use super::threads::{Threads, name_thread};

/// The node's exit codes.
pub mod exit {
    /// The data directory is not this node's.
    pub const WRONG_DATA_DIRECTORY: i32 = 65;
    /// This node was removed from its cluster.
    pub const REMOVED: i32 = 66;
    /// An internal invariant was violated.
    pub const INTERNAL: i32 = 70;
    /// The disk failed.
    pub const DISK: i32 = 74;
}

/// How long a report waits for the workers to see the halt. A worker may instead be blocked on a
/// lock that the failing thread holds.
const SILENCE_WAIT: Duration = Duration::from_secs(1);

thread_local! {
    static CURRENT: OnceCell<ShutdownHandle> = const { OnceCell::new() };
}

/// Why a node halted.
#[derive(Clone, Debug)]
pub struct Halted {
    /// One of [`exit`].
    pub code: i32,
    /// What happened, and what to do.
    pub why: String,
}

/// What all threads of one node share: whether it has halted, and how to end them.
#[derive(Clone)]
pub struct ShutdownHandle(Arc<Inner>);

struct Inner {
    supervised: SupervisedThreads,
    has_halted: AtomicBool,
    report: Box<dyn Fn(Halted) + Send + Sync>,
    reported: OnceLock<()>,
    serving: Published<Serving>,
    threads: Threads,
}

#[derive(Clone, Default)]
struct Serving {
    servers: Vec<ServerHandle>,
    /// The threads that serve connections.
    workers: Vec<(ThreadId, ArbiterHandle)>,
}

impl ShutdownHandle {
    /// Makes the calling thread the first thread of a new node. If the node halts, `report` is
    /// called once, on the thread that failed.
    #[must_use]
    pub fn begin(report: impl Fn(Halted) + Send + Sync + 'static) -> Self {
        let shutdown = Self(Arc::new(Inner {
            supervised: SupervisedThreads::new(),
            has_halted: AtomicBool::new(false),
            report: Box::new(report),
            reported: OnceLock::new(),
            serving: Published::default(),
            threads: Threads::default(),
        }));
        shutdown.adopt_thread();
        shutdown
    }

    /// The handle of the calling thread's node.
    ///
    /// # Panics
    /// If the thread belongs to no node.
    pub fn current() -> Self {
        CURRENT.with(|shutdown| shutdown.get().cloned()).expect("a node's threads have its handle")
    }

    /// Makes the calling thread a thread of this node, for the rest of its life.
    pub(crate) fn adopt_thread(&self) {
        CURRENT.with(|shutdown| {
            shutdown.get_or_init(|| self.clone());
        });
    }

    /// Makes the calling thread, a web server's worker, a thread of this node.
    pub fn adopt_worker(&self, name: &str) {
        self.adopt_thread();
        name_thread(name);
        let worker = (thread::current().id(), Arbiter::current());
        self.0.serving.update(|serving| serving.workers.push(worker.clone()));
        self.0.threads.add_current();
    }

    /// Adds a server whose listener closes if the node halts.
    pub fn close_on_halt(&self, server: &ServerHandle) {
        self.0.serving.update(|serving| serving.servers.push(server.clone()));
    }

    /// Drops the connections and the actors of the web servers' workers.
    pub fn stop_workers(&self) {
        self.0.serving.get().workers.iter().for_each(|(_, worker)| _ = worker.stop());
    }

    pub(crate) fn threads(&self) -> &Threads {
        &self.0.threads
    }

    pub(super) fn supervised(&self) -> &SupervisedThreads {
        &self.0.supervised
    }

    /// Ends the other threads of a node that has stopped or halted, and waits for them. That
    /// includes the rest of a checkpoint that is being written.
    pub fn join_threads(&self) {
        self.stop_workers();
        self.0.threads.join();
    }

    /// If the node has halted, waits until the reason has been reported to its owner.
    pub fn await_report(&self) {
        if self.has_halted() {
            self.0.reported.wait();
        }
    }

    fn await_halt(&self) {
        while !self.has_halted() {
            thread::sleep(Duration::from_millis(1));
        }
    }

    fn has_halted(&self) -> bool {
        self.0.has_halted.load(Ordering::Acquire)
    }

    /// Only the first call has an effect.
    fn halt(&self, halted: Halted) {
        if self.0.has_halted.swap(true, Ordering::AcqRel) {
            return;
        }
        // The logger belongs to the host program. Even if it panics, the halt must be reported to
        // the owner.
        drop(catch_unwind(|| log::error!("{}", halted.why)));
        self.await_silent_workers();
        for server in &self.0.serving.get().servers {
            // The command is sent at once; the future only waits for it to be carried out.
            drop(server.stop(false));
        }
        (self.0.report)(halted);
        self.0.reported.get_or_init(|| ());
    }

    /// Waits until each worker has finished the task that it was running.
    fn await_silent_workers(&self) {
        let (running, silent) = mpsc::channel::<()>();
        let own = thread::current().id();
        for (_, worker) in self.0.serving.get().workers.iter().filter(|(id, _)| *id != own) {
            let running = running.clone();
            worker.spawn_fn(move || drop(running));
        }
        drop(running);
        let _ = silent.recv_timeout(SILENCE_WAIT);
    }

    /// Abandons what the calling thread is doing for a node that has halted.
    fn unwind(&self) -> ! {
        self.await_report();
        if cfg!(panic = "unwind") && !thread::panicking() {
            resume_unwind(Box::new("the node has halted"));
        }
        // Unwinding would abort the program.
        loop {
            thread::park();
        }
    }
}

/// Halts the calling thread's node.
pub(crate) fn fatal(code: i32, why: impl Display) -> ! {
    let shutdown = ShutdownHandle::current();
    shutdown.halt(Halted { code, why: why.to_string() });
    shutdown.unwind()
}

/// Halts the calling thread's node, because its checkpoint or its values cannot be read or written.
pub fn disk_failed(error: &StoreError) -> ! {
    fatal(
        exit::DISK,
        format_args!(
            "disk error: {error}. The log holds everything that was acknowledged; this node stops. \
             Check the disk, its free space and its free inodes, then start it again"
        ),
    )
}

/// Halts the calling thread's node, because its log or its applied watermark cannot be read or
/// written. A retried sync could succeed although the data is lost.
pub(crate) fn log_failed(error: &StoreError) -> ! {
    fatal(
        exit::DISK,
        format_args!(
            "disk error: {error}. Nothing that was not synced has been acknowledged; this node stops. \
             Check the disk, its free space and its free inodes, then start it again"
        ),
    )
}

/// Halts the calling thread's node, because its leader asks it to drop committed entries.
pub(crate) fn diverged(conflict: impl Display) -> ! {
    fatal(
        exit::WRONG_DATA_DIRECTORY,
        format_args!(
            "{conflict}. The other nodes have lost acknowledged writes, or were reset to older \
             copies. This node stops, and keeps its data. Before you replace it, save that data: \
             quorate recover --force --from DATA_DIR --out FILE"
        ),
    )
}

/// Whether the calling thread's node has halted.
pub(crate) fn has_halted() -> bool {
    // Use `try_with`, because a task may be dropped after its thread's locals are destroyed.
    CURRENT
        .try_with(|shutdown| shutdown.get().is_some_and(ShutdownHandle::has_halted))
        .unwrap_or(false)
}

/// Asks about the supervised threads of the calling thread's node, if it belongs to one.
pub(super) fn with_supervised<T>(ask: impl FnOnce(&SupervisedThreads) -> T) -> Option<T> {
    CURRENT
        .try_with(|shutdown| shutdown.get().map(|shutdown| ask(shutdown.supervised())))
        .ok()
        .flatten()
}

/// Never returns if the calling thread's node has halted.
pub(crate) fn unwind_if_halted() {
    if has_halted() {
        ShutdownHandle::current().unwind();
    }
}

/// Runs `work`. A panic in it halts the calling thread's node. Returns `None` if the node had
/// halted before, or `work` did not finish.
pub fn attempt<T>(work: impl FnOnce() -> T) -> Option<T> {
    if has_halted() {
        return None;
    }
    let halt = |panic: Box<dyn Any + Send>| {
        // The thread that has poisoned the lock is still unwinding, and only it knows the cause.
        if panic.is::<quorate_sync::Poisoned>() {
            return ShutdownHandle::current().await_halt();
        }
        let why = format!("this node stops: internal error: {}", message(&*panic));
        ShutdownHandle::current().halt(Halted { code: exit::INTERNAL, why });
    };
    catch_unwind(AssertUnwindSafe(work)).map_err(halt).ok()
}

/// Like [`attempt`], but unwinds instead of returning `None`.
pub fn guard<T>(work: impl FnOnce() -> T) -> T {
    attempt(work).unwrap_or_else(|| ShutdownHandle::current().unwind())
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    owned.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("it panicked")
}

#[cfg(test)]
mod tests;
