//! Collects reports from all nodes while a page is open. This node polls each peer four times a
//! second over a separate connection, and estimates the peer's clock offset from the replies.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use quorate_actors::events::Event;
use quorate_actors::peer_actor::dial_address::{Dial, Dialler, Socket};
use quorate_actors::peer_actor::dial_errors::NoConnection;
use quorate_actors::peer_actor::link::connect;
use quorate_actors::runtime::clock::millis;
use quorate_actors::runtime::tasks;
use quorate_core::wire::peer::{decode_picture, encode_picture};
use quorate_protocol::types::NodeId;
use quorate_sync::{Mutex, MutexGuard};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::Message;

use super::last_seen::LastSeen;
use super::playground::{PROOF, Playground, PlaygroundReply};
use super::report::{EVENTS, Report, ReportRequest, Reporter};

/// How often the nodes are polled.
pub(super) const PAUSE: Duration = Duration::from_millis(250);
/// A peer that does not answer within this time is dialled again.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// The most events kept for each node.
const KEPT: usize = 4_096;
/// The most pages that may be open at a time.
const MAX_VIEWERS: usize = 16;
/// The most surveys that run at a time. A survey asks all nodes, for example about their clients.
const MAX_SURVEYS: usize = 4;

/// Polls all nodes and caches their latest reports.
#[derive(Clone)]
pub struct Collector(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) reporter: Reporter,
    pub(super) dialler: Dialler,
    /// Limits the surveys, each of which takes a connection to every peer.
    pub(super) surveys: Semaphore,
    playground: Option<Playground>,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    viewers: usize,
    is_polling: bool,
    states: Nodes,
    /// The latest result of the playground's checks.
    proof: Option<PlaygroundReply>,
}

/// The cached state of one node.
#[derive(Clone, Default)]
pub(super) struct NodeState {
    pub(super) report: Option<Report>,
    /// Why the node is unreachable, if it is.
    pub(super) away: Option<NoConnection>,
    /// How long the node has not answered, if it has missed two polls.
    pub(super) silent_ms: Option<u64>,
    pub(super) last_seen: LastSeen,
    /// The last round-trip time, in microseconds.
    pub(super) trip: u64,
    /// How far the node's clock is ahead of the local clock, in microseconds.
    pub(super) ahead: i64,
    uncertainty: u64,
    pub(super) events: VecDeque<Event>,
}

/// An open page. Polling continues until the last viewer is dropped.
pub(super) struct Viewer(Collector);

impl Drop for Viewer {
    fn drop(&mut self) {
        self.0.lock().viewers -= 1;
    }
}

impl Collector {
    /// Creates a collector, which is idle until it has a viewer.
    #[must_use]
    pub fn new(reporter: Reporter, dialler: Dialler) -> Self {
        let playground = dialler.settings.playground.clone().map(Playground);
        let surveys = Semaphore::new(MAX_SURVEYS);
        Self(Arc::new(Inner { reporter, dialler, surveys, playground, cache: Mutex::default() }))
    }

    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.0.cache.lock()
    }

    /// Registers a viewer. Returns `None` if too many pages are open.
    pub(super) fn add_viewer(&self) -> Option<Viewer> {
        let mut cache = self.lock();
        if cache.viewers == MAX_VIEWERS {
            return None;
        }
        cache.viewers += 1;
        if !std::mem::replace(&mut cache.is_polling, true) {
            drop(tasks::spawn(self.clone().collect()));
        }
        Some(Viewer(self.clone()))
    }

    /// The latest state of each node, except those that have only just been asked.
    pub(super) fn states(&self) -> BTreeMap<NodeId, NodeState> {
        let mut states = self.lock().states.clone();
        states.retain(|_, state| {
            state.silent_ms = state.last_seen.silent_ms(Duration::from_micros(state.trip));
            state.report.is_some() || state.away.is_some() || state.silent_ms.is_some()
        });
        states
    }

    /// The playground that this node is a part of.
    pub(crate) fn playground(&self) -> Option<&Playground> {
        self.0.playground.as_ref()
    }

    /// The latest result of the playground's checks.
    pub(super) fn proof(&self) -> Option<PlaygroundReply> {
        self.lock().proof.clone()
    }

    /// The election timeout, in milliseconds.
    pub(super) fn election_timeout(&self) -> u64 {
        millis(self.0.dialler.settings.raft.election_timeout)
    }

    /// Whether polling should continue. Empties the cache if the last viewer has left; the next
    /// viewer then starts polling again.
    fn keeps_polling(&self) -> bool {
        let mut cache = self.lock();
        if cache.viewers == 0 {
            *cache = Cache::default();
        }
        cache.is_polling
    }

    /// Polls this node, and keeps one polling task running for each peer.
    async fn collect(self) {
        let mut tasks = BTreeMap::new();
        let own = self.0.dialler.settings.id;
        while self.keeps_polling() {
            let since = self.lock().states.get(&own).map_or(0, NodeState::last_event);
            if let Some(mut report) = self.0.reporter.report(ReportRequest::since(since)).await {
                report.events =
                    self.0.dialler.node_status.event_store.recall(since, KEPT, None).await.events;
                self.lock().states.entry(own).or_default().update(report, 0, 0);
            }
            if let Some(playground) = &self.0.playground {
                let proof = playground.send(PROOF).await.ok();
                self.lock().proof = proof;
            }
            let members = self.0.dialler.node_status.membership().1.members;
            tasks.retain(|id, task: &mut tokio::task::JoinHandle<()>| {
                let stays = members.iter().any(|member| member.id == *id);
                if !stays {
                    task.abort();
                }
                stays
            });
            self.lock().states.retain(|id, _| members.iter().any(|member| member.id == *id));
            for member in members.into_iter().filter(|member| member.id != own) {
                tasks.entry(member.id).or_insert_with(|| {
                    let dial = self.0.dialler.report(member.id, member.peer);
                    tasks::spawn(self.clone().poll_peer(dial))
                });
            }
            sleep(PAUSE).await;
        }
        tasks.into_values().for_each(|task| task.abort());
    }

    async fn poll_peer(self, mut dial: Dial) {
        self.lock().states.entry(dial.peer).or_default();
        loop {
            let why = match connect(&mut dial, TIMEOUT).await {
                Ok(mut socket) => self.poll_socket(dial.peer, &mut socket).await,
                Err(error) => error,
            };
            self.lock().states.entry(dial.peer).or_default().away = Some(why);
            sleep(PAUSE).await;
            dial.follow_address();
        }
    }

    /// Polls a peer until the connection fails. Returns the reason.
    async fn poll_socket(&self, peer: NodeId, socket: &mut Socket) -> NoConnection {
        loop {
            let since = self.lock().states.get(&peer).map_or(0, NodeState::last_event);
            let asked = self.0.dialler.node_status.clock.now().0;
            let answer = timeout(TIMEOUT, ask(socket, ReportRequest::since(since))).await;
            let report = match answer {
                Ok(Ok(report)) => report,
                Ok(Err(why)) => return why,
                Err(_) => return NoConnection::silent("no answer".to_owned()),
            };
            let answered = self.0.dialler.node_status.clock.now().0;
            let has_more = report.events.len() >= EVENTS;
            self.lock().states.entry(peer).or_default().update(report, asked, answered);
            if !has_more {
                sleep(PAUSE).await;
            }
        }
    }
}

pub(super) async fn ask(socket: &mut Socket, ask: ReportRequest) -> Result<Report, NoConnection> {
    socket.send(Message::Binary(encode_picture(&ask))).await?;
    loop {
        match socket.next().await.transpose()? {
            Some(Message::Binary(bytes)) => {
                return decode_picture(&bytes).map_err(|it| NoConnection::silent(it.to_string()));
            }
            Some(Message::Ping(_) | Message::Pong(_)) => {}
            Some(_) | None => return Err(NoConnection::silent("closed".to_owned())),
        }
    }
}

impl NodeState {
    /// The node's report, unless that is out of date.
    pub(super) fn current(&self) -> Option<&Report> {
        self.report.as_ref().filter(|_| self.away.is_none() && self.silent_ms.is_none())
    }

    fn last_event(&self) -> u64 {
        self.events.back().map_or(0, |event| event.number)
    }

    /// Stores a report. `asked` and `answered` are the local times of the request and the reply.
    fn update(&mut self, mut report: Report, asked: u64, answered: u64) {
        if self.report.as_ref().is_some_and(|known| report.now < known.now) {
            // The node has restarted, which resets its clock and its event numbers.
            *self = Self { last_seen: self.last_seen, ..Self::default() };
            report.events.clear();
        }
        self.last_seen.record(self.report.as_ref().map(|known| &known.status), &report.status);
        let trip = answered - asked;
        // Shorter round trips give better offsets. An old estimate gets worse as the clocks drift.
        self.uncertainty += 100;
        if answered > 0 && (self.report.is_none() || trip / 2 <= self.uncertainty) {
            let middle = asked + trip / 2;
            self.ahead = report.now.cast_signed().saturating_sub(middle.cast_signed());
            self.uncertainty = trip / 2;
        }
        self.trip = trip;
        self.events.extend(report.events.drain(..));
        let surplus = self.events.len().saturating_sub(KEPT);
        self.events.drain(..surplus);
        self.report = Some(report);
        self.away = None;
    }

    /// Converts a time on that node's clock to the local clock.
    pub(super) fn local_time(&self, at: u64) -> u64 {
        at.saturating_add_signed(-self.ahead)
    }
}

/// What is known of each node.
pub(super) type Nodes = BTreeMap<NodeId, NodeState>;
