//! Keeps a connection's large answers from being made before there is room for them.
//!
//! A request that lists entries is charged in advance, and waits until that charge fits. Values in
//! files are loaded a few at a time, once the earlier ones have been sent.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use actix::prelude::*;
use quorate_protocol::wire::client::{LeaseOp, Op, Request};
use quorate_state::kv::{Found, ReadOp, WriteOp};
use tokio::sync::{Semaphore, oneshot};

use super::ClientSessionActor;
use crate::gateway::{Batch, UNKNOWN_BYTES, bytes_in_files, expected_of_page};
use crate::messages::reply::Reply;
use crate::messages::{Drain, ReadLoaded};
use crate::runtime::tasks;
use crate::shared::budget::{Charge, Purpose, ROOM_INTERVAL};

/// The most bytes from files that a connection holds. A longer value counts as this many.
const LOADED_BYTES: u32 = 256 << 10;

/// The answers that are charged in advance.
#[derive(Default)]
pub(super) struct Expected {
    by_id: BTreeMap<u64, Charge>,
    /// The sum of those charges.
    pub(super) bytes: u64,
    /// A request that waits for room, with its session and its answer's size. None is read after it.
    pub(super) postponed: Option<Box<(u64, Request, usize)>>,
    has_timer: bool,
    loads: Option<Arc<Semaphore>>,
}

impl Expected {
    /// Ends the advance charge of a request. Its answer has a charge of its own.
    pub(super) fn answered(&mut self, id: u64) {
        if let Some(charge) = self.by_id.remove(&id) {
            self.bytes -= charge.bytes();
        }
    }
}

/// Nothing more is loaded for a connection that has ended.
impl Drop for Expected {
    fn drop(&mut self) {
        self.loads.iter().for_each(|loads| loads.close());
    }
}

impl ClientSessionActor {
    /// The memory of the entries that a request is expected to list.
    pub(super) fn expected_of(&self, op: &Op, write: Option<&WriteOp>) -> usize {
        match op {
            Op::Range(range) => expected_of_page(range, self.gateway.settings.queues.range_page),
            Op::Lease(LeaseOp::Info(lease)) => {
                self.client.expected_of_read(&ReadOp::Lease(*lease, true))
            }
            Op::Lease(LeaseOp::List(_)) | Op::Tokens | Op::Resolve { .. } => UNKNOWN_BYTES,
            _ => write.map_or(0, |write| self.client.expected_of_write(write)),
        }
    }

    /// Charges an answer of this size in advance. Returns false if it does not fit.
    pub(super) fn expect(&mut self, id: u64, bytes: usize) -> bool {
        if bytes > 0 {
            if !self.account.has_room_for_list(bytes as u64) {
                return false;
            }
            let new = || self.account.charge(Purpose::of_list(bytes as u64), 0);
            self.expected.by_id.entry(id).or_insert_with(new).add(bytes);
            self.expected.bytes += bytes as u64;
        }
        true
    }

    /// Takes the postponed request if it fits now.
    pub(super) fn resume(&mut self, batch: &mut Batch<'_>, ctx: &mut Context<Self>) {
        let account = &self.account;
        let postponed = &mut self.expected.postponed;
        if let Some(next) = postponed.take_if(|next| account.has_room_for_list(next.2 as u64)) {
            let (session, request, _) = *next;
            self.take(session, request, batch, ctx);
            batch.timed = None;
        }
    }

    /// Looks again soon if a request waits, because the room may come from other connections.
    pub(super) fn await_room(&mut self, ctx: &mut Context<Self>) {
        let Expected { postponed, has_timer, .. } = &mut self.expected;
        if postponed.is_some() && !std::mem::replace(has_timer, true) {
            ctx.run_later(ROOM_INTERVAL, |session, ctx| {
                session.expected.has_timer = false;
                ctx.notify(Drain);
            });
        }
    }

    /// The handle for a read. One at an earlier revision may find values that are in files.
    pub(super) fn reply_to_read(&mut self, id: u64, op: &ReadOp, ctx: &mut Context<Self>) -> Reply {
        let revision = op.revision();
        if revision == 0 {
            return self.reply(id, ctx);
        }
        self.unanswered += 1;
        let new = || Arc::new(Semaphore::new(LOADED_BYTES as usize));
        let loads = Arc::clone(self.expected.loads.get_or_insert_with(new));
        let (client, session) = (Rc::clone(&self.client), ctx.address());
        let (reply, outcome) = Reply::once();
        let (to, mut values) = oneshot::channel();
        tasks::spawn(async move {
            let found = match outcome.await.result {
                Ok(result) => Found { result, values: values.try_recv().unwrap_or_default() },
                failure @ Err(_) => {
                    return session.do_send(ReadLoaded { id, result: failure, held: None });
                }
            };
            let bytes = u32::try_from(bytes_in_files(&found)).unwrap_or(u32::MAX);
            let Ok(permit) = loads.acquire_many_owned(bytes.min(LOADED_BYTES)).await else {
                return;
            };
            let (result, turn) = client.load(found, revision).await;
            session.do_send(ReadLoaded { id, result, held: Some(Box::new((permit, turn))) });
        });
        reply.leaving_values(to)
    }
}
