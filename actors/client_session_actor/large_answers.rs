//! Keeps a connection's large answers from being made before there is room for them.
//!
//! A request that lists entries is charged in advance, and waits until that charge fits. Values in
//! files are loaded a few at a time, once the earlier ones have been sent.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use actix::Addr;
use quorate_protocol::wire::client::{LeaseOp, Op, Queues};
use quorate_state::kv::{Found, ReadOp, WriteOp};
use tokio::sync::{Semaphore, oneshot};

use super::ClientSessionActor;
use crate::budget::{Account, Charge, Purpose};
use crate::gateway::{Client, UNKNOWN_BYTES, bytes_in_files, expected_of_page};
use crate::messages::ReadLoaded;
use crate::messages::reply::Reply;
use crate::runtime::tasks;

/// The most bytes from files that a connection holds. A longer value counts as this many.
const LOADED_BYTES: u32 = 256 << 10;

/// The answers that are charged in advance, and those that load values from files.
#[derive(Default)]
pub(super) struct LargeAnswers {
    charges: BTreeMap<u64, Charge>,
    /// The sum of those charges.
    expected_bytes: u64,
    loads: Option<Arc<Semaphore>>,
}

impl LargeAnswers {
    /// Charges an answer of this size in advance.
    pub(super) fn expect(&mut self, account: &Arc<Account>, id: u64, bytes: usize) {
        if bytes > 0 {
            let new = || account.charge(Purpose::of_list(bytes as u64), 0);
            self.charges.entry(id).or_insert_with(new).add(bytes);
            self.expected_bytes += bytes as u64;
        }
    }

    pub(super) fn expected_bytes(&self) -> u64 {
        self.expected_bytes
    }

    /// Ends the advance charge of a request. Its answer has a charge of its own.
    pub(super) fn answered(&mut self, id: u64) {
        if let Some(charge) = self.charges.remove(&id) {
            self.expected_bytes -= charge.bytes();
        }
    }

    /// The handle for a read at an earlier revision, which may find values that are in files.
    /// `session` gets the answer as [`ReadLoaded`].
    pub(super) fn loading_reply(
        &mut self,
        client: Rc<Client>,
        session: Addr<ClientSessionActor>,
        id: u64,
        revision: u64,
    ) -> Reply {
        let new = || Arc::new(Semaphore::new(LOADED_BYTES as usize));
        let loads = Arc::clone(self.loads.get_or_insert_with(new));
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

/// Nothing more is loaded for a connection that has ended.
impl Drop for LargeAnswers {
    fn drop(&mut self) {
        if let Some(loads) = &self.loads {
            loads.close();
        }
    }
}

/// The memory of the entries that a request is expected to list.
pub(super) fn expected_of(client: &Client, op: &Op, write: Option<&WriteOp>) -> usize {
    match op {
        Op::Range(range) => expected_of_page(range, client.gateway.settings.queues.range_page),
        Op::Lease(LeaseOp::Info(lease)) => client.expected_of_read(&ReadOp::Lease(*lease, true)),
        Op::Lease(LeaseOp::List(_)) | Op::Tokens | Op::Resolve { .. } => UNKNOWN_BYTES,
        Op::Queues(Queues::Page { .. }) | Op::QueueItems(_) => UNKNOWN_BYTES,
        _ => write.map_or(0, |write| client.expected_of_write(write)),
    }
}
