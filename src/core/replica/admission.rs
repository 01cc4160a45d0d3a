//! Lets clients' commands into the log, unless space, the members' levels or a connection's order
//! forbids that. A write that may be a retry, or that a full store may still take, is
//! [looked up](DuplicateChecks) before it is refused.

use bytes::Bytes;

use super::raft_with_requests::RaftWithRequests;
use super::setup_entries::propose;
use super::{Effects, Host, Lookup, Proposal};
use crate::full_store::{LeaseRoom, Reserve};
use crate::gateway::{DuplicateChecks, Rejection, check_proposal};
use quorate_protocol::types::{Ticket, WriteId};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft::Refusal;
use quorate_state::kv::{Claim, Command};

/// The commands that a leader holds, and what it lets them add to a full store.
pub(super) struct Admission<H: Host> {
    pub(super) duplicate_checks: DuplicateChecks<Proposal<H::Reply>>,
    reserve: Reserve,
}

/// Why writes that add data may be refused.
enum Shortage {
    /// The disk is full. There is no reserve, because every write takes disk space.
    Disk(String),
    /// The store is full.
    Store(String),
    /// A token's leases may have reached its share.
    Leases(LeaseRoom),
}

/// What a leader does with a command, unless its connection's order forbids that.
enum Verdict {
    Accept,
    /// Decide again after the command has been looked up.
    Hold,
    Refuse(Rejection),
}

impl Shortage {
    /// The reason to refuse this command, if it adds data.
    fn reason_for(&self, command: &Bytes) -> Option<&str> {
        match self {
            Self::Disk(reason) | Self::Store(reason) => Some(reason),
            Self::Leases(_) => Command::decode(command)
                .is_ok_and(|it| it.token().is_some() && it.grants_lease())
                .then_some(LeaseRoom::REFUSAL),
        }
    }
}

impl<H: Host> Admission<H> {
    pub(super) fn new(held_bytes: usize) -> Self {
        Self { duplicate_checks: DuplicateChecks::new(held_bytes), reserve: Reserve::default() }
    }

    /// Resets the reserve if this node no longer leads. Call it at each tick.
    pub(super) fn follow_role(&mut self, raft: &RaftWithRequests<H>) {
        if !raft.node.leads() {
            self.reserve = Reserve::default();
        }
    }

    /// Returns the proposals that may go to Raft, and holds or refuses the rest. `looked_up` has
    /// the claims of the first proposals, which are known not to be retries.
    pub(super) fn admit(
        &mut self,
        proposals: Vec<Proposal<H::Reply>>,
        looked_up: &[Claim],
        raft: &mut RaftWithRequests<H>,
    ) -> Vec<Proposal<H::Reply>> {
        // On a follower, Raft refuses everything and names the leader.
        if !raft.node.leads() {
            return proposals;
        }
        let mut shortage = self.shortage(looked_up, raft);
        let is_orderly = !raft.tickets.awaits_writes() && self.duplicate_checks.is_empty();
        if shortage.is_none() && is_orderly && raft.shared.allows_everything() {
            return proposals;
        }
        let admit_one = |(number, proposal)| {
            let claim = looked_up.get(number).copied();
            let verdict = self.judge(&proposal, claim, shortage.as_mut(), raft);
            self.carry_out(verdict, proposal, raft)
        };
        proposals.into_iter().enumerate().filter_map(admit_one).collect()
    }

    fn shortage(&mut self, looked_up: &[Claim], raft: &RaftWithRequests<H>) -> Option<Shortage> {
        if let Some(reason) = raft.host.disk_shortage() {
            return Some(Shortage::Disk(reason));
        }
        match raft.shared.room() {
            Ok(leases) => {
                self.reserve = Reserve::unused(raft.node.has_applied_earlier_terms());
                leases.map(Shortage::Leases)
            }
            Err(full) => {
                if let Some(first) = looked_up.first() {
                    self.reserve.begin_round(&full, first.all_overwrites);
                }
                Some(Shortage::Store(full.reason()))
            }
        }
    }

    fn fits(&mut self, claim: Claim, shortage: &mut Shortage) -> bool {
        match shortage {
            Shortage::Leases(room) => room.admits(claim),
            Shortage::Store(_) => self.reserve.admits(claim),
            Shortage::Disk(_) => false,
        }
    }

    /// `claim` is `None` until the command has been looked up.
    fn judge(
        &mut self,
        proposal: &Proposal<H::Reply>,
        claim: Option<Claim>,
        shortage: Option<&mut Shortage>,
        raft: &RaftWithRequests<H>,
    ) -> Verdict {
        let verdict = self.judge_command(&proposal.command, claim, shortage, raft);
        // It must not overtake a held write of its connection.
        if connection_number::<H>(proposal).is_some_and(|it| self.duplicate_checks.blocks(it)) {
            return Verdict::Hold;
        }
        // A retry gets its first reply, even if the command would be refused now.
        let may_be_retry = claim.is_none() && Command::write_id(&proposal.command).is_some();
        if may_be_retry && matches!(verdict, Verdict::Refuse(_)) {
            return Verdict::Hold;
        }
        verdict
    }

    /// Judges a command by the members' levels and by the space that is left.
    fn judge_command(
        &mut self,
        command: &Bytes,
        claim: Option<Claim>,
        shortage: Option<&mut Shortage>,
        raft: &RaftWithRequests<H>,
    ) -> Verdict {
        let check = |reason: Option<&str>| {
            raft.shared.with_upgrade(|it| check_proposal(command, reason, it))
        };
        let no_space = match check(shortage.as_ref().and_then(|it| it.reason_for(command))) {
            Ok(()) => return Verdict::Accept,
            Err(other @ Rejection::Other(_)) => return Verdict::Refuse(other),
            Err(no_space @ Rejection::NoSpace(_)) => no_space,
        };
        if matches!(shortage, Some(Shortage::Disk(_))) {
            let may_hand_over = raft.node.expects_relief(raft.now);
            return Verdict::Refuse(if may_hand_over { disk_nearly_full() } else { no_space });
        }
        // A full store still takes some writes. Only the look-up shows how much this one adds.
        let Some(claim) = claim else { return Verdict::Hold };
        if !shortage.is_some_and(|it| self.fits(claim, it)) {
            return Verdict::Refuse(no_space);
        }
        // It has room, but the other rules still apply.
        match check(None) {
            Ok(()) => Verdict::Accept,
            Err(other) => Verdict::Refuse(other),
        }
    }

    /// Returns the proposal if it may go to Raft. Otherwise holds or refuses it.
    fn carry_out(
        &mut self,
        verdict: Verdict,
        proposal: Proposal<H::Reply>,
        raft: &mut RaftWithRequests<H>,
    ) -> Option<Proposal<H::Reply>> {
        let checked = match verdict {
            Verdict::Accept => Ok(()),
            Verdict::Refuse(rejection) => Err(rejection),
            Verdict::Hold if self.duplicate_checks.is_full() => {
                Err(Rejection::Other(raft.failure(Refusal::Overloaded)))
            }
            Verdict::Hold => {
                let bytes = proposal.command.len();
                let ordered = proposal.place.and(connection_number::<H>(&proposal));
                self.duplicate_checks.hold(proposal, bytes, ordered);
                return None;
            }
        };
        if let Err(failure) = keep_order(&proposal, checked, raft) {
            raft.refuse(proposal, failure);
            return None;
        }
        Some(proposal)
    }

    /// Notes the end of an advance of the clock. Returns the commands to look up after it.
    pub(super) fn advance_settled(
        &mut self,
        ticket: Ticket,
        is_committed: bool,
    ) -> Option<Vec<Bytes>> {
        if !is_committed {
            self.duplicate_checks.advance_failed(ticket);
        }
        Some(
            self.duplicate_checks.covered_by(ticket)?.iter().map(|it| it.command.clone()).collect(),
        )
    }

    /// Ends a round, and answers the retries. Returns the other commands, and the claims of those
    /// that were looked up.
    pub(super) fn release(
        &mut self,
        found: Vec<Lookup>,
        raft: &mut RaftWithRequests<H>,
        out: &mut Effects<H>,
    ) -> (Vec<Proposal<H::Reply>>, Vec<Claim>) {
        let mut held = self.duplicate_checks.release().into_iter();
        let (mut proposals, mut looked_up) = (Vec::new(), Vec::new());
        for (found, proposal) in found.into_iter().zip(&mut held) {
            match found {
                Lookup::Retry(outcome) => {
                    raft.tickets.note_answer(&proposal);
                    out.answers.push((proposal.reply, outcome));
                }
                Lookup::New(claim) => {
                    proposals.push(proposal);
                    looked_up.push(claim);
                }
            }
        }
        proposals.extend(held);
        (proposals, looked_up)
    }
}

fn connection_number<H: Host>(proposal: &Proposal<H::Reply>) -> Option<u64> {
    let (number, _) = H::number_and_window(H::connection_of(&proposal.reply)?);
    Some(number)
}

fn disk_nearly_full() -> Rejection {
    let text = "the leader's disk is nearly full, and another node may take over: try again";
    Rejection::Other(Failure::new(ErrorCode::Overloaded, text))
}

/// Adds the order's verdict to the other checks of a write.
///
/// A write that is refused for lack of space blocks no later write, which may be the delete that
/// makes room. But a client may resend the refused write, for example if it has missed the
/// refusal. So before a later write overtakes it, the leader proposes an entry that makes its id
/// unusable. Without a session, [no client resends it](Failure::without_session).
fn keep_order<H: Host>(
    proposal: &Proposal<H::Reply>,
    checked: Result<(), Rejection>,
    raft: &mut RaftWithRequests<H>,
) -> Result<(), Failure> {
    let lacks_space = matches!(checked, Err(Rejection::NoSpace(_)));
    let checked = checked.map_err(Rejection::into_failure);
    if lacks_space {
        match Command::write_id(&proposal.command) {
            None => raft.tickets.note_answer(proposal),
            Some(write) => raft.tickets.note_denial(proposal, write),
        }
        return checked;
    }
    raft.tickets.check_order(proposal, raft.now, checked)?;
    while let Some(passed) = raft.tickets.denial_before(proposal) {
        if !propose(&barring(passed), raft) {
            let overloaded = raft.failure(Refusal::Overloaded);
            return raft.tickets.check_order(proposal, raft.now, Err(overloaded));
        }
        raft.tickets.forget_denial(proposal, passed.id);
    }
    Ok(())
}

/// Refuses a command for which the [throttle](super::write_throttle) has no room.
pub(super) fn refuse_surplus<H: Host>(
    proposal: Proposal<H::Reply>,
    raft: &mut RaftWithRequests<H>,
) {
    let text = "writes are slowed, because a member is near its memory limit: try again";
    let failure = Failure::new(ErrorCode::Overloaded, text);
    let checked = keep_order(&proposal, Err(Rejection::Other(failure)), raft);
    raft.refuse(proposal, checked.expect_err("the order lifts no refusal"));
}

fn barring(WriteId { token, session, id, .. }: WriteId) -> Command {
    let command = Command::Resolve { session, id };
    if token == 0 { command } else { Command::By { token, command: Box::new(command) } }
}
