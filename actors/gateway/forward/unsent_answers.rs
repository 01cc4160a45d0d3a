//! The answers that wait for another member's socket. They are charged from their arrival, and
//! encoded one message at a time.
//!
//! Only a follower of version 0.7.0 or older gets large results, so for others there is little here.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use actix_ws::{Closed, Item, Session};
use bytes::Bytes;
use quorate_core::wire::forward::{Answer, Encoder, visit_entries};
use quorate_protocol::types::Term;
use quorate_protocol::wire::client::{KeyValue, Success};
use tokio::sync::Notify;

use crate::messages::Answered;
use crate::messages::reply::Outcome;
use crate::runtime::tasks;
use crate::shared::budget::{Account, Charge, Pool, Purpose, SharedValue};

/// A longer message is sent in fragments, because actix-ws queues 32 frames of any size.
const FRAGMENT_BYTES: usize = 16 << 10;
/// What actix-ws can hold of those fragments: its queue, and their encoded copy.
const QUEUED_BYTES: u64 = 64 * FRAGMENT_BYTES as u64;
/// A shorter value is counted wherever it occurs. Recognizing it would cost more than it saves.
const SHARED_BYTES: usize = 1 << 10;
/// The estimated memory of a status, or of a list of members.
const REPORT_BYTES: usize = 4 << 10;
/// A link may hold this much however short memory is.
const LEAST_BYTES: u64 = 16 << 20;
/// How often a link that waits for its socket is compared with the allowance.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The answers for one link.
pub(super) struct UnsentAnswers {
    queue: Rc<Queue>,
    encoder: Encoder,
}

/// What the link's task shares with its mailbox. Both run on Raft's thread, which takes no lock. So
/// long values are recognized here, and not by [`Account::share`].
struct Queue {
    account: Arc<Account>,
    waiting: RefCell<Option<Batch>>,
    arrived: Notify,
}

/// The answers that have arrived since the link last began to send.
pub(super) struct Batch {
    outcomes: Vec<(u64, Outcome)>,
    long_values: BTreeSet<SharedValue>,
    charge: Charge,
}

impl Batch {
    /// Charges the memory that the answers keep alive.
    fn add(&mut self, outcomes: Vec<(u64, Outcome)>) {
        let mut bytes = size_of_val(&outcomes[..]);
        for (_, outcome) in &outcomes {
            match &outcome.result {
                Ok(Success::Status(_) | Success::Members(_)) => bytes += REPORT_BYTES,
                Err(failure) => bytes += failure.message.len(),
                result => visit_entries(result, &mut |KeyValue { key, value, .. }| {
                    let is_new = value.len() < SHARED_BYTES
                        || self.long_values.insert(SharedValue::of(value));
                    bytes +=
                        size_of::<KeyValue>() + key.len() + if is_new { value.len() } else { 0 };
                }),
            }
        }
        self.charge.add(bytes);
        self.outcomes.extend(outcomes);
    }
}

impl UnsentAnswers {
    /// Also returns the address to which answers are sent.
    pub(super) fn new(pool: &Arc<Pool>) -> (Self, Recipient<Answered>) {
        let queue = Rc::new(Queue {
            account: Account::of(pool),
            waiting: RefCell::new(None),
            arrived: Notify::new(),
        });
        let mailbox = tasks::start(Mailbox(Rc::downgrade(&queue)));
        (Self { queue, encoder: Encoder::default() }, mailbox.recipient())
    }

    /// Waits for answers, and takes all of them. No answer is lost if this is cancelled.
    pub(super) async fn next(&self) -> Batch {
        loop {
            if let Some(batch) = self.queue.waiting.take() {
                return batch;
            }
            self.queue.arrived.notified().await;
        }
    }

    /// Returns how many answers were sent, or why the link must end. `term` is this node's term.
    pub(super) async fn send(
        &mut self,
        batch: Batch,
        term: Term,
        session: &mut Session,
    ) -> Result<usize, &'static str> {
        let Batch { outcomes, charge: _charge, .. } = batch;
        let account = &self.queue.account;
        let count = outcomes.len();
        let mut answers = outcomes.into_iter().map(|(tag, Outcome { index, result })| Answer {
            tag,
            index,
            result,
        });
        while let Some(message) = self.encoder.answers(term, &mut answers) {
            let queued = if message.len() > FRAGMENT_BYTES { QUEUED_BYTES } else { 0 };
            let _encoded = account.charge(Purpose::Replies, message.len() as u64 + queued);
            tokio::select! {
                biased;
                sent = write(session, message) => sent.map_err(|Closed| "closed")?,
                () = overdrawn(account) => return Err("its unread answers take too much memory"),
            }
        }
        Ok(count)
    }
}

async fn write(session: &mut Session, mut message: Bytes) -> Result<(), Closed> {
    if message.len() <= FRAGMENT_BYTES {
        return session.binary(message).await;
    }
    // A slice in the queue would keep its whole message in memory.
    let next = |message: &mut Bytes| {
        Bytes::copy_from_slice(&message.split_to(message.len().min(FRAGMENT_BYTES)))
    };
    session.continuation(Item::FirstBinary(next(&mut message))).await?;
    while message.len() > FRAGMENT_BYTES {
        session.continuation(Item::Continue(next(&mut message))).await?;
    }
    session.continuation(Item::Last(next(&mut message))).await
}

/// Ends when the link alone holds more than all clients may. The follower treats the end of the
/// link like the loss of its leader, so no executed write is reported as refused.
async fn overdrawn(account: &Account) {
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        if account.held() > account.pool().allowance().max(LEAST_BYTES) {
            return;
        }
    }
}

/// Passes answers to the link's task. It stops when the last reply handle is gone.
struct Mailbox(Weak<Queue>);

impl Actor for Mailbox {
    type Context = Context<Self>;
}

impl Handler<Answered> for Mailbox {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, _: &mut Self::Context) {
        let Some(queue) = self.0.upgrade() else { return };
        let empty = || Batch {
            outcomes: Vec::new(),
            long_values: BTreeSet::new(),
            charge: queue.account.charge(Purpose::Replies, 0),
        };
        queue.waiting.borrow_mut().get_or_insert_with(empty).add(outcomes);
        queue.arrived.notify_one();
    }
}
