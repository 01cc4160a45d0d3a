//! The node's side of watches: the real [`Publisher`](quorate_state::watch::Publisher), with
//! simulated delivery in place of the actors and the socket.

use bytes::BytesMut;
use quorate_core::applied_watermark::below_watermark;
use quorate_core::connection::Connection;
use quorate_core::replica::Shared;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    ErrorCode, Failure, WatchOp, encode_answer, encode_notice, encode_reply, encode_watch_answer,
};
use quorate_state::watch::{Notice, Notices};

use super::host::Host;
use super::waits::OpenWait;
use super::{Message, Server};
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::watch_slices::{catch_up, has_time};
use crate::world::cluster::machine::bounds;
use crate::world::queue::Event;

impl Server<'_> {
    /// A connection asks for a watch, or ends one.
    pub(crate) fn watch_asked(
        &mut self,
        conn: u64,
        node: NodeId,
        id: u64,
        op: &WatchOp,
    ) -> Result<(), Failure> {
        if !self.cluster.serves(node)
            || !self.cluster.shared(node).is_some_and(Shared::admits_watches)
        {
            return Err(below_watermark(node));
        }
        match (op, self.cluster.conns.get_mut(&conn)) {
            (WatchOp::Wait(wait), Some(known)) => drop(known.waits.insert(id, OpenWait::new(wait))),
            (WatchOp::End(ended), Some(known)) => drop(known.waits.remove(ended)),
            _ => {}
        }
        let now = self.cluster.now;
        let machine = self.cluster.machine_mut(node);
        let local = machine.clock.at(now);
        let Some(process) = &mut machine.process else { return Ok(()) };
        let count = process.publisher.count();
        let notices = process.publisher.request(conn, id, op, local, &mut process.state);
        let is_old = |from| (1..process.state.history().oldest()).contains(&from);
        let is_old = matches!(op, WatchOp::Begin(begin) if is_old(begin.watch.from_revision));
        let skips = is_old && process.publisher.count() > count;
        // Only etcd's clients ask for progress. Imitate them whenever a watch may be behind.
        let progress = process.publisher.ask_progress(conn);
        if skips {
            self.cluster.observer.sometimes(Sometimes::WatchSkippedQuietRevisions);
        }
        self.give(node, notices);
        self.give(node, progress);
        self.begin_to_catch_up(node);
        Ok(())
    }

    /// Publishes newly applied changes to the watches.
    pub(crate) fn publish(&mut self, node: NodeId) {
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        let notices = process.publisher.publish(&process.state, has_time(&process.state));
        process.state.trim_history();
        let has_work = process.publisher.has_work();
        self.give(node, notices);
        let is_late = self.cluster.is_late(node);
        match self.cluster.mailbox(node).filter(|_| is_late) {
            Some(mailbox) => mailbox.has_unsent_events = has_work,
            None if has_work => self.catch_up_later(node),
            None => {}
        }
    }

    /// Runs the publisher's periodic work.
    pub(crate) fn tend_watches(&mut self, node: NodeId) {
        let now = self.cluster.now;
        let machine = self.cluster.machine_mut(node);
        let local = machine.clock.at(now);
        let Some(process) = &mut machine.process else { return };
        process.publisher.rest(&mut process.state);
        let wakes = process.publisher.recheck_waits(&process.state, local);
        let progress = process.status.is_kept_up(local).then(|| process.publisher.progress(local));
        self.give(node, wakes);
        self.give(node, progress.unwrap_or_default());
    }

    pub(crate) fn begin_to_catch_up(&mut self, node: NodeId) {
        let machine = self.cluster.machine_mut(node);
        let epoch = machine.epoch;
        let Some(process) = &mut machine.process else { return };
        if !std::mem::replace(&mut process.catches_up, true) {
            self.catch_up(node, epoch);
        }
    }

    fn catch_up_later(&mut self, node: NodeId) {
        let next = self.cluster.now + self.cluster.plan.knobs.apply_us.max(1);
        let machine = self.cluster.machine_mut(node);
        let epoch = machine.epoch;
        let Some(process) = &mut machine.process else { return };
        if !std::mem::replace(&mut process.catches_up, true) {
            self.cluster.queue.push(next, Event::CatchUp { node, epoch });
        }
    }

    /// Sends one part of the history, so that other work such as applying can run between parts.
    pub(crate) fn catch_up(&mut self, node: NodeId, epoch: u64) {
        if !self.cluster.runs(node, epoch, || Event::CatchUp { node, epoch }) {
            return;
        }
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        let notices = catch_up(&mut process.publisher, &process.state, has_time(&process.state));
        process.catches_up = false;
        if process.publisher.has_work() {
            self.cluster.observer.sometimes(Sometimes::WatchCaughtUpInParts);
            self.catch_up_later(node);
        }
        self.give(node, notices);
    }

    fn give(&mut self, node: NodeId, notices: Notices) {
        for (conn, notices) in notices {
            if let Some(mailbox) = self.cluster.mailbox(node) {
                mailbox.notices.push(notices);
                continue;
            }
            if !self.cluster.conns.contains_key(&conn) {
                continue;
            }
            for (id, notice) in &notices {
                let noticed = Fact::Noticed { node, connection: conn, id: *id, notice };
                self.cluster.observer.tell(self.cluster.now, &noticed);
                self.check_notice(node, conn, *id, notice);
            }
            self.deliver(conn, Message::Noticed(notices));
        }
    }

    /// Reports as sent the events that preceded a report request, and perhaps the `later` ones. In runs
    /// without small limits, it reports all events at once.
    fn report_sent(&mut self, conn: u64, asked: Option<(usize, usize)>, later: (usize, usize)) {
        let Some(at) = self.cluster.conns.get(&conn).map(|known| known.last_to_client) else {
            return;
        };
        let plan = &self.cluster.plan;
        let is_due =
            later.0 > 0 && (plan.storage.is_none() || bounds(plan).is_report_due(later.0, later.1));
        if !is_due {
            self.cluster.unreported.insert(conn, later);
        }
        for (events, bytes) in asked.into_iter().chain(is_due.then_some(later)) {
            self.cluster.queue.push(at.max(self.cluster.now), Event::Taken { conn, events, bytes });
        }
    }

    /// Records that a client has consumed events, unless its connection has gone silent.
    pub(crate) fn taken(&mut self, conn: u64, events: usize, bytes: usize) {
        let Some(known) = self.cluster.conns.get(&conn).filter(|known| !known.deaf && !known.mute)
        else {
            return;
        };
        let node = known.node;
        let epoch = known.epoch;
        let machine = self.cluster.machine_mut(node);
        if let Some(process) = &mut machine.process
            && machine.epoch == epoch
        {
            process.publisher.taken(conn, events, bytes);
            let progress = process.publisher.ask_progress(conn);
            self.give(node, progress);
            self.begin_to_catch_up(node);
        }
    }

    /// A connection is gone, and its watches with it.
    pub(crate) fn closed(&mut self, conn: u64) {
        self.cluster.unreported.remove(&conn);
        let Some(known) = self.cluster.conns.remove(&conn) else { return };
        let machine = self.cluster.machine_mut(known.node);
        if let Some(process) = &mut machine.process
            && machine.epoch == known.epoch
        {
            process.publisher.end(conn);
        }
    }
}

impl Host<'_> {
    /// Sends what the watches have for a connection, as far as that allows it.
    pub(super) fn send_notices(
        &mut self,
        connection: &mut Connection<()>,
        notices: Vec<(u64, Notice)>,
    ) {
        let conn = self.conn;
        // The watches outlast a closed socket for a moment.
        if self.server.cluster.conns.get(&conn).is_some_and(|known| known.is_closed) {
            return;
        }
        let may_send_events = connection.may_send_events(self);
        let mut frame = BytesMut::new();
        let store = self.server.cluster.store_of(self.node);
        let unreported = self.server.cluster.unreported.remove(&conn);
        let (mut events, mut bytes) = unreported.unwrap_or_default();
        let mut asked = None;
        for (id, notice) in notices {
            match notice {
                Notice::Report => {
                    self.server.cluster.observer.sometimes(Sometimes::ReportAsked);
                    asked = Some((std::mem::take(&mut events), std::mem::take(&mut bytes)));
                }
                Notice::Answer(result) => {
                    if result.as_ref().is_err_and(|it| it.code == ErrorCode::Compacted) {
                        self.server.cluster.compacted_on.insert(conn);
                    }
                    encode_watch_answer(&mut frame, id, &result, store);
                    self.finish(id);
                    self.audit(|audit, now| audit.answered(now, id, &result, true));
                    connection.watch_answered();
                }
                Notice::Wait(state) if may_send_events => encode_notice(&mut frame, id, state),
                Notice::End(failure) => encode_answer(&mut frame, id, &Err(failure)),
                Notice::Event(event) if may_send_events => {
                    self.audit(|audit, now| audit.sends_event(now));
                    encode_reply(&mut frame, id, &event);
                    events += 1;
                    bytes += event.len();
                }
                Notice::Event(_) | Notice::Stream(_) | Notice::Wait(_) => {}
            }
        }
        if !frame.is_empty() {
            self.server.send_down(conn, frame.freeze());
        }
        self.server.report_sent(conn, asked, (events, bytes));
    }
}
