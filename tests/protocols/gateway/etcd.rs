//! etcd's API, as JSON and as gRPC. Both send the same messages.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use quorate_etcd::{json, messages};
use quorate_harness::grpc::Grpc;
use quorate_harness::json::{Gateway, b64};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::protocols::gateway::client::{Answer, Own, Protocol, Request, Target, runtime};

/// The responses to a call, in the JSON form.
type Responses = Box<dyn Iterator<Item = Value> + Send>;

pub(crate) struct Etcd {
    own: Own,
    start: fn(&Target, &str, &Value) -> Responses,
    latest: Responses,
}

impl Etcd {
    pub(crate) fn json(own: Own) -> Self {
        Self { own, start: start_json, latest: Box::new(std::iter::empty()) }
    }

    pub(crate) fn grpc(own: Own) -> Self {
        Self { start: start_grpc, ..Self::json(own) }
    }

    /// A request's path and message; none for a request that only waits.
    fn call(&self, request: Request) -> Result<Option<(&'static str, Value)>, &'static str> {
        let key = b64(&self.own.key);
        let longer = b64(format!("{}+", self.own.key));
        let put = |bytes| json!({"key": key, "value": b64("v".repeat(bytes))});
        let within = |op| ("/kv/txn", json!({"success": [op]}));
        Ok(Some(match request {
            Request::Read => ("/kv/range", json!({"key": key})),
            Request::ReadInTransaction => within(json!({"request_range": {"key": key}})),
            Request::StaleRead => ("/kv/range", json!({"key": key, "serializable": true})),
            Request::RecentRead => return Err("etcd's reads have no maximum age"),
            Request::Put(bytes) => ("/kv/put", put(bytes)),
            Request::PutInTransaction(bytes) => within(json!({"request_put": put(bytes)})),
            Request::PutLongerKey => ("/kv/put", json!({"key": longer})),
            Request::Delete => ("/kv/deleterange", json!({"key": key})),
            Request::DeleteRange => ("/kv/deleterange", json!({"key": key, "range_end": longer})),
            Request::DeleteInTransaction => within(json!({"request_delete_range": {"key": key}})),
            Request::RenewLease => ("/lease/keepalive", json!({"ID": self.own.lease})),
            Request::RevokeLease => ("/lease/revoke", json!({"ID": self.own.lease})),
            Request::Watch => ("/watch", json!({"create_request": {"key": key}})),
            Request::Operate => {
                ("/cluster/member/promote", json!({"ID": (1_u64 << 60 | 1 << 32 | 1).to_string()}))
            }
            Request::NextEvent => return Ok(None),
        }))
    }
}

impl Protocol for Etcd {
    fn lacks(&self, request: Request) -> Option<&'static str> {
        self.call(request).err()
    }

    fn send(&mut self, to: &Target, request: Request) -> Answer {
        if let Some((path, message)) = self.call(request).unwrap() {
            self.latest = (self.start)(to, path, &message);
        }
        self.latest.next().map_or_else(|| Answer::Other("no answer".to_owned()), |it| answer(&it))
    }
}

fn start_json(to: &Target, path: &str, request: &Value) -> Responses {
    let node = Gateway::at(&to.address);
    to.token
        .iter()
        .fold(node, |node, token| node.with("Authorization", token))
        .stream(path, request)
}

fn start_grpc(to: &Target, path: &str, request: &Value) -> Responses {
    use messages::*;
    let (method, start): (_, fn(&Target, &str, &Value) -> Responses) = match path {
        "/kv/range" => ("KV/Range", grpc::<RangeRequest, RangeResponse>),
        "/kv/put" => ("KV/Put", grpc::<PutRequest, PutResponse>),
        "/kv/txn" => ("KV/Txn", grpc::<TxnRequest, TxnResponse>),
        "/kv/deleterange" => ("KV/DeleteRange", grpc::<DeleteRangeRequest, DeleteRangeResponse>),
        "/lease/grant" => ("Lease/LeaseGrant", grpc::<LeaseGrantRequest, LeaseGrantResponse>),
        "/lease/revoke" => ("Lease/LeaseRevoke", grpc::<LeaseRevokeRequest, LeaseRevokeResponse>),
        "/lease/keepalive" => {
            ("Lease/LeaseKeepAlive", grpc::<LeaseKeepAliveRequest, LeaseKeepAliveResponse>)
        }
        "/cluster/member/promote" => {
            ("Cluster/MemberPromote", grpc::<MemberPromoteRequest, MemberPromoteResponse>)
        }
        "/watch" => ("Watch/Watch", grpc::<WatchRequest, WatchResponse>),
        _ => panic!("unknown path {path}"),
    };
    start(to, &format!("/etcdserverpb.{method}"), request)
}

fn grpc<Q, R>(to: &Target, method: &str, request: &Value) -> Responses
where
    Q: Message + DeserializeOwned + Default,
    R: Message + Serialize + Default,
{
    let runtime = runtime();
    let node = runtime.block_on(Grpc::at(&to.address));
    let node = to.token.iter().fold(node, |node, token| node.with("token", token));
    let mut call = node.start(method, &json::decode::<Q>(request.to_string().as_bytes()).unwrap());
    Box::new(std::iter::repeat_with(move || match runtime.block_on(call.next::<R>()) {
        Ok(response) => json!(response),
        Err((_, text)) => json!({"message": text}),
    }))
}

fn answer(response: &Value) -> Answer {
    let inside = ["/result", "/error", "/responses/0/response_range"];
    let inner = inside.iter().find_map(|place| response.pointer(place).filter(|it| it.is_object()));
    let response = inner.unwrap_or(response);
    if let Some(text) = response["message"].as_str().or(response["cancel_reason"].as_str()) {
        return refusal(text);
    }
    if response["ID"].is_string() && response["TTL"].is_null() {
        return Answer::Other("the lease is gone".to_owned());
    }
    let value = response["kvs"][0]["value"].as_str();
    value.map_or(Answer::Done, |value| Answer::of_value(&STANDARD.decode(value).unwrap()))
}

fn refusal(text: &str) -> Answer {
    let meanings = [
        ("permission denied", Answer::Denied),
        ("invalid auth token", Answer::Denied),
        ("login of this stream has ended", Answer::Denied),
        ("request is too large", Answer::TooLarge),
        ("bytes in a key", Answer::TooLarge),
        ("only promote a learner", Answer::Done),
        ("an older version", Answer::TooNew),
        ("database space exceeded", Answer::NoSpace),
        ("too many requests", Answer::Busy),
    ];
    let found = meanings.into_iter().find(|(words, _)| text.contains(words));
    found.map_or_else(|| Answer::Other(text.to_owned()), |(_, answer)| answer)
}
