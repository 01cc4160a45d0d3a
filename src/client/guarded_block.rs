//! Keeps the writes of a block from being sent once the lock or lease that it runs under is lost.
//!
//! Cancelling the block is not enough. It may not have reached an `await` since the loss, and the
//! client's task goes on retrying a write whose future was dropped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use quorate_protocol::client::Session;
use quorate_protocol::wire::client::{ErrorCode, Failure, Op};

use crate::Client;
use crate::client::Shared;
use crate::lease_deadline::LeaseDeadline;

tokio::task_local! {
    /// The blocks around the code that is being polled.
    static AROUND: Vec<Arc<Block>>;
}

/// One run of [`Lease::during`](crate::Lease::during).
#[derive(Debug)]
pub(crate) struct Block {
    client: Arc<Shared>,
    validity: LeaseDeadline,
    /// Writes that a finished block did not await are ahead of its release, and may go on.
    has_finished: AtomicBool,
    has_refused: AtomicBool,
}

impl Block {
    pub(crate) fn new(client: &Client, validity: LeaseDeadline) -> Arc<Self> {
        Arc::new(Self {
            client: Arc::clone(&client.shared),
            validity,
            has_finished: false.into(),
            has_refused: false.into(),
        })
    }

    /// Makes `work` the code of this block.
    pub(crate) fn around<F: Future>(self: &Arc<Self>, work: F) -> impl Future<Output = F::Output> {
        let mut blocks = AROUND.try_get().unwrap_or_default();
        blocks.push(Arc::clone(self));
        AROUND.scope(blocks, work)
    }

    /// The blocks that the calling code runs in, under leases of this client.
    pub(crate) fn of_caller(client: &Client) -> Vec<Arc<Self>> {
        let is_own = |block: &&Arc<Self>| Arc::ptr_eq(&block.client, &client.shared);
        AROUND.try_with(|all| all.iter().filter(is_own).cloned().collect()).unwrap_or_default()
    }

    /// Whether a write of the block was stopped.
    pub(crate) fn has_refused(&self) -> bool {
        self.has_refused.load(SeqCst)
    }

    pub(crate) fn finish(&self) {
        self.has_finished.store(true, SeqCst);
    }

    fn is_lost(&self) -> bool {
        self.validity.is_over() && !self.has_finished.load(SeqCst)
    }
}

/// Runs the client's own cleanup, which a lost block needs too.
pub(crate) fn outside_blocks<T>(work: impl FnOnce() -> T) -> T {
    AROUND.sync_scope(Vec::new(), work)
}

/// Whether an operation changes anything. A transaction may only read.
pub(crate) fn writes(op: &Op) -> bool {
    if let Op::Transaction(transaction) = op {
        return transaction.success.iter().chain(&transaction.failure).any(writes);
    }
    op.has_effect()
}

/// The tokens of each block's unfinished writes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct GuardedWrites(Vec<(Arc<Block>, VecDeque<u64>)>);

impl GuardedWrites {
    pub(crate) fn add(&mut self, blocks: Vec<Arc<Block>>, token: u64) {
        for block in blocks {
            match self.0.iter_mut().rfind(|(known, _)| Arc::ptr_eq(known, &block)) {
                Some((_, tokens)) => tokens.push_back(token),
                None => self.0.push((block, [token].into())),
            }
        }
    }

    /// Ends the writes of lost blocks. Call this before the session sends anything.
    pub(crate) fn withdraw_lost(&mut self, session: &mut Session, is_open: impl Fn(u64) -> bool) {
        self.0.retain_mut(|(block, tokens)| {
            while tokens.pop_front_if(|token| !is_open(*token)).is_some() {}
            if !tokens.is_empty() && block.is_lost() {
                let text = "the lock or lease that this write was made under is lost";
                for token in tokens.drain(..) {
                    if session.withdraw(token, Failure::new(ErrorCode::NotFound, text)) {
                        block.has_refused.store(true, SeqCst);
                    }
                }
            }
            !tokens.is_empty()
        });
    }
}
