//! The leader's view of one follower, and the flow control for appends to it.
//!
//! ```text
//!              accepted                       rejected, lost, disconnected
//!   Probe ───────────────────► Replicate ───────────────────────────────► Probe
//!   one append, then wait      many appends in flight, bounded
//!     │  ▲
//!     │  └── installed, or accepted after all
//!     ▼ its next entry is compacted
//!   Snapshot: no appends; a snapshot is on its way
//! ```

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use super::keeping_up::KeepingUp;
use crate::config::Config;
use crate::types::{Index, Moment};

/// How the leader replicates to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgressState {
    /// The point where the logs match is unknown, so one append is sent at a time.
    Probe,
    /// The logs match, so appends are pipelined.
    Replicate,
    /// The follower's next entry is compacted, so it needs a snapshot.
    Snapshot,
}

impl ProgressState {
    /// The name shown in status output.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            ProgressState::Probe => "probe",
            ProgressState::Replicate => "replicate",
            ProgressState::Snapshot => "snapshot",
        }
    }
}

/// An append in flight.
#[derive(Clone, Debug)]
struct Flight {
    last: Index,
    bytes: usize,
    /// The newest heartbeat round at the time when the append was sent. If the reply to a later
    /// round shows that the follower lacks these entries, the append was lost.
    round: u64,
    sent: Moment,
    /// When a reply first showed that the follower has these entries.
    delivered: Option<Moment>,
}

/// The replication state of one follower.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    pub(crate) state: ProgressState,
    /// The highest index known to be durable on the follower. It decreases only with `went_back`.
    pub(crate) match_index: Index,
    /// The highest match index so far, and a round that began after it was acknowledged. Replies to
    /// earlier rounds may have been overtaken, so they say nothing about that entry.
    promised: (Index, u64),
    /// The follower has lost entries that it had acknowledged. It may have forgotten a vote too, so
    /// it gets no appends, and its replies count for nothing.
    pub(crate) went_back: bool,
    /// The next entry to send.
    pub(crate) next_index: Index,
    pub(crate) connected: bool,
    pub(crate) last_contact: Moment,
    /// The newest heartbeat round that the follower answered in this term.
    pub(crate) acked_round: u64,
    flights: VecDeque<Flight>,
    flight_bytes: usize,
    /// In `Probe`, the append in flight, if any.
    probe: Option<Flight>,
    /// The follower reported that it has lost its state.
    pub(crate) wants_snapshot: bool,
    /// The last index of the snapshot being sent. The entries after it are kept.
    pub(crate) snapshot: Option<Index>,
    /// The follower has reconnected and has not yet accepted an append or a snapshot. Only then may
    /// a snapshot replace a long log. Otherwise heavy writes would cause one snapshot after
    /// another, and each would end the watches on a follower that is only slow.
    pub(crate) reconnected: bool,
    /// The snapshot is optional: the log has the missing entries, but the state is smaller.
    pub(crate) snapshot_is_optional: bool,
    /// The pending disk read for this follower: the index that it starts after, and when it began.
    pub(crate) fetching: Option<(Index, Moment)>,
    /// Since when a learner has been caught up.
    pub(crate) caught_up: Option<Moment>,
    /// The latest entry that may have cut the link to the follower, by changing an address. The
    /// link is known to work again once the follower has acknowledged that entry.
    pub(crate) cut_at: Index,
    /// The sending time of the newest round that the follower answered.
    pub(crate) acked_sent: Moment,
    /// When an append last went out.
    appended_at: Moment,
    /// The commit index that was last announced.
    pub(crate) announced: Index,
    /// The earliest time of the next announcement.
    pub(super) announce_from: Moment,
    pub(crate) keeping_up: KeepingUp,
}

impl Progress {
    /// A follower of a new leader whose last entry is `last`.
    pub(crate) fn new(last: Index, now: Moment, connected: bool) -> Self {
        Self {
            state: ProgressState::Probe,
            match_index: Index(0),
            promised: (Index(0), 0),
            went_back: false,
            next_index: last.next(),
            connected,
            last_contact: now,
            acked_round: 0,
            flights: VecDeque::new(),
            flight_bytes: 0,
            probe: None,
            wants_snapshot: false,
            snapshot: None,
            reconnected: false,
            snapshot_is_optional: false,
            fetching: None,
            caught_up: None,
            cut_at: Index(0),
            acked_sent: Moment(0),
            appended_at: Moment(0),
            announced: Index(0),
            announce_from: Moment(0),
            keeping_up: KeepingUp::default(),
        }
    }

    pub(super) fn fingerprint(&self, into: &mut impl Hasher) {
        (self.state.as_str(), self.match_index, self.next_index, self.connected).hash(into);
        (self.acked_round, self.flights.len(), self.probe.is_some(), self.fetching).hash(into);
        for flight in self.flights.iter().chain(&self.probe) {
            (flight.last, flight.round).hash(into);
        }
    }

    /// Whether the follower needs a snapshot.
    pub(crate) fn needs_snapshot(&self) -> bool {
        self.wants_snapshot || self.state == ProgressState::Snapshot
    }

    /// The index up to which this follower does not need the log. It is 0 while a snapshot is
    /// needed but not started, because the snapshot's last index is not known yet.
    pub(crate) fn holds(&self) -> Index {
        match self.snapshot {
            // The follower may refuse the snapshot and need the log after all.
            Some(_) if self.snapshot_is_optional => self.match_index,
            Some(snapshot) => snapshot,
            None if self.needs_snapshot() => Index(0),
            None => self.match_index,
        }
    }

    /// Records that the follower has a snapshot up to `index`, and resumes sending the log.
    pub(crate) fn snapshot_installed(&mut self, index: Index) {
        self.wants_snapshot = false;
        self.snapshot = None;
        self.reconnected = false;
        self.snapshot_is_optional = false;
        if self.state == ProgressState::Snapshot {
            self.probe_from(index.next());
        }
    }

    /// Whether an append may go out now.
    pub(crate) fn may_send(&self, config: &Config) -> bool {
        let open = match self.state {
            ProgressState::Probe => self.probe.is_none(),
            ProgressState::Replicate => {
                self.flights.len() < config.inflight_batches
                    && self.flight_bytes < config.inflight_bytes
            }
            ProgressState::Snapshot => false,
        };
        self.connected && open && !self.went_back
    }

    /// Whether an append would bring the follower nothing. A probe is sent even without entries.
    pub(super) fn was_sent_all(&self, last: Index) -> bool {
        self.next_index > last
            && (self.state == ProgressState::Replicate || self.match_index == last)
    }

    /// Whether the follower still needs to hear of `commit`. It must have the entries first, because a
    /// heartbeat may commit only entries that are known to match.
    pub(crate) fn awaits_announcement(&self, commit: Index) -> bool {
        self.connected && self.match_index >= commit && self.announced < commit
    }

    /// Whether to delay the next append to collect more entries. The delay ends `pause` after the
    /// previous append, or when a full batch of `most` entries is ready.
    pub(crate) fn may_wait(&self, now: Moment, pause: Duration, last: Index, most: usize) -> bool {
        let waiting = last.0.saturating_sub(self.next_index.previous().0);
        self.state == ProgressState::Replicate
            && waiting < most as u64
            && now.since(self.appended_at) < pause
    }

    /// Records that an append up to `last` was sent.
    pub(crate) fn sent(&mut self, last: Index, bytes: usize, round: u64, now: Moment) {
        let flight = Flight { last, bytes, round, sent: now, delivered: None };
        self.appended_at = now;
        match self.state {
            ProgressState::Probe => self.probe = Some(flight),
            ProgressState::Replicate => {
                self.next_index = last.next();
                self.flight_bytes += bytes;
                self.flights.push_back(flight);
            }
            ProgressState::Snapshot => {}
        }
    }

    /// Records that the follower has all entries up to `index`.
    pub(crate) fn accepted(&mut self, index: Index) {
        self.reconnected = false;
        self.match_index = self.match_index.max(index);
        self.next_index = self.next_index.max(self.match_index.next());
        while self.flights.front().is_some_and(|flight| flight.last <= self.match_index) {
            let flight = self.flights.pop_front().expect("the front was just looked at");
            self.flight_bytes -= flight.bytes;
        }
        self.probe = None;
        if self.state == ProgressState::Probe {
            self.state = ProgressState::Replicate;
            self.next_index = self.match_index.next();
        }
    }

    /// The last entry that the follower has acknowledged, even if it has lost that entry since.
    pub(super) fn acknowledged(&self) -> Index {
        if self.went_back { self.promised.0 } else { self.match_index }
    }

    /// Records that a round of heartbeats begins.
    pub(super) fn round_begins(&mut self, round: u64) {
        if self.match_index > self.promised.0 {
            self.promised = (self.match_index, round);
        }
    }

    /// Compares the end of the follower's log, from its reply to `round`, with what it has
    /// acknowledged. Returns the acknowledged index if this shows that the log went back. The follower
    /// counts again once it has that entry, as when its right directory is back.
    pub(super) fn check_log_end(&mut self, round: u64, last: Index) -> Option<Index> {
        let (promised, since) = self.promised;
        if round < since || self.went_back == (last < promised) {
            return None;
        }
        self.went_back = last < promised;
        self.promised = (promised, round + 1);
        self.match_index = Index(0);
        self.keeping_up = KeepingUp::default();
        if self.state != ProgressState::Snapshot {
            self.probe_from(self.next_index);
        }
        self.went_back.then_some(promised)
    }

    /// Returns to probing from `next`, but never at or below the match index.
    pub(crate) fn probe_from(&mut self, next: Index) {
        self.state = ProgressState::Probe;
        self.next_index = next.max(self.match_index.next());
        self.flights.clear();
        self.flight_bytes = 0;
        self.probe = None;
    }

    /// Whether a rejection of the append after `prev` is current. A stale one must change nothing.
    /// Index 0 always matches, so a rejection at 0 refers to an append from an older term.
    pub(crate) fn is_current_rejection(&self, prev: Index) -> bool {
        match self.state {
            _ if prev == Index(0) => false,
            ProgressState::Probe => self.probe.is_some() && prev == self.next_index.previous(),
            ProgressState::Replicate => prev > self.match_index,
            ProgressState::Snapshot => false,
        }
    }

    /// Whether at least `bytes` are in flight, some of them since `sent_before`.
    pub(super) fn is_backed_up(&self, bytes: usize, sent_before: Moment) -> bool {
        let oldest = self.probe.as_ref().or(self.flights.front());
        oldest.is_some_and(|it| it.sent <= sent_before && self.flight_bytes.max(it.bytes) >= bytes)
    }

    /// Handles the reply to heartbeat `round` from a follower whose log ends at `last`. An append
    /// sent before that round counts as lost if the follower lacks its entries, or has had them for
    /// `timeout` without acknowledging them. The append's time in transit does not count.
    pub(crate) fn detect_loss(&mut self, round: u64, last: Index, now: Moment, timeout: Duration) {
        let oldest = self.probe.as_mut().or(self.flights.front_mut());
        let Some(flight) = oldest.filter(|flight| flight.round < round) else { return };
        let delivered = *flight.delivered.get_or_insert(now);
        if last >= flight.last && now.since(delivered) < timeout {
            return;
        }
        match self.state {
            ProgressState::Probe => self.probe = None,
            ProgressState::Replicate => self.probe_from(self.match_index.next()),
            ProgressState::Snapshot => {}
        }
    }
}
