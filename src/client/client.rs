//! The client handle. Each call sends a message to the driver task and awaits the outcome.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::client::{Config, Outcome};
use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::{
    Append, Begin, CompareAndSwap, Consistency, Delete, ErrorCode, Expect, Get, Increment,
    KeyRange, MemberInfo, Op, Put, Range, Status, Success, Watch,
};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::deliver_outcomes::{Outcomes, Reply};
use crate::driver::{Command, Connection};
use crate::error::{result, stopped};
use crate::give_up_in_outage::OUTAGE_REASON;
use crate::guarded_block::{Block, writes};
use crate::last_resort::LastResort;
use crate::link::Credentials;
use crate::renewal::Spare;
use crate::runtime::Home;
use crate::trace::Trace;
use crate::translations::Translations;
use crate::watching::{BURST_BYTES, Watches, Watching};
use crate::{
    Appended, Builder, Committed, Deleted, DeletedRange, Error, Found, Incremented, Read, Store,
    Swapped, Txn, Written, results, unset_arguments,
};

/// Longer deadlines are cut to this, because adding them to the clock could overflow.
const LONGEST_DEADLINE: Duration = Duration::from_secs(10 * 365 * 86_400);

/// A handle to a client's background task, cheap to clone. When the last handle is dropped, the
/// task finishes the submitted calls and closes the connection. The session remains until it
/// expires, unless [`Client::close`] ends it.
#[derive(Clone, Debug)]
pub struct Client {
    commands: mpsc::Sender<Command>,
    deadline: Duration,
    pub(crate) shared: Arc<Shared>,
}

/// What all handles of a client have in common.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) home: Home,
    watches: Watches,
    pub(crate) spare: Spare,
    pub(crate) last_resort: LastResort,
    pub(crate) translations: Translations,
}

impl Client {
    /// Returns a builder for a new client.
    #[must_use]
    pub fn builder() -> Builder {
        Builder::default()
    }

    pub(crate) fn new(
        home: Home,
        commands: mpsc::Sender<Command>,
        deadline: Duration,
        watches: Watches,
    ) -> Self {
        let shared = Shared {
            home,
            watches,
            spare: Spare::default(),
            last_resort: LastResort::default(),
            translations: Translations::default(),
        };
        Self { commands, deadline, shared: Arc::new(shared) }
    }

    /// The runtime of all this client's tasks, whichever runtime calls it.
    pub(crate) fn runtime(&self) -> &Handle {
        self.shared.home.handle()
    }

    /// Returns a handle to the same client whose calls have another time limit.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self { deadline, ..self.clone() }
    }

    /// Whether the client's task has ended with its runtime.
    pub(crate) fn has_stopped(&self) -> bool {
        self.commands.is_closed()
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.deadline.min(LONGEST_DEADLINE)
    }

    /// The settings and credentials that the client was built with.
    pub(crate) fn settings(&self) -> (&Config, &Credentials) {
        self.shared.watches.settings()
    }

    /// Returns the simpler interface that suits most programs. It borrows keys and values, scans
    /// whole ranges and follows their changes.
    #[must_use]
    pub fn store(&self) -> Store {
        self.clone().into()
    }

    /// Sets a key. The methods of `Client` take their keys and values without copying them; those of
    /// [`Store`] also take a borrowed `&str`.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        let put = Put { key: key.into(), value: value.into(), ..Put::default() };
        self.call(Op::Put(put), None).await.map(results::written)
    }

    /// Adds bytes at the end of a key's value; a missing key counts as empty.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn append(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Appended, Error> {
        let append = Append { key: key.into(), value: value.into() };
        self.call(Op::Append(append), None).await.map(results::appended)
    }

    /// Reads a key, linearizably.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Read, Error> {
        self.read(Get { key: key.into(), ..Get::default() }).await
    }

    /// Reads a key from the nearest node's local state, which may be out of date. It needs no
    /// leader. Unless the client is pinned, the result includes the client's own answered writes.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn get_stale(&self, key: impl Into<Bytes>) -> Result<Read, Error> {
        let consistency = Consistency::Stale;
        self.read(Get { key: key.into(), consistency, ..Get::default() }).await
    }

    /// Reads with all options of `get`.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn read(&self, get: Get) -> Result<Read, Error> {
        self.call(Op::Get(get), None).await.map(results::read)
    }

    /// Removes a key.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<Deleted, Error> {
        let delete = Delete { key: key.into(), ..Delete::default() };
        self.call(Op::Delete(delete), None).await.map(results::deleted)
    }

    /// Sets a key if it matches `expect`. A `value` of `None` deletes the key.
    ///
    /// # Errors
    /// See [`Client::call`]. A mismatch is not an error.
    pub async fn compare_and_swap(
        &self,
        key: impl Into<Bytes>,
        expect: Expect,
        value: Option<Bytes>,
    ) -> Result<Swapped, Error> {
        let swap = CompareAndSwap { key: key.into(), expect, value };
        self.call(Op::CompareAndSwap(swap), None).await.map(results::swapped)
    }

    /// Adds to a decimal number; a missing key counts as 0.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if the value is not a number or the sum overflows.
    pub async fn increment(&self, key: impl Into<Bytes>, by: i64) -> Result<Incremented, Error> {
        let increment = Increment { key: key.into(), by };
        self.call(Op::Increment(increment), None).await.map(results::incremented)
    }

    /// Reads the first page of a range, in key order.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn range(&self, keys: KeyRange) -> Result<Found, Error> {
        self.page(Range::of(keys)).await
    }

    /// Reads a page with all options of `range`.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn page(&self, range: Range) -> Result<Found, Error> {
        self.call(Op::Range(range), None).await.map(results::found)
    }

    /// Removes all keys of a range atomically.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if the prefix or a bound is empty: use
    /// [`delete_everything`](Self::delete_everything) or [`delete_from`](Self::delete_from).
    pub async fn delete_range(&self, keys: KeyRange) -> Result<DeletedRange, Error> {
        self.call(unset_arguments::delete_range(keys)?, None).await.map(results::deleted_range)
    }

    /// Removes the key `start` and all keys after it, atomically.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if `start` is empty.
    pub async fn delete_from(&self, start: impl Into<Bytes>) -> Result<DeletedRange, Error> {
        self.call(unset_arguments::delete_from(start.into())?, None)
            .await
            .map(results::deleted_range)
    }

    /// Removes every key of the store, atomically.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn delete_everything(&self) -> Result<DeletedRange, Error> {
        self.call(unset_arguments::delete_everything(), None).await.map(results::deleted_range)
    }

    /// Executes a transaction, such as a [`Txn`], atomically.
    ///
    /// # Errors
    /// See [`Client::call`]. A false condition is not an error. If an operation fails, the
    /// transaction fails with that error and writes nothing.
    pub async fn transaction(&self, transaction: impl Into<Txn>) -> Result<Committed, Error> {
        self.call(Op::Transaction(transaction.into().checked()?), None)
            .await
            .map(results::committed)
    }

    /// Watches keys for changes, from the next revision or from a given one. The watch reports
    /// every write made after this returns.
    ///
    /// A client's watches share a separate connection, which may go to any node.
    ///
    /// # Errors
    /// [`Error::Compacted`] if no node still has the events from that revision. For other errors
    /// see [`Client::call`].
    pub async fn watch(&self, watch: Watch) -> Result<Watching, Error> {
        self.begin_watch(watch.into()).await
    }

    /// Like [`watch`](Self::watch) with [`return_previous`](Watch::return_previous), but continues
    /// if a revision's previous entries are too large to send, as when many long values are
    /// deleted. Those events come without [`previous`](crate::Event::previous), whereas `watch`
    /// would end.
    ///
    /// # Errors
    /// See [`Client::watch`].
    pub async fn watch_omitting_long_previous(&self, watch: Watch) -> Result<Watching, Error> {
        let watch = Watch { return_previous: true, ..watch };
        self.begin_watch(Begin { omit_long_previous: true, ..watch.into() }).await
    }

    async fn begin_watch(&self, begin: Begin) -> Result<Watching, Error> {
        self.shared.watches.begin(self.runtime(), begin, 0, self.deadline()).await
    }

    /// A watch that buffers bursts of events, instead of fetching them from the history again.
    pub(crate) async fn watch_bursts(&self, watch: Watch) -> Result<Watching, Error> {
        let begin = Begin { omit_long_previous: watch.return_previous, ..watch.into() };
        self.shared.watches.begin(self.runtime(), begin, BURST_BYTES, self.deadline()).await
    }

    /// The state of the connected node.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn status(&self) -> Result<Status, Error> {
        self.call(Op::Status, None).await.map(results::status)
    }

    /// The cluster's members.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn members(&self) -> Result<Vec<MemberInfo>, Error> {
        self.call(Op::Members, None).await.map(results::members)
    }

    /// Keeps the session alive. An idle client does this automatically.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn ping(&self) -> Result<(), Error> {
        self.call(Op::Ping, None).await.map(drop)
    }

    /// Ends the session permanently. Wait for other calls to finish first. Once no node has served
    /// the client for 3 s, this waits only 1 s.
    ///
    /// # Errors
    /// See [`Client::call`]. The session then expires after its time to live.
    pub async fn close(self) -> Result<(), Error> {
        let outage = || Err(Error::Unreachable { reason: OUTAGE_REASON.to_owned() });
        self.unless_out_of_service(self.call(Op::Bye, None)).await.unwrap_or_else(outage).map(drop)
    }

    /// Executes any operation. `deadline` is measured from now, and defaults to the client's.
    ///
    /// # Errors
    /// Any [`Error`]. Only [`Error::Unknown`] means that the operation may have been executed.
    pub async fn call(&self, op: Op, deadline: Option<Duration>) -> Result<Success, Error> {
        self.submit(op, deadline).await
    }

    /// Settles a write that failed with [`Error::Unknown`] by resending it with the same id. The
    /// write is executed exactly once, either now or earlier. It may take effect after newer
    /// writes.
    ///
    /// ```no_run
    /// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// let mut added = client.increment("orders", 1).await.map(drop);
    /// while let Err(error) = &added && error.may_resolve() {
    ///     added = client.resolve(error).await.map(drop); // never increments twice
    /// }
    /// # added
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Client::call`]. [`Error::Unknown`] again if no reply arrives in time, or if the
    /// outcome can no longer be determined because the session has ended or a thousand newer writes
    /// were sent. An `error` other than [`Error::Unknown`] is returned unchanged.
    pub async fn resolve(&self, error: &Error) -> Result<Success, Error> {
        let Error::Unknown { session, id, .. } = error else { return Err(error.clone()) };
        let (reply, outcome) = oneshot::channel();
        let deadline = Instant::now() + self.deadline();
        let session = *session;
        let id = *id;
        let trace = Trace::begin("resolve");
        let reply = Reply::one(reply, &trace);
        let asked =
            Command::Resolve { session, id, deadline, reply, blocks: Block::of_caller(self) };
        let translate = self.shared.translations.of(id);
        let refusal = self.commands.send(asked).await.err().map(|_| stopped(true));
        Pending { outcome, refusal, has_effect: true, trace }.await.map(translate)
    }

    /// Like [`Client::call`], but starts the operation at once, so that you can submit many and
    /// then await them. Dropping the future does not cancel the operation.
    #[must_use = "await the future to get the outcome"]
    pub fn submit(&self, op: Op, deadline: Option<Duration>) -> Pending {
        let trace = Trace::begin(op.name());
        self.submit_with(op, deadline, trace)
    }

    pub(crate) fn submit_with(&self, op: Op, deadline: Option<Duration>, trace: Trace) -> Pending {
        let (reply, outcome) = oneshot::channel();
        let has_effect = op.has_effect();
        let reply = Reply::one(reply, &trace);
        let refusal = self.send(op, deadline, reply).err().map(|(_, error)| error);
        Pending { outcome, refusal, has_effect, trace }
    }

    /// Like [`Client::submit`], but appends the outcome to a queue, identified by `tag`. Each
    /// submitted call appears in the queue exactly once.
    pub fn submit_to(&self, outcomes: &Outcomes, tag: u64, op: Op, deadline: Option<Duration>) {
        let reply = outcomes.reply(tag, op.has_effect(), Trace::begin(op.name()));
        if let Err((reply, error)) = self.send(op, deadline, reply) {
            reply.refuse(error);
        }
    }

    /// Passes a call to the client's task. Returns `reply` if the task cannot accept the call.
    fn send(&self, op: Op, deadline: Option<Duration>, reply: Reply) -> Result<(), (Reply, Error)> {
        let blocks = if writes(&op) { Block::of_caller(self) } else { Vec::new() };
        let within = deadline.unwrap_or(self.deadline).min(LONGEST_DEADLINE);
        let deadline = Instant::now() + within;
        let refused = |command: Command, error: Error| match command {
            Command::Call { reply, .. } => Err((reply, error)),
            Command::Describe { .. }
            | Command::CheckOutage { .. }
            | Command::Resolve { .. }
            | Command::Wait { .. }
            | Command::AwaitWelcome { .. } => Ok(()),
        };
        match self.commands.try_send(Command::Call { op, deadline, reply, blocks }) {
            Ok(()) => Ok(()),
            Err(mpsc::error::TrySendError::Full(command)) => {
                let message = "too many calls are waiting inside the client";
                refused(command, Error::refused(ErrorCode::Overloaded, message))
            }
            Err(mpsc::error::TrySendError::Closed(command)) => refused(command, stopped(false)),
        }
    }

    /// Passes a command without an effect to the client's task.
    pub(crate) async fn command(&self, command: Command) -> Result<(), Error> {
        self.commands.send(command).await.map_err(|_| stopped(false))
    }

    /// Waits until a node has accepted the client.
    pub(crate) async fn await_welcome(&self) -> Result<(), Error> {
        let (reply, outcome) = oneshot::channel();
        let deadline = Instant::now() + self.deadline();
        let reply = Reply::one(reply, &Trace::default());
        self.command(Command::AwaitWelcome { deadline, reply }).await?;
        outcome.await.map_or_else(|_| Err(stopped(false)), result).map(drop)
    }

    pub(crate) async fn is_in_long_outage(&self) -> bool {
        let (reply, answer) = oneshot::channel();
        drop(self.commands.send(Command::CheckOutage { reply }).await);
        answer.await.unwrap_or(true)
    }

    /// Returns the current session and the connected node.
    ///
    /// # Errors
    /// When the client's task has been stopped with its runtime.
    pub async fn connection(&self) -> Result<Connection, Error> {
        Ok(self.describe().await?.0)
    }

    /// The connection, and the store of the node that most recently accepted the client.
    pub(crate) async fn describe(&self) -> Result<(Connection, StoreId), Error> {
        let (reply, answer) = oneshot::channel();
        self.command(Command::Describe { reply }).await?;
        answer.await.map_err(|_| stopped(false))
    }
}

/// The future of a submitted call.
#[derive(Debug)]
pub struct Pending {
    outcome: oneshot::Receiver<Outcome>,
    refusal: Option<Error>,
    has_effect: bool,
    trace: Trace,
}

impl Future for Pending {
    type Output = Result<Success, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let ended = match self.refusal.take() {
            Some(error) => Err(error),
            None => ready!(Pin::new(&mut self.outcome).poll(context))
                .map_or_else(|_| Err(stopped(self.has_effect)), result),
        };
        self.trace.end(&ended);
        Poll::Ready(ended)
    }
}
