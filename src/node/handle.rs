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
///
/// # What the node shares with your program
///
/// - It writes through the `log` crate, so `log.level` and `log.format` have no effect. It prints
///   nothing, handles no signals, and reads no `QUORATE_*` variables.
/// - It sets no panic hook, and catches panics around each of its tasks. Your hook sees each panic
///   first. In a program built with `panic = "abort"`, a failed node keeps its threads and its
///   directory until the program exits.
/// - It changes no limit of the process. It accepts only as many connections as fit into half the
///   limit on open files.
/// - It starts about a dozen threads. Without a configuration file, one of them serves clients;
///   `runtime.threads` changes that.
/// - It uses your allocator. With glibc's allocator, a put costs a tenth to a seventh more CPU time
///   than with jemalloc. The node cannot measure its own memory, so it repacks only on etcd's
///   `Defragment`.
/// - Its quota for data is half of the memory that it plans to use, minus 48 MiB.
/// - Two things are shared by the whole process, and stay once they have started. One is sled's
///   pool of I/O threads (seven, and more under load). The other is one thread for backups and for
///   the clients that were made outside tokio.
///
/// # Without a runtime
///
/// A program without a runtime blocks on the futures, for example with the crate `pollster`:
///
/// ```rust
/// use pollster::block_on;
/// use quorate_node::{Config, Node};
///
/// fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let node = block_on(Node::start(Config::temporary()?))?;
///     let store = block_on(node.client())?.store();
///     assert_eq!(block_on(store.increment("visits", 1))?, 1);
///     Ok(())
/// }
/// ```
///
/// # Managing the cluster
///
/// ```rust,no_run
/// # async fn manage(node: quorate_node::Node) -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
/// use quorate_node::client::{NodeId, Safety};
///
/// let client = node.client().await?;
/// client.save_backup("shop.backup").await?;
///
/// // The new member's id, its peer address and its client address.
/// client.add_member(NodeId(4), "10.0.0.4:7201", "10.0.0.4:7101").await?;
/// // Now start the fourth copy, with `cluster.join`.
/// client.await_voter(NodeId(4), Duration::from_secs(600)).await?;
///
/// client.transfer_leadership(Some(NodeId(4))).await?;
/// client.remove_member(node.id(), Safety::Checked).await?;
/// node.ended().await; // Ended::Removed
/// # Ok(())
/// # }
/// ```
///
/// # Testing a failover
///
/// ```rust
/// use quorate_node::{Config, Node};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let configs = Config::temporary_cluster(3)?;
///     let mut nodes = Vec::new();
///     for config in &configs {
///         nodes.push(Node::start(config.clone()).await?);
///     }
///     let store = nodes[0].client().await?.store();
///     store.increment("orders", 1).await?;
///
///     nodes[0].stop().await;
///     assert_eq!(store.increment("orders", 1).await?, 2);
///
///     nodes[0] = Node::start(configs[0].clone()).await?;
///     nodes[0].ready().await?;
///     Ok(())
/// }
/// ```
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
    /// [`Leadership`]. To run a task on one copy only, use an election:
    ///
    /// ```rust
    /// use std::time::Duration;
    /// use quorate_node::client::{Client, Error, Held, Txn};
    /// use quorate_node::{Config, Node};
    ///
    /// /// Queues one job a second, as long as this copy is elected.
    /// async fn plan(client: &Client, leading: &Held) -> Result<(), Error> {
    ///     loop {
    ///         let counted = Txn::new().if_held(leading).increment("planned", 1);
    ///         if client.queue("jobs").put_if("report", counted).await?.number.is_none() {
    ///             return Ok(()); // another copy has taken over, and nothing was written
    ///         }
    ///         tokio::time::sleep(Duration::from_secs(1)).await;
    ///     }
    /// }
    ///
    /// #[tokio::main]
    /// async fn main() -> Result<(), Box<dyn std::error::Error>> {
    ///     let node = Node::start(Config::temporary()?).await?;
    ///     let client = node.client().await?;
    ///     let election = client.election("planner");
    ///     let mut leading = None;
    ///     let work = async {
    ///         loop {
    ///             let Ok(elected) = election.campaign(format!("copy {}", node.id())).await else {
    ///                 tokio::time::sleep(Duration::from_secs(1)).await;
    ///                 continue;
    ///             };
    ///             let held = leading.insert(elected);
    ///             // `plan` is cancelled if the lease is lost.
    ///             let why = held.lease().during(plan(&client, held)).await;
    ///             eprintln!("no longer planning: {why:?}");
    ///             leading = None;
    ///         }
    ///     };
    ///     // A real program waits for a signal.
    ///     let asked_to_end = tokio::time::sleep(Duration::from_millis(500));
    ///     tokio::select! {
    ///         () = work => {}
    ///         () = asked_to_end => {} // 1. stop the work
    ///     }
    ///
    ///     if let Some(held) = leading {
    ///         held.release().await.ok(); // 2. resign, so that the next copy takes over at once
    ///     }
    ///     client.close().await.ok(); // 3. end the session
    ///     node.stop().await; // 4. hand Raft's leadership over, and sync
    ///     Ok(())
    /// }
    /// ```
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
    /// ```rust,no_run
    /// # async fn observe(node: quorate_node::Node) -> Result<(), quorate_node::Error> {
    /// use quorate_node::Verdict;
    ///
    /// let health = node.health().await?; // asks all members, as `quorate status` does
    /// if health.verdict != Verdict::Healthy || !health.alarms.is_empty() {
    ///     eprintln!("{health}"); // 2 of 3 voters up, may lose 0; n3 does not answer
    /// }
    /// let page = node.metrics().await?; // Prometheus text, for your own /metrics
    ///
    /// let mut changes = node.leadership_changes();
    /// while let Some(now) = changes.next().await {
    ///     println!("leader {:?}, this copy: {}", now.leader, now.is_leader);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If the node has ended.
    pub async fn health(&self) -> Result<Health, Error> {
        self.ask(OwnerRequest::Health).await
    }

    /// What `GET /metrics` returns, in Prometheus's text format 0.0.4. It needs no token, and works
    /// even if `metrics.enabled` is false. The `process_*` metrics describe your whole program.
    ///
    /// # Errors
    /// If the node has ended.
    pub async fn metrics(&self) -> Result<String, Error> {
        self.ask(OwnerRequest::Metrics).await
    }

    /// Returns a new client that begins with this node. It connects over a socket like any other
    /// client, with the same guarantees, and goes on with the other members if this node ends.
    /// Its calls wait for a leader until their deadline. It skips a cluster of another name.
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
    /// disk hangs, this returns anyway. A start then fails with `DataInUse` until the disk answers.
    ///
    /// A leader that is only short of disk space (`storage.min_free_bytes`) does not end. It hands
    /// leadership over if it can, and otherwise refuses writes.
    ///
    /// ```rust,no_run
    /// # async fn keep_running(config: quorate_node::Config) -> Result<(), quorate_node::Error> {
    /// use quorate_node::{Ended, ErrorKind, Node};
    ///
    /// loop {
    ///     match Node::start(config.clone()).await {
    ///         Ok(node) => match node.ended().await {
    ///             Ended::Disk(why) => eprintln!("{why}"),
    ///             other => return Ok(eprintln!("{other}")),
    ///         },
    ///         Err(error) if error.kind() == ErrorKind::Disk => eprintln!("{error}"),
    ///         Err(error) => return Err(error),
    ///     }
    ///     tokio::time::sleep(std::time::Duration::from_secs(10)).await;
    /// }
    /// # }
    /// ```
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
