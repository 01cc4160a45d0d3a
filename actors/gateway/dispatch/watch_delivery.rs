//! Hands notices to the watchers of one thread. Encoding and sending them is most of the work, and
//! the thread's tasks run in the order in which they are woken. So only a few are woken at a time,
//! and the sockets take turns.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use quorate_state::watch::{Notice, StreamNotice};

use crate::messages::{Inbox, Listener, Noticed};

/// How much work is started at a time, measured in small events. It takes a few milliseconds.
const WORK: usize = 256;
/// Sending this many bytes is about as much work as one more event.
const EVENT_BYTES: usize = 4 << 10;

/// The notices that wait. They count as queued for their connections, which bounds them.
#[derive(Default)]
pub(super) struct Notices {
    by_socket: HashMap<u64, VecDeque<(Arc<Listener>, Noticed)>>,
    /// The sockets that have notices, in the order of their turns.
    turns: VecDeque<u64>,
}

impl Notices {
    pub(super) fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    pub(super) fn add(&mut self, notices: Vec<(Arc<Listener>, Noticed)>) {
        for (to, mut noticed) in notices {
            // The list may wait for a slow client, and its spare capacity is larger than one notice.
            noticed.0.shrink_to_fit();
            let queue = self.by_socket.entry(to.socket).or_insert_with(|| {
                self.turns.push_back(to.socket);
                VecDeque::new()
            });
            queue.push_back((to, noticed));
        }
    }

    /// Delivers one portion of notices. A socket keeps its turn until the portion or its queue is
    /// used up, so that its events are sent in few writes.
    pub(super) fn deliver_some(&mut self) {
        let mut work = 0;
        while work < WORK
            && let Some(socket) = self.turns.pop_front()
        {
            let queue = self.by_socket.get_mut(&socket).expect("a socket with a turn has notices");
            while work < WORK
                && let Some((to, noticed)) = queue.pop_front()
            {
                work += noticed.0.iter().map(|(_, notice)| work_of(notice)).sum::<usize>();
                match &to.inbox {
                    Inbox::Session(session) => session.do_send(noticed),
                    Inbox::Stream(stream) => drop(stream.send(noticed)),
                }
            }
            if queue.is_empty() {
                self.by_socket.remove(&socket);
            } else {
                self.turns.push_back(socket);
            }
        }
    }
}

fn work_of(notice: &Notice) -> usize {
    let bytes = match notice {
        Notice::Event(event) => event.len(),
        Notice::Stream(StreamNotice::Live(events) | StreamNotice::Replayed(events)) => events.bytes,
        _ => 0,
    };
    1 + bytes / EVENT_BYTES
}
