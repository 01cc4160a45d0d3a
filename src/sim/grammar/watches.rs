//! The watches of a run. Each must get exactly the oracle's events, however slowly it takes them.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{
    ErrorCode, Event, Events, Failure, Replies, Watch, WatchOp, decode_event, encode_reply,
};
use quorate_state::kv::StateMachine;
use quorate_state::watch::{Bounds, Notice, Notices, Publisher};

use super::{Checked, difference};
use crate::chance::Chance;
use crate::oracle::Oracle;
use crate::watch_slices::{catch_up, has_time};

const MOST_WATCHES: usize = 6;
const CONNECTIONS: u64 = 2;

pub(super) struct Watches {
    publisher: Publisher,
    /// The watches by their ids, each with the revision up to which it has all events.
    open: BTreeMap<u64, (Watch, u64)>,
    /// The connection and the size of each reply that was not reported as sent.
    unreported: Vec<(u64, usize)>,
}

impl Watches {
    pub(super) fn new(chance: &mut Chance, state: &mut StateMachine) -> Self {
        let lag_events = chance.pick(&[4, 1_000]);
        let bounds =
            Bounds { lag_events, part_events: chance.pick(&[2, 100]), ..Bounds::default() };
        let publisher = Publisher::of(state, bounds, 0);
        Self { publisher, open: BTreeMap::new(), unreported: Vec::new() }
    }

    pub(super) fn replaced(&mut self, state: &mut StateMachine) {
        self.publisher.replaced(state);
    }

    /// Begins a watch, and ends the oldest if there are many.
    pub(super) fn begin(
        &mut self,
        watch: Watch,
        state: &mut StateMachine,
        oracle: &Oracle,
    ) -> Checked {
        if !state.history().is_kept() {
            return Ok(());
        }
        if self.open.len() == MOST_WATCHES {
            self.end_oldest(state);
        }
        let id = state.applied().0;
        let told = watch.from_revision.checked_sub(1).unwrap_or(oracle.revision());
        let op = WatchOp::Begin(watch.clone().into());
        self.open.insert(id, (watch, told));
        let notices = self.publisher.request(id % CONNECTIONS, id, &op, Moment(0), state);
        self.receive(notices, state, oracle)
    }

    fn end_oldest(&mut self, state: &mut StateMachine) {
        if let Some((id, _)) = self.open.pop_first() {
            drop(self.publisher.request(id % CONNECTIONS, 0, &WatchOp::End(id), Moment(0), state));
        }
    }

    /// Delivers some events, or all. The node does this after each batch of entries.
    pub(super) fn deliver(
        &mut self,
        chance: &mut Chance,
        state: &mut StateMachine,
        oracle: &Oracle,
    ) -> Checked {
        // A store without a history has no watches.
        while !state.history().is_kept() && !self.open.is_empty() {
            self.end_oldest(state);
        }
        let notices = catch_up(&mut self.publisher, state, has_time(state));
        self.receive(notices, state, oracle)?;
        if chance.percent(25) {
            self.deliver_all(state, oracle)?;
        }
        state.trim_history();
        Ok(())
    }

    fn deliver_all(&mut self, state: &StateMachine, oracle: &Oracle) -> Checked {
        while self.publisher.has_work() || !self.unreported.is_empty() {
            for (connection, bytes) in self.unreported.drain(..) {
                self.publisher.taken(connection, 1, bytes);
            }
            let notices = catch_up(&mut self.publisher, state, || true);
            self.receive(notices, state, oracle)?;
        }
        for (watch, told) in self.open.values_mut() {
            if let Some(missing) = oracle.to_tell(watch, *told).next() {
                return Err(format!("{watch:?} never gets revision {}", missing.revision));
            }
            *told = oracle.revision().max(*told);
        }
        Ok(())
    }

    fn receive(&mut self, notices: Notices, state: &StateMachine, oracle: &Oracle) -> Checked {
        for (id, notice) in notices.into_iter().flat_map(|(_, notices)| notices) {
            match notice {
                Notice::Event(bytes) => {
                    self.unreported.push((id % CONNECTIONS, bytes.len()));
                    self.check_events(id, decoded(&bytes)?, oracle)?;
                }
                Notice::End(failure) | Notice::Answer(Err(failure)) => {
                    self.check_end(id, &failure, state.history().oldest())?;
                }
                Notice::Answer(Ok(_)) | Notice::Report => {}
                Notice::Wait(_) | Notice::Stream(_) => {
                    return Err(format!("a watch gets {notice:?}"));
                }
            }
        }
        Ok(())
    }

    fn check_events(&mut self, id: u64, mut reply: Events, oracle: &Oracle) -> Checked {
        let (watch, told) = self.open.get_mut(&id).ok_or("a watch that has ended gets events")?;
        let due = oracle.to_tell(watch, *told).take_while(|it| it.revision <= reply.revision);
        let expected: Vec<Event> = due.map(|it| it.event(watch.return_previous)).collect();
        reply.events.sort_by(|one, other| one.entry.key.cmp(&other.entry.key));
        if reply.events != expected || expected.is_empty() {
            return Err(difference(&format!("{watch:?}"), &reply.events, &expected));
        }
        *told = reply.revision;
        Ok(())
    }

    /// A watch may end only if the history has lost a revision that it needs.
    fn check_end(&mut self, id: u64, failure: &Failure, oldest: u64) -> Checked {
        let (watch, told) = self.open.remove(&id).ok_or("a watch ends twice")?;
        if failure.code == ErrorCode::Compacted && told + 1 < oldest {
            return Ok(());
        }
        Err(format!("{watch:?} ends after revision {told}, although {oldest} is kept: {failure}"))
    }
}

/// Reads a watch's reply as a client does.
fn decoded(event: &Bytes) -> Result<Events, String> {
    let mut message = BytesMut::new();
    encode_reply(&mut message, 1, event);
    let reply = Replies::new(&message.freeze()).next().and_then(Result::ok);
    decode_event(&reply.and_then(|it| it.result.ok()).ok_or("an event is malformed")?)
}
