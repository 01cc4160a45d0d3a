//! The calls on keys, and the store that [`quorate_etcd`] runs them against.

use quorate_actors::node_status::level_exchange::draw;
use quorate_etcd::messages::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, KeyValue,
    PutRequest, PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use quorate_etcd::{Error, Store, kv};
use quorate_protocol::wire::client::{Limits, Op, OpResult};
use quorate_state::kv::{ReadOp, StateMachine, WriteOp};

use super::Call;

/// If the history keeps changes at least this long, the values that a write replaced can be read
/// back from it for the answer.
const READ_BACK_MS: u64 = 10_000;

pub(super) async fn range(call: &Call, request: RangeRequest) -> Result<RangeResponse, Error> {
    Ok(call.with_header(kv::range(call, request).await?))
}

pub(super) async fn put(call: &Call, request: PutRequest) -> Result<PutResponse, Error> {
    Ok(call.with_header(kv::put(call, request).await?))
}

pub(super) async fn delete_range(
    call: &Call,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Error> {
    Ok(call.with_header(kv::delete_range(call, request).await?))
}

pub(super) async fn txn(call: &Call, request: TxnRequest) -> Result<TxnResponse, Error> {
    Ok(call.with_header(kv::txn(call, request).await?))
}

pub(super) async fn compact(
    call: &Call,
    request: CompactionRequest,
) -> Result<CompactionResponse, Error> {
    // A refusal before the write must be in the audit log too.
    let revision = request.revision.max(0).cast_unsigned();
    call.client
        .may(&Op::Compact { revision })
        .await
        .inspect_err(|failure| call.client.audit(&format!("compact {revision}"), Err(failure)))?;
    Ok(call.with_header(kv::compact(call, request).await?))
}

impl Store for Call {
    fn limits(&self) -> Limits {
        self.gateway().limits
    }

    fn revision(&self) -> u64 {
        self.gateway().applied_revision()
    }

    fn history_room(&self) -> u64 {
        let history = self.gateway().history();
        let by_age = history.retention.filter(|it| it.recent_ms >= READ_BACK_MS);
        history.bound.unwrap_or(0).max(by_age.map_or(0, |it| it.recent_bytes)) / 2
    }

    fn random(&self) -> u64 {
        draw()
    }

    async fn permit(&self, op: &WriteOp) -> Result<(), Error> {
        Ok(self.client.permit(|caller| caller.may_write(op)).await?)
    }

    fn most_read_bytes(&self) -> usize {
        self.api.settings.most_read_bytes()
    }

    async fn admit_response(&self, bytes: usize) -> Result<(), Error> {
        Ok(self.client.take_room(bytes).await?)
    }

    async fn state(&self) -> Result<StateMachine, Error> {
        self.gateway().catch_up().await?;
        self.client.caller()?;
        Ok(self.gateway().state().await?)
    }

    async fn read(&self, op: ReadOp) -> Result<OpResult, Error> {
        Ok(self.client.read(op).await)
    }

    async fn list(&self, op: ReadOp) -> Result<OpResult, Error> {
        let may_lack_values = op.revision() != 0 || matches!(op, ReadOp::Select(_));
        if !may_lack_values || self.left_out.borrow().is_none() {
            return Ok(self.client.read(op).await);
        }
        let found = Box::pin(self.client.find(op)).await;
        Ok(found.map(|found| self.left_out.borrow_mut().get_or_insert_default().add(found)))
    }

    fn left_out_bytes(&self, entries: &[KeyValue]) -> usize {
        self.left_out.borrow().as_ref().map_or(0, |left_out| left_out.bytes_of(entries))
    }

    async fn write(&self, op: WriteOp) -> Result<OpResult, Error> {
        let result = self.execute(op).await;
        if result.as_ref().is_err_and(|failure| failure.is_out_of_space()) {
            return Err(Error::NO_SPACE);
        }
        Ok(result)
    }
}
