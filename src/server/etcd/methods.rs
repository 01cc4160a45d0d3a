//! The table of all calls, which every transport uses.

use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use quorate_actors::metrics::Timer;
use quorate_actors::runtime::logging::or_unknown;
use quorate_core::wire::client::ErrorCode;
use quorate_etcd::protobuf::most_elements;
use quorate_etcd::{Code, Error};

use super::call::nearest_code;
use super::encoding::Messages;
use super::grpc::health;
use super::locks::{self, elections};
use super::outgoing::{Outgoing, Responses};
use super::range_stream::range_stream;
use super::series::Handled;
use super::{
    Api, Call, Credentials, Encoding, alarms, auth, copy, kv, leases, maintenance, members,
    snapshot, streams,
};

/// A row for `async fn(&Call, Request) -> Result<Response, Error>`.
macro_rules! unary {
    ($path:literal, $grpc_path:literal, $handler:path) => {
        unary!($path, $grpc_path, $handler, Outgoing::message)
    };
    ($path:literal, $grpc_path:literal, $handler:path, $respond:path) => {
        Method::new(
            $path,
            $grpc_path,
            Handler::Unary(|call, encoding, request| {
                Box::pin(async move {
                    let most = most_elements(call.gateway().limits.txn_ops);
                    let response = $handler(&call, encoding.decode_within(request, most)?).await?;
                    $respond(&call, encoding, response).await
                })
            }),
        )
    };
}

/// The most frequent calls come first, because the search is linear.
pub(super) static METHODS: &[Method] = &[
    unary!("/kv/range", "/etcdserverpb.KV/Range", kv::list, Outgoing::range).counted("range"),
    unary!("/kv/put", "/etcdserverpb.KV/Put", kv::put).counted("put"),
    unary!("/kv/txn", "/etcdserverpb.KV/Txn", kv::txn).counted("transaction"),
    unary!("/kv/deleterange", "/etcdserverpb.KV/DeleteRange", kv::delete_range)
        .counted("delete_range"),
    unary!("/kv/compaction", "/etcdserverpb.KV/Compact", kv::compact).counted("compact"),
    Method::stream("", "/etcdserverpb.KV/RangeStream", range_stream).counted("range"),
    unary!("/lease/grant", "/etcdserverpb.Lease/LeaseGrant", leases::grant).counted("lease_grant"),
    unary!("/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke", leases::revoke)
        .counted("lease_revoke"),
    unary!("/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive", leases::time_to_live)
        .counted("lease_info"),
    unary!("/lease/leases", "/etcdserverpb.Lease/LeaseLeases", leases::list).counted("leases"),
    Method::stream("/lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive", leases::keep_alive),
    Method::stream("/watch", "/etcdserverpb.Watch/Watch", streams::watch)
        .counted("watch")
        .waiting()
        .refusing_inside(),
    unary!("/lock/lock", "/v3lockpb.Lock/Lock", locks::lock).counted("lock").waiting(),
    unary!("/lock/unlock", "/v3lockpb.Lock/Unlock", locks::unlock).counted("lock").waiting(),
    unary!("/election/campaign", "/v3electionpb.Election/Campaign", elections::campaign)
        .counted("election")
        .waiting(),
    unary!("/election/proclaim", "/v3electionpb.Election/Proclaim", elections::proclaim)
        .counted("election"),
    unary!("/election/leader", "/v3electionpb.Election/Leader", elections::leader)
        .counted("election"),
    unary!("/election/resign", "/v3electionpb.Election/Resign", elections::resign)
        .counted("election"),
    Method::stream("/election/observe", "/v3electionpb.Election/Observe", elections::observe)
        .counted("election")
        .waiting(),
    unary!("/cluster/member/list", "/etcdserverpb.Cluster/MemberList", members::list)
        .counted("members")
        .open(),
    unary!("/cluster/member/add", "/etcdserverpb.Cluster/MemberAdd", members::add)
        .counted("add_member"),
    unary!("/cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove", members::remove)
        .counted("remove_member"),
    unary!("/cluster/member/update", "/etcdserverpb.Cluster/MemberUpdate", members::update)
        .counted("move_member"),
    unary!("/cluster/member/promote", "/etcdserverpb.Cluster/MemberPromote", members::promote)
        .counted("promote_member"),
    unary!("/maintenance/status", "/etcdserverpb.Maintenance/Status", maintenance::status)
        .counted("status")
        .open(),
    unary!("", "/grpc.health.v1.Health/Check", health::check).open(),
    Method::stream("", "/grpc.health.v1.Health/Watch", health::watch).open().waiting(),
    unary!("/maintenance/alarm", "/etcdserverpb.Maintenance/Alarm", alarms::alarm),
    unary!("/maintenance/hash", "/etcdserverpb.Maintenance/Hash", maintenance::hash),
    unary!("/maintenance/hashkv", "/etcdserverpb.Maintenance/HashKV", maintenance::hash_kv),
    unary!("/maintenance/downgrade", "/etcdserverpb.Maintenance/Downgrade", maintenance::downgrade),
    unary!(
        "/maintenance/defragment",
        "/etcdserverpb.Maintenance/Defragment",
        maintenance::defragment
    ),
    unary!(
        "/maintenance/transfer-leadership",
        "/etcdserverpb.Maintenance/MoveLeader",
        members::move_leader
    )
    .counted("transfer_leadership"),
    Method::new(
        "/maintenance/snapshot",
        "/etcdserverpb.Maintenance/Snapshot",
        Handler::Stream(snapshot::snapshot),
    )
    .counted("backup"),
    unary!("/auth/authenticate", "/etcdserverpb.Auth/Authenticate", auth::authenticate)
        .counted("hello")
        .waiting()
        .open(),
    unary!("/auth/status", "/etcdserverpb.Auth/AuthStatus", auth::status).counted("status"),
    unary!("/auth/user/list", "/etcdserverpb.Auth/UserList", auth::users).counted("tokens"),
    unary!("/auth/user/get", "/etcdserverpb.Auth/UserGet", auth::user).counted("tokens"),
    unary!("/auth/role/list", "/etcdserverpb.Auth/RoleList", auth::roles).counted("tokens"),
    unary!("/auth/role/get", "/etcdserverpb.Auth/RoleGet", auth::role).counted("tokens"),
    unary!("/auth/enable", "/etcdserverpb.Auth/AuthEnable", auth::enable),
    unary!("/auth/disable", "/etcdserverpb.Auth/AuthDisable", auth::disable),
    unary!("/auth/user/add", "/etcdserverpb.Auth/UserAdd", auth::add_user),
    unary!("/auth/user/changepw", "/etcdserverpb.Auth/UserChangePassword", auth::change_password),
    unary!("/auth/user/grant", "/etcdserverpb.Auth/UserGrantRole", auth::grant_role),
    unary!("/auth/user/revoke", "/etcdserverpb.Auth/UserRevokeRole", auth::revoke_role),
    unary!("/auth/user/delete", "/etcdserverpb.Auth/UserDelete", auth::delete_user),
    unary!("/auth/role/add", "/etcdserverpb.Auth/RoleAdd", auth::add_role),
    unary!("/auth/role/grant", "/etcdserverpb.Auth/RoleGrantPermission", auth::grant_permission),
    unary!("/auth/role/revoke", "/etcdserverpb.Auth/RoleRevokePermission", auth::revoke_permission),
    unary!("/auth/role/delete", "/etcdserverpb.Auth/RoleDelete", auth::delete_role),
    unary!("", "/quorate.Copy/Step", copy::step),
    unary!("", "/quorate.Copy/Report", copy::report).counted("status").open(),
];

/// Answers an encoded request with an encoded response.
pub(super) type Unary =
    fn(Call, Encoding, Bytes) -> LocalBoxFuture<'static, Result<Outgoing, Error>>;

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
    /// Whether the call needs no token.
    pub(super) is_open: bool,
    /// Whether the transport must notice a lost client: the call may wait without end, or must not
    /// take effect late.
    pub(super) waits: bool,
    /// Whether a caller without a valid token gets its refusal as a response of the stream.
    refuses_inside: bool,
}

impl Method {
    const fn new(path: &'static str, grpc_path: &'static str, handler: Handler) -> Self {
        Self {
            path,
            grpc_path,
            handler,
            operation: "other",
            is_open: false,
            waits: false,
            refuses_inside: false,
        }
    }

    const fn stream(path: &'static str, grpc_path: &'static str, handler: Streaming) -> Self {
        Self::new(path, grpc_path, Handler::Stream(handler))
    }

    const fn refusing_inside(self) -> Self {
        Self { refuses_inside: true, ..self }
    }

    /// A name that is neither in `Op::NAMES` nor in `MORE_NAMES` (`actors/metrics/requests.rs`) counts
    /// as `other`.
    const fn counted(self, operation: &'static str) -> Self {
        Self { operation, ..self }
    }

    const fn open(self) -> Self {
        Self { is_open: true, ..self }
    }

    const fn waiting(self) -> Self {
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

    /// Counts a call under the names that etcd has for that, until the result is dropped.
    pub(super) fn count(&self, api: &Api) -> Handled {
        let place = METHODS.iter().position(|method| std::ptr::eq(method, self));
        api.shared.series.start(place.expect("every method is in the table"))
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
        if credentials.idempotency.is_some() && !self.grpc_path.starts_with("/etcdserverpb.") {
            let text =
                "quorate: `Idempotency-Key` names one write, and locks and elections make several";
            return Err(Error::new(Code::InvalidArgument, text));
        }
        if credentials.requires_leader {
            api.require_leader(matches!(self.handler, Handler::Stream(_))).await?;
        }
        let call = Call::new(api, &credentials);
        call.client.count_at_least(self.operation);
        if self.is_open {
            return Ok(call);
        }
        match call.client.authenticate().await {
            Err(failure)
                if !(self.refuses_inside && failure.code == ErrorCode::Unauthenticated) =>
            {
                Err(call.error(failure))
            }
            Ok(()) | Err(_) => Ok(call),
        }
    }
}

impl Api {
    /// Counts a failed call.
    pub(super) fn count_error(&self, error: &Error) {
        self.gateway.metrics.failed(nearest_code(error).as_str());
    }
}
