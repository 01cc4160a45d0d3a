//! Measures the round trip of one connection with websocket pings.
//! Nothing in Raft depends on the result. After its number, a ping carries the node's [`Capacity`],
//! and then its [report on its state](quorate_core::corruption_check).
//! The answer repeats the ping and adds the peer's wall clock.

use std::collections::VecDeque;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use quorate_core::capacity::Capacity;
use quorate_core::health::{Offset, Offsets, too_far};
use quorate_protocol::types::{Index, NodeId};
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::node_status::NodeStatus;
use crate::node_status::peer_traffic::PeerTraffic;

/// The round trip is the shortest of this many samples, so that one stall is not mistaken for
/// distance.
const SAMPLES: usize = 3;
/// The pause between an answer and the next ping.
const PAUSE: Duration = Duration::from_secs(2);
/// After this time without an answer, the link is reported as broken.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How often the warning about a slow link is repeated.
const WARN_EVERY: Duration = Duration::from_secs(3_600);

/// Sends one ping at a time. The round trip is published until this is dropped.
pub(super) struct Pings<'a> {
    peer: NodeId,
    node_status: &'a NodeStatus,
    timer: Interval,
    number: u64,
    /// When the unanswered ping was sent.
    sent: Option<Instant>,
    /// The wall clock when the latest ping was sent, and that ping's length.
    asked: (i64, usize),
    /// The applied index in the latest ping.
    reported: Index,
    /// Whether the latest ping reported a lack of memory.
    has_reported_lack: bool,
    samples: VecDeque<Duration>,
    offsets: Offsets,
    warned: Option<Instant>,
    pub(super) traffic: PeerTraffic,
}

impl<'a> Pings<'a> {
    pub(super) fn new(peer: NodeId, node_status: &'a NodeStatus) -> Self {
        let mut timer = interval(TIMEOUT);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let traffic = node_status.peers.traffic.of(peer);
        Self {
            peer,
            node_status,
            timer,
            number: 0,
            sent: None,
            asked: (0, 0),
            reported: Index(0),
            samples: VecDeque::new(),
            has_reported_lack: false,
            offsets: Offsets::default(),
            warned: None,
            traffic,
        }
    }

    /// Waits until a ping is due, and returns its payload. Safe to cancel.
    pub(super) async fn due(&mut self) -> Bytes {
        // The leader must slow its writes at once. This runs again after each message to it.
        if self.sent.is_none() && self.node_status.memory().is_lacking() != self.has_reported_lack {
            self.timer.reset();
        } else {
            self.timer.tick().await;
        }
        self.has_reported_lack = self.node_status.memory().is_lacking();
        if self.sent.replace(Instant::now()).is_some() {
            self.samples.clear();
            self.node_status.peers.round_trips.set_silent(self.peer);
            self.node_status.findings.update(|found| found.clocks.remove(&self.peer));
        }
        self.number += 1;
        let shared = &self.node_status.shared;
        let mut payload = self.number.to_be_bytes().to_vec();
        payload.extend(shared.capacities().own().encode());
        payload.extend(shared.comparison.report(&mut self.reported));
        self.asked = (unix_ms(), payload.len());
        payload.into()
    }

    /// Records a pong.
    pub(super) fn answered(&mut self, payload: &[u8]) {
        let Some(sent) = self.sent.take_if(|_| payload.starts_with(&self.number.to_be_bytes()))
        else {
            return;
        };
        let latest = sent.elapsed();
        self.compare_clocks(payload);
        self.traffic.round_trip_seconds.observe(latest.as_secs_f64());
        self.samples.push_front(latest);
        self.samples.truncate(SAMPLES);
        if self.samples.len() < SAMPLES {
            return self.timer.reset_immediately();
        }
        self.timer.reset_after(PAUSE);
        let shortest = self.samples.iter().copied().fold(latest, Duration::min);
        self.warn_if_slow(shortest);
        self.node_status.peers.round_trips.set(self.peer, shortest);
    }

    fn compare_clocks(&mut self, answer: &[u8]) {
        let (asked, length) = self.asked;
        if let Some(time) = answer.get(length..).and_then(<[u8]>::first_chunk) {
            let offset = Offset::measured(asked, i64::from_be_bytes(*time), unix_ms());
            let offset = self.offsets.add(offset);
            self.node_status.findings.update(|found| found.clocks.insert(self.peer, offset));
        }
    }

    fn warn_if_slow(&mut self, round_trip: Duration) {
        let raft = self.node_status.raft();
        let both_vote = raft.membership.votes(raft.id) && raft.membership.votes(self.peer);
        let warning = too_far(self.peer, round_trip, raft.election_timeout);
        let is_due = self.warned.is_none_or(|warned| warned.elapsed() > WARN_EVERY);
        if let Some(warning) = warning.filter(|_| both_vote && is_due) {
            log::warn!("peer: {warning}");
            self.warned = Some(Instant::now());
        }
    }
}

/// Records what a peer's ping carries, and returns the answer.
pub fn answer_ping(node_status: &NodeStatus, peer: NodeId, payload: &[u8]) -> Vec<u8> {
    let answer = [payload, &unix_ms().to_be_bytes()].concat();
    if let Some(capacity) = payload.get(size_of::<u64>()..).and_then(Capacity::decode) {
        node_status.shared.change_capacities(|all| all.learn(peer, capacity));
    }
    let report = payload.get(size_of::<u64>() + Capacity::BYTES..).unwrap_or_default();
    if node_status.shared.comparison.hear(
        node_status.clock.now(),
        &node_status.raft(),
        peer,
        report,
    ) {
        node_status.scrub.wake();
    }
    answer
}

/// Milliseconds since 1970 by this machine's clock.
fn unix_ms() -> i64 {
    i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
}

impl Drop for Pings<'_> {
    fn drop(&mut self) {
        self.node_status.peers.round_trips.forget(self.peer);
        self.node_status.findings.update(|found| found.clocks.remove(&self.peer));
    }
}
