//! Ends a node after an unrecoverable error, without ending its process.
//!
//! A node that sends heartbeats but cannot persist is worse than a dead one, and it cannot be
//! trusted to clean up. So a panic, or any error on the durability path, halts the node:
//!
//! 1. The failing thread marks the node's [`Fate`]. Every task checks that mark before it runs
//!    (`tasks.rs`), and its thread then parks for ever. No actor is dropped, because
//!    dropping one runs its code.
//! 2. Once the threads that serve connections have parked, the listeners close, so that waiting
//!    connections cannot use up the process's descriptors.
//! 3. The node's owner hears the reason.
//!
//! Panics are caught around each task instead of in a panic hook. The hook belongs to the program,
//! which may replace it at any time. A thread that parked inside the hook would also hold the
//! hook's lock for ever (`std::panicking`), and so block the next `set_hook`.

use std::any::Any;
use std::cell::OnceCell;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Duration;

use actix_rt::{Arbiter, ArbiterHandle};
use actix_web::dev::ServerHandle;
use quorate_core::store::StoreError;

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

/// How long a report waits for the workers to park. A worker may instead be blocked on a lock
/// that a parked thread holds, which silences it too.
const PARK_WAIT: Duration = Duration::from_secs(1);

thread_local! {
    static CURRENT: OnceCell<Fate> = const { OnceCell::new() };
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
pub struct Fate(Arc<Inner>);

struct Inner {
    has_halted: AtomicBool,
    report: Box<dyn Fn(Halted) + Send + Sync>,
    serving: Mutex<Serving>,
    worker_parked: Condvar,
    threads: Threads,
}

#[derive(Default)]
struct Serving {
    servers: Vec<ServerHandle>,
    /// The threads that serve connections, unless they have parked.
    workers: Vec<(ThreadId, ArbiterHandle)>,
}

impl Fate {
    /// Makes the calling thread the first thread of a new node. If the node halts, `report` is
    /// called once, on the thread that failed.
    #[must_use]
    pub fn begin(report: impl Fn(Halted) + Send + Sync + 'static) -> Self {
        let fate = Self(Arc::new(Inner {
            has_halted: AtomicBool::new(false),
            report: Box::new(report),
            serving: Mutex::default(),
            worker_parked: Condvar::new(),
            threads: Threads::default(),
        }));
        fate.adopt_thread();
        fate
    }

    /// The fate of the calling thread's node.
    ///
    /// # Panics
    /// If the thread belongs to no node.
    pub fn current() -> Self {
        CURRENT.with(|fate| fate.get().cloned()).expect("a node's threads have its fate")
    }

    /// Makes the calling thread a thread of this node, for the rest of its life.
    pub(crate) fn adopt_thread(&self) {
        CURRENT.with(|fate| {
            fate.get_or_init(|| self.clone());
        });
    }

    /// Makes the calling thread, a web server's worker, a thread of this node.
    pub fn adopt_worker(&self, name: &str) {
        self.adopt_thread();
        name_thread(name);
        self.serving().workers.push((thread::current().id(), Arbiter::current()));
        self.0.threads.add_current();
    }

    /// Adds a server whose listener closes if the node halts.
    pub fn close_on_halt(&self, server: ServerHandle) {
        self.serving().servers.push(server);
    }

    /// Drops the connections and the actors of the web servers' workers.
    pub fn stop_workers(&self) {
        self.serving().workers.iter().for_each(|(_, worker)| _ = worker.stop());
    }

    fn serving(&self) -> MutexGuard<'_, Serving> {
        self.0.serving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn threads(&self) -> &Threads {
        &self.0.threads
    }

    /// Ends the other threads of a node that has stopped, and waits for them. That includes the
    /// rest of a checkpoint that is being written.
    pub fn join_threads(&self) {
        self.stop_workers();
        self.0.threads.join();
        self.park_if_halted();
    }

    fn park_if_halted(&self) {
        if self.0.has_halted.load(Ordering::Acquire) {
            self.park();
        }
    }

    fn halt(&self, halted: Halted) -> ! {
        if self.0.has_halted.swap(true, Ordering::AcqRel) {
            self.park();
        }
        // The logger is the program's. If it panics, the owner must still hear of the end.
        drop(catch_unwind(|| log::error!("{}", halted.why)));
        // A worker that still ran would obey the server's stop, and drop its connections and actors.
        self.await_parked_workers();
        for server in &self.serving().servers {
            // The command is sent at once; the future only waits for it to be carried out.
            drop(server.stop(false));
        }
        (self.0.report)(halted);
        self.park()
    }

    fn await_parked_workers(&self) {
        let mut serving = self.serving();
        serving.workers.retain(|(id, worker)| {
            let fate = self.clone();
            *id != thread::current().id() && worker.spawn_fn(move || fate.park())
        });
        let runs = |serving: &mut Serving| !serving.workers.is_empty();
        drop(self.0.worker_parked.wait_timeout_while(serving, PARK_WAIT, runs));
    }

    fn park(&self) -> ! {
        self.serving().workers.retain(|(id, _)| *id != thread::current().id());
        self.0.worker_parked.notify_all();
        loop {
            thread::park();
        }
    }
}

/// Halts the calling thread's node.
pub(crate) fn fatal(code: i32, why: impl Display) -> ! {
    Fate::current().halt(Halted { code, why: why.to_string() })
}

/// Halts the calling thread's node, because its checkpoint or its values cannot be read or written.
pub fn disk_failed(error: &StoreError) -> ! {
    fatal(
        exit::DISK,
        format_args!(
            "disk error: {error}. The log holds everything that was acknowledged; this node stops. \
             Check the disk and its free space, then start it again"
        ),
    )
}

/// Parks the calling thread for ever if its node has halted.
pub fn park_if_halted() {
    CURRENT.with(|fate| fate.get().map(Fate::park_if_halted));
}

/// Runs `work` unless the calling thread's node has halted. A panic in `work` halts the node.
pub fn guard<T>(work: impl FnOnce() -> T) -> T {
    park_if_halted();
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = message(&*panic);
        fatal(exit::INTERNAL, format_args!("this node stops: a rule was broken inside it: {text}"))
    })
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    owned.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("it panicked")
}
