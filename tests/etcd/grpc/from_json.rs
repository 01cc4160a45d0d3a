//! Makes the JSON gateway's calls by gRPC, so that one test can check both transports.

use prost::Message;
use quorate_etcd::{json, messages};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::client::Grpc;

pub(crate) trait FromJson {
    /// The first response to the call at a path below `/v3`, or its error.
    async fn post(&self, path: &str, request: &Value) -> Value;
}

macro_rules! calls {
    ($($path:literal $request:ident $response:ident)*) => {
        impl FromJson for Grpc {
            async fn post(&self, path: &str, request: &Value) -> Value {
                match path {
                    $($path => {
                        post::<messages::$request, messages::$response>(self, path, request).await
                    })*
                    _ => panic!("unknown path {path}"),
                }
            }
        }
    };
}

calls! {
    "/kv/range" RangeRequest RangeResponse
    "/kv/put" PutRequest PutResponse
    "/kv/txn" TxnRequest TxnResponse
    "/kv/deleterange" DeleteRangeRequest DeleteRangeResponse
    "/kv/compaction" CompactionRequest CompactionResponse
    "/lease/grant" LeaseGrantRequest LeaseGrantResponse
    "/lease/revoke" LeaseRevokeRequest LeaseRevokeResponse
    "/lease/timetolive" LeaseTimeToLiveRequest LeaseTimeToLiveResponse
    "/lease/leases" LeaseLeasesRequest LeaseLeasesResponse
    "/lease/keepalive" LeaseKeepAliveRequest LeaseKeepAliveResponse
    "/watch" WatchRequest WatchResponse
    "/lock/lock" LockRequest LockResponse
    "/lock/unlock" UnlockRequest UnlockResponse
    "/election/campaign" CampaignRequest CampaignResponse
    "/election/proclaim" ProclaimRequest ProclaimResponse
    "/election/leader" LeaderRequest LeaderResponse
    "/election/resign" ResignRequest ResignResponse
    "/election/observe" LeaderRequest LeaderResponse
    "/cluster/member/list" MemberListRequest MemberListResponse
    "/cluster/member/add" MemberAddRequest MemberAddResponse
    "/cluster/member/remove" MemberRemoveRequest MemberRemoveResponse
    "/cluster/member/update" MemberUpdateRequest MemberUpdateResponse
    "/cluster/member/promote" MemberPromoteRequest MemberPromoteResponse
    "/maintenance/status" StatusRequest StatusResponse
    "/maintenance/alarm" AlarmRequest AlarmResponse
    "/maintenance/hash" HashRequest HashResponse
    "/maintenance/hashkv" HashKvRequest HashKvResponse
    "/maintenance/downgrade" DowngradeRequest DowngradeInfo
    "/maintenance/defragment" DefragmentRequest DefragmentResponse
    "/maintenance/transfer-leadership" MoveLeaderRequest MoveLeaderResponse
    "/maintenance/snapshot" SnapshotRequest SnapshotResponse
    "/auth/authenticate" AuthenticateRequest AuthenticateResponse
    "/auth/status" AuthStatusRequest AuthStatusResponse
    "/auth/user/list" AuthUserListRequest AuthUserListResponse
    "/auth/user/get" AuthUserGetRequest AuthUserGetResponse
    "/auth/role/list" AuthRoleListRequest AuthRoleListResponse
    "/auth/role/get" AuthRoleGetRequest AuthRoleGetResponse
    "/auth/enable" AuthEnableRequest AuthEnableResponse
    "/auth/disable" AuthDisableRequest AuthDisableResponse
    "/auth/user/add" AuthUserAddRequest AuthUserAddResponse
    "/auth/user/changepw" AuthUserChangePasswordRequest AuthUserChangePasswordResponse
    "/auth/user/grant" AuthUserGrantRoleRequest AuthUserGrantRoleResponse
    "/auth/user/revoke" AuthUserRevokeRoleRequest AuthUserRevokeRoleResponse
    "/auth/user/delete" AuthUserDeleteRequest AuthUserDeleteResponse
    "/auth/role/add" AuthRoleAddRequest AuthRoleAddResponse
    "/auth/role/grant" AuthRoleGrantPermissionRequest AuthRoleGrantPermissionResponse
    "/auth/role/revoke" AuthRoleRevokePermissionRequest AuthRoleRevokePermissionResponse
    "/auth/role/delete" AuthRoleDeleteRequest AuthRoleDeleteResponse
}

async fn post<Q, R>(client: &Grpc, path: &str, request: &Value) -> Value
where
    Q: Message + DeserializeOwned + Default,
    R: Message + Serialize + Default,
{
    // A row of the product's table has the JSON path, then the gRPC path.
    let texts = include_str!("../../../src/server/etcd/methods.rs").split('"');
    let method = texts.skip_while(|text| *text != path).nth(2).unwrap();
    let request: Q = json::decode(request.to_string().as_bytes()).unwrap();
    match client.start(method, &request).next::<R>().await {
        Ok(response) if path == "/lease/keepalive" => json!({"result": response}),
        Ok(response) => json!(response),
        Err((code, text)) => json!({"code": code, "error": text, "message": text}),
    }
}
