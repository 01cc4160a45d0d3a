//! The calls of `quorate migrate`; see [`quorate_state::kv::copy`].

use quorate_etcd::messages::{CopyReport, CopyRequest, Empty};
use quorate_etcd::{Code, Error};
use quorate_protocol::wire::client::{ErrorCode, Mode};
use quorate_protocol::wire::deserialize;
use quorate_state::kv::WriteOp;
use quorate_state::kv::copy::{CopyOp, Stage};

use super::Call;

pub(super) async fn step(call: &Call, request: CopyRequest) -> Result<Empty, Error> {
    let op = deserialize::from_slice::<CopyOp>(&request.op).map_err(|error| {
        Error::new(Code::InvalidArgument, format!("quorate: invalid copy step: {error}"))
    })?;
    let finishes = op.finishes();
    match call.execute(WriteOp::Copy(Box::new(op))).await {
        Ok(_) => Ok(Empty {}),
        Err(failure) if failure.code == ErrorCode::BadRequest => {
            Err(Error::new(Code::Aborted, failure.message))
        }
        // After this code, `migrate` knows that the store was not opened, and unfreezes etcd.
        Err(failure) if finishes && failure.code == ErrorCode::PermissionDenied => {
            let advice = "use an admin's token for all keys. To copy users, it must never expire";
            Err(Error::new(Code::Aborted, format!("{}: {advice}", failure.message)))
        }
        Err(failure) if failure.is_out_of_space() => {
            Err(Error::new(Code::FailedPrecondition, failure.message))
        }
        Err(failure) => Err(call.error(failure)),
    }
}

/// Needs no token, because the copied users would otherwise lock out the `quorate migrate` that
/// copied them.
pub(super) async fn report(call: &Call, _: Empty) -> Result<CopyReport, Error> {
    let gateway = call.gateway();
    gateway.catch_up().await?;
    let state = gateway.state().await?;
    let summary = state.summary();
    let is_copying = state.copy().is_some_and(|copy| copy.stage == Stage::Changes);
    let users = state.access().users();
    Ok(CopyReport {
        copy: rmp_serde::to_vec(&state.copy()).expect("writes into memory cannot fail").into(),
        cluster: call.api.node_status.cluster().to_owned(),
        cluster_id: call.header(summary.revision).cluster_id,
        revision: summary.revision,
        keys_hash: if is_copying { state.keys_hash(0)? } else { 0 },
        key_bytes: gateway.limits.key_bytes,
        value_bytes: gateway.limits.value_bytes,
        request_bytes: gateway.limits.request_bytes,
        quota_bytes: gateway.figures().quota_bytes,
        is_open: state.access().mode() != Mode::Require,
        is_empty: summary.keys + summary.leases + users.changes == 0,
    })
}
