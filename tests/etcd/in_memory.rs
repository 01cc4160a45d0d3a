//! The translation on a state machine, without a node or a socket.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use futures_util::FutureExt;
use quorate_core::gateway::{Admission, Way};
use quorate_etcd::messages::LeaseKeepAliveRequest;
use quorate_etcd::{Error, Store, json, kv, lease};
use quorate_protocol::types::{Entry, Index, Payload, Term};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{Grant, Limits, OpResult, Role};
use quorate_state::kv::{Command, ReadOp, StateMachine, WriteOp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(crate) struct InMemory {
    state: RefCell<StateMachine>,
    /// The last call's write, if it made one.
    pub(crate) written: Cell<Option<WriteOp>>,
    /// Another client's write, which is applied after every read.
    pub(crate) after_reads: Option<WriteOp>,
}

impl InMemory {
    pub(crate) fn new() -> Self {
        Self::with_history(64 << 20)
    }

    pub(crate) fn with_history(bytes: u64) -> Self {
        let state = RefCell::new(StateMachine::new());
        let store = Self { state, written: Cell::new(None), after_reads: None };
        store.apply(&Command::KeepHistory { bytes, stores_prefixes: true });
        store
    }

    /// Makes the call at a path below `/v3`. Returns the response or the error.
    pub(crate) fn post(&self, path: &str, request: &Value) -> Value {
        self.written.set(None);
        let result = match path {
            "/kv/range" => self.call(request, kv::range),
            "/kv/put" => self.call(request, kv::put),
            "/kv/deleterange" => self.call(request, kv::delete_range),
            "/kv/txn" => self.call(request, kv::txn),
            "/kv/compaction" => self.call(request, kv::compact),
            "/lease/grant" => self.call(request, lease::grant),
            "/lease/revoke" => self.call(request, lease::revoke),
            "/lease/timetolive" => self.call(request, lease::time_to_live),
            "/lease/leases" => self.call(request, lease::leases),
            "/lease/keepalive" => self.keep_alive(request),
            _ => panic!("unknown path {path}"),
        };
        serde_json::from_slice(&result.unwrap_or_else(|error| json::encode_error(&error))).unwrap()
    }

    fn call<Q: DeserializeOwned + Default, R: Serialize>(
        &self,
        request: &Value,
        method: impl AsyncFnOnce(&Self, Q) -> Result<R, Error>,
    ) -> Result<Bytes, Error> {
        let request = json::decode(request.to_string().as_bytes())?;
        Ok(json::encode(&method(self, request).now_or_never().unwrap()?))
    }

    /// The clock stands still here, so a renewal only reads the lease.
    fn keep_alive(&self, request: &Value) -> Result<Bytes, Error> {
        let LeaseKeepAliveRequest { id } = json::decode(request.to_string().as_bytes())?;
        let result = self.state.borrow().read(&ReadOp::Lease(id.cast_unsigned(), false));
        Ok(json::encode_result(&lease::renewed(id, self.revision(), result)?))
    }

    fn execute(&self, op: WriteOp) -> OpResult {
        let value_bytes = self.limits().value_bytes;
        self.apply(&Command::Write { session: 0, id: 0, acked: 0, value_bytes, op }).unwrap()
    }

    fn apply(&self, command: &Command) -> Option<OpResult> {
        let mut state = self.state.borrow_mut();
        let index = Index(state.applied().0 + 1);
        state.apply(&Entry { term: Term(1), index, payload: Payload::Command(command.encode()) })
    }
}

impl Store for InMemory {
    fn limits(&self) -> Limits {
        Limits::default()
    }

    fn revision(&self) -> u64 {
        self.state.borrow().revision()
    }

    fn random(&self) -> u64 {
        self.state.borrow().hash()
    }

    async fn permit(&self, _: &WriteOp) -> Result<(), Error> {
        Ok(())
    }

    async fn read(&self, op: ReadOp) -> Result<OpResult, Error> {
        let result = self.state.borrow().read(&op);
        if let Some(write) = &self.after_reads {
            self.execute(write.clone()).unwrap();
        }
        Ok(result)
    }

    async fn state(&self) -> Result<StateMachine, Error> {
        Ok(self.state.borrow().point_in_time())
    }

    async fn write(&self, op: WriteOp) -> Result<OpResult, Error> {
        let rights = &Rights::Grant(Grant::of(Role::Admin));
        let way = Way::EtcdGrpc;
        let limits = &self.limits();
        Admission {
            way,
            name: "root",
            rights,
            ends_at: None,
            limits,
            upgrade: None,
            has_space_alarm: false,
        }
        .write(&op)?;
        assert_eq!(self.written.replace(Some(op.clone())), None, "a second write");
        Ok(self.execute(op))
    }
}
