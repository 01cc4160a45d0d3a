//! The calls on keys, and the store that [`quorate_etcd`] runs them against.

use quorate_actors::shared::node_status::level_exchange::draw;
use quorate_etcd::messages::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use quorate_etcd::{Error, Store, kv};
use quorate_protocol::wire::client::{Limits, Op, OpResult};
use quorate_state::kv::{Found, ReadOp, StateMachine, WriteOp};

use super::Call;
use super::outgoing::{Listed, PIECE_BYTES};

/// If the history keeps changes at least this long, the values that a write replaced can be read
/// back from it for the answer.
const READ_BACK_MS: u64 = 10_000;

pub(super) async fn range(call: &Call, request: RangeRequest) -> Result<RangeResponse, Error> {
    Ok(call.with_header(kv::range(call, request).await?))
}

/// Like [`range`], but leaves the large values to be read as they are sent.
pub(super) async fn list(call: &Call, request: RangeRequest) -> Result<Listed, Error> {
    call.later_values.replace(kv::keeps_order(&request).then(Vec::new));
    let range = range(call, request).await?;
    Ok(Listed { range, values: call.later_values.take().unwrap_or_default() })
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

    fn has_level(&self, level: u64) -> bool {
        self.gateway().view.members_reach(level)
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
        if bytes > PIECE_BYTES {
            self.client.take_large_read().await?;
        }
        Ok(())
    }

    async fn state(&self) -> Result<StateMachine, Error> {
        self.gateway().catch_up().await?;
        self.client.caller()?;
        Ok(self.gateway().state().await?)
    }

    async fn read(&self, op: ReadOp) -> Result<OpResult, Error> {
        let has_later_values = self.later_values.borrow().is_some();
        Ok(match op {
            ReadOp::Select(selection) if has_later_values => {
                Box::pin(self.client.select(selection)).await.map(
                    |Found { result: range, values }| {
                        self.later_values.replace(Some(values));
                        range
                    },
                )
            }
            op => self.client.read(op).await,
        })
    }

    async fn write(&self, op: WriteOp) -> Result<OpResult, Error> {
        let result = self.execute(op).await;
        if result.as_ref().is_err_and(|failure| failure.is_out_of_space()) {
            return Err(Error::NO_SPACE);
        }
        Ok(result)
    }
}
