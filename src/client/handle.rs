//! The handle: typed calls, each a message to the driver and a future of its outcome.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::client::Outcome;
use quorate_core::wire::client::{
    Append, Begin, CompareAndSwap, Consistency, Delete, DeleteRange, ErrorCode, Expect, Get,
    Increment, KeyRange, MemberInfo, Op, Put, Range, Status, Success, Transaction, Watch,
};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::driver::{Command, Connection};
use crate::error::result;
use crate::outcomes::{Outcomes, Reply};
use crate::watching::{BURST_BYTES, Watches, Watching};
use crate::{
    Appended, Builder, Committed, Deleted, DeletedRange, Error, Found, Incremented, Read, Store,
    Swapped, Written, answers,
};

/// A deadline beyond this is as good as none, and could not be added to the clock.
const LONGEST_DEADLINE: Duration = Duration::from_secs(10 * 365 * 86_400);

/// A handle to a client's task. Cheap to clone; when the last one is dropped, the task ends what
/// was submitted and closes the connection. The session lives on until it expires: [`Client::close`]
/// ends it.
#[derive(Clone, Debug)]
pub struct Client {
    commands: mpsc::Sender<Command>,
    deadline: Duration,
    watches: Arc<Watches>,
}

impl Client {
    /// Settings of a new client.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn new(
        commands: mpsc::Sender<Command>,
        deadline: Duration,
        watches: Arc<Watches>,
    ) -> Self {
        Self { commands, deadline, watches }
    }

    /// What most programs use: keys and values by reference, all entries of a range, a copy that stays up
    /// to date.
    #[must_use]
    pub fn store(&self) -> Store {
        self.clone().into()
    }

    /// Sets a key.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        let put = Put { key: key.into(), value: value.into(), ..Put::default() };
        self.call(Op::Put(put), None).await.map(answers::written)
    }

    /// Adds bytes at the end of a key's value; a missing key counts as empty.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn append(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Appended, Error> {
        let append = Append { key: key.into(), value: value.into() };
        self.call(Op::Append(append), None).await.map(answers::appended)
    }

    /// Reads a key, linearizably.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Read, Error> {
        self.read(Get { key: key.into(), ..Get::default() }).await
    }

    /// Reads what the connected node has applied, which may be old.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn get_stale(&self, key: impl Into<Bytes>) -> Result<Read, Error> {
        let consistency = Consistency::Stale;
        self.read(Get { key: key.into(), consistency, ..Get::default() }).await
    }

    /// Reads with all options of `get`.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn read(&self, get: Get) -> Result<Read, Error> {
        self.call(Op::Get(get), None).await.map(answers::read)
    }

    /// Removes a key.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<Deleted, Error> {
        let delete = Delete { key: key.into(), ..Delete::default() };
        self.call(Op::Delete(delete), None).await.map(answers::deleted)
    }

    /// Sets a key, or removes it where `value` is `None`, if it is as expected.
    ///
    /// # Errors
    /// As [`Client::call`]; that it was not as expected is no error.
    pub async fn compare_and_swap(
        &self,
        key: impl Into<Bytes>,
        expect: Expect,
        value: Option<Bytes>,
    ) -> Result<Swapped, Error> {
        let swap = CompareAndSwap { key: key.into(), expect, value };
        self.call(Op::CompareAndSwap(swap), None).await.map(answers::swapped)
    }

    /// Adds to a decimal number; a missing key counts as 0.
    ///
    /// # Errors
    /// As [`Client::call`]; `bad_request` where the value is no number or the sum overflows.
    pub async fn increment(&self, key: impl Into<Bytes>, by: i64) -> Result<Incremented, Error> {
        let increment = Increment { key: key.into(), by };
        self.call(Op::Increment(increment), None).await.map(answers::incremented)
    }

    /// Reads the keys of a range, in order: as many as a page holds.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn range(&self, keys: KeyRange) -> Result<Found, Error> {
        self.page(Range::of(keys)).await
    }

    /// Reads a page with all options of `range`.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn page(&self, range: Range) -> Result<Found, Error> {
        self.call(Op::Range(range), None).await.map(answers::found)
    }

    /// Removes all keys of a range at once.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn delete_range(&self, keys: KeyRange) -> Result<DeletedRange, Error> {
        let delete = DeleteRange { keys, return_previous: false };
        self.call(Op::DeleteRange(delete), None).await.map(answers::deleted_range)
    }

    /// Executes a transaction, such as a [`Txn`](crate::Txn): all of a branch, or nothing.
    ///
    /// # Errors
    /// As [`Client::call`]; that a condition did not hold is no error. Where an operation fails, its
    /// error is the transaction's, and nothing was written.
    pub async fn transaction(
        &self,
        transaction: impl Into<Transaction>,
    ) -> Result<Committed, Error> {
        self.call(Op::Transaction(transaction.into()), None).await.map(answers::committed)
    }

    /// Tells what becomes of keys, from the next revision on or from one that is named. What is
    /// written after this returns is told.
    ///
    /// The watches of a client have a connection of their own, to any node.
    ///
    /// # Errors
    /// [`Error::Compacted`] where no node keeps the events from that revision on any more;
    /// otherwise as [`Client::call`].
    pub async fn watch(&self, watch: Watch) -> Result<Watching, Error> {
        self.begin_watch(watch.into()).await
    }

    /// As [`watch`](Self::watch) with [`return_previous`](Watch::return_previous), and goes on where a
    /// revision has too much to tell with the entries before, such as the removal of many long values:
    /// its events then come without [`previous`](crate::Event::previous). `watch` ends there.
    ///
    /// Nodes of version 0.1.0 end it, too.
    ///
    /// # Errors
    /// As [`Client::watch`].
    pub async fn watch_omitting_long_previous(&self, watch: Watch) -> Result<Watching, Error> {
        let watch = Watch { return_previous: true, ..watch };
        self.begin_watch(Begin { watch, omit_long_previous: true }).await
    }

    async fn begin_watch(&self, begin: Begin) -> Result<Watching, Error> {
        self.watches.begin(begin, 0, self.deadline.min(LONGEST_DEADLINE)).await
    }

    /// A watch that buffers bursts of events, instead of fetching them from the history again.
    pub(crate) async fn watch_bursts(&self, watch: Watch) -> Result<Watching, Error> {
        let begin = Begin { omit_long_previous: watch.return_previous, watch };
        self.watches.begin(begin, BURST_BYTES, self.deadline.min(LONGEST_DEADLINE)).await
    }

    /// The state of the connected node.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn status(&self) -> Result<Status, Error> {
        self.call(Op::Status, None).await.map(answers::status)
    }

    /// The cluster's members.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn members(&self) -> Result<Vec<MemberInfo>, Error> {
        self.call(Op::Members, None).await.map(answers::members)
    }

    /// Gives the session a sign of life. The client does so by itself when it is idle.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn ping(&self) -> Result<(), Error> {
        self.call(Op::Ping, None).await.map(drop)
    }

    /// Ends the session for good. Other calls should have ended before.
    ///
    /// # Errors
    /// As [`Client::call`]; the session then ends by itself after its time to live.
    pub async fn close(self) -> Result<(), Error> {
        self.call(Op::Bye, None).await.map(drop)
    }

    /// Any operation, within `deadline` from now or the client's own.
    ///
    /// # Errors
    /// Whatever [`Error`] says.
    pub async fn call(&self, op: Op, deadline: Option<Duration>) -> Result<Success, Error> {
        self.submit(op, deadline).await
    }

    /// Finds out what became of a write that ended as [`Error::Unknown`], and sees to it: it is sent again
    /// under its id, and so executed once, now or earlier. It may take effect behind later writes.
    ///
    /// ```no_run
    /// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// let mut added = client.increment("orders", 1).await.map(drop);
    /// while let Err(error @ quorate_client::Error::Unknown { .. }) = added {
    ///     added = client.resolve(&error).await.map(drop); // never 2, however often
    /// }
    /// # added
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Client::call`]: [`Error::Unknown`] again where there was no answer in time, or where nobody can tell
    /// any more, because the session has ended or a thousand writes came after it. Any other error than
    /// an unknown outcome is given back.
    pub async fn resolve(&self, error: &Error) -> Result<Success, Error> {
        let Error::Unknown { session, id, .. } = error else { return Err(error.clone()) };
        let (reply, outcome) = oneshot::channel();
        let deadline = Instant::now() + self.deadline.min(LONGEST_DEADLINE);
        let session = *session;
        let id = *id;
        let reply = Reply::one(reply);
        let asked = Command::Resolve { session, id, deadline, reply };
        self.commands.send(asked).await.map_err(|_| stopped(true))?;
        outcome.await.map_or_else(|_| Err(stopped(true)), result)
    }

    /// As [`Client::call`], but the operation is under way when this returns: submit many, then
    /// await them. Dropping the future does not take the operation back.
    #[must_use = "the outcome is told by the future"]
    pub fn submit(&self, op: Op, deadline: Option<Duration>) -> Pending {
        let (reply, outcome) = oneshot::channel();
        let is_write = op.is_write();
        let refusal = self.send(op, deadline, Reply::one(reply)).err().map(|(_, error)| error);
        Pending { outcome, refusal, is_write }
    }

    /// As [`Client::submit`], but the outcome goes to the end of a queue, with a tag to know it
    /// by: each call that is submitted comes back there exactly once.
    pub fn submit_to(&self, outcomes: &Outcomes, tag: u64, op: Op, deadline: Option<Duration>) {
        let reply = outcomes.reply(tag, op.is_write());
        if let Err((reply, error)) = self.send(op, deadline, reply) {
            reply.refuse(error);
        }
    }

    /// Hands a call to the client's task; gives the reply back where that does not take it.
    fn send(&self, op: Op, deadline: Option<Duration>, reply: Reply) -> Result<(), (Reply, Error)> {
        let within = deadline.unwrap_or(self.deadline).min(LONGEST_DEADLINE);
        let deadline = Instant::now() + within;
        let refused = |command: Command, error: Error| match command {
            Command::Call { reply, .. } => Err((reply, error)),
            Command::Describe { .. } | Command::Resolve { .. } => Ok(()),
        };
        match self.commands.try_send(Command::Call { op, deadline, reply }) {
            Ok(()) => Ok(()),
            Err(mpsc::error::TrySendError::Full(command)) => {
                let message = "too many calls wait inside the client";
                refused(command, Error::refused(ErrorCode::Overloaded, message))
            }
            Err(mpsc::error::TrySendError::Closed(command)) => refused(command, stopped(false)),
        }
    }

    /// The session and the node that are connected now.
    ///
    /// # Errors
    /// When the client's task has been stopped with its runtime.
    pub async fn connection(&self) -> Result<Connection, Error> {
        let (reply, answer) = oneshot::channel();
        let sent = self.commands.send(Command::Describe { reply }).await;
        sent.map_err(|_| stopped(false))?;
        answer.await.map_err(|_| stopped(false))
    }
}

/// A call that is under way.
#[derive(Debug)]
pub struct Pending {
    outcome: oneshot::Receiver<Outcome>,
    refusal: Option<Error>,
    is_write: bool,
}

impl Future for Pending {
    type Output = Result<Success, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(error) = self.refusal.take() {
            return Poll::Ready(Err(error));
        }
        let is_write = self.is_write;
        let outcome = ready!(Pin::new(&mut self.outcome).poll(context));
        Poll::Ready(outcome.map_or_else(|_| Err(stopped(is_write)), result))
    }
}

/// The client's task is gone with its runtime, and with it what it knew of the call.
pub(crate) fn stopped(may_be_executed: bool) -> Error {
    let reason = "the client's task has been stopped".to_owned();
    if may_be_executed {
        Error::Unknown { session: 0, id: 0, reason }
    } else {
        Error::Unreachable { reason }
    }
}
