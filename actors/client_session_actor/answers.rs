//! Counts each answer, and hands answers and events to the connection's output.

use actix::prelude::*;
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::OpResult;

use super::output::AHEAD_BYTES;
use super::{ClientSessionActor, Phase};
use crate::gateway::Gateway;
use crate::messages::Drain;
use crate::monitoring::metrics::{Metrics, Timers};
use crate::runtime::log_target;

impl ClientSessionActor {
    pub(super) fn answer(&mut self, id: u64, result: OpResult, ctx: &mut Context<Self>) {
        self.answer_holding(id, result, None, ctx);
    }

    /// `held` is dropped when the answer has been sent.
    pub(super) fn answer_holding(
        &mut self,
        id: u64,
        result: OpResult,
        held: Option<Box<dyn Send>>,
        ctx: &mut Context<Self>,
    ) {
        count(&self.gateway.metrics, &mut self.timers, id, &result);
        self.ranges.remove(&id);
        self.long_writes.remove(&id);
        self.output.add_answer(&self.client, id, result, held);
        self.expected.answered(id);
        self.drain_soon(ctx);
    }

    pub(super) fn drain_soon(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.draining, true) {
            ctx.notify(Drain);
        }
    }

    /// Hands as many answers to the socket as may wait for a client, because it is about to close.
    pub(super) fn flush(&mut self) {
        self.flush_until(self.gateway.settings.queues.reply_bytes.max(AHEAD_BYTES));
    }

    /// Hands answers and events to the socket, until `most` bytes wait there.
    pub(super) fn flush_until(&mut self, most: usize) {
        let Gateway { node_status, metrics, .. } = &*self.gateway;
        let has_session = self.phase != Phase::Open(None);
        self.output.flush_answers(most, has_session, node_status, |id, is_ok| {
            if let Phase::Open(session) = self.phase {
                let session = SessionId::or_zero(session);
                log::trace!(
                    target: log_target::SESSION,
                    "request {session}:{id} answered, ok: {is_ok}"
                );
            }
            if self.bye == Some(id) && is_ok {
                self.phase = Phase::Leaving;
            }
        });
        if let Some(watches) = &mut self.watches {
            self.output.flush_notices(&self.client, watches, |id, result| {
                self.unanswered -= 1;
                self.timers.advance(node_status.clock.now());
                count(metrics, &mut self.timers, id, result);
            });
        }
        if self.phase == Phase::Leaving && self.bye.take().is_some() {
            self.end(1000, "bye".to_owned());
        }
    }
}

fn count(metrics: &Metrics, timers: &mut Timers, id: u64, result: &OpResult) {
    let code = result.as_ref().err().map(|failure| failure.code);
    if let Some(code) = code {
        metrics.failed(code.as_str());
    }
    timers.finish(id, code);
}
