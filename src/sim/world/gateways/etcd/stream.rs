//! One watch stream, between its client and the node's watches. The client is sometimes slow.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_etcd::watch::{Message, WatchStream, event};
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::Limits;
use quorate_state::watch::{Notice, Notices, StreamNotice};

use super::super::{CALLS_END, Checked, Scene};
use super::watcher::Watcher;
use crate::world::cluster::process::{GATEWAY, Process};

pub(super) struct Stream {
    stream: WatchStream,
    pub(super) watcher: Watcher,
    /// The batches of notices that the stream has not taken yet.
    inbox: VecDeque<Vec<(u64, Notice)>>,
    /// The client reads nothing until then.
    slow_until: Moment,
}

impl Default for Stream {
    fn default() -> Self {
        Self {
            stream: WatchStream::new(Limits::default()),
            watcher: Watcher::default(),
            inbox: VecDeque::new(),
            slow_until: Moment(0),
        }
    }
}

impl Stream {
    /// `seen` is the highest revision that the node has reported to its clients.
    pub(super) fn step(&mut self, process: &mut Process, seen: u64, scene: &mut Scene) -> Checked {
        let now = scene.now;
        let Process { publisher, state, status, mailbox, shared, .. } = process;
        self.inbox.extend(mailbox.iter_mut().flat_map(|mailbox| mailbox.notices.drain(..)));
        let mut op = self.stream.own_request();
        // A watch that begins while events are unsent must not get them.
        let is_racing =
            mailbox.as_mut().is_some_and(|it| std::mem::take(&mut it.has_unsent_events));
        if now < CALLS_END && status.added.is_some() && shared.admits_watches() {
            if self.stream.is_ready() && scene.chance.percent(if is_racing { 100 } else { 3 }) {
                op = self.stream.request(self.watcher.request(seen, scene), |_| Ok(()));
            }
            if !scene.faults.are_mild() && scene.chance.below(200) == 0 {
                self.slow_until = now + Duration::from_millis(scene.chance.below(2_000));
            }
        }
        if let Some(op) = op {
            self.queue(publisher.stream_request(GATEWAY, op, now, state));
        }
        while now >= self.slow_until
            && let Some(notices) = self.inbox.pop_front()
        {
            for bytes in notices.iter().filter_map(|(_, notice)| queued_bytes(notice)) {
                publisher.taken(GATEWAY, 1, bytes);
            }
            self.stream.receive(notices);
            while let Some(Message { mut response, shared }) = self.stream.next_message() {
                let events = shared.iter().flat_map(|it| it.events(0));
                response.events.extend(events.map(|native| event(&native)));
                self.watcher.received(response, scene)?;
            }
        }
        self.watcher.no_report_is_late(scene)
    }

    fn queue(&mut self, notices: Notices) {
        self.inbox.extend(notices.into_iter().map(|(_, notices)| notices));
    }
}

/// The size of a notice that counts as a queued event.
fn queued_bytes(notice: &Notice) -> Option<usize> {
    match notice {
        Notice::Stream(StreamNotice::Live(events) | StreamNotice::Replayed(events)) => {
            Some(events.bytes)
        }
        Notice::Stream(StreamNotice::Progress(_)) => Some(0),
        _ => None,
    }
}
