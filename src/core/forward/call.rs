//! The calls that a node executes for its clients, and what an answer means for each kind.

use std::time::Duration;

use super::own_results::{OwnResult, Stage};
use quorate_protocol::types::{Moment, SessionId, TokenId};
use quorate_protocol::wire::client::{Admin, ErrorCode, Failure};
use quorate_raft::Inability;
use quorate_state::kv::{Command, WriteOp};

/// How long a call is tried, unless writes are slow.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// How long the leader may work on an operator's command.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);

/// What a client asks of any node. Its rights and sizes must already be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// A write that gets an id in one of this node's sessions.
    Write {
        /// The client's token.
        token: Option<TokenId>,
        /// What to write.
        op: WriteOp,
    },
    /// A command that is sent unchanged: a write in the client's own session, or the opening or
    /// closing of that session. A write in a session can always be resent; any other command is
    /// resent only after a refusal.
    Command {
        /// The client's token.
        token: Option<TokenId>,
        /// The command.
        command: Command,
    },
    /// Renews a lease.
    Renew {
        /// The lease's number.
        lease: u64,
    },
    /// An operator's command. It is resent only after a refusal.
    Admin(Admin),
    /// Asks for the leader's status.
    Status,
    /// Waits until this node has applied all that the cluster has committed.
    Confirm,
}

impl Call {
    /// The write that this call makes, if any.
    pub(super) fn write(&self) -> Option<&WriteOp> {
        let (Self::Write { op, .. } | Self::Command { command: Command::Write { op, .. }, .. }) =
            self
        else {
            return None;
        };
        Some(op)
    }
}

/// A call that has no result yet.
#[derive(Debug)]
pub(super) struct Pending<W> {
    pub(super) call: Call,
    pub(super) waiter: W,
    /// The size of its keys and values.
    pub(super) bytes: usize,
    pub(super) arrived: Moment,
    /// When to make the next attempt.
    pub(super) due: Moment,
    /// When the route of the latest attempt ended, if it has.
    pub(super) route_ended: Option<Moment>,
    /// The number of attempts that were not refused. Each may have been executed, or still may be.
    pub(super) unsettled: u32,
    /// Its session and id, once it has them from this node.
    pub(super) identity: Option<(SessionId, u64)>,
    /// The latest refusal, if it was for overload.
    pub(super) overload: Option<Box<Failure>>,
    /// Set once its command is expected in this node's log.
    pub(super) own: Option<OwnResult>,
}

impl<W> Pending<W> {
    /// Whether the call may be sent now: either it cannot be executed twice, or that is harmless.
    pub(super) fn may_send(&self) -> bool {
        let has_no_id = match &self.call {
            Call::Command { command: Command::Write { session, .. }, .. } => *session == 0,
            Call::Command { .. } | Call::Admin(_) => true,
            Call::Write { .. } | Call::Renew { .. } | Call::Status | Call::Confirm => false,
        };
        !has_no_id || self.unsettled == 0
    }

    pub(super) fn stage(&self) -> Stage {
        self.own.as_ref().map_or(Stage::Sent, OwnResult::stage)
    }

    pub(super) fn deadline(&self) -> Moment {
        let is_running = matches!(self.call, Call::Admin(_)) && self.unsettled > 0;
        let latest = self.arrived + if is_running { ADMIN_TIMEOUT } else { TIMEOUT };
        // Once the route has ended, wait only briefly: a former leader answers soon or not at all.
        self.route_ended.map_or(latest, |ended| latest.min(ended + TIMEOUT))
    }

    /// The refusal that sends the client to another node, if this node cannot complete the call and
    /// the call has had no effect. A call that does not need this node's state is refused only if
    /// no leader can be reached.
    pub(super) fn sent_on(&self, inability: Option<Inability>) -> Option<Failure> {
        let is_read = matches!(self.call, Call::Confirm);
        let needs_state = is_read || self.call.write().is_some();
        let why = match inability.filter(|_| is_read || self.unsettled == 0)? {
            Inability::CutOff => "reaches no leader",
            Inability::DiskHangs if needs_state => "waits for its disk",
            Inability::NeedsSnapshot if needs_state => "waits for a snapshot",
            Inability::StateHangs if needs_state => "does not apply entries",
            Inability::DiskHangs | Inability::NeedsSnapshot | Inability::StateHangs => return None,
        };
        let text = format!("this node {why}: {}, use another node", self.not_executed());
        Some(Failure::new(ErrorCode::NoLeader, text))
    }

    /// The failure to report at the deadline.
    pub(super) fn timed_out(&self) -> Failure {
        if self.stage() != Stage::Sent {
            return not_applied();
        }
        if self.unsettled > 0 {
            let text = "no leader answered in time: the request may or may not take effect";
            return Failure::new(ErrorCode::Timeout, text);
        }
        let text = format!("no leader could be reached in time: {}", self.not_executed());
        self.overload.as_deref().cloned().unwrap_or_else(|| Failure::new(ErrorCode::NoLeader, text))
    }

    /// The words that say that nothing was executed. For a write in the client's own session they
    /// cover only this attempt, because the client may have sent the write to another node before.
    fn not_executed(&self) -> &'static str {
        let has_own_id =
            matches!(self.call, Call::Command { command: Command::Write { session: 1.., .. }, .. });
        if has_own_id { "this attempt was not executed" } else { "nothing was done" }
    }
}

/// The failure of a write that has succeeded at the leader only.
pub(super) fn not_applied() -> Failure {
    let text = "this node did not apply the write in time: it may have taken effect";
    Failure::new(ErrorCode::Timeout, text)
}

/// What a failure says about the attempt that it answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttemptOutcome {
    /// Not executed, and another attempt may succeed.
    Refused,
    /// Not executed, for a lasting reason. The session's cached replies were not consulted, so
    /// another attempt may have been executed.
    Denied,
    /// Perhaps executed.
    Unknown,
    /// The failure is the call's result.
    Final,
}

impl AttemptOutcome {
    pub(super) fn of(failure: &Failure) -> Self {
        match failure.code {
            ErrorCode::Overloaded if failure.is_out_of_space() => Self::Denied,
            ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::Overloaded => Self::Refused,
            ErrorCode::UnknownOutcome | ErrorCode::Timeout => Self::Unknown,
            ErrorCode::SessionExpired
            | ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::Unsupported => Self::Denied,
            ErrorCode::StaleRequest
            | ErrorCode::BadRequest
            | ErrorCode::TooLarge
            | ErrorCode::Compacted
            | ErrorCode::NotFound
            | ErrorCode::Internal => Self::Final,
        }
    }
}
