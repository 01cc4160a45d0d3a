//! Watches as a program has them: streams of events that go on by themselves.

use std::collections::HashMap;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_core::client::{Config, Watcher, WatcherAction};
use quorate_core::types::Moment;
use quorate_core::wire::client::{Begin, Events};
use quorate_net::tls::Security;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use crate::Error;
use crate::driver::sleep_until;
use crate::handle::stopped;
use crate::pages::memory_of;
use crate::socket::{Event, Socket};

/// The most replies with events that wait for a program. Then the watch pauses,
/// and the node is asked for the rest when half of them are taken.
const ROOM: usize = 128;

/// How many bytes may wait, in any number of replies, for a watch that must not depend on the history.
pub(crate) const BURST_BYTES: usize = 32 << 20;

/// What a reply counts for without its events.
const REPLY_BYTES: usize = 256;

/// What a program is told, or why its watch has ended.
type Item = Result<Events, Error>;

/// A watch: a stream of events, which goes on by itself when a connection or a node is lost, from the
/// next revision, on any node, without gaps and without anything twice. Dropping it ends it.
///
/// Each item is what happened in one revision. One without events tells the newest revision, where
/// [`progress_ms`](crate::Watch::progress_ms) asks for that. After an error there is nothing more. A program that
/// stays behind for longer than the nodes keep events gets [`Error::Compacted`], which names the
/// revision to go on from. So does one whose nodes have another store than the watch began in, made
/// anew or restored: the keys are to be read again.
#[derive(Debug)]
pub struct Watching {
    events: mpsc::Receiver<Item>,
    waiting_bytes: Arc<AtomicUsize>,
    revision: u64,
    _ending: Ending,
}

impl Watching {
    /// The revision of the node when the watch began. Without a revision to begin from, whatever
    /// happens behind it is told.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Waits for what happens next.
    ///
    /// # Errors
    /// Why the watch has ended: [`Error::Compacted`] as a rule.
    pub async fn next(&mut self) -> Result<Events, Error> {
        poll_fn(|context| self.poll_next_unpin(context))
            .await
            .unwrap_or_else(|| Err(stopped(false)))
    }
}

impl Stream for Watching {
    type Item = Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Item>> {
        let polled = self.events.poll_recv(context);
        if let Poll::Ready(Some(Ok(events))) = &polled {
            self.waiting_bytes.fetch_sub(bytes_of(events), Ordering::Relaxed);
        }
        polled
    }
}

/// Ends its watch when it is dropped, also while it has not begun.
#[derive(Debug)]
struct Ending {
    token: u64,
    commands: mpsc::UnboundedSender<Command>,
}

impl Drop for Ending {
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

/// Who hears of a watch.
#[derive(Debug)]
struct Listener {
    /// Hears its revision once it has begun.
    began: Option<oneshot::Sender<Result<u64, Error>>>,
    events: mpsc::Sender<Item>,
    waiting_bytes: Arc<AtomicUsize>,
    /// Below this many waiting bytes, more than [`ROOM`] replies may wait.
    burst_bytes: usize,
}

impl Listener {
    fn has_room(&self) -> bool {
        let waiting = self.events.max_capacity() - self.events.capacity();
        waiting < ROOM || self.waiting_bytes.load(Ordering::Relaxed) < self.burst_bytes
    }
}

fn bytes_of(events: &Events) -> usize {
    let entries = events.events.iter().map(|event| &event.entry);
    let previous = events.events.iter().filter_map(|event| event.previous.as_ref()?.as_ref());
    REPLY_BYTES + entries.chain(previous).map(memory_of).sum::<usize>()
}

/// What the handles of a client share of its watches. The task begins with the first one. Its queue
/// of commands holds no more than there are callers who wait, and watches that end.
#[derive(Debug)]
pub(crate) struct Watches {
    config: Config,
    security: Security,
    next: AtomicU64,
    commands: OnceLock<mpsc::UnboundedSender<Command>>,
}

impl Watches {
    pub(crate) fn new(config: Config, security: Security) -> Arc<Self> {
        Arc::new(Self { config, security, next: AtomicU64::new(1), commands: OnceLock::new() })
    }

    pub(crate) async fn begin(
        &self,
        begin: Begin,
        burst_bytes: usize,
        within: Duration,
    ) -> Result<Watching, Error> {
        let commands = self.commands.get_or_init(|| {
            let (sender, receiver) = mpsc::unbounded_channel();
            tokio::spawn(Driver::new(self.config.clone(), self.security.clone(), receiver).run());
            sender
        });
        let token = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, events) = mpsc::channel(ROOM + burst_bytes / REPLY_BYTES);
        let waiting_bytes = Arc::new(AtomicUsize::new(0));
        let (began, beginning) = oneshot::channel();
        let to = Listener {
            began: Some(began),
            events: sender,
            waiting_bytes: Arc::clone(&waiting_bytes),
            burst_bytes,
        };
        let ending = Ending { token, commands: commands.clone() };
        drop(commands.send(Command::Follow { token, begin, to }));
        match timeout(within, beginning).await {
            Ok(Ok(revision)) => {
                Ok(Watching { events, waiting_bytes, revision: revision?, _ending: ending })
            }
            Ok(Err(_)) => Err(stopped(false)),
            Err(_) => {
                let (to, refusal) = oneshot::channel();
                drop(commands.send(Command::Explain { token, to }));
                let why = refusal.await.map(|why| format!(": {why}")).unwrap_or_default();
                let reason = format!("no node has begun the watch before the deadline{why}");
                Err(Error::Unreachable { reason })
            }
        }
    }
}

type Room = Pin<Box<dyn Future<Output = u64> + Send>>;

/// The task that has the connection of a client's watches.
struct Driver {
    watcher: Watcher,
    security: Security,
    socket: Socket,
    commands: mpsc::UnboundedReceiver<Command>,
    listeners: HashMap<u64, Listener>,
    /// Watches whose program has no room, and when it has.
    paused: FuturesUnordered<Room>,
    origin: Instant,
    /// How often a connection was opened.
    turn: usize,
}

enum Wake {
    Asked(Option<Command>),
    Happened(Event),
    Room(u64),
    Due,
}

impl Driver {
    fn new(config: Config, security: Security, commands: mpsc::UnboundedReceiver<Command>) -> Self {
        let listeners = HashMap::new();
        let paused = FuturesUnordered::new();
        let watcher = Watcher::new(config, Moment(0));
        let origin = Instant::now();
        let socket = Socket::Closed;
        Self { watcher, security, socket, commands, listeners, paused, origin, turn: 0 }
    }

    /// Runs until no client and no watch is left.
    async fn run(mut self) {
        loop {
            let wake_at = self.watcher.wake_at();
            // Rounded up, so that what is due is due when the timer ends.
            let wake_at =
                wake_at.map(|at| self.origin + at.since(Moment(0)) + Duration::from_micros(1));
            let wake = tokio::select! {
                command = self.commands.recv() => Wake::Asked(command),
                event = self.socket.event() => Wake::Happened(event),
                Some(token) = self.paused.next() => Wake::Room(token),
                () = sleep_until(wake_at) => Wake::Due,
            };
            let now = Moment(0) + self.origin.elapsed();
            match wake {
                Wake::Asked(None) => break,
                Wake::Asked(Some(command)) => self.asked(now, command),
                Wake::Room(token) => self.watcher.resume(token),
                Wake::Due => self.watcher.tick(now),
                Wake::Happened(Event::Connected) => self.watcher.connected(now),
                Wake::Happened(Event::Frame(frame)) => self.watcher.frame(now, &frame),
                Wake::Happened(Event::Lost(reason)) => {
                    log::info!("the connection of the watches is lost: {reason}");
                    self.watcher.disconnected(now);
                }
            }
            self.carry_out();
        }
        self.socket.close().await;
    }

    /// Takes all commands that are there, so that they travel together.
    fn asked(&mut self, now: Moment, command: Command) {
        let mut next = Some(command);
        while let Some(command) = next {
            match command {
                Command::Follow { token, begin, to } => {
                    self.listeners.insert(token, to);
                    self.watcher.follow(now, token, begin);
                }
                Command::Explain { token, to } => {
                    if let Some(why) = self.watcher.last_refusal(token) {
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

    fn carry_out(&mut self) {
        while let Some(action) = self.watcher.poll() {
            match action {
                WatcherAction::Connect { address } => {
                    self.socket.leave();
                    self.socket = Socket::open(address, self.turn, self.security.clone());
                    self.turn += 1;
                }
                WatcherAction::Disconnect => self.socket.leave(),
                WatcherAction::Send(message) => self.socket.send(message),
                WatcherAction::Told { token, events } => self.tell(token, events),
                WatcherAction::Began { token, revision } => self.begin(token, Ok(revision)),
                WatcherAction::Ended { token, failure } => self.end(token, failure.into()),
            }
        }
    }

    fn begin(&mut self, token: u64, began: Result<u64, Error>) {
        let began_to = self.listeners.get_mut(&token).and_then(|to| to.began.take());
        if let Some(to) = began_to {
            drop(to.send(began));
        }
    }

    /// Tells a program, or pauses its watch until there is room.
    fn tell(&mut self, token: u64, events: Events) {
        let Some(listener) = self.listeners.get(&token) else { return };
        if listener.has_room()
            && let Ok(room) = listener.events.try_reserve()
        {
            listener.waiting_bytes.fetch_add(bytes_of(&events), Ordering::Relaxed);
            room.send(Ok(events));
        } else if !listener.events.is_closed() {
            self.watcher.pause(token, &events);
            let to = listener.events.clone();
            self.paused.push(Box::pin(async move {
                // Where nobody listens any more the watch is left anyway.
                let _ = to.reserve_many(to.max_capacity() - ROOM / 2).await;
                token
            }));
        }
    }

    /// The program hears why, behind all that it was told.
    fn end(&mut self, token: u64, error: Error) {
        let Some(listener) = self.listeners.remove(&token) else { return };
        match listener.began {
            Some(to) => drop(to.send(Err(error))),
            None => drop(tokio::spawn(async move { listener.events.send(Err(error)).await })),
        }
    }
}
