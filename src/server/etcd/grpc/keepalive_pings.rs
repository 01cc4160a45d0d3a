//! Pings a client. TCP's keepalive does not notice a frozen process, or a dead one behind a proxy.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use h2::{Ping, PingPong};
use tokio::time::{Instant, Sleep, sleep};

/// How long a new connection may be silent.
pub(super) const FIRST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct KeepalivePings {
    pings: PingPong,
    timer: Pin<Box<Sleep>>,
    /// The time between pings. With `None`, the connection ends after [`FIRST_TIMEOUT`].
    max_wait: Option<Duration>,
    was_heard: bool,
}

impl KeepalivePings {
    pub(super) fn new(pings: PingPong, max_wait: Option<Duration>) -> Self {
        let timer = Box::pin(sleep(FIRST_TIMEOUT));
        let mut liveness = Self { pings, timer, max_wait, was_heard: false };
        liveness.ping();
        liveness
    }

    /// Notes any activity other than the answer to a ping.
    pub(super) fn heard(&mut self) {
        self.was_heard = true;
    }

    /// Completes with the reason when the connection must be closed.
    pub(super) fn poll_expired(&mut self, context: &mut Context<'_>) -> Poll<&'static str> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            let Some(max_wait) = self.max_wait else {
                return Poll::Ready("it is over the connection limit");
            };
            if self.pings.poll_pong(context).is_ready() {
                self.ping();
            } else if !self.was_heard {
                return Poll::Ready("it does not answer pings");
            }
            self.was_heard = false;
            self.timer.as_mut().reset(Instant::now() + max_wait);
        }
    }

    fn ping(&mut self) {
        // This fails only if the connection has ended, which its task notices.
        let _ = self.pings.send_ping(Ping::opaque());
    }
}
