//! Starts a node's tasks and actors. Each runs under [`guard`], so a panic in any of them halts the
//! whole node; tokio and actix would let just that one die. Nothing else in this crate spawns.

use std::future::poll_fn;

use actix::dev::channel::channel;
use actix::prelude::*;
use tokio::task::JoinHandle;

use super::fatal::{Fate, guard};
use super::threads;

/// actix's default (`mailbox.rs`). `do_send` ignores it.
const MAILBOX: usize = 16;

/// Polls `future` under [`guard`].
pub(crate) fn guarded<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let mut future = Box::pin(future);
    poll_fn(move |context| guard(|| future.as_mut().poll(context)))
}

/// Starts a task on the calling thread.
pub(crate) fn spawn<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    actix_rt::spawn(guarded(future))
}

/// Runs blocking work on the pool of the calling thread's runtime.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let fate = Fate::current();
    tokio::task::spawn_blocking(move || {
        fate.adopt_thread();
        guard(work)
    })
}

/// Starts an actor on the calling thread.
pub(crate) fn start<A: Actor<Context = Context<A>>>(actor: A) -> Addr<A> {
    let context = Context::new();
    let address = context.address();
    run(context, actor);
    address
}

/// Starts an actor on the calling thread, in a context whose address others already have.
pub(crate) fn run<A: Actor<Context = Context<A>>>(context: Context<A>, actor: A) {
    spawn(context.into_future(actor));
}

/// Starts an actor on a thread of its own.
pub(crate) fn start_on_own_thread<A: Actor<Context = Context<A>>>(
    make: impl FnOnce() -> A + Send + 'static,
) -> Addr<A> {
    let (sender, receiver) = channel(MAILBOX);
    threads::arbiter().spawn_fn(move || guard(|| run(Context::with_receiver(receiver), make())));
    Addr::new(sender)
}
