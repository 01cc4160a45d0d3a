//! The queue of answers for another member's socket. They are charged to the pool from their arrival,
//! like those of any connection, and encoded one message at a time, as the socket takes them.

use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::wire::forward::{Answer, Encoder, visit_entries};
use quorate_protocol::types::Term;
use quorate_protocol::wire::client::{KeyValue, Success};
use tokio::sync::Notify;

use crate::budget::{Account, Charge, Pool, Purpose};
use crate::messages::Answered;
use crate::messages::reply::Outcome;
use crate::runtime::sockets::websocket::Sender;
use crate::runtime::tasks;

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

/// What the link's task shares with its mailbox. Both run on Raft's thread, which takes no lock.
struct Queue {
    account: Arc<Account>,
    waiting: RefCell<Option<Batch>>,
    arrived: Notify,
}

/// The answers that have arrived since the link last began to send.
pub(super) struct Batch {
    outcomes: Vec<(u64, Outcome)>,
    charge: Charge,
}

impl Batch {
    /// Charges the memory that the answers keep alive.
    fn add(&mut self, outcomes: Vec<(u64, Outcome)>) {
        let mut bytes = size_of_val(&outcomes[..]);
        for (_, outcome) in &outcomes {
            bytes += outcome.result.as_ref().map_or(0, steps_bytes);
            match &outcome.result {
                Ok(Success::Status(_) | Success::Members(_)) => bytes += REPORT_BYTES,
                Err(failure) => bytes += failure.message.len(),
                result => visit_entries(result, &mut |KeyValue { key, value, .. }| {
                    bytes += size_of::<KeyValue>() + key.len() + value.len();
                }),
            }
        }
        self.charge.add(bytes);
        self.outcomes.extend(outcomes);
    }
}

/// The memory of the results of a transaction's steps, at all levels.
fn steps_bytes(success: &Success) -> usize {
    let Success::Transaction { results, .. } = success else { return 0 };
    size_of_val(&results[..]) + results.iter().map(steps_bytes).sum::<usize>()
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
        sender: &Sender,
    ) -> Result<usize, &'static str> {
        let Batch { outcomes, charge: _charge } = batch;
        let account = &self.queue.account;
        let count = outcomes.len();
        let mut answers = outcomes.into_iter().map(|(tag, Outcome { index, result })| Answer {
            tag,
            index,
            result,
        });
        while let Some(message) = self.encoder.answers(term, &mut answers) {
            let _encoded = account.charge(Purpose::Replies, message.len() as u64);
            tokio::select! {
                biased;
                sent = sender.binary(&message) => sent.map_err(|_| "closed")?,
                () = overdrawn(account) => return Err("its unread answers take too much memory"),
            }
        }
        Ok(count)
    }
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
        let empty =
            || Batch { outcomes: Vec::new(), charge: queue.account.charge(Purpose::Replies, 0) };
        queue.waiting.borrow_mut().get_or_insert_with(empty).add(outcomes);
        queue.arrived.notify_one();
    }
}
