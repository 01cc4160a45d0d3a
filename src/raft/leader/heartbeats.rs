//! The leader's rounds of heartbeats and their replies, on which reads and check-quorum rely.

use std::collections::VecDeque;

use crate::config::Config;
use crate::events::Note;
use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::links::CONGESTED_SILENCE;
use crate::log::lagging_members::LaggingMembers;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::types::{Index, Moment, NodeId};
use crate::write_delay::WriteDelay;

/// The most rounds whose sending times a leader keeps. Times older than an election timeout are
/// dropped too. A reply to a forgotten round gives no read lease.
const ROUNDS_KNOWN: usize = 1 << 14;

/// The round of a reply that answers no heartbeat. Leaders of every version take it as contact, and
/// as nothing more.
pub(crate) const NO_ROUND: u64 = 0;

/// The rounds of heartbeats of one term.
#[derive(Clone, Debug)]
pub(crate) struct Rounds {
    newest: u64,
    due: Moment,
    /// Where the log ended at the last two heartbeats that were due, the older one first.
    ends: [Option<Index>; 2],
    /// When the newest rounds were sent, oldest first.
    sent: VecDeque<(u64, Moment)>,
    /// Rounds sent before this moment give no read lease. Raised by a pause of this process and by
    /// a leadership transfer.
    lease_from: Moment,
}

impl Rounds {
    pub(super) fn new(now: Moment) -> Self {
        Self { newest: NO_ROUND, due: now, ends: [None; 2], sent: VecDeque::new(), lease_from: now }
    }

    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    /// When the next round is due without a read.
    pub(crate) fn due(&self) -> Moment {
        self.due
    }

    /// Where the log ended one to two heartbeats ago.
    pub(super) fn earlier_end(&self) -> Option<Index> {
        self.ends[0]
    }

    pub(super) fn give_no_lease_before(&mut self, moment: Moment) {
        self.lease_from = self.lease_from.max(moment);
    }

    fn begin(&mut self, now: Moment, config: &Config) -> u64 {
        self.newest += 1;
        // A read lease counts from now: no follower can have received this round earlier.
        self.sent.push_back((self.newest, now));
        let known = now - config.election_timeout;
        while self.sent.len() > ROUNDS_KNOWN || self.sent.front().is_some_and(|(_, at)| *at < known)
        {
            self.sent.pop_front();
        }
        self.newest
    }

    fn sent_at(&self, round: u64) -> Option<Moment> {
        let place = self.sent.binary_search_by_key(&round, |(number, _)| *number).ok()?;
        self.sent.get(place).map(|(_, at)| *at)
    }
}

/// Sends heartbeats, and confirms reads by their replies.
pub(crate) struct Heartbeats<'a> {
    pub(crate) config: &'a Config,
    pub(crate) state: &'a RaftState,
    pub(crate) lagging: &'a LaggingMembers,
    pub(crate) write_delay: &'a WriteDelay,
    pub(crate) leader: &'a mut Leader,
    pub(crate) out: &'a mut Outbox,
}

impl Heartbeats<'_> {
    pub(crate) fn are_due(&self, now: Moment) -> bool {
        now >= self.leader.rounds.due
    }

    /// Sends the heartbeats that are due. They keep followers from campaigning, and the replies show
    /// where each log ends, which reveals lost appends.
    pub(crate) fn send_due_round(&mut self, now: Moment) {
        let rounds = &mut self.leader.rounds;
        rounds.due = now + self.config.heartbeat;
        rounds.ends = [rounds.ends[1], Some(self.state.last_index())];
        self.send_round(now);
    }

    /// Sends one round of heartbeats to all other members.
    pub(crate) fn send_round(&mut self, now: Moment) {
        let term = self.state.term();
        let kept_behind = self.kept_after(now).min(self.state.last_index());
        let round = self.leader.rounds.begin(now, self.config);
        for (peer, progress) in &mut self.leader.progress {
            progress.round_begins(round);
            // A heartbeat has no `prev` to check, so it may commit only entries that are known to
            // match. The follower's later entries may differ from the leader's. A follower that lacks
            // the committed entry learns from this that its log went back.
            let commit = self.state.commit().min(progress.acknowledged());
            self.out.send(*peer, Message::Heartbeat { term, commit, round, kept_behind });
        }
        self.send_fast_heartbeats(now, round);
    }

    fn kept_after(&self, now: Moment) -> Index {
        self.lagging.kept_after(now, self.config, self.state, Some(self.leader))
    }

    /// Repeats a round for the followers whose appends are backed up; see [`crate::links`].
    fn send_fast_heartbeats(&mut self, now: Moment, round: u64) {
        let term = self.state.term();
        let sent_before = now - self.config.heartbeat / 4;
        for (peer, progress) in self.leader.followers() {
            if progress.is_backed_up(self.config.backlog_bytes, sent_before) {
                let commit = self.state.commit().min(progress.match_index);
                self.out.send(peer, Message::FastHeartbeat { term, commit, round });
            }
        }
    }

    /// Handles the reply to a heartbeat: the follower knew no newer leader when the round began. A
    /// majority of such replies confirms the reads that arrived before the round (dissertation
    /// §6.4). The read lease counts from when the round was sent, not from now.
    pub(crate) fn answered(&mut self, now: Moment, from: NodeId, round: u64, last: Index) {
        if last > Index(0)
            && let Some(progress) = self.leader.progress.get_mut(&from)
            && let Some(acknowledged) = progress.check_log_end(round, last)
        {
            self.out.note(Note::WentBack { peer: from, acknowledged, last });
        }
        self.round_answered(now, from, round, Some(last));
    }

    /// Counts a reply to a round. `last` is where the follower's log ended after the appends that
    /// were sent before the round, if the reply shows that.
    pub(crate) fn round_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        round: u64,
        last: Option<Index>,
    ) {
        let newest = self.leader.rounds.newest;
        // A round that is too old to be found gives no read lease.
        let sent = self.leader.rounds.sent_at(round).unwrap_or_default();
        let Some(progress) = self.leader.contacted(now, from) else { return };
        if round > newest {
            self.out.note(Note::Dropped { from, what: "an answer to a round that has not begun" });
            return;
        }
        progress.acked_sent = progress.acked_sent.max(sent);
        progress.acked_round = progress.acked_round.max(round);
        if let Some(last) = last {
            progress.detect_loss(round, last, now, self.write_delay.time_limit(self.config));
        }
        self.confirm_reads(now);
    }

    /// Handles a follower's report that bytes are arriving. If its appends are backed up,
    /// check-quorum waits longer.
    pub(crate) fn bytes_reported(&mut self, now: Moment, from: NodeId) {
        let sent_before = now - self.config.heartbeat / 2;
        let is_backed_up = |it: &Progress| it.is_backed_up(self.config.backlog_bytes, sent_before);
        if self.leader.follower(from).is_some_and(is_backed_up) {
            let heard = self.leader.quorum_contact(self.state).min(now);
            self.leader.grace = self.leader.grace.max(heard + CONGESTED_SILENCE);
        }
    }

    /// Once the whole log is committed, sends the commit index to the followers that have all of
    /// it.
    ///
    /// After the last of a series of writes, watches on followers would otherwise wait for the next
    /// heartbeat. This repeats the latest heartbeat with the new commit index. It starts no round,
    /// and so confirms no new read and extends no read lease.
    pub(crate) fn announce_commit(&mut self, now: Moment) {
        let Some(pause) = self.config.announce_pause else { return };
        let commit = self.state.commit();
        let is_due = |it: &Progress| it.awaits_announcement(commit) && now >= it.announce_from;
        if commit < self.state.last_index() || !self.leader.progress.values().any(is_due) {
            return;
        }
        let (term, round) = (self.state.term(), self.leader.rounds.newest);
        let kept_behind = self.kept_after(now).min(commit);
        for (peer, progress) in self.leader.progress.iter_mut().filter(|(_, it)| is_due(it)) {
            progress.announced = commit;
            progress.announce_from = now + pause;
            self.out.send(*peer, Message::Heartbeat { term, commit, round, kept_behind });
        }
    }

    // ---- reads ----

    /// Starts a round for the queued reads, which must see `index`.
    pub(crate) fn start_read_round(&mut self, now: Moment, index: Index) {
        // Until its first commit, a leader may not know the true commit index (Raft §8).
        let knows_commit = self.leader.has_committed(self.state);
        if knows_commit && self.leader.reads.need_a_round(now) {
            let next = self.leader.rounds.newest + 1;
            self.leader.reads.await_round(now, next, index);
            self.send_round(now);
        }
    }

    /// Releases the reads whose round a quorum has answered.
    pub(crate) fn confirm_reads(&mut self, now: Moment) {
        let newest = self.leader.rounds.newest;
        let confirmed = self.leader.reached(self.state, newest, |it| it.acked_round);
        let time_limit = super::reads::commit_time_limit(self.config, self.write_delay);
        self.leader.reads.release(now, confirmed, time_limit, self.state, self.out);
    }

    /// Whether the read lease is valid. This assumes that clock drift stays within the margin.
    pub(crate) fn hold_lease(&self, now: Moment) -> bool {
        // During a leadership transfer, voters elect the target despite their promise.
        let is_transferring = self.leader.transfer.is_some();
        if !self.config.lease_reads || is_transferring || !self.leader.has_committed(self.state) {
            return false;
        }
        let sent = self.leader.reached(self.state, now, |it| it.acked_sent);
        sent >= self.leader.rounds.lease_from && now < sent + self.config.lease()
    }
}
