//! The error messages for refused requests.

use quorate_protocol::types::{ChangeRefusal, NodeId, StoreId};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft::Refusal;

/// Converts a refusal of Raft on node `own` into an error for the client.
pub(super) fn of_raft(refusal: Refusal, own: NodeId) -> Failure {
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
            format!("node {own} knows no leader: nothing was done, retry after a pause"),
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
        // Clients retry `Overloaded`, which suits a newly elected leader.
        Refusal::Change(why @ ChangeRefusal::NotSettled) => {
            (ErrorCode::Overloaded, change_message(why))
        }
        Refusal::Change(why) => (ErrorCode::BadRequest, change_message(why)),
        Refusal::NoTarget => (
            ErrorCode::BadRequest,
            "there is no voter to hand leadership to that is connected and up to date: see status"
                .to_owned(),
        ),
        // The request to campaign cannot be taken back, and a slow target may yet receive it.
        Refusal::TransferFailed => (
            ErrorCode::UnknownOutcome,
            format!("the successor of node {own} has not taken over in time, but still may"),
        ),
    };
    Failure::new(code, message)
}

fn change_message(why: ChangeRefusal) -> String {
    format!("nothing was changed: {why}")
}

/// Whether `failure` was made from `why`. The protocol has one code for most of these refusals.
#[must_use]
pub fn is_change_refusal(failure: &Failure, why: ChangeRefusal) -> bool {
    failure.message == change_message(why)
}

pub(super) fn at_first_start(own: NodeId, awaited: &str) -> Failure {
    Failure::new(ErrorCode::NoLeader, format!("nothing was done, node {own} is at its {awaited}"))
}

/// The error for a write that follows a refused write on the same connection.
#[must_use]
pub fn held_up(id: u64) -> Failure {
    let text = format!(
        "an earlier write on this connection (id below {id}) was refused and has not been sent \
         again: nothing was done, resend the writes in order"
    );
    Failure::new(ErrorCode::Overloaded, text)
}

/// The error for a request that needs this node's disk or its part in Raft.
pub(super) fn lost_directory(own: NodeId) -> Failure {
    let text =
        format!("node {own} has lost its data directory: nothing was done, run quorate doctor");
    Failure::new(ErrorCode::NoLeader, text)
}

/// The error for a request for a checkpoint that does not fit on the disk.
pub(super) fn no_room_for_checkpoint(own: NodeId) -> Failure {
    Failure::out_of_space(&format!(
        "node {own} has too little disk space for a checkpoint, and makes one as soon as it \
         fits. Free some space there, or delete keys and run quorate compact"
    ))
}

/// The error for a request that needs the state of a node in quarantine.
pub(super) fn wrong_state(own: NodeId) -> Failure {
    let text = format!("node {own} has found its state wrong: nothing was done, use another node");
    Failure::new(ErrorCode::NoLeader, text)
}

pub(super) fn wrong_successor(to: NodeId) -> Failure {
    Failure::new(
        ErrorCode::BadRequest,
        format!("node {to} cannot lead, because its state is wrong"),
    )
}

/// The error for a request that arrives while the node is stopping.
#[must_use]
pub fn leaving() -> Failure {
    Failure::new(ErrorCode::NoLeader, "this node is stopping: nothing was done, use another node")
}

/// Why a node stops rather than apply the entries of another store.
pub(super) fn other_store(node: NodeId, own: StoreId, other: StoreId) -> String {
    format!(
        "node {node} has joined store {own:x}, but its log belongs to store {other:x}. It stops, so \
         that the two do not mix. Keep its data directory, and see \"Two clusters\" in \
         docs/troubleshooting.md"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_that_may_still_happen_is_not_called_refused() {
        assert_eq!(of_raft(Refusal::TransferFailed, NodeId(1)).code, ErrorCode::UnknownOutcome);
    }

    #[test]
    fn a_membership_change_right_after_an_election_is_retried() {
        let code = |why| of_raft(Refusal::Change(why), NodeId(1)).code;
        assert_eq!(code(ChangeRefusal::NotSettled), ErrorCode::Overloaded);
        assert_eq!(code(ChangeRefusal::NoVoterLeft), ErrorCode::BadRequest);
    }
}
