//! One row of the table of calls, and the checks and counting that precede every call.

use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_actors::gateway::auth::origin::Origin;
use quorate_actors::monitoring::metrics::Timer;
use quorate_actors::runtime::logging::or_unknown;
use quorate_actors::runtime::supervisor;
use quorate_etcd::{Code, Error};
use quorate_protocol::wire::client::ErrorCode;
use quorate_raft::Inability;

use super::call::nearest_code;
use super::encoding::Messages;
use super::methods::METHODS;
use super::metrics::Handled;
use super::outgoing::Responses;
use super::{Api, Call, Credentials, Encoding};

const WATCH_PATH: &str = "/etcdserverpb.Watch/Watch";

/// Answers an encoded request with an encoded response.
pub(super) type Unary =
    fn(Call, Encoding, Bytes) -> LocalBoxFuture<'static, Result<ChargedAnswer, Error>>;

/// Answers a stream of requests with a stream of responses, which ends at its first error.
pub(super) type Streaming = fn(Call, Encoding, Messages) -> Responses;

/// The code that serves a call.
#[derive(Clone, Copy)]
pub(super) enum Handler {
    Unary(Unary),
    Stream(Streaming),
}

/// One call of the API.
pub(super) struct Method {
    /// The path below `/v3`; empty if the JSON gateway does not have the call.
    path: &'static str,
    pub(super) grpc_path: &'static str,
    pub(super) handler: Handler,
    /// The operation under which the metrics count the call.
    operation: &'static str,
    /// Whether the call needs no token, unless a stranger makes it.
    pub(super) is_open: bool,
    /// Whether a stranger needs none either.
    is_public: bool,
    /// Whether the call is about the node itself, so that a node without a store answers it too.
    describes_node: bool,
    /// Whether the transport must notice a lost client: the call may wait without end, or must not
    /// take effect late.
    pub(super) waits: bool,
    /// Whether a caller without a valid token gets its refusal as a response of the stream.
    refuses_inside: bool,
}

impl Method {
    pub(super) const fn new(path: &'static str, grpc_path: &'static str, handler: Handler) -> Self {
        Self {
            path,
            grpc_path,
            handler,
            operation: "other",
            is_open: false,
            is_public: false,
            describes_node: false,
            waits: false,
            refuses_inside: false,
        }
    }

    pub(super) const fn stream(
        path: &'static str,
        grpc_path: &'static str,
        handler: Streaming,
    ) -> Self {
        Self::new(path, grpc_path, Handler::Stream(handler))
    }

    pub(super) const fn refusing_inside(self) -> Self {
        Self { refuses_inside: true, ..self }
    }

    /// A name that is neither in `Op::NAMES` nor in `MORE_NAMES` (`actors/monitoring/metrics/requests.rs`) counts
    /// as `other`.
    pub(super) const fn counted(self, operation: &'static str) -> Self {
        Self { operation, ..self }
    }

    pub(super) const fn open(self) -> Self {
        Self { is_open: true, ..self }
    }

    pub(super) const fn public(self) -> Self {
        Self { is_public: true, ..self.open() }
    }

    pub(super) const fn describing_node(self) -> Self {
        Self { describes_node: true, ..self.open() }
    }

    pub(super) const fn waiting(self) -> Self {
        Self { waits: true, ..self }
    }

    /// The call at a path of the JSON gateway.
    pub(super) fn at(path: &str) -> Option<&'static Self> {
        let path = match path.strip_prefix("/v3beta").or_else(|| path.strip_prefix("/v3"))? {
            "" => return None,
            "/kv/lease/revoke" => "/lease/revoke",
            "/kv/lease/timetolive" => "/lease/timetolive",
            "/kv/lease/leases" => "/lease/leases",
            path => path,
        };
        METHODS.iter().find(|method| method.path == path)
    }

    /// The call with this gRPC path.
    pub(super) fn named(path: &str) -> Option<&'static Self> {
        METHODS.iter().find(|method| method.grpc_path == path)
    }

    /// Counts a call and starts to time it. A stream is timed only until it is open.
    pub(super) fn start(&self, api: &Api) -> Timer {
        api.gateway.metrics.requests.start(self.operation)
    }

    /// Counts a call in the series that have etcd's names. It counts as running until the result is
    /// dropped.
    pub(super) fn count(&self, api: &Api, version: super::metrics::ClientVersion) -> Handled {
        let index = METHODS.iter().position(|method| std::ptr::eq(method, self));
        api.shared.series.start(index.expect("every method is in the table"), version)
    }

    /// Authenticates a call, and waits for its slot.
    pub(super) async fn admit(
        &self,
        api: &Rc<Api>,
        credentials: Credentials,
    ) -> Result<Call, Error> {
        let call = self.authenticate(api, credentials).await?;
        call.client.take_slot().await?;
        Ok(call)
    }

    /// Authenticates a call, which must then take a slot.
    pub(super) async fn authenticate(
        &self,
        api: &Rc<Api>,
        credentials: Credentials,
    ) -> Result<Call, Error> {
        log::trace!("request {} came in from {}", self.grpc_path, or_unknown(credentials.from));
        self.check_key(credentials.idempotency.is_some())?;
        if !self.describes_node {
            api.send_on_without_store()?;
        }
        if credentials.requires_leader {
            api.require_leader(matches!(self.handler, Handler::Stream(_))).await?;
        }
        if self.cannot_be_served(api) {
            return Err(Error::NO_LEADER);
        }
        let call = Call::new(api, &credentials);
        call.client.count_at_least(self.operation);
        if self.needs_no_check(api, &credentials) {
            return Ok(call);
        }
        // Such a refusal has a header with the revision, which is not for strangers without a token.
        let refuses_inside = self.refuses_inside
            && (credentials.origin == Origin::Trusted || credentials.token.is_some());
        match call.client.authenticate().await {
            Err(failure) if !(refuses_inside && failure.code == ErrorCode::Unauthenticated) => {
                // Clients give a watch up after `no leader`, but reopen it after this error.
                let is_early = self.grpc_path == WATCH_PATH && !api.node_status.shared.has_store();
                Err(if is_early { Error::NO_STORE } else { call.error(failure) })
            }
            Ok(()) | Err(_) => match call.client.charge_connection() {
                Ok(()) => Ok(call),
                Err(it) => Err(Error::new(Code::Unavailable, format!("quorate: {}", it.message))),
            },
        }
    }

    fn needs_no_check(&self, api: &Api, credentials: &Credentials) -> bool {
        let is_of_empty_node = || {
            self.describes_node
                && !api.node_status.shared.has_store()
                && credentials.caller().may_see_empty_node()
        };
        self.is_public
            || self.is_open && credentials.origin == Origin::Trusted
            || is_of_empty_node()
    }

    /// Whether to refuse a lock or a watch at once, because this node cannot serve it. Other calls
    /// are refused by the forwarder, unless they need no leader. A watch without a leader is
    /// allowed, as in etcd.
    fn cannot_be_served(&self, api: &Api) -> bool {
        let is_stuck = || supervisor::refusal().is_some();
        let inability = || api.node_status.raft().inability;
        match self.handler {
            Handler::Unary(_) => {
                self.waits && !self.is_open && (is_stuck() || inability().is_some())
            }
            Handler::Stream(_) => {
                self.grpc_path == WATCH_PATH
                    && (is_stuck() || inability().is_some_and(Inability::is_hang))
            }
        }
    }

    /// Whether `no leader` always means that the whole call has had no effect. Locks and changes of
    /// members take several steps.
    pub(super) fn is_one_step(&self) -> bool {
        let services =
            ["/etcdserverpb.KV/", "/etcdserverpb.Lease/", "/etcdserverpb.Auth/Authenticate"];
        self.grpc_path == WATCH_PATH || services.iter().any(|it| self.grpc_path.starts_with(it))
    }

    /// Whether etcd's Go client never repeats the call, although it only reads.
    pub(super) fn is_never_repeated(&self) -> bool {
        self.grpc_path == "/etcdserverpb.KV/RangeStream"
    }

    /// Refuses an `Idempotency-Key` that the call cannot honor, and a retry that lacks one.
    fn check_key(&self, has_key: bool) -> Result<(), Error> {
        let is_retry = self.grpc_path.starts_with("/quorate.Retry/");
        let text = if is_retry && !has_key {
            "quorate: a retry needs the `Idempotency-Key` of its first attempt"
        } else if has_key && !is_retry && self.grpc_path.starts_with("/quorate.") {
            "quorate: this call cannot have an `Idempotency-Key`"
        } else {
            return Ok(());
        };
        Err(Error::new(Code::InvalidArgument, text))
    }
}

impl Api {
    /// Counts a failed call.
    pub(super) fn count_error(&self, error: &Error) {
        self.gateway.metrics.failed(nearest_code(error).as_str());
    }
}
