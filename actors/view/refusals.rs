//! The error messages for refused requests.

use quorate_core::raft::Refusal;
use quorate_core::types::ChangeRefusal;
use quorate_core::wire::client::{ErrorCode, Failure};

use super::View;

/// Converts the core's refusal into an error for the client.
pub(crate) fn failure(refusal: Refusal, view: &View) -> Failure {
    let own = view.node();
    let (code, message) = match refusal {
        Refusal::NotLeader(leader) => (
            ErrorCode::NotLeader,
            format!(
                "node {own} is not the leader, node {leader} is: nothing was done, send the \
                 request there"
            ),
        ),
        Refusal::NoLeader => (
            ErrorCode::NoLeader,
            match view.first_start.why_waiting() {
                Some(why) => format!("nothing was done, node {own} is at its {why}"),
                None if view.findings.is_directory_lost() => return lost_directory(view),
                None => {
                    format!("node {own} knows no leader: nothing was done, retry after a pause")
                }
            },
        ),
        Refusal::Overloaded => (
            ErrorCode::Overloaded,
            format!(
                "node {own} has too much waiting to be committed: nothing was done, retry after a pause"
            ),
        ),
        Refusal::Unknown => (
            ErrorCode::UnknownOutcome,
            format!(
                "node {own} lost leadership before the write was settled: retry with the same session and id"
            ),
        ),
        Refusal::Transferring(to) => (
            ErrorCode::NoLeader,
            format!(
                "node {own} is handing leadership over to node {to}: nothing was done, retry in a moment"
            ),
        ),
        Refusal::Change(why) => (change_code(why), change_message(why)),
        Refusal::NoTarget => (
            ErrorCode::BadRequest,
            "there is no voter to hand leadership to that is connected and up to date: see status"
                .to_owned(),
        ),
        Refusal::TransferFailed => (
            ErrorCode::Overloaded,
            format!(
                "no other node took over leadership in time, so node {own} still leads: try again"
            ),
        ),
    };
    let leader = view.leader();
    Failure { code, message, leader, revision: None }
}

fn change_message(why: ChangeRefusal) -> String {
    format!("nothing was changed: {why}")
}

/// Whether `failure` was made from `why`. The protocol has one code for most of these refusals.
pub fn is_change_refusal(failure: &Failure, why: ChangeRefusal) -> bool {
    failure.message == change_message(why)
}

/// Clients retry `Overloaded`, which suits a newly elected leader. Other refusals need the
/// operator.
fn change_code(why: ChangeRefusal) -> ErrorCode {
    match why {
        ChangeRefusal::NotSettled => ErrorCode::Overloaded,
        _ => ErrorCode::BadRequest,
    }
}

/// The error for a write that follows a refused write on the same connection.
pub(crate) fn held_up(id: u64) -> Failure {
    let text = format!(
        "an earlier write on this connection (id below {id}) was refused and has not been sent \
         again: nothing was done, resend the writes in order"
    );
    Failure::new(ErrorCode::Overloaded, text)
}

/// The error for a request that only the leader can answer.
pub fn not_leader(view: &View) -> Failure {
    let leader = view.leader().map(|leader| leader.id);
    failure(leader.map_or(Refusal::NoLeader, Refusal::NotLeader), view)
}

/// The error for a request that needs this node's disk or its part in Raft.
pub(crate) fn lost_directory(view: &View) -> Failure {
    let own = view.node();
    let text =
        format!("node {own} has lost its data directory: nothing was done, run quorate doctor");
    Failure::new(ErrorCode::NoLeader, text)
}

/// Refuses a read while the data directory is lost. An old value is in a file, which may
/// come back.
pub(crate) fn require_directory(view: &View) -> Result<(), Failure> {
    if view.findings.is_directory_lost() { Err(lost_directory(view)) } else { Ok(()) }
}

/// The error for a request that arrives while the node is stopping.
pub fn leaving() -> Failure {
    Failure::new(ErrorCode::NoLeader, "this node is stopping: nothing was done, use another node")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_change_right_after_an_election_is_retried() {
        assert_eq!(change_code(ChangeRefusal::NotSettled), ErrorCode::Overloaded);
        assert_eq!(change_code(ChangeRefusal::NoVoterLeft), ErrorCode::BadRequest);
    }
}
