//! Bounds what is queued for each connection, and for all of them together.
//!
//! A queue may use an eighth of the memory that is still free, so a few connections get long queues
//! and thousands get short ones. Every queue has room for a few events, so no connection starves.
//!
//! Connections report what they have sent only now and then, because a report costs as much as an
//! event. A connection that has used half of its share is asked for a report.

use super::{Bounds, Notice, Notices, WatchId, Watches};

/// The estimated memory of a queued notice whose event is shared with other connections.
pub(super) const NOTICE_BYTES: usize = 128;
/// The estimated memory of a replayed event, which other streams might not share.
pub(super) const REPLAYED_BYTES: usize = 768;
/// Each queue may take this much memory, however little is free.
const LEAST_BYTES: usize = 16 * NOTICE_BYTES;
/// A queue may take this fraction of the free memory.
const SHARE: usize = 8;

/// The events of one connection that it has not reported as sent.
#[derive(Debug, Default)]
pub(super) struct Queue {
    events: usize,
    bytes: usize,
    memory: usize,
    /// Whether the queue holds a request for a report.
    is_asked: bool,
}

impl Queue {
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    /// Whether the queue has reached a limit. It may take `share` bytes of memory.
    fn is_full(&self, bounds: &Bounds, share: usize) -> bool {
        self.events >= bounds.lag_events || self.bytes >= bounds.lag_bytes || self.memory >= share
    }
}

impl Watches {
    fn share(&self) -> usize {
        (self.bounds.total_bytes.saturating_sub(self.queued_memory) / SHARE).max(LEAST_BYTES)
    }

    pub(super) fn is_full(&self, connection: u64) -> bool {
        let waiting = self.connections.get(&connection);
        waiting.is_none_or(|waiting| waiting.queue.is_full(&self.bounds, self.share()))
    }

    /// Queues an event whose size is `bytes`, and whose estimated use of memory is `memory`.
    pub(super) fn queue_notice(
        &mut self,
        name: WatchId,
        notice: Notice,
        (bytes, memory): (usize, usize),
        out: &mut Notices,
    ) {
        out.add(name.0, name.1, notice);
        let Some(waiting) = self.connections.get_mut(&name.0) else { return };
        waiting.queue.events += 1;
        waiting.queue.bytes += bytes;
        waiting.queue.memory += memory;
        self.queued_memory += memory;
        self.ask_for_report(name.0, out);
    }

    /// Asks a connection for a report once its queue has used half of its share, unless it was
    /// asked already.
    pub(super) fn ask_for_report(&mut self, connection: u64, out: &mut Notices) {
        let share = self.share();
        let Some(waiting) = self.connections.get_mut(&connection) else { return };
        if waiting.queue.memory >= share / 2
            && !std::mem::replace(&mut waiting.queue.is_asked, true)
        {
            out.add(connection, 0, Notice::Report);
        }
    }

    /// Records that `events` replies of `bytes` bytes in total were passed to the connection's
    /// socket. If the queue has room again, its watches resume; see [`catch_up`](Self::catch_up).
    pub fn taken(&mut self, connection: u64, events: usize, bytes: usize) {
        let bounds = self.bounds;
        let Some(queue) = self.connections.get_mut(&connection).map(|it| &mut it.queue) else {
            return;
        };
        let left = queue.events.saturating_sub(events);
        let memory = (queue.memory * left).checked_div(queue.events).unwrap_or(0);
        self.queued_memory -= queue.memory - memory;
        *queue = Queue {
            events: left,
            bytes: queue.bytes.saturating_sub(bytes),
            memory,
            is_asked: false,
        };
        // Wait until the queue is half empty, or every reply would trigger a scan of the history.
        if left <= bounds.lag_events / 2 && queue.bytes <= bounds.lag_bytes / 2 {
            self.resume_some(connection);
        }
    }
}
