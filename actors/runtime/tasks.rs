//! Starts a node's tasks, actors and threads. Each runs under [`attempt`], so a panic in any of them
//! halts the whole node; tokio and actix would let just that one die. Nothing else in a node spawns.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use actix::dev::ContextFut;
use actix::dev::channel::channel;
use actix::prelude::*;
use actix_rt::ArbiterHandle;
use quorate_core::health::stuck_threads::ROUND;
use tokio::task::JoinHandle;

use super::fatal::{ShutdownHandle, attempt, exit, fatal, guard, has_halted, unwind_if_halted};
use super::thread_progress::progress;
use super::threads::Thread;

/// actix's default (`actix:src/mailbox.rs`). `do_send` ignores it.
const MAILBOX: usize = 16;

/// Polls `future` under [`attempt`]. Once the node has halted, it is never polled again.
pub fn guarded<F: Future>(future: F) -> impl Future<Output = F::Output> {
    poll_guarded(Box::pin(future))
}

fn poll_guarded<F: Future + ?Sized>(mut future: Pin<Box<F>>) -> impl Future<Output = F::Output> {
    poll_fn(move |context| attempt(|| future.as_mut().poll(context)).unwrap_or(Poll::Pending))
}

/// Starts a task on the calling thread.
pub fn spawn<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    // With `dyn`, tokio's code for a task is compiled once for each type of result.
    actix_rt::spawn(poll_guarded::<dyn Future<Output = F::Output>>(Box::pin(future)))
}

/// Has the supervisor watch the calling thread, for as long as that thread runs tasks.
pub fn supervise(name: &'static str) {
    spawn(async move {
        let _supervised = ShutdownHandle::current().supervised().add_current(name);
        loop {
            tokio::time::sleep(ROUND).await;
            progress();
        }
    });
}

/// Sends an actor a message after the thread's other tasks and sockets have had a turn. A message
/// that the actor sends itself would be handled before them (`actix:src/context_impl.rs`).
pub(crate) fn send_after_others<A, M>(actor: Addr<A>, message: M)
where
    A: Actor<Context = Context<A>> + Handler<M>,
    M: Message<Result = ()> + Send + 'static,
{
    spawn(async move {
        tokio::task::yield_now().await;
        actor.do_send(message);
    });
}

/// Runs long work on the pool of the calling thread's runtime, at a lower priority.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let shutdown = ShutdownHandle::current();
    tokio::task::spawn_blocking::<Box<dyn FnOnce() -> T + Send>, T>(Box::new(move || {
        shutdown.adopt_thread();
        lower_priority();
        guard(work)
    }))
}

/// Starts an actor on the calling thread.
pub fn start<A: Actor<Context = Context<A>>>(actor: A) -> Addr<A> {
    let context = Context::new();
    let address = context.address();
    run(context, actor);
    address
}

/// Starts an actor on the calling thread, in a context whose address others already have.
pub(crate) fn run<A: Actor<Context = Context<A>>>(context: Context<A>, actor: A) {
    spawn(Running(context.into_future(actor)));
}

/// An actor and its mailbox.
struct Running<A: Actor<Context = Context<A>>>(ContextFut<A, Context<A>>);

impl<A: Actor<Context = Context<A>>> Future for Running<A> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut std::task::Context<'_>) -> Poll<()> {
        Pin::new(&mut self.0).poll(context)
    }
}

/// actix calls the hooks of a dropped actor, such as `stopped`, unless it was terminated
/// (`actix:src/context_impl.rs`). An actor that failed halfway through a message must not run again.
impl<A: Actor<Context = Context<A>>> Drop for Running<A> {
    fn drop(&mut self) {
        if has_halted() {
            self.0.ctx().terminate();
        }
    }
}

/// A thread for one actor of the calling thread's node.
#[derive(Clone)]
pub struct OwnThread(ArbiterHandle);

impl OwnThread {
    /// Starts the thread.
    pub(crate) fn named(name: &'static str) -> Self {
        let shutdown = ShutdownHandle::current();
        let arbiter = Arbiter::builder().name(move |_, _| name.to_owned()).build();
        let handle = arbiter.handle();
        let own = shutdown.clone();
        handle.spawn_fn(move || {
            own.adopt_thread();
            supervise(name);
        });
        shutdown.threads().add(Thread::Arbiter(arbiter));
        Self(handle)
    }

    /// Runs `work` on this thread, or drops it if the node has halted.
    pub fn call(&self, work: impl FnOnce() + Send + 'static) {
        self.0.spawn_fn(move || _ = attempt(work));
    }

    /// Starts the actor.
    pub(crate) fn start<A: Actor<Context = Context<A>>>(
        self,
        make: impl FnOnce() -> A + Send + 'static,
    ) -> Addr<A> {
        let (sender, receiver) = channel(MAILBOX);
        self.0.spawn_fn(move || guard(|| run(Context::with_receiver(receiver), make())));
        Addr::new(sender)
    }
}

/// Puts the calling thread's priority a little below that of the process, for large reads and password
/// hashes. It then gets a third as much of a busy core as another thread (sched(7)). Does nothing
/// outside Linux, because other systems have one priority for the whole process.
///
/// The threads that write checkpoints, send snapshots and repack keep the usual priority, because
/// their work frees memory.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    {
        use rustix::process::{getpid, getpriority_process, setpriority_process};
        let usual = getpriority_process(Some(getpid()));
        if let Err(error) = usual.and_then(|usual| setpriority_process(None, usual + 5)) {
            log::debug!("node: cannot lower a thread's priority: {error}");
        }
    }
}

/// Starts a thread of the calling thread's node. `work` must return once [`goes_on`] is false.
/// It must ask about once a second, which shows its progress to the supervisor.
pub(crate) fn spawn_thread(name: &'static str, work: impl FnOnce() + Send + 'static) {
    let shutdown = ShutdownHandle::current();
    let own = shutdown.clone();
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(move || {
        own.adopt_thread();
        let _supervised = own.supervised().add_current(name);
        attempt(work);
    });
    let handle = spawned.unwrap_or_else(|error| {
        fatal(exit::INTERNAL, format_args!("cannot start the {name} thread: {error}"))
    });
    shutdown.threads().add(Thread::Plain(handle));
}

/// Whether the node still needs the calling thread. Never returns if the node has halted.
pub(crate) fn goes_on() -> bool {
    unwind_if_halted();
    progress();
    !ShutdownHandle::current().threads().are_ending()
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

#[cfg(test)]
mod tests;
