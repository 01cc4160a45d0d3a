//! One member of the cluster, driven by `new`, `step` and `drain`. Its other public methods, such
//! as `status` and `refused`, only read its state.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::caught_up::CaughtUp;
use crate::config::{Boot, Config};
use crate::effects::{Effects, Fetch, Input, Install, Refusal};
use crate::election::leadership_bids::Priorities;
use crate::election::quarantine::Trust;
use crate::election::stuck_apply::StatePace;
use crate::election::transfer::Transfer;
use crate::events::Note;
use crate::follower_commit::Reports;
use crate::leader::Leader;
use crate::leader::appends::Congestion;
use crate::log::Log;
use crate::log::compaction::Compaction;
use crate::log::disk::{Applying, Disk, Loading};
use crate::message::Message;
use crate::random::Random;
use crate::reads::Asking;
use crate::shared_delay::{PAUSE, Slowness};
use crate::status::Status;
use crate::types::{HardState, Index, Membership, Moment, NodeId, Position, Term, Ticket};

/// One member of a Raft group.
///
/// **Call `step` with any number of inputs, then call `drain` and perform all the effects that it
/// returns, in order.** Neither call can fail, and neither uses a clock, a disk, a socket or
/// outside randomness.
#[derive(Clone, Debug)]
pub struct Node {
    pub(super) config: Config,
    pub(super) random: Random,
    /// The term and vote. No message of a term is sent before they are durable.
    pub(super) hard_state: HardState,
    pub(super) log: Log,
    /// The newest membership in the log.
    pub(super) membership: Membership,
    /// The commit index. The local disk may not have all of these entries yet.
    pub(super) commit: Index,
    /// The latest [`Input::Committed`], whose entry may not have arrived yet.
    pub(super) reported_commit: Position,
    /// The latest [`Input::Shortcuts`].
    pub(super) takes_shortcuts: bool,
    pub(super) reports: Reports,
    pub(super) caught_up: CaughtUp,
    pub(super) priorities: Priorities,
    pub(super) slowness: Slowness,
    pub(super) state_pace: StatePace,
    pub(super) trust: Trust,
    pub(super) role: Role,
    /// The votes of this term, if the node's election has timed out and it now asks for pre-votes.
    pub(super) open_ballot: Option<Votes>,
    pub(super) leader: Option<NodeId>,
    /// When this node last heard from the leader.
    pub(super) leader_contact: Option<Moment>,
    /// When an append, a heartbeat or a part of a message last arrived from each peer.
    pub(super) bytes_arrived: BTreeMap<NodeId, Moment>,
    /// The term, round and commit index of the latest heartbeat.
    pub(super) latest_heartbeat: (Term, u64, Index),
    pub(super) congestion: Congestion,
    pub(super) election_deadline: Moment,
    /// Whether each peer is connected. Tracked in every role, because a new leader needs it.
    pub(super) connected: BTreeMap<NodeId, bool>,
    /// The latest [`Input::Advertised`] of each member.
    pub(super) advertised: BTreeMap<NodeId, String>,
    pub(super) out: Outbox,
    pub(super) disk: Disk,
    pub(super) applying: Applying,
    pub(super) loading: Loading,
    pub(super) compaction: Compaction,
    /// The reads for which a follower asks its leader.
    pub(super) asking: Asking,
    /// Whether this node campaigns because the leader asked it to.
    pub(super) campaign_asked: bool,
    /// Whether a node with an older log has asked for a pre-vote since this node last led or followed.
    pub(super) has_newer_log: bool,
    /// The transfer that ended this node's leadership, kept until the next leader is known.
    pub(super) handed_over: Option<Transfer>,
    /// With read leases, this node does not vote before this moment. That keeps the promises that
    /// it made before a restart or in an earlier term.
    pub(super) no_vote_before: Moment,
    pub(super) last_drain: Moment,
}

/// A node's role in its current term.
#[derive(Clone, Debug)]
pub(super) enum Role {
    Follower,
    /// Asks whether it could win an election in the next term.
    PreCandidate(Votes),
    Candidate(Votes),
    Leader(Box<Leader>),
}

/// The nodes that have replied, and whether each granted its vote.
pub(super) type Votes = BTreeMap<NodeId, bool>;

/// The effects that `step` collects for `drain`. Fields are named as in [`Effects`] and
/// [`Persist`](super::Persist).
#[derive(Clone, Debug, Default)]
pub(super) struct Outbox {
    pub(super) messages: Vec<(NodeId, Message)>,
    pub(super) then: Vec<(NodeId, Message)>,
    pub(super) reset: Option<Position>,
    pub(super) truncate_from: Option<Index>,
    pub(super) trim: Option<Index>,
    pub(super) fetches: Vec<Fetch>,
    pub(super) install: Option<Install>,
    pub(super) membership: Option<Membership>,
    pub(super) done: Vec<Ticket>,
    pub(super) reads: Vec<(Ticket, Index)>,
    pub(super) refused: Vec<(Ticket, Refusal)>,
    pub(super) notes: Vec<Note>,
}

impl Node {
    /// Creates a node from recovered data. It starts as a follower and waits a full election
    /// timeout before it campaigns.
    ///
    /// # Panics
    /// If the recovered data is inconsistent: the log has a gap or a falling term, or is newer than
    /// the node's term.
    #[must_use]
    pub fn new(config: Config, boot: Boot, now: Moment) -> Self {
        let state = boot.state.index;
        let members = boot.state_membership;
        let log = Log::recovered(boot.base, boot.settled, members, boot.unloaded, boot.entries);
        assert!(log.last().term <= boot.hard_state.term, "the log is newer than the term");
        assert!(state <= log.last().index, "the log ends before the checkpoint: reconcile them");
        let promised = config.lease_reads;
        let no_vote = if promised { config.election_timeout } else { Duration::ZERO };
        let mut node = Self {
            random: Random::new(config.seed),
            hard_state: boot.hard_state,
            membership: log.membership(),
            commit: boot.base.index.max(state),
            reported_commit: Position::default(),
            takes_shortcuts: false,
            reports: Reports::default(),
            caught_up: CaughtUp::default(),
            priorities: Priorities::default(),
            slowness: Slowness::new(now, boot.hard_state.term, log.last().index),
            state_pace: StatePace::default(),
            trust: Trust::Full,
            role: Role::Follower,
            open_ballot: None,
            leader: None,
            leader_contact: None,
            bytes_arrived: BTreeMap::new(),
            latest_heartbeat: (Term(0), 0, Index(0)),
            congestion: Congestion::default(),
            election_deadline: now,
            connected: BTreeMap::new(),
            advertised: BTreeMap::new(),
            out: Outbox::default(),
            disk: Disk::new(boot.hard_state, log.last().index, now),
            applying: Applying::at(state),
            compaction: Compaction::at(state),
            loading: Loading::until(log.before_memory().index),
            asking: Asking::default(),
            campaign_asked: false,
            has_newer_log: false,
            handed_over: None,
            no_vote_before: now + no_vote,
            last_drain: now,
            log,
            config,
        };
        node.begin_election_timer(now);
        node
    }

    /// Handles one input. The next `drain` returns its effects.
    ///
    /// # Panics
    /// When a rule of safety is broken: a second leader in a term, a conflict at or below the
    /// commit index, an acknowledgement beyond the log.
    pub fn step(&mut self, now: Moment, input: Input) {
        match input {
            Input::Tick => {}
            Input::Received { from, message } => self.received(now, from, message),
            Input::Arriving { from } => self.bytes_arrive(now, from),
            Input::Propose(commands) => {
                self.propose(commands.into_iter().map(|(ticket, command)| (ticket, command, None)));
            }
            Input::ProposeOnce(proposals) => self.propose(proposals),
            Input::Read(tickets) => self.read(tickets),
            Input::Persisted { seq } => self.persisted(now, seq),
            Input::Applied { index } => self.applied(index),
            Input::Connected { peer } => self.peer_connected(peer),
            Input::Disconnected { peer } => self.peer_disconnected(peer),
            Input::Silenced { peer } => self.peer_silenced(now, peer),
            Input::Advertised { node, address } => self.note_advertised(node, address),
            Input::StepDown => self.step_down_as_asked(now),
            Input::LeaseRead(tickets) => self.lease_read(now, tickets),
            Input::ChangeMembers { ticket, changes, force } => {
                self.change_members(now, ticket, &changes, force);
            }
            Input::TransferLeadership { ticket, to } => self.transfer_leadership(now, ticket, to),
            Input::Checkpoint => self.checkpoint_asked(),
            Input::CheckpointDamaged => self.checkpoint_damaged(),
            Input::LogDamaged(through) => self.log_damaged(through),
            Input::CaptureFailed => self.capture_failed(),
            Input::Captured { position, rest, state_bytes } => {
                self.compaction.state_bytes = Some(state_bytes);
                self.captured(now, position, rest);
            }
            Input::Fetched { peer, after, found } => self.fetched(now, peer, after, found),
            Input::ShortOfSpace(short) => self.short_of_space(now, short),
            Input::Committed(position) => self.reported_commit = self.reported_commit.max(position),
            Input::Shortcuts(is_on) => self.takes_shortcuts = is_on,
            Input::Surroundings(current) => self.priorities.surroundings = current,
            Input::StateSilent(is_silent) => self.state_pace.is_silent = is_silent,
            Input::Trust(trust) => self.trust = trust,
            Input::Expedite => self.expedite(),
            Input::SnapshotStarted { peer, index } => self.snapshot_started(peer, index),
            Input::SnapshotSent { peer, index } => self.snapshot_sent(peer, index),
            Input::SnapshotComes => self.compaction.last_chunk_at = Some(now),
            Input::SnapshotFailed { peer } => self.snapshot_failed(peer),
            Input::SnapshotReceived { position, membership } => {
                self.snapshot_received(position, membership);
            }
            Input::Installed { position, rest } => self.installed(now, position, rest),
        }
    }

    /// Checks the deadlines and returns the effects of all inputs since the last drain.
    ///
    /// # Panics
    /// In the same cases as `step`.
    pub fn drain(&mut self, now: Moment) -> Effects {
        self.check_deadlines(now);
        self.track_leadership(now);
        self.check_state(now);
        self.leave_if_wrong(now);
        self.lead(now);
        self.check_successor(now);
        self.adopt_reported_commit();
        self.commit_early();
        self.caught_up.sample(now, self.config.heartbeat, self.commit);
        self.ask_read_index(now);
        let messages_wait = !self.disk.holds(self.hard_state);
        if messages_wait {
            // No message of a term may be sent before the term is durable.
            let messages = std::mem::take(&mut self.out.messages);
            self.out.then.extend(messages);
        }
        let persist = self.persist(now);
        let apply = self.apply(now);
        self.unload_backlog();
        let capture = self.capture(now);
        let snapshots = self.snapshots_due();
        self.check_order();
        Effects {
            done: std::mem::take(&mut self.out.done),
            capture,
            trim: self.out.trim.take(),
            fetches: std::mem::take(&mut self.out.fetches),
            snapshots,
            install: self.out.install.take(),
            membership: self.out.membership.take(),
            messages: std::mem::take(&mut self.out.messages),
            persist,
            apply,
            repeats: self.release_repeats(now),
            reads: std::mem::take(&mut self.out.reads),
            refused: std::mem::take(&mut self.out.refused),
            notes: std::mem::take(&mut self.out.notes),
        }
    }

    /// The refusals that the next `drain` will return. The caller checks them so that later writes
    /// do not overtake a refused one.
    #[must_use]
    pub fn refused(&self) -> &[(Ticket, Refusal)] {
        &self.out.refused
    }

    /// The node's current status.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(self)
    }

    /// Whether this node leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    // ---- helpers for the other files of this module ----

    pub(super) fn term(&self) -> Term {
        self.hard_state.term
    }

    pub(super) fn applied_index(&self) -> Index {
        self.applying.applied
    }

    /// Whether this node's disk is new, so that its log is empty.
    ///
    /// A real voter always has a log: founding members start with one entry, and later members vote
    /// only once they have the entry that added them. A peer that counts a blank node as a voter is
    /// using a membership from before the disk was lost. That peer gets neither votes nor
    /// acknowledgements, or a second cluster could form beside the real one.
    pub(super) fn is_blank(&self) -> bool {
        self.log.last().index == Index(0)
    }

    /// All other voters, both old and new during a membership change.
    pub(super) fn other_voters(&self) -> Vec<NodeId> {
        let others = self.membership.ids().filter(|id| *id != self.config.id);
        others.filter(|id| self.membership.votes(*id)).collect()
    }

    /// Every member but this node.
    pub(super) fn others(&self) -> Vec<NodeId> {
        self.membership.ids().filter(|id| *id != self.config.id).collect()
    }

    pub(super) fn send(&mut self, to: NodeId, message: Message) {
        self.out.messages.push((to, message));
    }

    /// Sends the message once all changes so far are durable.
    pub(super) fn send_when_durable(&mut self, to: NodeId, message: Message) {
        self.out.then.push((to, message));
    }

    pub(super) fn note(&mut self, note: Note) {
        self.out.notes.push(note);
    }

    pub(super) fn set_commit(&mut self, commit: Index) {
        assert!(commit <= self.log.last().index, "commit {commit} is beyond the log");
        self.commit = self.commit.max(commit);
    }

    /// Commits a reported index if this log's entry there is of the reported term. That term's
    /// leader created the entry, and that leader's log has all that was committed by then (Raft
    /// §5.4).
    fn adopt_reported_commit(&mut self) {
        let Position { term, index } = self.reported_commit;
        let is_news = index > self.commit && matches!(self.role, Role::Follower);
        if is_news && self.log.term_at(index) == Some(term) {
            self.set_commit(index);
        }
    }

    /// Checks the timers. A long gap since the last drain means that this process was paused, so it
    /// gets time to read its sockets before it suspects other nodes.
    fn check_deadlines(&mut self, now: Moment) {
        let gap = now.since(self.last_drain);
        let absent = gap > self.config.election_timeout / 2;
        self.last_drain = now;
        // The disk could not have answered during a pause. A leader's lag behind its followers
        // still counts, because a disk that was slow before the pause must not seem healthy after
        // it.
        if absent || gap > PAUSE {
            self.disk.answered = now;
            self.state_pace.skip(gap);
        }
        self.measure_delays(now, absent);
        if absent {
            let grace = now + self.config.heartbeat;
            self.election_deadline = self.election_deadline.max(grace);
        }
        match &self.role {
            Role::Leader(_) => self.check_leadership(now, absent),
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => {
                if now >= self.election_deadline {
                    self.ask_pre_votes(now);
                }
            }
        }
    }

    /// Asserts the order of the indexes (invariant I7), in release builds too.
    fn check_order(&self) {
        let Position { index: last, .. } = self.log.last();
        assert!(self.applying.applied <= self.applying.handed, "applied before handed out");
        assert!(self.applying.handed <= self.commit, "handed out before committed");
        assert!(self.compaction.checkpoint <= self.commit, "a checkpoint beyond the commit");
        assert!(self.commit <= last, "committed beyond the log");
        assert!(self.log.base().index <= self.commit, "compacted beyond the commit");
        let forgotten = self.log.base().index > self.applying.applied && !self.lacks_state();
        assert!(!forgotten, "dropped from memory before it was applied");
        assert!(self.disk.durable.term <= self.hard_state.term, "the term fell");
    }
}
