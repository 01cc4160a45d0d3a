//! The context of one call or stream.

use std::any::TypeId;
use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use prost::Message;
use quorate_actors::gateway::{Client, Gateway};
use quorate_actors::runtime::tasks;
use quorate_etcd::messages::TxnRequest;
use quorate_etcd::protobuf::most_elements;
use quorate_etcd::{Code, Error};
use quorate_protocol::wire::client::{ErrorCode, Failure, Mode, OpResult};
use quorate_state::kv::WriteOp;
use serde::de::DeserializeOwned;

use super::outgoing::LeftOut;
use super::{Api, Credentials, Encoding};
use crate::http::idempotency::{IdempotencyKey, write_id};

/// The memory of an element of a transaction, in all its forms: decoded, as a step, as a result and as
/// a response. An operation is two elements, and a comparison one.
const ELEMENT_BYTES: usize = 1 << 10;
/// Longer JSON can take over a millisecond to decode, or to refuse.
const SHORT_JSON_BYTES: usize = 32 << 10;

/// One call or stream of a client. Clones share its slot.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) api: Rc<Api>,
    pub(super) client: Rc<Client>,
    pub(super) is_encrypted: bool,
    pub(super) idempotency: Option<IdempotencyKey>,
    acked: u64,
    pub(super) requires_leader: bool,
    /// If present, ranges leave their large values here instead of in their entries.
    pub(super) left_out: RefCell<Option<LeftOut>>,
    /// The error for a token that is missing or not valid.
    refusal: Error,
}

impl Call {
    /// Creates a call whose token is not checked yet.
    pub(super) fn new(api: &Rc<Api>, credentials: &Credentials) -> Self {
        let Credentials { socket, way, from, .. } = *credentials;
        let socket = socket.unwrap_or_else(|| api.gateway.new_number());
        let caller = credentials.caller().coming_from(credentials.origin);
        let client = Client::on_socket(&api.gateway, socket, way, caller, from);
        Self {
            api: Rc::clone(api),
            client: Rc::new(client.metered(credentials.meter.clone())),
            is_encrypted: credentials.is_encrypted,
            idempotency: credentials.idempotency,
            acked: credentials.acked,
            requires_leader: credentials.requires_leader,
            left_out: RefCell::default(),
            refusal: credentials.refusal(),
        }
    }

    /// The same call, for the writes that its `Idempotency-Key` does not cover.
    pub(super) fn without_key(&self) -> Self {
        Self { idempotency: None, ..self.clone() }
    }

    pub(super) fn gateway(&self) -> &Gateway {
        &self.api.gateway
    }

    /// Decodes the call's only request, and charges it until the call ends. A transaction's few bytes
    /// can become megabytes, so its elements are counted first, and it waits for their memory.
    pub(super) async fn decode<T>(&self, encoding: Encoding, request: Bytes) -> Result<T, Error>
    where
        T: Message + DeserializeOwned + Default + Send + 'static,
    {
        let most = most_elements(self.gateway().limits.txn_ops);
        let is_transaction = TypeId::of::<T>() == TypeId::of::<TxnRequest>();
        let elements = if is_transaction { encoding.elements_of_txn(&request, most) } else { 0 };
        self.client.keep_decoded(request.len(), elements * ELEMENT_BYTES).await?;
        if encoding == Encoding::Json && request.len() > SHORT_JSON_BYTES {
            // This thread's other clients would wait for one such request of each connection.
            let thread = self.client.take(&self.api.shared.decoders, 1).await?;
            let decode = move || (encoding.decode_within(request, most), drop(thread)).0;
            return tasks::spawn_blocking(decode).await.map_err(|_| Error::STOPPED)?;
        }
        encoding.decode_within(request, most)
    }

    /// Checks that the token is valid now.
    pub(super) fn authenticate(&self) -> Result<(), Error> {
        self.client.caller().map(drop).map_err(|failure| self.error(failure))
    }

    /// Translates a failure. etcd's error for a refused token depends on which credentials the
    /// client sent.
    pub(super) fn error(&self, failure: Failure) -> Error {
        if failure.code != ErrorCode::Unauthenticated {
            return failure.into();
        }
        // After etcd's errors a client would log in again, which cannot help without tokens.
        match self.client.mode() {
            Some(Mode::Off) => {
                Error::new(Code::PermissionDenied, format!("quorate: {}", failure.message))
            }
            _ => self.refusal.clone(),
        }
    }

    /// Executes a write, under the call's `Idempotency-Key` if it has one.
    pub(super) async fn execute(&self, op: WriteOp) -> OpResult {
        let result = self.client.write(op, write_id(self.idempotency, self.acked)).await;
        result.inspect_err(|failure| self.api.shared.series.note_failed_write(failure))
    }
}

/// The nearest of the node's own error codes, for the metrics.
pub(super) fn nearest_code(error: &Error) -> ErrorCode {
    let is = |other: Error| *error == other;
    match error.code {
        _ if is(Error::USER_EMPTY) || is(Error::AUTH_FAILED) => ErrorCode::Unauthenticated,
        _ if is(Error::COMPACTED) => ErrorCode::Compacted,
        _ if is(Error::REQUEST_TOO_LARGE) => ErrorCode::TooLarge,
        _ if is(Error::TIMEOUT) => ErrorCode::Timeout,
        Code::Unauthenticated => ErrorCode::Unauthenticated,
        Code::PermissionDenied => ErrorCode::PermissionDenied,
        Code::NotFound => ErrorCode::NotFound,
        Code::ResourceExhausted => ErrorCode::Overloaded,
        Code::Unavailable => ErrorCode::NoLeader,
        Code::DeadlineExceeded => ErrorCode::Timeout,
        Code::Unimplemented => ErrorCode::Unsupported,
        Code::Internal | Code::DataLoss => ErrorCode::Internal,
        _ => ErrorCode::BadRequest,
    }
}
