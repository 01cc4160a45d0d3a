//! T1 for Raft: compares what a node does with the messages that it has received, and when.
//!
//! | event | not before | not after |
//! |---|---|---|
//! | a voter asks for pre-votes | an election timeout without its leader | two of them |
//! | the same after a vote was refused late | an election timeout | ten of them |
//! | the same after it was refused very late | an election timeout | eighteen of them |
//! | the same after its leader's sockets closed | one heartbeat | two heartbeats |
//! | a leader steps down | an election timeout without a quorum | the same, or three write delays |
//! | the same after a sign of a congested link | the same | two seconds after that sign |
//! | the same for its disk | an election timeout, and a voter has stored more | four times what the others took |
//! | a leader gives up a transfer | an election timeout | the same and three write delays |
//! | a leader sends heartbeats | | one heartbeat |
//! | a learner is promoted | `promote_after` | a second more, without faults |
//! | a voter of higher priority takes over | three election timeouts | a second more, likewise |

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_core::replica;
use quorate_protocol::types::{Index, MemberRole, Moment, NodeId};
use quorate_raft::{
    AppendOutcome, Config, Input, Message, Note, RoleKind, Status, StepDownReason, TransferCause,
};

use super::process::Host;
use crate::global_state::is_quorum;

/// How often a node checks its deadlines in the runs that have this check.
const STEP: Duration = Duration::from_millis(10);
/// The extra time allowed for a promotion or a transfer by priority. The leader starts its own
/// timer only after the member has answered.
const SLACK: Duration = Duration::from_secs(1);
/// How long a leader may wait for a quorum after a sign of a congested link.
const CONGESTED_SILENCE: Duration = Duration::from_secs(2);

type Effects = replica::Effects<Host>;
type Judged = Result<(), &'static str>;

/// The deadlines that hold only in runs with few faults.
#[derive(Clone, Copy)]
pub(crate) struct Deadlines {
    pub(crate) for_promotions: bool,
    /// One node has a priority, and must take over.
    pub(crate) for_handovers: bool,
}

/// The timers of one process, whose clock is exact.
pub(crate) struct Timers {
    deadlines: Deadlines,
    /// The number and the start of each write that is not synced.
    unsynced: VecDeque<(u64, Moment)>,
    config: Config,
    last_drain: Moment,
    /// Until this time, a process that was paused reads its sockets and suspects no other node.
    grace: Moment,
    /// The write delay after the previous drain.
    write_delay: Duration,
    campaigned: Moment,
    /// The extra election timeouts after a late refusal of a vote. They apply until a leader is known.
    extra_timeouts: u32,
    earliest_election: Moment,
    latest_election: Moment,
    leading: Option<Leading>,
    /// When each peer last answered an append or a heartbeat of the node's term.
    answered: BTreeMap<NodeId, Moment>,
    /// When anything last arrived from each peer.
    heard: BTreeMap<NodeId, Moment>,
}

struct Leading {
    /// The time of the last drain before this node won the election.
    since: Moment,
    last_heartbeat: Moment,
    members_changed: Moment,
    congested_until: Moment,
    /// The target, the start and the latest end of a transfer.
    transfer: Option<(NodeId, Moment, Moment)>,
    /// The last entry that a follower has stored.
    stored_elsewhere: Index,
    /// Set while the other nodes have committed the whole log. Holds this node's durable index, its
    /// last index, and the time by which it must step down.
    outrun: Option<([Index; 2], Moment)>,
    /// The time at which this leader first saw each learner.
    learners: BTreeMap<NodeId, Moment>,
}

impl Timers {
    pub(super) fn new(config: &Config, deadlines: Deadlines, now: Moment) -> Self {
        Self {
            deadlines,
            unsynced: VecDeque::new(),
            config: config.clone(),
            last_drain: now,
            grace: now,
            write_delay: Duration::ZERO,
            campaigned: now,
            extra_timeouts: 0,
            earliest_election: now + config.election_timeout,
            latest_election: now + config.election_timeout * 2,
            leading: None,
            answered: BTreeMap::new(),
            heard: BTreeMap::new(),
        }
    }

    /// Notes an input before the node gets it. `own` is the node's status.
    pub(super) fn stepped(&mut self, now: Moment, input: &Input, own: &Status) {
        match input {
            Input::Received { from, message } => self.received(now, *from, message, own),
            Input::Silenced { peer } if own.leader == Some(*peer) => self.leader_closed(now),
            Input::Persisted { seq } => self.unsynced.retain(|(number, _)| number > seq),
            _ => {}
        }
    }

    fn received(&mut self, now: Moment, from: NodeId, message: &Message, own: &Status) {
        self.heard.insert(from, now);
        if let Message::AppendEntriesReply { outcome: AppendOutcome::Accepted(index), .. } = message
            && let Some(leading) = &mut self.leading
        {
            leading.stored_elsewhere = leading.stored_elsewhere.max(*index);
        }
        // Round 0 is the sign of a congested link. It also answers a heartbeat of an earlier term.
        if let Message::HeartbeatReply { term, round: 0, .. } = message
            && *term == own.term
            && let Some(leading) = &mut self.leading
        {
            leading.congested_until = now + CONGESTED_SILENCE;
        }
        match message {
            Message::AppendEntries { term, .. } | Message::Heartbeat { term, .. }
                if *term >= own.term =>
            {
                self.earliest_election = now + self.config.election_timeout;
                self.extend_wait(now);
            }
            Message::FastHeartbeat { .. } => self.extend_wait(now),
            Message::RequestVoteReply { granted: false, .. }
                if now.since(self.campaigned) >= self.config.election_timeout / 2 =>
            {
                let is_very_late =
                    now.since(self.campaigned) * 3 >= self.config.election_timeout * 8;
                self.extra_timeouts = self.extra_timeouts.max(if is_very_late { 16 } else { 8 });
                self.extend_wait(now);
            }
            Message::AppendEntriesReply { term, .. } | Message::HeartbeatReply { term, .. }
                if *term == own.term && !(is_blank(message) && own.membership.votes(from)) =>
            {
                self.answered.insert(from, now);
            }
            _ => {}
        }
    }

    fn leader_closed(&mut self, now: Moment) {
        self.earliest_election = self.earliest_election.min(now + self.config.heartbeat);
        self.latest_election = self.latest_election.min(now + self.config.heartbeat * 2);
    }

    fn extend_wait(&mut self, now: Moment) {
        self.latest_election = now + self.config.election_timeout * (2 + self.extra_timeouts);
    }

    /// Checks a drain.
    pub(super) fn drained(&mut self, now: Moment, effects: &Effects, status: &Status) -> Judged {
        let disk_waits = self.unsynced.front().map_or(Duration::ZERO, |(_, at)| now.since(*at));
        self.unsynced.extend(effects.persists.iter().map(|persist| (persist.seq, now)));
        if now.since(self.last_drain) > STEP {
            self.grace = self.grace.max(now + self.config.heartbeat);
            self.leading.iter_mut().for_each(|leading| leading.outrun = None);
        }
        // A slow write of the term or vote restarts the election timer when it ends.
        if disk_waits + STEP >= self.config.election_timeout / 2 && status.leader.is_none() {
            self.extend_wait(now + STEP);
        }
        if status.leader.is_some() {
            self.extra_timeouts = 0;
        }
        let mut notes = effects.notes.iter();
        let judged = notes.try_for_each(|note| self.noted(now, note, status, disk_waits));
        let judged = judged.and_then(|()| match status.role {
            RoleKind::Leader => {
                self.check_disk(now, status, disk_waits)?;
                self.check_leader(now, effects, status)?;
                self.check_waits(now, status)
            }
            _ => self.check_election(now, effects, status, disk_waits),
        });
        self.last_drain = now;
        self.write_delay = status.write_delay;
        judged
    }

    fn noted(&mut self, now: Moment, note: &Note, status: &Status, disk_waits: Duration) -> Judged {
        let timeout = self.config.election_timeout;
        match (note, &mut self.leading) {
            (Note::AsksPreVotes { .. }, _) => {
                if now < self.earliest_election {
                    return Err("asks for pre-votes early");
                }
                self.earliest_election = now + timeout;
                self.extend_wait(now);
            }
            (Note::Campaigns { .. }, _) => {
                self.campaigned = self.last_drain;
                self.extend_wait(now);
            }
            (Note::Follows { .. } | Note::Voted { .. }, _) => self.extend_wait(now),
            (Note::Leads { .. }, leading) => {
                *leading = Some(Leading::new(self.last_drain, now));
                self.grace = self.grace.max(now + status.write_delay * 3);
            }
            (Note::SteppedDown { why, .. }, Some(Leading { since, stored_elsewhere, .. })) => {
                let is_outrun = disk_waits >= timeout && *stored_elsewhere > status.durable_index;
                let is_answered = now.since(*since) < timeout
                    || hears_quorum(&self.answered, now, timeout, status);
                if *why == StepDownReason::NoQuorum && is_answered
                    || *why == StepDownReason::DiskStalled && !is_outrun
                {
                    return Err("steps down early");
                }
                self.leading = None;
                self.extend_wait(now);
            }
            (Note::Members { .. }, Some(leading)) => leading.members_changed = now,
            (Note::Transfers { to, cause }, Some(leading)) => {
                if *cause != TransferCause::Asked && now.since(leading.since) < timeout * 3 {
                    return Err("hands over early");
                }
                let delay = status.write_delay.max(self.write_delay);
                leading.transfer = Some((*to, now, now + timeout + delay * 3));
            }
            (Note::TransferFailed { .. }, Some(leading)) => {
                if let Some((to, since, _)) = leading.transfer.take()
                    && status.membership.voters().any(|voter| voter == to)
                    && now.since(since) < timeout
                {
                    return Err("gives up a transfer early");
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn check_election(
        &mut self,
        now: Moment,
        effects: &Effects,
        status: &Status,
        disk_waits: Duration,
    ) -> Judged {
        let is_installing = effects.install.is_some_and(|install| install.accept);
        let could_lead = status.membership.votes(status.id)
            && disk_waits < self.config.election_timeout
            && !is_installing
            && now >= self.grace;
        if !could_lead {
            // The obstacle may end, and restart the timer, at any time before the next drain.
            self.extend_wait(now + STEP);
        }
        if now >= self.latest_election { Err("asks for no pre-votes") } else { Ok(()) }
    }

    fn check_disk(&mut self, now: Moment, status: &Status, disk_waits: Duration) -> Judged {
        let timeout = self.config.election_timeout;
        let Some(leading) = &mut self.leading else { return Ok(()) };
        let ends = [status.durable_index, status.last_index];
        let is_heard = |id| self.answered.get(&id).is_some_and(|at| now.since(*at) < timeout);
        let is_outrun = status.commit == status.last_index
            && status.durable_index < status.last_index
            && is_quorum(&status.membership, is_heard);
        let known = leading.outrun.filter(|(known, _)| *known == ends);
        let outrun = known.unwrap_or((ends, now + timeout.max(disk_waits * 4) + STEP));
        leading.outrun = is_outrun.then_some(outrun);
        if is_outrun && now > outrun.1 { Err("leads with a stalled disk") } else { Ok(()) }
    }

    fn check_leader(&mut self, now: Moment, effects: &Effects, status: &Status) -> Judged {
        let Config { election_timeout: timeout, heartbeat, .. } = self.config;
        let Some(leading) = &mut self.leading else { return Ok(()) };
        let beats = |(_, message): &(NodeId, Message)| matches!(message, Message::Heartbeat { .. });
        let deferred = effects.persists.iter().flat_map(|persist| &persist.then);
        if effects.messages.iter().chain(deferred).any(beats) {
            leading.last_heartbeat = now;
        }
        if now.since(leading.last_heartbeat) >= heartbeat {
            return Err("sends no heartbeats");
        }
        if leading.transfer.is_some_and(|(.., end)| now >= end) {
            return Err("does not give up a transfer");
        }
        let is_excused = now < self.grace.max(leading.congested_until)
            || now.since(leading.members_changed) < timeout;
        if !is_excused && !hears_quorum(&self.heard, now, timeout, status) {
            return Err("leads without a quorum");
        }
        Ok(())
    }

    /// Checks the waits before a promotion, and before a transfer by priority.
    fn check_waits(&mut self, now: Moment, status: &Status) -> Judged {
        let Config { election_timeout: timeout, promote_after, .. } = self.config;
        let Some(leading) = &mut self.leading else { return Ok(()) };
        for member in &status.membership.members {
            if member.role == MemberRole::Learner {
                let since = *leading.learners.entry(member.id).or_insert(now);
                if self.deadlines.for_promotions && now.since(since) > promote_after + SLACK {
                    return Err("does not promote a learner");
                }
            } else if let Some(since) = leading.learners.remove(&member.id)
                && now.since(since) < promote_after
            {
                return Err("promotes a learner early");
            }
        }
        let is_outranked = self.deadlines.for_handovers && status.priority == 0;
        if is_outranked && now.since(leading.since) > timeout * 3 + SLACK {
            return Err("does not hand over to a higher priority");
        }
        Ok(())
    }
}

impl Leading {
    fn new(since: Moment, now: Moment) -> Self {
        Self {
            since,
            last_heartbeat: now,
            members_changed: now,
            congested_until: now,
            transfer: None,
            stored_elsewhere: Index(0),
            outrun: None,
            learners: BTreeMap::new(),
        }
    }
}

/// Whether a reply reports an empty log. For a voter, an empty log means a lost disk. So a leader
/// must not count such a reply, even if it is only a late one from when that voter joined.
fn is_blank(reply: &Message) -> bool {
    match reply {
        Message::HeartbeatReply { last, .. } => *last == Index(0),
        Message::AppendEntriesReply { prev, outcome: AppendOutcome::Rejected(hint), .. } => {
            *prev > Index(0) && hint.index == Index(0)
        }
        _ => false,
    }
}

/// Whether this node forms a quorum together with the peers whose time in `times` is recent.
fn hears_quorum(
    times: &BTreeMap<NodeId, Moment>,
    now: Moment,
    timeout: Duration,
    own: &Status,
) -> bool {
    let is_recent = |id| times.get(&id).is_some_and(|at| now.since(*at) < timeout);
    is_quorum(&own.membership, |id| id == own.id || is_recent(id))
}
