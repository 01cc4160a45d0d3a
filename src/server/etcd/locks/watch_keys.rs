//! A watch that the node holds for a lock or an election.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_actors::runtime::value_reads;
use quorate_etcd::Error;
use quorate_protocol::wire::client::{ErrorCode, Event, Watch, Watched};
use quorate_state::kv::LargeValues;
use quorate_state::watch::{Notice, SharedEvents, StreamNotice, StreamOp};

use crate::etcd::call::Call;
use crate::etcd::streams::Subscription;

pub(super) struct Changes {
    call: Call,
    watch: Watch,
    subscription: Subscription,
    /// The revisions whose values are not read yet. They follow `events`.
    unread: VecDeque<Arc<SharedEvents>>,
    events: VecDeque<Event>,
}

impl Changes {
    pub(super) fn after(call: &Call, keys: Watched, revision: i64) -> Self {
        let watch = Watch { from_revision: revision.cast_unsigned() + 1, ..Watch::of(keys) };
        let subscription = Subscription::new(call);
        subscription.ask(StreamOp::Begin(0, watch.clone()));
        Self {
            call: call.clone(),
            watch,
            subscription,
            unread: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// The next event, or `None` if it was compacted and the keys must be read again.
    pub(super) async fn next(&mut self) -> Result<Option<Event>, Error> {
        while self.events.is_empty() {
            if let Some(next) = self.unread.front() {
                let _loan =
                    value_reads::load(LargeValues::on_disk(next.values(0, usize::MAX))).await;
                let Ok(events) = next.read_events(0).collect() else { return Ok(None) };
                self.events = events;
                self.unread.pop_front();
                continue;
            }
            for (_, notice) in self.subscription.next().await {
                match notice {
                    Notice::Stream(StreamNotice::Live(new) | StreamNotice::Replayed(new)) => {
                        self.unread.push_back(new);
                    }
                    Notice::End(failure)
                    | Notice::Stream(StreamNotice::Answer { refusal: Some(failure), .. }) => {
                        let is_compacted = failure.code == ErrorCode::Compacted;
                        return if is_compacted { Ok(None) } else { Err(failure.into()) };
                    }
                    _ => {}
                }
            }
        }
        self.call.client.may_watch(&self.watch).map_err(|failure| self.call.error(failure))?;
        Ok(self.events.pop_front())
    }
}
