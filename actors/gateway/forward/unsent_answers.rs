//! The answers that wait for another member's socket. They are charged from their arrival, and
//! encoded one message at a time.
//!
//! Only a follower of version 0.7.0 or older gets large results, so for others there is little here.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use actix_ws::{Closed, Item, Session};
use bytes::Bytes;
use quorate_core::wire::forward::{Answer, Encoder, visit_entries};
use quorate_protocol::types::Term;
use quorate_protocol::wire::client::{KeyValue, OpResult, Success};
use tokio::sync::mpsc;

use crate::messages::Answered;
use crate::messages::reply::Outcome;
use crate::runtime::tasks;
use crate::shared::budget::{Account, Charge, Pool, Purpose};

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

/// Answers that have arrived together.
pub(super) struct Batch {
    outcomes: Vec<(u64, Outcome)>,
    charge: Charge,
}

/// The answers for one link.
pub(super) struct UnsentAnswers {
    batches: mpsc::UnboundedReceiver<Batch>,
    account: Arc<Account>,
    encoder: Encoder,
}

impl UnsentAnswers {
    /// Also returns the address to which answers are sent.
    pub(super) fn new(pool: &Arc<Pool>) -> (Self, Recipient<Answered>) {
        let (sender, batches) = mpsc::unbounded_channel();
        let account = Account::of(pool);
        let mailbox = tasks::start(Mailbox { sender, account: Arc::clone(&account) });
        (Self { batches, account, encoder: Encoder::default() }, mailbox.recipient())
    }

    pub(super) async fn next(&mut self) -> Option<Batch> {
        self.batches.recv().await
    }

    /// Sends a batch, and all that wait behind it. Returns how many answers that were, or why the
    /// link must end. `term` is this node's term.
    pub(super) async fn send(
        &mut self,
        first: Batch,
        term: impl FnOnce() -> Term,
        session: &mut Session,
    ) -> Result<usize, &'static str> {
        let Batch { mut outcomes, charge } = first;
        while let Ok(more) = self.batches.try_recv() {
            charge.set(charge.bytes() + more.charge.bytes());
            outcomes.extend(more.outcomes);
        }
        let count = outcomes.len();
        let term = term();
        let mut answers = outcomes.into_iter().map(|(tag, Outcome { index, result })| Answer {
            tag,
            index,
            result,
        });
        while let Some(message) = self.encoder.answers(term, &mut answers) {
            let queued = if message.len() > FRAGMENT_BYTES { QUEUED_BYTES } else { 0 };
            let _encoded = self.account.charge(Purpose::Replies, message.len() as u64 + queued);
            tokio::select! {
                biased;
                sent = write(session, message) => sent.map_err(|Closed| "closed")?,
                () = overdrawn(&self.account) => return Err("its unread answers take too much memory"),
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

/// The memory that results keep alive. A long value counts once, however many of them share it.
fn held_bytes<'a>(results: impl Iterator<Item = &'a OpResult>) -> u64 {
    let mut seen = HashSet::new();
    let mut bytes = 0;
    for result in results {
        bytes += size_of::<(u64, Outcome)>();
        match result {
            Ok(Success::Status(_) | Success::Members(_)) => bytes += REPORT_BYTES,
            Err(failure) => bytes += failure.message.len(),
            Ok(_) => visit_entries(result, &mut |KeyValue { key, value, .. }| {
                let is_new = value.len() < SHARED_BYTES || seen.insert(value.as_ptr());
                bytes += size_of::<KeyValue>() + key.len() + if is_new { value.len() } else { 0 };
            }),
        }
    }
    bytes as u64
}

/// Passes answers to the link's task. It stops when the last reply handle is gone.
struct Mailbox {
    sender: mpsc::UnboundedSender<Batch>,
    account: Arc<Account>,
}

impl Actor for Mailbox {
    type Context = Context<Self>;
}

impl Handler<Answered> for Mailbox {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, _: &mut Self::Context) {
        let bytes = held_bytes(outcomes.iter().map(|(_, outcome)| &outcome.result));
        let charge = self.account.charge(Purpose::Replies, bytes);
        drop(self.sender.send(Batch { outcomes, charge }));
    }
}
