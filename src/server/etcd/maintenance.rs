//! The calls for operators that concern one node. They need no leader.

use quorate_actors::runtime::tasks;
use quorate_core::health::disables_node;
use quorate_etcd::messages::{
    DefragmentRequest, DefragmentResponse, DowngradeInfo, DowngradeRequest, HashKvRequest,
    HashKvResponse, HashRequest, HashResponse, StatusRequest, StatusResponse,
};
use quorate_etcd::{Code, Error};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{ErrorCode, Status};
use quorate_state::kv::StateMachine;

use super::members::is_learner;
use super::{Api, Call};

pub(super) async fn status(call: &Call, _: StatusRequest) -> Result<StatusResponse, Error> {
    call.gateway().await_own_figures().await?;
    let status = call.gateway().figures();
    let header = call.header(status.revision);
    // Both sizes are reported as equal, because tools defragment when they differ. They are never
    // 0, because tools divide by them.
    let size = status.size_bytes.max(1).cast_signed();
    let own = status.members.iter().find(|member| member.id == NodeId(status.node));
    Ok(StatusResponse {
        header: Some(header),
        version: call.api.settings.web.etcd_version.clone(),
        db_size: size,
        db_size_in_use: size,
        leader: status.leader.as_ref().map_or(0, |leader| Api::member_id(leader.id)),
        raft_index: status.commit_index,
        raft_term: header.raft_term,
        raft_applied_index: status.applied_index,
        errors: errors(&status, call.api.has_space_alarm(&status)),
        is_learner: own.is_some_and(is_learner),
        db_size_quota: i64::try_from(status.quota_bytes).unwrap_or(i64::MAX),
        storage_version: call.api.minor_version(),
        downgrade_info: Some(DowngradeInfo {}),
    })
}

impl Api {
    /// The reported version with 0 as its last number. etcd writes the version of a cluster or a
    /// file in this form.
    pub(super) fn minor_version(&self) -> String {
        let version = self.settings.web.etcd_version.as_str();
        format!("{}.0", version.rsplit_once('.').map_or(version, |(minor, _)| minor))
    }
}

pub(super) async fn downgrade(call: &Call, _: DowngradeRequest) -> Result<DowngradeInfo, Error> {
    call.client.may_operate("downgrade").await?;
    let text = "quorate: this is not etcd, so there is no version of etcd to downgrade to. `etcd.version` \
                sets the version that clients see, and docs/upgrading.md shows how to downgrade Quorate";
    Err(Error::new(Code::FailedPrecondition, text))
}

fn errors(status: &Status, has_space_alarm: bool) -> Vec<String> {
    let id = Api::member_id(NodeId(status.node));
    let unable = match status.leader {
        None => Some(Error::NO_LEADER),
        Some(_) => status.lacks_store().then_some(Error::NO_STORE),
    };
    let no_space = has_space_alarm.then_some("NOSPACE");
    let others = status.alarms.iter().map(String::as_str);
    let others = others.filter(|alarm| disables_node(alarm));
    let alarms = no_space.into_iter().chain(others);
    unable
        .map(|error| error.message.into_owned())
        .into_iter()
        .chain(alarms.map(|alarm| format!("memberID:{id} alarm:{alarm} ")))
        .collect()
}

/// The hash of the keys only. A hash of the whole state changes with the clock, so it would differ
/// between healthy nodes at one revision.
pub(super) async fn hash(call: &Call, _: HashRequest) -> Result<HashResponse, Error> {
    let HashKvResponse { header, hash, .. } = hash_kv(call, HashKvRequest::default()).await?;
    Ok(HashResponse { header, hash })
}

pub(super) async fn hash_kv(call: &Call, request: HashKvRequest) -> Result<HashKvResponse, Error> {
    call.client.may_operate("hash").await?;
    // The revision may be committed already, but not yet applied on this node.
    if request.revision > call.gateway().revision().await?.cast_signed() {
        call.gateway().catch_up().await?;
    }
    let turn = call.client.take(&call.api.shared.hashing, 1).await?;
    let state = call.gateway().state().await?;
    let header = Some(call.header(state.revision()));
    let hashing = tasks::spawn_blocking(move || {
        let _turn = turn;
        hash_at(&state, request.revision)
    });
    Ok(HashKvResponse { header, ..hashing.await.map_err(|_| Error::STOPPED)?? })
}

fn hash_at(state: &StateMachine, revision: i64) -> Result<HashKvResponse, Error> {
    let revision = if revision > 0 { revision.cast_unsigned() } else { state.revision() };
    let hash = state.keys_hash(revision).map_err(|failure| match failure.code {
        ErrorCode::BadRequest => Error::FUTURE_REVISION,
        _ => failure.into(),
    })?;
    let oldest = state.history().oldest().min(state.revision());
    Ok(HashKvResponse {
        header: None,
        // Inverted, because an empty store hashes to 0, and JSON would leave out a field that is 0.
        hash: !((hash >> 32) as u32),
        compact_revision: if oldest > 1 { oldest.cast_signed() } else { -1 },
        hash_revision: revision.cast_signed(),
    })
}

/// Starts to repack the memory, and does not wait for that. Checkpoints reuse disk space by themselves.
pub(super) async fn defragment(
    call: &Call,
    _: DefragmentRequest,
) -> Result<DefragmentResponse, Error> {
    call.client.may_operate("defragment").await?;
    call.api.node_status.repack_now();
    Ok(DefragmentResponse::default())
}

#[cfg(test)]
mod tests {
    use quorate_protocol::types::{Entry, Payload, Term};
    use quorate_state::kv::{Command, WriteOp};

    use super::*;

    fn apply(state: &mut StateMachine, command: &Command) {
        let payload = Payload::Command(command.encode());
        state.apply(&Entry { term: Term(1), index: state.applied().next(), payload });
    }

    #[test]
    fn only_an_alarm_that_keeps_a_node_from_serving_is_an_error() {
        let has_error = |alarm: &str| {
            let status = Status { alarms: vec![alarm.to_owned()], ..Status::default() };
            errors(&status, false).iter().any(|error| error.contains(alarm))
        };
        assert_eq!(
            ["thread_stuck", "cannot_restart", "of_a_later_version"].map(has_error),
            [true, false, false]
        );
    }

    #[test]
    fn the_hash_of_a_revision_stays_the_same_until_it_is_compacted() {
        let write = |op| Command::Write { session: 0, id: 0, acked: 0, value_bytes: 100, op };
        let increment = write(WriteOp::Increment { key: "a".into(), by: 1 });
        let mut state = StateMachine::new();
        apply(&mut state, &Command::KeepHistory { bytes: 1 << 20, stores_prefixes: true });
        apply(&mut state, &increment);
        let then = hash_at(&state, 0).unwrap();
        assert_eq!((then.hash_revision, then.compact_revision), (2, -1));
        assert_eq!(hash_at(&state, 3), Err(Error::FUTURE_REVISION));
        apply(&mut state, &increment);
        assert_ne!(hash_at(&state, 3).unwrap().hash, then.hash);
        assert_eq!(hash_at(&state, 2), Ok(then));
        apply(&mut state, &write(WriteOp::Compact { revision: 3 }));
        assert_eq!(hash_at(&state, 2), Err(Error::COMPACTED));
        assert_eq!(hash_at(&state, 0).unwrap().compact_revision, 3);
    }
}
