//! Lets a connection attempt continue after its timeout. The next attempt starts on time, so a dead
//! node costs only one timeout. But if all nodes are slow, the first attempt still succeeds.

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use crate::socket::{Event, Socket};

/// How long a connection attempt continues after its timeout.
const LONGEST: Duration = Duration::from_secs(16);
/// The most attempts that continue. The oldest are kept, because they are the first to succeed.
const MOST: usize = 3;

/// The connection attempts of one link that have timed out, each with the time of its timeout.
#[derive(Default)]
pub(crate) struct SlowDials(Vec<(Instant, Socket)>);

impl SlowDials {
    /// Takes over a socket if it is still opening.
    pub(crate) fn keep(&mut self, socket: &mut Socket) {
        self.0.retain(|(since, _)| since.elapsed() < LONGEST);
        if matches!(socket, Socket::Opening(_)) && self.0.len() < MOST {
            self.0.push((Instant::now(), std::mem::replace(socket, Socket::Closed)));
        }
    }

    /// The socket's next event. If an earlier attempt opens first, it replaces the socket. Safe to
    /// cancel.
    pub(crate) async fn event_of(&mut self, socket: &mut Socket) -> Event {
        poll_fn(|context| self.poll(socket, context)).await
    }

    fn poll(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Poll<Event> {
        if !matches!(socket, Socket::Opening(_)) {
            return socket.poll(context);
        }
        self.0.retain(|(since, it)| since.elapsed() < LONGEST && !matches!(it, Socket::Closed));
        let mut event = socket.poll(context);
        for (_, earlier) in &mut self.0 {
            if event.is_pending() && matches!(earlier.poll(context), Poll::Ready(Event::Connected))
            {
                std::mem::swap(socket, earlier);
                event = Poll::Ready(Event::Connected);
            }
        }
        if matches!(event, Poll::Ready(Event::Connected)) {
            self.0.clear();
        }
        event
    }
}
