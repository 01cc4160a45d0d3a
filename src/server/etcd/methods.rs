//! The table of all calls, which every transport uses.

use super::grpc::health;
use super::locks::{self, elections};
use super::method::{Handler, Method};
use super::outgoing;
use super::range_stream::range_stream;
use super::{
    alarms, auth, kv, leases, maintenance, members, migration, sessions, snapshot, streams,
};

/// A row for `async fn(&Call, Request) -> Result<Response, Error>`. A response that can have keys
/// or values must be `in_pieces`.
macro_rules! unary {
    ($path:literal, $grpc_path:literal, $handler:path) => {
        unary!($path, $grpc_path, |call, encoding, request| {
            Ok(outgoing::whole(&call, encoding, &$handler(&call, request).await?))
        })
    };
    ($path:literal, $grpc_path:literal, $handler:path, in_pieces) => {
        unary!($path, $grpc_path, |call, encoding, request| {
            call.leave_values_out();
            outgoing::in_pieces(&call, encoding, $handler(&call, request).await?).await
        })
    };
    ($path:literal, $grpc_path:literal, |$call:ident, $encoding:ident, $request:ident| $answer:block) => {
        Method::new(
            $path,
            $grpc_path,
            Handler::Unary(|$call, $encoding, $request| {
                Box::pin(async move {
                    let $request = $call.decode($encoding, $request).await?;
                    $answer
                })
            }),
        )
    };
}

/// The most frequent calls come first, because the search is linear.
pub(super) static METHODS: &[Method] = &[
    unary!("/kv/range", "/etcdserverpb.KV/Range", kv::range, in_pieces).counted("range"),
    unary!("/kv/put", "/etcdserverpb.KV/Put", kv::put, in_pieces).counted("put"),
    unary!("/kv/txn", "/etcdserverpb.KV/Txn", kv::txn, in_pieces).counted("transaction"),
    unary!("/kv/deleterange", "/etcdserverpb.KV/DeleteRange", kv::delete_range, in_pieces)
        .counted("delete_range"),
    unary!("/kv/compaction", "/etcdserverpb.KV/Compact", kv::compact).counted("compact"),
    Method::stream("", "/etcdserverpb.KV/RangeStream", range_stream).counted("range"),
    unary!("/lease/grant", "/etcdserverpb.Lease/LeaseGrant", leases::grant).counted("lease_grant"),
    unary!("/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke", leases::revoke)
        .counted("lease_revoke"),
    unary!(
        "/lease/timetolive",
        "/etcdserverpb.Lease/LeaseTimeToLive",
        leases::time_to_live,
        in_pieces
    )
    .counted("lease_info"),
    unary!("/lease/leases", "/etcdserverpb.Lease/LeaseLeases", leases::list, in_pieces)
        .counted("leases"),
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
    unary!("/election/leader", "/v3electionpb.Election/Leader", elections::leader, in_pieces)
        .counted("election"),
    unary!("/election/resign", "/v3electionpb.Election/Resign", elections::resign)
        .counted("election"),
    Method::stream("/election/observe", "/v3electionpb.Election/Observe", elections::observe)
        .counted("election")
        .waiting(),
    unary!("/cluster/member/list", "/etcdserverpb.Cluster/MemberList", members::list)
        .counted("members")
        .describing_node(),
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
        .describing_node(),
    unary!("", "/grpc.health.v1.Health/Check", health::check).describing_node().public(),
    Method::stream("", "/grpc.health.v1.Health/Watch", health::watch)
        .describing_node()
        .public()
        .waiting(),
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
        .public(),
    unary!("/auth/status", "/etcdserverpb.Auth/AuthStatus", auth::status).counted("status").open(),
    unary!("/auth/user/list", "/etcdserverpb.Auth/UserList", auth::users).counted("tokens"),
    unary!("/auth/user/get", "/etcdserverpb.Auth/UserGet", auth::user).counted("tokens"),
    unary!("/auth/role/list", "/etcdserverpb.Auth/RoleList", auth::roles).counted("tokens"),
    unary!("/auth/role/get", "/etcdserverpb.Auth/RoleGet", auth::role, in_pieces).counted("tokens"),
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
    unary!("", "/quorate.Copy/Step", migration::step),
    unary!("", "/quorate.Copy/Report", migration::report).counted("status").open(),
    unary!("", "/quorate.Session/Open", sessions::open).counted("hello"),
    unary!("", "/quorate.Session/Renew", sessions::renew).counted("ping"),
    unary!("", "/quorate.Session/Close", sessions::close).counted("bye"),
    unary!("", "/quorate.Retry/Put", kv::put, in_pieces).counted("put"),
    unary!("", "/quorate.Retry/Txn", kv::txn, in_pieces).counted("transaction"),
    unary!("", "/quorate.Retry/DeleteRange", kv::delete_range, in_pieces).counted("delete_range"),
    unary!("", "/quorate.Retry/LeaseGrant", leases::grant).counted("lease_grant"),
    unary!("", "/quorate.Retry/LeaseRevoke", leases::revoke).counted("lease_revoke"),
    unary!("", "/quorate.Retry/Lock", locks::lock).counted("lock").waiting(),
    unary!("", "/quorate.Retry/Unlock", locks::unlock).counted("lock").waiting(),
    unary!("", "/quorate.Retry/Campaign", elections::campaign).counted("election").waiting(),
    unary!("", "/quorate.Retry/Proclaim", elections::proclaim).counted("election"),
    unary!("", "/quorate.Retry/Resign", elections::resign).counted("election"),
];
