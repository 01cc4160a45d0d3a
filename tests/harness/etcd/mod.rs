//! A client of etcd's API that stays with one member, and reports each call as a native operation
//! and outcome. The calls of both protocols can thus be judged as one history.

#![expect(
    clippy::missing_errors_doc,
    clippy::result_large_err,
    reason = "every error is the outcome of the call"
)]

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use quorate_client::Security;
use quorate_etcd::Error;
use quorate_etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    ResponseOp,
};
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{ErrorCode, Failure, Lease, LeaseOp, Op, Success};
use quorate_sync::Mutex;
use tokio::time::timeout;

use crate::grpc::{BROKEN, Call, Grpc, PUT, RANGE, Status};
use crate::recorder::Recorder;

pub mod translate;

/// Longer than a member spends trying to reach the leader, so that its answer usually arrives
/// first.
const DEADLINE: Duration = Duration::from_secs(6);

/// The errors after which a write was not executed and never will be.
const REFUSALS: [(Error, ErrorCode); 4] = [
    (Error::NO_LEADER, ErrorCode::NoLeader),
    (Error::TOO_MANY_REQUESTS, ErrorCode::Overloaded),
    (Error::NO_SPACE, ErrorCode::Overloaded),
    (Error::LEASE_NOT_FOUND, ErrorCode::NotFound),
];

/// One member, as a client of etcd's API sees it. A broken connection is replaced by the next call.
#[derive(Debug)]
pub struct Member {
    /// The node's id.
    pub id: u64,
    address: String,
    connection: Mutex<Option<Grpc>>,
    recorder: Arc<Recorder>,
}

impl Member {
    /// Pass the node's own address: the proxies understand only websockets.
    #[must_use]
    pub fn new(id: u64, address: &str, recorder: &Arc<Recorder>) -> Self {
        let recorder = Arc::clone(recorder);
        Self { id, address: address.to_owned(), connection: Mutex::default(), recorder }
    }

    /// Whether etcd's API has this operation.
    #[must_use]
    pub fn has(op: &Op) -> bool {
        match op {
            Op::Lease(op) => !matches!(op, LeaseOp::List(_) | LeaseOp::EndWhenEmpty(_)),
            op => translate::request(op).is_some(),
        }
    }

    /// Makes a call as the client with this number, and records it.
    pub async fn call(&self, number: u64, op: &Op) -> Outcome {
        let invoked = self.recorder.now();
        let answer = async { self.execute(op).await.map_or_else(|outcome| outcome, Outcome::Done) };
        let outcome = self.recorder.note(number, op, answer).await;
        if let Outcome::Done(success) = &outcome {
            self.recorder.cover(format!("etcd's {}", op.name()));
            if let Some((revision, _)) = success.place() {
                self.recorder.served(self.id, op.name(), invoked, revision);
            }
        }
        outcome
    }

    async fn execute(&self, op: &Op) -> Result<Success, Outcome> {
        if let Op::Lease(op) = op {
            return self.lease(op).await;
        }
        let request = translate::request(op).expect("an operation of etcd's API");
        let mut response = ResponseOp::default();
        if let Some(range) = &request.request_range {
            response.response_range = Some(self.unary(RANGE, range).await?);
        } else if let Some(put) = &request.request_put {
            response.response_put = Some(self.unary(PUT, put).await?);
        } else if let Some(delete) = &request.request_delete_range {
            let deleted = self.unary("/etcdserverpb.KV/DeleteRange", delete).await?;
            response.response_delete_range = Some(deleted);
        } else if let Some(txn) = &request.request_txn {
            response.response_txn = Some(self.unary("/etcdserverpb.KV/Txn", txn).await?);
        }
        let success = translate::success(op, &response);
        Ok(success.unwrap_or_else(|| panic!("{op:?} was answered with {response:?}")))
    }

    async fn lease(&self, op: &LeaseOp) -> Result<Success, Outcome> {
        let method = |name| format!("/etcdserverpb.Lease/Lease{name}");
        let (id, seconds) = match *op {
            LeaseOp::Grant { lease, ttl_ms } => {
                let ttl = (ttl_ms / 1_000).cast_signed();
                let request = LeaseGrantRequest { id: lease.cast_signed(), ttl };
                let granted: LeaseGrantResponse = self.unary(&method("Grant"), &request).await?;
                (granted.id, granted.ttl)
            }
            LeaseOp::KeepAlive(lease) => {
                let request = LeaseKeepAliveRequest { id: lease.cast_signed() };
                let renewed: LeaseKeepAliveResponse =
                    self.unary(&method("KeepAlive"), &request).await?;
                (renewed.id, renewed.ttl)
            }
            LeaseOp::Info(lease) => {
                let request = LeaseTimeToLiveRequest { id: lease.cast_signed(), keys: false };
                let found: LeaseTimeToLiveResponse =
                    self.unary(&method("TimeToLive"), &request).await?;
                (found.id, found.granted_ttl)
            }
            LeaseOp::Revoke(lease) => {
                let request = LeaseRevokeRequest { id: lease.cast_signed() };
                let _: LeaseRevokeResponse = self.unary(&method("Revoke"), &request).await?;
                return Ok(Success::Empty);
            }
            LeaseOp::List(_) => unreachable!("etcd's list has no times"),
            LeaseOp::EndWhenEmpty(_) => unreachable!("etcd has no such call"),
        };
        if seconds == 0 {
            return Err(Outcome::NotExecuted(Failure::new(ErrorCode::NotFound, "no time to live")));
        }
        let ttl_ms = seconds.cast_unsigned() * 1_000;
        Ok(Success::Lease(Lease { lease: id.cast_unsigned(), ttl_ms, ..Lease::default() }))
    }

    /// Sends one request, and returns the first response. Dropping the future cancels the call.
    pub async fn unary<T: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<T, Outcome> {
        let mut call = self.start(method, request).await?;
        let response = timeout(DEADLINE, call.try_next()).await;
        let response = response.unwrap_or_else(|_| Err((BROKEN, "no response in time".to_owned())));
        response.map_err(|status| self.failed(status))
    }

    /// Starts a call with its only request.
    pub async fn start(&self, method: &str, request: &impl Message) -> Result<Call, Outcome> {
        let known = self.connection.lock().clone();
        let connection = match known {
            Some(connection) => connection,
            None => {
                let connected = Grpc::try_connect(&self.address, &Security::Clear).await;
                let connection =
                    connected.map_err(|(_, reason)| Outcome::Unreachable { reason })?;
                self.keep(Some(connection.clone()));
                connection
            }
        };
        connection.try_start(method, request).map_err(|status| self.failed(status))
    }

    fn failed(&self, (code, text): Status) -> Outcome {
        if code == BROKEN {
            self.keep(None);
        }
        // The status message is percent-encoded, but these texts have nothing to encode.
        match REFUSALS.iter().find(|(error, _)| error.message == text) {
            Some((_, code)) => Outcome::NotExecuted(Failure::new(*code, text)),
            None => Outcome::Unknown { session: 0, id: 0, reason: text },
        }
    }

    fn keep(&self, connection: Option<Grpc>) {
        *self.connection.lock() = connection;
    }
}
