//! The program's handle to a node.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use quorate_actors::runtime::fatal::{Fate, guard};
use quorate_client::{Builder, Client};
use tempfile::TempDir;
use tokio::sync::{mpsc, oneshot, watch};

use crate::life::{self, AskReady, Owner, Started};
use crate::{Config, Ended, Error, ErrorKind};

/// How long dropping a node waits for it. A disk that hangs must not hang the program.
const DROP_WAIT: Duration = Duration::from_secs(10);

/// A running node. It has threads of its own, and its futures work with any executor.
///
/// Dropping it stops the node like [`stop`](Self::stop), and blocks until that is done, for at
/// most 10 s.
pub struct Node {
    started: Started,
    asks_ready: mpsc::UnboundedSender<AskReady>,
    thread: Thread,
}

/// The node's first thread, which is stopped when this is dropped.
struct Thread {
    asks_to_stop: watch::Sender<bool>,
    end: Arc<End>,
    /// Dropped after the node has stopped.
    _temporary: Option<Arc<TempDir>>,
}

/// How the node ended, for callers that await it and for those that block.
#[derive(Default)]
struct End {
    ended: watch::Sender<Option<Ended>>,
    /// The thread, until it is joined. A node that has halted is never joined.
    thread: Mutex<Option<JoinHandle<()>>>,
    changed: Condvar,
}

impl Node {
    /// Starts a node, and returns once it has loaded its data and listens. It does not wait for the
    /// other members; [`ready`](Self::ready) does.
    ///
    /// A new node with `cluster.join` first asks that cluster for its id, for up to a minute.
    /// Dropping the future cancels the start.
    ///
    /// # Errors
    /// If the configuration is invalid, an address is taken, or the data directory is in use,
    /// damaged or another node's. [`Error::kind`] says which.
    pub async fn start(mut config: Config) -> Result<Self, Error> {
        let (report, mut reported) = mpsc::unbounded_channel();
        let (asks_ready, questions) = mpsc::unbounded_channel();
        let (asks_to_stop, stop) = watch::channel(false);
        let owner = Owner { started: report, asks_ready: questions, asks_to_stop: stop };
        // The thread must not keep the directory, since a node that halts never lets go.
        let _temporary = config.temporary.take();
        let thread = Thread { asks_to_stop, end: spawn(config, owner)?, _temporary };
        let started = tokio::select! {
            biased;
            Some(started) = reported.recv() => started?,
            ended = thread.end.wait() => return Err(ended.start_error()),
        };
        Ok(Self { started, asks_ready, thread })
    }

    /// Waits until the node knows a leader and has caught up with it. That takes as long as a
    /// majority is missing; [`ready_within`](Self::ready_within) has a time limit.
    ///
    /// # Errors
    /// If the node has ended, or ends meanwhile.
    pub async fn ready(&self) -> Result<(), Error> {
        self.ready_by(None).await
    }

    /// Like [`ready`](Self::ready), with a time limit. A limit of zero asks how the node is now.
    ///
    /// # Errors
    /// [`ErrorKind::NotReady`] with what the node is waiting for, or [`ErrorKind::Ended`].
    pub async fn ready_within(&self, limit: Duration) -> Result<(), Error> {
        self.ready_by(Instant::now().checked_add(limit)).await
    }

    async fn ready_by(&self, deadline: Option<Instant>) -> Result<(), Error> {
        let (answer, answered) = oneshot::channel();
        // A node that has halted would never take the question.
        if self.thread.end.ended.borrow().is_none() {
            drop(self.asks_ready.send(AskReady { deadline, answer }));
        }
        tokio::select! {
            biased;
            ended = self.ended() => Err(ended.error()),
            Ok(ready) = answered => ready,
        }
    }

    /// Returns a new client that begins with this node. It connects over a socket like any other
    /// client, with the same guarantees, and goes on with the other members if this node ends.
    /// Its calls wait for a leader until their deadline.
    ///
    /// # Errors
    /// See [`Builder::start`].
    ///
    /// # Panics
    /// In a tokio runtime without time and I/O.
    pub async fn client(&self) -> Result<Client, quorate_client::Error> {
        self.client_builder().start()
    }

    /// The addresses and TLS settings of [`client`](Self::client). Add a token or other options.
    #[must_use]
    pub fn client_builder(&self) -> Builder {
        self.started.client.clone()
    }

    /// The `host:port` at which programs on this machine reach the node, with Quorate's clients,
    /// HTTP or etcd's API.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.started.address
    }

    /// Waits until the node has ended, and returns why. From then on it sends and acknowledges
    /// nothing.
    pub async fn ended(&self) -> Ended {
        self.thread.end.wait().await
    }

    /// Stops the node: it hands leadership over, answers the requests in flight and syncs its log.
    /// Afterwards its threads, ports and files are free, so it can be started again.
    ///
    /// Returns [`Ended::Stopped`], or the reason for which the node ended by itself.
    pub async fn stop(&self) -> Ended {
        self.thread.asks_to_stop.send_replace(true);
        self.ended().await
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ended = self.thread.end.ended.borrow().clone();
        out.debug_struct("Node").field("address", &self.address()).field("ended", &ended).finish()
    }
}

fn spawn(config: Config, mut owner: Owner) -> Result<Arc<End>, Error> {
    let end = Arc::new(End::default());
    let own = Arc::clone(&end);
    let live = move || {
        let on_halt = Arc::clone(&own);
        let fate = Fate::begin(move |halted| on_halt.set(Ended::of(&halted)));
        let lived = guard(|| life::live(&config, &mut owner, &fate));
        if let Err(error) = &lived {
            drop(owner.started.send(Err(error.clone())));
        }
        own.set(life::outcome(&lived));
    };
    let thread = std::thread::Builder::new().name("quorate-node".to_owned()).spawn(live);
    let thread = thread.map_err(|error| {
        Error::new(ErrorKind::Internal, "server", format!("cannot start a thread: {error}"))
    })?;
    *end.thread.lock().unwrap_or_else(PoisonError::into_inner) = Some(thread);
    Ok(end)
}

impl End {
    fn set(&self, ended: Ended) {
        // Held so that a blocked caller cannot miss the change.
        let _thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        self.ended.send_replace(Some(ended));
        self.changed.notify_all();
    }

    async fn wait(&self) -> Ended {
        let mut changes = self.ended.subscribe();
        let ended = changes.wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone());
        self.join();
        ended.expect("the sender is in `self`")
    }

    /// Takes only a moment, because reporting `Stopped` is the last thing that the thread does.
    fn join(&self) {
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        if *self.ended.borrow() == Some(Ended::Stopped)
            && let Some(thread) = thread.take()
        {
            drop(thread.join());
        }
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.asks_to_stop.send_replace(true);
        let End { ended, thread, changed } = &*self.end;
        let thread = thread.lock().unwrap_or_else(PoisonError::into_inner);
        drop(changed.wait_timeout_while(thread, DROP_WAIT, |_| ended.borrow().is_none()));
        if ended.borrow().is_none() {
            log::warn!("node: it has not stopped after {DROP_WAIT:?}, and goes on stopping");
        }
        self.end.join();
    }
}
