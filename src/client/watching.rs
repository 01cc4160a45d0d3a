//! Watches: streams of events that resume automatically after a lost connection.

use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_protocol::client::{Config, Symptom, Watcher, WatcherAction};
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{Begin, ErrorCode, Events, KeyRange, Replies, Watched};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::Error;
use crate::driver::sleep_until;
use crate::error::stopped;
use crate::link::{Credentials, Link, reason_to_leave};
use crate::results::memory_of;
use crate::runtime::timeout;
use crate::socket::Event;

/// The most replies buffered for one watch. When the buffer is full, the watch pauses until the
/// program has taken half of them.
const BUFFERED_REPLIES: usize = 128;

/// The buffer size, in bytes, of a watch that must not depend on the history.
pub(crate) const BURST_BYTES: usize = 32 << 20;

/// The estimated memory of a reply, excluding its events.
const REPLY_BYTES: usize = 256;

/// How often the log says that a limit keeps the watches from running.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The events of one revision, or the error that ended the watch.
type Item = Result<Events, Error>;

/// A watch, as a stream of events. If a connection or node is lost, the watch resumes on any node
/// from the next revision, without gaps or duplicates. Dropping the stream ends the watch.
///
/// Each item holds the events of one revision. An item without events is a progress report,
/// requested with [`progress_ms`](crate::Watch::progress_ms). An error ends the stream.
///
/// A program that lags further than the nodes' history reaches gets [`Error::Compacted`], which
/// names the revision to continue from. It gets the same error if the store has been recreated or
/// restored, and must then read the keys again.
#[derive(Debug)]
pub struct Watching {
    events: mpsc::Receiver<Item>,
    waiting_bytes: Arc<AtomicUsize>,
    revision: u64,
    /// The error that has ended the watch.
    error: Option<Error>,
    _ending: CancelOnDrop,
}

impl Watching {
    /// The node's revision when the watch began. Unless a start revision was given, the watch
    /// reports all changes after this one.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Waits for the next events.
    ///
    /// # Errors
    /// The error that ended the watch, usually [`Error::Compacted`].
    pub async fn next(&mut self) -> Result<Events, Error> {
        poll_fn(|context| self.poll_next_unpin(context))
            .await
            .unwrap_or_else(|| Err(self.error.clone().unwrap_or_else(|| stopped(false))))
    }
}

impl Stream for Watching {
    type Item = Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Item>> {
        let item = match ready!(self.events.poll_recv(context)) {
            None if self.error.is_some() => return Poll::Ready(None),
            // The client's runtime has ended. The stream must not end without an error.
            None => Err(stopped(false)),
            Some(item) => item,
        };
        match &item {
            Ok(events) => _ = self.waiting_bytes.fetch_sub(bytes_of(events), Ordering::Relaxed),
            Err(error) => self.error = Some(error.clone()),
        }
        Poll::Ready(Some(item))
    }
}

/// Cancels its watch when dropped, even if the watch has not begun yet.
#[derive(Debug)]
struct CancelOnDrop {
    token: u64,
    commands: mpsc::UnboundedSender<Command>,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        drop(self.commands.send(Command::Leave(self.token)));
    }
}

#[derive(Debug)]
enum Command {
    Follow { token: u64, begin: Begin, to: Listener },
    Leave(u64),
    Explain { token: u64, to: oneshot::Sender<String> },
}

/// The channels to the program that owns a watch.
#[derive(Debug)]
struct Listener {
    /// Receives the node's revision when the watch begins.
    began: Option<oneshot::Sender<Result<u64, Error>>>,
    events: mpsc::Sender<Item>,
    waiting_bytes: Arc<AtomicUsize>,
    /// More than [`BUFFERED_REPLIES`] replies may be buffered, while they are below this size.
    burst_bytes: usize,
}

impl Listener {
    fn has_buffer_space(&self) -> bool {
        let waiting = self.events.max_capacity() - self.events.capacity();
        waiting < BUFFERED_REPLIES || self.waiting_bytes.load(Ordering::Relaxed) < self.burst_bytes
    }
}

fn bytes_of(events: &Events) -> usize {
    let entries = events.events.iter().map(|event| &event.entry);
    let previous = events.events.iter().filter_map(|event| event.previous.as_ref()?.as_ref());
    REPLY_BYTES + entries.chain(previous).map(memory_of).sum::<usize>()
}

/// The watch state shared by a client's handles. The task starts with the first watch. Its command
/// queue is bounded by the number of waiting callers and dropped watches.
#[derive(Debug)]
pub(crate) struct Watches {
    config: Config,
    credentials: Credentials,
    next: AtomicU64,
    commands: OnceLock<mpsc::UnboundedSender<Command>>,
}

impl Watches {
    pub(crate) fn new(config: Config, credentials: Credentials) -> Self {
        Self { config, credentials, next: AtomicU64::new(1), commands: OnceLock::new() }
    }

    pub(crate) fn settings(&self) -> (&Config, &Credentials) {
        (&self.config, &self.credentials)
    }

    pub(crate) async fn begin(
        &self,
        runtime: &Handle,
        begin: Begin,
        burst_bytes: usize,
        within: Duration,
    ) -> Result<Watching, Error> {
        let commands = self.commands.get_or_init(|| {
            let (sender, receiver) = mpsc::unbounded_channel();
            runtime
                .spawn(Driver::new(self.config.clone(), self.credentials.clone(), receiver).run());
            sender
        });
        let token = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, events) = mpsc::channel(BUFFERED_REPLIES + burst_bytes / REPLY_BYTES);
        let waiting_bytes = Arc::new(AtomicUsize::new(0));
        let (began, beginning) = oneshot::channel();
        let to = Listener {
            began: Some(began),
            events: sender,
            waiting_bytes: Arc::clone(&waiting_bytes),
            burst_bytes,
        };
        let ending = CancelOnDrop { token, commands: commands.clone() };
        drop(commands.send(Command::Follow { token, begin, to }));
        match timeout(within, beginning).await {
            Ok(Ok(revision)) => Ok(Watching {
                events,
                waiting_bytes,
                revision: revision?,
                error: None,
                _ending: ending,
            }),
            Ok(Err(_)) => Err(stopped(false)),
            Err(_) => {
                let (to, refusal) = oneshot::channel();
                drop(commands.send(Command::Explain { token, to }));
                let why = refusal.await.map(|why| format!(": {why}")).unwrap_or_default();
                let reason = format!("no node started the watch before the deadline{why}");
                Err(Error::Unreachable { reason })
            }
        }
    }
}

type BufferSpace = Pin<Box<dyn Future<Output = u64> + Send>>;

/// The task that owns the connection for a client's watches.
struct Driver {
    watcher: Watcher,
    link: Link,
    commands: mpsc::UnboundedReceiver<Command>,
    listeners: HashMap<u64, Listener>,
    /// One future per paused watch, which completes when its buffer has space again.
    paused: FuturesUnordered<BufferSpace>,
    /// Why a node last refused the connection or a watch for a limit, unless one has begun since.
    limit: Option<String>,
    warned: Option<Instant>,
    origin: Instant,
}

enum Wake {
    Command(Option<Command>),
    Socket(Event),
    BufferSpace(u64),
    Due,
}

impl Driver {
    fn new(
        config: Config,
        credentials: Credentials,
        commands: mpsc::UnboundedReceiver<Command>,
    ) -> Self {
        let listeners = HashMap::new();
        let paused = FuturesUnordered::new();
        // A watcher waits this long twice: for progress, and then for the node's status.
        let silence = config.silence - config.silence / 4;
        let watcher = Watcher::new(Config { silence, ..config }, Moment(0));
        let origin = Instant::now();
        let link = Link::new("watch connection", credentials);
        Self { watcher, link, commands, listeners, paused, limit: None, warned: None, origin }
    }

    /// Runs until no client and no watch is left.
    async fn run(mut self) {
        loop {
            let wake_at = self.watcher.wake_at();
            // Round up, so that the deadline has passed when the timer fires.
            let wake_at =
                wake_at.map(|at| self.origin + at.since(Moment(0)) + Duration::from_micros(1));
            let wake = tokio::select! {
                command = self.commands.recv() => Wake::Command(command),
                event = self.link.event() => Wake::Socket(event),
                Some(token) = self.paused.next() => Wake::BufferSpace(token),
                () = sleep_until(wake_at) => Wake::Due,
            };
            let now = Moment(0) + self.origin.elapsed();
            let mut frame = None;
            match wake {
                Wake::Command(None) => break,
                Wake::Command(Some(command)) => self.handle_commands(now, command),
                Wake::BufferSpace(token) => self.watcher.resume(token),
                Wake::Due => self.watcher.tick(now),
                Wake::Socket(Event::Connected) => {
                    self.watcher.connected_after(now, self.link.address(), self.link.opening());
                }
                Wake::Socket(Event::Frame(bytes)) => self.watcher.frame(now, frame.insert(bytes)),
                Wake::Socket(Event::Arriving) => self.watcher.frame(now, &Bytes::new()),
                Wake::Socket(Event::Lost(reason)) => {
                    if Symptom::all_in(&reason).contains(&Symptom::TooManyConnections) {
                        self.report_limit(reason);
                    }
                    self.watcher.disconnected(now);
                }
            }
            self.carry_out(frame.as_ref());
        }
        self.link.close().await;
    }

    /// Handles all queued commands, so that their requests are sent in one batch.
    fn handle_commands(&mut self, now: Moment, command: Command) {
        let mut next = Some(command);
        while let Some(command) = next {
            match command {
                Command::Follow { token, begin, to } => {
                    self.listeners.insert(token, to);
                    self.watcher.follow(now, token, begin);
                }
                Command::Explain { token, to } => {
                    if let Some(why) = self.watcher.last_refusal(token).or(self.limit.as_deref()) {
                        drop(to.send(why.to_owned()));
                    }
                }
                Command::Leave(token) => {
                    self.listeners.remove(&token);
                    self.watcher.leave(now, token);
                }
            }
            next = self.commands.try_recv().ok();
        }
    }

    /// Executes the watcher's actions. `frame` is the message that caused them, if any.
    fn carry_out(&mut self, frame: Option<&Bytes>) {
        while let Some(action) = self.watcher.poll() {
            match action {
                WatcherAction::Connect { .. } => {
                    // Watches have no session, so any connection may use a new token.
                    self.link.update_token();
                    self.link.race(self.watcher.race());
                }
                WatcherAction::Disconnect if self.listeners.is_empty() => {
                    self.link.leave("no watch is left");
                }
                WatcherAction::Disconnect => {
                    if let Some(why) = frame.and_then(overload_in) {
                        self.report_limit(why);
                    }
                    self.link.leave(&reason_to_leave(frame));
                }
                WatcherAction::Send(message) => self.link.send(message),
                WatcherAction::Deliver { token, events } => self.deliver(token, events),
                WatcherAction::Began { token, revision } => self.begin(token, Ok(revision)),
                WatcherAction::Ended { token, failure } => self.end(token, failure.into()),
            }
        }
    }

    /// Unlike an outage, a limit does not pass by itself, so the program's owner must hear of it.
    fn report_limit(&mut self, why: String) {
        if self.warned.is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            log::warn!("watches and views get no changes until a node accepts them: {why}");
        }
        self.limit = Some(why);
    }

    fn begin(&mut self, token: u64, began: Result<u64, Error>) {
        self.limit = None;
        let began_to = self.listeners.get_mut(&token).and_then(|to| to.began.take());
        if let Some(to) = began_to {
            drop(to.send(began));
        }
    }

    /// Delivers events to the program, or pauses the watch if its buffer is full.
    fn deliver(&mut self, token: u64, events: Events) {
        let Some(listener) = self.listeners.get(&token) else { return };
        if listener.has_buffer_space()
            && let Ok(permit) = listener.events.try_reserve()
        {
            listener.waiting_bytes.fetch_add(bytes_of(&events), Ordering::Relaxed);
            permit.send(Ok(events));
        } else if !listener.events.is_closed() {
            self.watcher.pause(token, &events);
            let to = listener.events.clone();
            self.paused.push(Box::pin(async move {
                // This fails only if the stream was dropped, which cancels the watch anyway.
                let _ = to.reserve_many(to.max_capacity() - BUFFERED_REPLIES / 2).await;
                token
            }));
        }
    }

    /// Delivers the error that ended a watch, after all buffered events.
    fn end(&mut self, token: u64, error: Error) {
        let Some(listener) = self.listeners.remove(&token) else { return };
        match listener.began {
            Some(to) => drop(to.send(Err(error))),
            None => drop(tokio::spawn(async move { listener.events.send(Err(error)).await })),
        }
    }
}

/// The text of a message's refusal for a limit, if it has one.
fn overload_in(frame: &Bytes) -> Option<String> {
    let mut failures = Replies::new(frame).filter_map(|reply| reply.ok()?.result.err());
    failures.find(|failure| failure.code == ErrorCode::Overloaded).map(|failure| failure.message)
}

/// Converts a range to the form that a watch takes.
pub(crate) fn watched(keys: KeyRange) -> Watched {
    match keys {
        KeyRange::Prefix(prefix) => Watched::Prefix(prefix),
        KeyRange::Between { start, end } => Watched::Range { start, end },
    }
}
