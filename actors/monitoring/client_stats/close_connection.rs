//! Closes a connection from any thread. The task of its socket notices that, and ends.

use std::sync::atomic::Ordering::SeqCst;
use std::task::Waker;

use super::Meter;

impl Meter {
    /// Whether the node has closed the connection. The socket must then fail.
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }

    /// Whether the closed connection must also discard what it has not sent yet.
    pub fn is_reset(&self) -> bool {
        self.is_reset.load(SeqCst)
    }

    pub(super) fn reset(&self) {
        self.is_reset.store(true, SeqCst);
        self.cut();
    }

    /// Wakes the socket's task when the node closes the connection.
    pub fn wake_when_closed(&self, task: &Waker) {
        self.socket_task.register(task);
        if self.is_closed() {
            task.wake_by_ref();
        }
    }

    pub(super) fn close(&self) {
        log::info!("client: closing the connection of {} for an operator", self.describe());
        self.cut();
    }

    pub(super) fn cut(&self) {
        self.is_closed.store(true, SeqCst);
        self.socket_task.wake();
    }
}
