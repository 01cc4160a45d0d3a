//! The failures that a client gets when a watch is refused or ended.

use quorate_protocol::wire::client::{ErrorCode, Failure};

pub(super) fn compacted(next: u64, oldest: u64) -> Failure {
    let message = format!(
        "this node no longer has the events of revision {next}, the oldest that it has is \
         {oldest}: read the keys, then watch from there"
    );
    Failure { revision: Some(oldest), ..Failure::new(ErrorCode::Compacted, message) }
}

pub(super) fn too_long(revision: u64) -> Failure {
    let message = format!(
        "the changes of revision {revision} are too large to be sent at once: read the keys, then \
         watch from the next revision"
    );
    Failure { revision: Some(revision + 1), ..Failure::new(ErrorCode::Compacted, message) }
}

pub(super) fn no_watch(watch: u64) -> Failure {
    let text = format!("this connection has no watch {watch}: it has ended, or never existed");
    Failure::new(ErrorCode::NotFound, text)
}

pub(super) fn wrong_state(revision: u64) -> Failure {
    let message =
        "this node's state is wrong, so its events may have been: read the keys, and watch again";
    Failure { revision: Some(revision), ..Failure::new(ErrorCode::Compacted, message) }
}
