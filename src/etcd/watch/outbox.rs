//! The messages that wait for a stream's client. Replayed revisions are joined into one message,
//! and long revisions are split into fragments.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_state::kv::{LargeValues, Lost};
use quorate_state::watch::SharedEvents;

use super::{event, response};
use crate::messages::WatchResponse;

/// The size of a fragment, and of a message with several revisions. One event may exceed it.
pub(super) const MESSAGE_BYTES: usize = 1 << 20;

/// A response, with further events that other streams send too.
#[derive(Debug)]
pub struct Message {
    /// The response. Its header has only the revision.
    pub response: WatchResponse,
    /// The events to add to it. If there are any, the response has none of its own.
    pub shared: Vec<Arc<SharedEvents>>,
}

#[derive(Debug)]
enum Queued {
    Whole(Message),
    Fragments { id: i64, events: Arc<SharedEvents>, sent: usize },
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    queue: VecDeque<Queued>,
    /// By watch, the position and size of the message that further replayed events can join.
    open: BTreeMap<i64, (usize, usize)>,
    /// Whether a fragment could not be made, because a value is lost.
    pub(super) is_cut: bool,
}

impl Outbox {
    pub(super) fn push(&mut self, response: WatchResponse) {
        self.open.remove(&response.watch_id);
        self.queue.push_back(Queued::Whole(Message { response, shared: Vec::new() }));
    }

    pub(super) fn push_fragments(&mut self, id: i64, events: Arc<SharedEvents>) {
        self.open.remove(&id);
        self.queue.push_back(Queued::Fragments { id, events, sent: 0 });
    }

    pub(super) fn push_events(&mut self, id: i64, events: Arc<SharedEvents>, is_replayed: bool) {
        let response = response(id, events.revision);
        if let Some((position, bytes)) = self.open.get_mut(&id)
            && *bytes + events.bytes <= MESSAGE_BYTES
            && let Some(Queued::Whole(message)) = self.queue.get_mut(*position)
        {
            *bytes += events.bytes;
            message.response = response;
            message.shared.push(events);
            return;
        }
        if is_replayed {
            self.open.insert(id, (self.queue.len(), events.bytes));
        }
        self.queue.push_back(Queued::Whole(Message { response, shared: vec![events] }));
    }

    /// Raises the revision in the header of a watch's last replayed message. Some clients resume
    /// from that revision, so a header never names a revision whose events are still to come.
    pub(super) fn replayed_to(&mut self, id: i64, revision: u64) {
        if let Some((position, _)) = self.open.remove(&id)
            && let Some(Queued::Whole(message)) = self.queue.get_mut(position)
        {
            message.response = response(id, revision);
        }
    }

    /// Lets no more events join the queued messages. Call this before [`pop`](Self::pop).
    pub(super) fn seal(&mut self) {
        self.open.clear();
    }

    pub(super) fn values_on_disk(&self) -> Option<LargeValues> {
        let Queued::Fragments { events, sent, .. } = self.queue.front()? else { return None };
        LargeValues::on_disk(events.values(*sent, MESSAGE_BYTES))
    }

    pub(super) fn pop(&mut self) -> Option<Message> {
        match self.queue.pop_front()? {
            Queued::Whole(message) => Some(message),
            Queued::Fragments { id, events, sent } => {
                let Ok(response) = fragment(id, &events, sent) else {
                    self.is_cut = true;
                    return None;
                };
                if response.fragment {
                    let sent = sent + response.events.len();
                    self.queue.push_front(Queued::Fragments { id, events, sent });
                }
                Some(Message { response, shared: Vec::new() })
            }
        }
    }
}

/// The fragment that follows the first `sent` events.
fn fragment(id: i64, all: &SharedEvents, sent: usize) -> Result<WatchResponse, Lost> {
    let mut response = response(id, all.revision);
    let mut bytes = 0;
    for native in all.read_events(sent) {
        let event = event(&native?);
        bytes += prost::Message::encoded_len(&event);
        if bytes > MESSAGE_BYTES && !response.events.is_empty() {
            response.fragment = true;
            break;
        }
        response.events.push(event);
    }
    Ok(response)
}
