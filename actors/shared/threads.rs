//! Starts a node's threads, and ends them after the node has stopped.

use std::cell::OnceCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use actix_rt::{Arbiter, ArbiterHandle};

use super::fatal::{Fate, exit, fatal, guard, park_if_halted};

thread_local! {
    /// Dropped when its thread ends.
    static RUNNING: OnceCell<mpsc::Sender<()>> = const { OnceCell::new() };
}

/// The threads of one node.
#[derive(Default)]
pub(crate) struct Threads {
    are_ending: AtomicBool,
    all: Mutex<Vec<Thread>>,
}

enum Thread {
    Plain(JoinHandle<()>),
    Arbiter(Arbiter),
    /// A thread that a library started, so there is no handle to join.
    Adopted(mpsc::Receiver<()>),
}

impl Threads {
    /// Adds the calling thread. Something else must make it end.
    pub(super) fn add_current(&self) {
        let (running, ended) = mpsc::channel();
        RUNNING.with(|slot| drop(slot.set(running)));
        self.add(Thread::Adopted(ended));
    }

    fn add(&self, thread: Thread) {
        self.all.lock().unwrap_or_else(PoisonError::into_inner).push(thread);
    }

    /// Ends the threads in the order in which they began, so that each outlives its senders.
    pub(super) fn join(&self) {
        self.are_ending.store(true, Ordering::Release);
        let all = std::mem::take(&mut *self.all.lock().unwrap_or_else(PoisonError::into_inner));
        for thread in all {
            match thread {
                Thread::Plain(handle) => {
                    handle.thread().unpark();
                    drop(handle.join());
                }
                Thread::Arbiter(arbiter) => {
                    arbiter.stop();
                    drop(arbiter.join());
                }
                Thread::Adopted(ended) => while ended.recv().is_ok() {},
            }
        }
    }
}

/// Starts a thread of the calling thread's node. `work` must return once [`goes_on`] is false.
pub(crate) fn spawn(name: &str, work: impl FnOnce() + Send + 'static) {
    let fate = Fate::current();
    let own = fate.clone();
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(move || {
        own.adopt_thread();
        guard(work);
    });
    let handle = spawned.unwrap_or_else(|error| {
        fatal(exit::INTERNAL, format_args!("cannot start the {name} thread: {error}"))
    });
    fate.threads().add(Thread::Plain(handle));
}

/// Starts a thread for actors of the calling thread's node.
pub(crate) fn arbiter() -> ArbiterHandle {
    let fate = Fate::current();
    let arbiter = Arbiter::new();
    let handle = arbiter.handle();
    let own = fate.clone();
    handle.spawn_fn(move || own.adopt_thread());
    fate.threads().add(Thread::Arbiter(arbiter));
    handle
}

/// Whether the calling thread's node still needs it. Never returns if the node has halted.
pub(crate) fn goes_on() -> bool {
    park_if_halted();
    !Fate::current().threads().are_ending.load(Ordering::Acquire)
}

/// Sleeps, unless the node stops first. Returns [`goes_on`].
pub(crate) fn pause(time: Duration) -> bool {
    let end = Instant::now() + time;
    while goes_on() {
        let Some(left) = end.checked_duration_since(Instant::now()) else { return true };
        thread::park_timeout(left);
    }
    false
}
