//! Keeps a node's threads, to end them after the node has stopped.

use std::cell::OnceCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread::JoinHandle;

use actix_rt::Arbiter;
use quorate_sync::Mutex;

thread_local! {
    /// Dropped when its thread ends.
    static RUNNING: OnceCell<mpsc::Sender<()>> = const { OnceCell::new() };
}

/// The threads of one node.
pub(crate) struct Threads {
    are_ending: AtomicBool,
    /// A channel, because Raft's thread starts other threads and may take no lock.
    added: mpsc::Sender<Thread>,
    all: Mutex<mpsc::Receiver<Thread>>,
}

pub(super) enum Thread {
    Plain(JoinHandle<()>),
    Arbiter(Arbiter),
    /// A thread that a library started, so there is no handle to join.
    Adopted(mpsc::Receiver<()>),
}

impl Default for Threads {
    fn default() -> Self {
        let (added, all) = mpsc::channel();
        Self { are_ending: AtomicBool::new(false), added, all: Mutex::new(all) }
    }
}

impl Threads {
    /// Adds the calling thread. Something else must make it end.
    pub(super) fn add_current(&self) {
        let (running, ended) = mpsc::channel();
        RUNNING.with(|slot| drop(slot.set(running)));
        self.add(Thread::Adopted(ended));
    }

    pub(super) fn are_ending(&self) -> bool {
        self.are_ending.load(Ordering::Acquire)
    }

    pub(super) fn add(&self, thread: Thread) {
        drop(self.added.send(thread));
    }

    /// Ends the threads in the order in which they were started, so that each outlives the threads
    /// that send to it.
    pub(super) fn join(&self) {
        self.are_ending.store(true, Ordering::Release);
        let all: Vec<Thread> = self.all.lock().try_iter().collect();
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

/// Gives a thread that a library has started the name that `top` and profilers show.
pub(super) fn name_thread(name: &str) {
    #[cfg(target_os = "linux")]
    if let Ok(name) = std::ffi::CString::new(name) {
        let _ = rustix::thread::set_name(&name);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = name;
}
