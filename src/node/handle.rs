//! The program's handle to a node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_client::{Builder, Client, Grant, Mode, NodeId, Status};
use tempfile::TempDir;
use tokio::sync::{mpsc, oneshot, watch};

use crate::end::End;
use crate::leadership::Observer;
use crate::lifecycle::{Owner, Started};
use crate::owner_requests::OwnerRequest;
use crate::{Config, Ended, Error, Health, Leadership, LeadershipChanges};

/// A running node. It has threads of its own, and its futures work with any executor.
///
/// Dropping it stops the node like [`stop`](Self::stop), and blocks until that is done, for at
/// most 10 s.
pub struct Node {
    started: Started,
    observer: Observer,
    questions: mpsc::UnboundedSender<OwnerRequest>,
    thread: Thread,
}

/// The node's first thread, which is stopped when this is dropped.
struct Thread {
    asks_to_stop: watch::Sender<bool>,
    end: Arc<End>,
    /// Dropped after the node has stopped.
    _temporary: Option<Arc<TempDir>>,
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
        let (questions, asked) = mpsc::unbounded_channel();
        let (asks_to_stop, stop) = watch::channel(false);
        let owner = Owner { started: report, questions: asked, asks_to_stop: stop };
        // The thread must not own the temporary directory, since a stuck thread would never remove
        // it.
        let _temporary = config.temporary.take();
        let thread = Thread { asks_to_stop, end: End::of_new_node(config, owner)?, _temporary };
        let (started, leaders) = tokio::select! {
            biased;
            Some(started) = reported.recv() => started?,
            ended = thread.end.wait() => return Err(ended.start_error()),
        };
        let observer = Observer { id: started.id, leaders, ended: thread.end.reason.subscribe() };
        Ok(Self { started, observer, questions, thread })
    }

    /// Waits until the node knows a leader and has caught up with it. The wait lasts for as long as
    /// a majority is missing; [`ready_within`](Self::ready_within) has a time limit.
    ///
    /// # Errors
    /// If the node has ended, or ends meanwhile.
    pub async fn ready(&self) -> Result<(), Error> {
        self.ready_by(None).await
    }

    /// Like [`ready`](Self::ready), with a time limit. A limit of zero asks how the node is now.
    ///
    /// # Errors
    /// [`NotReady`](crate::ErrorKind::NotReady) with what the node is waiting for, or
    /// [`Ended`](crate::ErrorKind::Ended).
    pub async fn ready_within(&self, limit: Duration) -> Result<(), Error> {
        self.ready_by(Instant::now().checked_add(limit)).await
    }

    async fn ready_by(&self, deadline: Option<Instant>) -> Result<(), Error> {
        self.ask(|answer| OwnerRequest::Ready(deadline, answer)).await?
    }

    async fn ask<T>(
        &self,
        question: impl FnOnce(oneshot::Sender<T>) -> OwnerRequest,
    ) -> Result<T, Error> {
        let (answer, answered) = oneshot::channel();
        // Do not ask a node that has ended: if it is stuck, it would never read the question.
        if self.thread.end.reason.borrow().is_none() {
            drop(self.questions.send(question(answer)));
        }
        tokio::select! {
            biased;
            ended = self.thread.end.await_reason() => Err(ended.error()),
            Ok(answer) = answered => Ok(answer),
        }
    }

    /// The node's id.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.observer.id
    }

    /// Whether this node leads Raft, as far as it knows. That is not mutual exclusion: see
    /// [`Leadership`].
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.leadership().is_leader
    }

    /// Who leads Raft now, as far as this node knows.
    #[must_use]
    pub fn leadership(&self) -> Leadership {
        self.observer.now().unwrap_or_default()
    }

    /// Returns a stream of the current [`leadership`](Self::leadership) and its changes.
    pub fn leadership_changes(&self) -> LeadershipChanges {
        self.observer.clone().changes()
    }

    /// This node's own status, with the names of its alarms. It needs no quorum and no token.
    /// [`Client::status`] describes whichever node the client has moved to.
    ///
    /// # Errors
    /// If the node has ended.
    pub async fn status(&self) -> Result<Status, Error> {
        self.ask(OwnerRequest::Status).await
    }

    /// Asks all members for their status, and judges the cluster. It needs no quorum and no token,
    /// and waits up to 2 s for a member that is silent.
    ///
    /// # Errors
    /// If the node has ended.
    pub async fn health(&self) -> Result<Health, Error> {
        self.ask(OwnerRequest::Health).await
    }

    /// What `GET /metrics` returns, in Prometheus's text format 0.0.4. It needs no token, and works
    /// even if `metrics.enabled` is false.
    ///
    /// # Errors
    /// If the node has ended.
    pub async fn metrics(&self) -> Result<String, Error> {
        self.ask(OwnerRequest::Metrics).await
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

    /// Makes an open cluster require tokens, as a test needs it. Returns the secret of the new token
    /// `admin`, for [`Builder::token`] on a [`client_builder`](Self::client_builder).
    ///
    /// # Errors
    /// See [`Client::create_token`].
    ///
    /// # Panics
    /// In a tokio runtime without time and I/O.
    pub async fn require_tokens(&self) -> Result<String, quorate_client::Error> {
        let secret = self.client().await?.create_token("admin", Grant::all(), None).await?;
        // A client without a token would not get the reply.
        self.client_builder().token(secret.clone()).start()?.set_access(Mode::Require).await?;
        Ok(secret)
    }

    /// The `host:port` at which programs on this machine reach the node, with Quorate's clients,
    /// HTTP or etcd's API.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.started.address
    }

    /// Waits until the node has ended, and returns why. Its threads, ports and files are free then,
    /// so it can be started again. If a failed node has not released them after 10 s, because its
    /// disk hangs, this returns anyway.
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
        let ended = self.thread.end.reason.borrow().clone();
        let mut node = out.debug_struct("Node");
        node.field("id", &self.id().0).field("address", &self.address());
        node.field("ended", &ended).finish()
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.asks_to_stop.send_replace(true);
        if !self.end.block() {
            log::warn!("node: still stopping; its files are not closed yet");
        }
    }
}
