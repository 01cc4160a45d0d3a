//! Connects the watches to the state machine, and keeps its history open only while watches exist.

use quorate_protocol::types::{Moment, TokenId};
use quorate_protocol::wire::client::{Begin, Watch, WatchOp};

use super::index::Keys;
use super::skip_compacted::Quiet;
use super::{Bounds, Notice, Notices, StreamOp, Watches};
use crate::fair_shares::Shares;
use crate::kv::{LargeValues, Loan, StateMachine};

/// The history is closed after this many calls of [`Publisher::rest`] without a watch.
const IDLE: u32 = 600;

/// Publishes a state's changes to its watches. The caller must send the [`Notices`] that the
/// methods return.
#[derive(Debug)]
pub struct Publisher {
    pub(super) watches: Watches,
    /// The size limit of the state's local history.
    history_bytes: usize,
    /// How many consecutive calls of [`Publisher::rest`] found no watch.
    idle: u32,
    quiet: Quiet,
}

impl Publisher {
    /// Creates a publisher without watches, and starts a local history of `history_bytes` in
    /// `state`.
    pub fn of(state: &mut StateMachine, bounds: Bounds, history_bytes: usize) -> Self {
        state.keep_history(history_bytes);
        let watches = Watches { store: state.store(), ..Watches::new(bounds, state.revision()) };
        Self { watches, history_bytes, idle: IDLE, quiet: Quiet::default() }
    }

    /// How many watches and waits there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.watches.len()
    }

    /// How many watches each token has.
    #[must_use]
    pub fn shares(&self) -> &Shares {
        &self.watches.shares
    }

    /// Charges a connection's watches to a token. Call this before its first request.
    pub fn connect(&mut self, connection: u64, token: Option<TokenId>) {
        self.watches.connections.entry(connection).or_default().holder = token.into();
    }

    /// Prepares the history of a state that replaces the previous one. Call
    /// [`publish`](Self::publish) next.
    pub fn replaced(&mut self, state: &mut StateMachine) {
        self.quiet = Quiet::default();
        self.watches.waits.forget_state();
        state.keep_history(self.history_bytes);
        if self.idle < IDLE {
            state.open_history(self.watches.next());
        }
    }

    /// Returns new events and notices, for as long as `has_time`. Call this after each applied
    /// batch, and then [`StateMachine::trim_history`].
    #[must_use]
    pub fn publish(&mut self, state: &StateMachine, mut has_time: impl FnMut() -> bool) -> Notices {
        let mut out = Notices::default();
        self.watches.store = state.store();
        self.watches.publish_waits(state, &mut has_time, &mut out);
        self.watches.skip_quiet(state, &mut self.quiet, &mut out);
        self.watches.publish(state.history(), state.revision(), &mut has_time, &mut out);
        self.watches.answer_demands(&mut out);
        out
    }

    /// Whether events are left for [`catch_up`](Self::catch_up).
    #[must_use]
    pub fn has_work(&self) -> bool {
        self.watches.has_work()
    }

    /// Whether the node has no waits, and has had no watch for so long that the periodic calls can stop.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        self.idle >= IDLE && self.watches.waits.is_empty()
    }

    /// Closes the history if there has been no watch for a while. Call this at regular intervals.
    pub fn rest(&mut self, state: &mut StateMachine) {
        self.watches.large_events.forget_unused();
        self.idle = if self.watches.watches.is_empty() { self.idle.saturating_add(1) } else { 0 };
        if self.idle == IDLE {
            state.close_history();
        }
    }

    /// Passes on the wakes that no waiter has used. Call this about every 100 ms.
    #[must_use]
    pub fn recheck_waits(&mut self, state: &StateMachine, now: Moment) -> Notices {
        let mut out = Notices::default();
        self.watches.recheck_waits(state, now, &mut out);
        out
    }

    /// Returns the progress reports that are due. Call this only if the node knows a leader and its
    /// disk responds; otherwise its state may be arbitrarily old.
    #[must_use]
    pub fn progress(&mut self, now: Moment) -> Notices {
        let mut out = Notices::default();
        self.watches.progress(now, &mut out);
        out
    }

    /// Returns all new events, and a final report for the watches that asked for progress. Call this
    /// when the node stops.
    #[must_use]
    pub fn leave(&mut self, state: &StateMachine) -> Notices {
        let mut out = self.publish(state, || true);
        self.watches.leave(&mut out);
        out
    }

    /// Returns further events, for as long as `has_time`: those that [`publish`](Self::publish) has
    /// left, and the next ones for the watches that are catching up.
    #[must_use]
    pub fn catch_up(
        &mut self,
        state: &StateMachine,
        mut has_time: impl FnMut() -> bool,
    ) -> Notices {
        let mut out = self.publish(state, &mut has_time);
        self.watches.catch_up(state.history(), &mut has_time, &mut out);
        self.watches.answer_demands(&mut out);
        out
    }

    /// The values that must be read from files before watches can catch up. Call this after
    /// [`catch_up`](Self::catch_up), read the values with `lend` on another thread, and pass the
    /// result to [`loaded`](Self::loaded).
    #[must_use]
    pub fn wanted_values(&mut self) -> Option<LargeValues> {
        self.watches.read_ahead.take_wanted()
    }

    /// Accepts the [wanted values](Self::wanted_values) once they are in memory. Call
    /// [`catch_up`](Self::catch_up) next.
    pub fn loaded(&mut self, loan: Loan) {
        self.watches.read_ahead.receive(loan);
    }

    /// The first revision that a new watch would get from the history. This may visit all its keys.
    /// The result is cached, so a request right after this call is cheap.
    pub fn first_revision(&mut self, state: &StateMachine, watch: &Watch, is_stream: bool) -> u64 {
        self.start_of(state, watch, is_stream).0
    }

    /// The [first revision](Self::first_revision), and the evicted one to rebuild before it.
    fn start_of(
        &mut self,
        state: &StateMachine,
        watch: &Watch,
        is_stream: bool,
    ) -> (u64, Option<u64>) {
        let from = watch.from_revision;
        let oldest = state.history().oldest();
        if !(1..oldest).contains(&from) {
            return (from, None);
        }
        let keys = Keys::of(&watch.keys);
        let first = self.quiet.resume_at(state, &keys, from, is_stream);
        if is_stream && first < oldest && self.quiet.rebuild(state, &keys, from).is_some() {
            return (oldest, Some(from));
        }
        (first, None)
    }

    /// Handles a `watch`, `wait` or `unwatch` request, and returns the answer. A new watch may need
    /// [`catch_up`](Self::catch_up).
    #[must_use]
    pub fn request(
        &mut self,
        connection: u64,
        id: u64,
        op: &WatchOp,
        now: Moment,
        state: &mut StateMachine,
    ) -> Notices {
        let mut out = Notices::default();
        if let WatchOp::Wait(wait) = op {
            let answer = self.watches.begin_wait((connection, id), wait, state);
            out.add(connection, id, Notice::Answer(answer));
            return out;
        }
        let mut op = op.clone();
        if let WatchOp::Begin(Begin { watch, .. }) = &mut op {
            watch.from_revision = self.first_revision(state, watch, false);
            self.open_history(watch.from_revision, state);
        }
        self.watches.request(connection, id, &op, now, state.history(), &mut out);
        self.watches.confine((connection, id), state.access());
        out
    }

    /// Like [`request`](Self::request), for a stream.
    #[must_use]
    pub fn stream_request(
        &mut self,
        connection: u64,
        mut op: StreamOp,
        now: Moment,
        state: &mut StateMachine,
    ) -> Notices {
        let mut begun = None;
        if let StreamOp::Begin(id, watch) = &mut op {
            let (first, rebuilt) = self.start_of(state, watch, true);
            begun = Some(((connection, *id), rebuilt));
            watch.from_revision = first;
            self.open_history(first, state);
        }
        let mut out = Notices::default();
        let count = self.watches.len();
        self.watches.stream_request(connection, op, now, state.history(), &mut out);
        if let Some((name, rebuilt)) = begun.filter(|_| self.watches.len() > count) {
            self.watches.confine(name, state.access());
            if let Some(revision) = rebuilt {
                // The revision may be evicted but not trimmed yet. It is then replayed as usual.
                state.open_history(revision);
                self.watches.rewind(name, revision);
            }
        }
        out
    }

    /// Like [`StreamOp::Progress`], for any connection.
    #[must_use]
    pub fn ask_progress(&mut self, connection: u64) -> Notices {
        let mut out = Notices::default();
        self.watches.ask_progress(connection, 0, &mut out);
        out
    }

    fn open_history(&mut self, from: u64, state: &mut StateMachine) {
        // Opening the whole history takes long, so skip it for a watch that starts before the
        // oldest revision. That watch will be refused.
        let is_kept = from >= state.history().oldest();
        state.open_history(if is_kept { from } else { u64::MAX });
        self.idle = 0;
    }

    /// Records that `events` replies of `bytes` bytes in total were passed to a connection's
    /// socket. Its watches may then need [`catch_up`](Self::catch_up).
    pub fn taken(&mut self, connection: u64, events: usize, bytes: usize) {
        self.watches.taken(connection, events, bytes);
    }

    /// Ends every watch as compacted, because the state is wrong. Clients then read their
    /// keys again, which corrects their caches. Waiters are sent to another node.
    #[must_use]
    pub fn end_all(&mut self) -> Notices {
        let mut out = Notices::default();
        self.watches.end_all(&mut out);
        self.watches.end_all_waits(&mut out);
        out
    }

    /// Ends the watches and waits of a closed connection. That may leave work for
    /// [`catch_up`](Self::catch_up).
    pub fn end(&mut self, connection: u64) {
        self.watches.end(connection);
    }
}
