//! Divides the work of a connection's task into time slices. The task runs thousands of calls, and
//! the thread's other connections wait meanwhile.

use std::cell::Cell;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use pin_project_lite::pin_project;
use quorate_actors::runtime::time_slice::Slice;
use tokio::task::yield_now;

/// The current slice of one task.
pub(super) struct Slices {
    slice: Cell<Slice>,
    /// Whether the last slice has left work undone.
    was_cut: Cell<bool>,
}

pin_project! {
    /// A call that wakes itself once its task has no time left. `FuturesUnordered` returns after two
    /// such calls, and keeps the others in their order (`futures-util:src/stream/futures_unordered`).
    pub(super) struct Cut<'a, F> {
        slices: &'a Slices,
        #[pin]
        call: F,
    }
}

impl Slices {
    pub(super) fn new() -> Self {
        Self { slice: Cell::new(Slice::start()), was_cut: Cell::new(false) }
    }

    /// Starts a slice; call it first in each poll. If the last slice left work undone, the task
    /// yields first, so that the thread checks its sockets. If the task only woke itself, tokio
    /// would check them only after 61 polls (`Builder::event_interval`).
    pub(super) fn poll_start(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.was_cut.take() {
            return pin!(yield_now()).poll(context);
        }
        self.slice.set(Slice::start());
        Poll::Ready(())
    }

    pub(super) fn has_time(&self) -> bool {
        self.slice.get().has_time()
    }

    /// Leaves the work that `context` belongs to for the next slice.
    pub(super) fn end(&self, context: &Context<'_>) {
        self.was_cut.set(true);
        context.waker().wake_by_ref();
    }

    pub(super) fn cut<F: Future>(&self, call: F) -> Cut<'_, F> {
        Cut { slices: self, call }
    }
}

impl<F: Future> Future for Cut<'_, F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let polled = this.call.poll(context);
        if polled.is_pending() && !this.slices.has_time() {
            this.slices.end(context);
        }
        polled
    }
}
