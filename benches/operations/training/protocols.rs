//! Sends the calls of the training by each protocol.

use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use quorate_client::{Client, Security};
use quorate_etcd::messages::{RequestOp, WatchCreateRequest, WatchRequest, WatchResponse};
use quorate_harness::etcd::translate;
use quorate_harness::grpc::{Grpc, PUT, RANGE, WATCH};
use quorate_harness::json::agent;
use quorate_protocol::wire::client::{KeyRange, Op, Watch, Watched};
use tokio::task::{JoinHandle, spawn, spawn_blocking};
use ureq::Agent;

use super::calls::WATCHED;

/// How many watchers each of the two streaming protocols has.
const WATCHERS: usize = 6;

pub(super) enum Protocol {
    Native(Client),
    Grpc(Grpc),
    /// etcd's API as JSON, with the node's URL.
    Json(Agent, String),
    Http(Agent, String),
}

impl Protocol {
    /// The harness has no HTTP client with TLS.
    pub(super) async fn all(client: &Client, address: &str, security: &Security) -> Vec<Self> {
        let mut all =
            vec![Self::Native(client.clone()), Self::Grpc(Grpc::secured(address, security).await)];
        if matches!(security, Security::Clear) {
            let url = format!("http://{address}");
            all.extend([Self::Json(agent(0), url.clone()), Self::Http(agent(0), url)]);
        }
        all
    }

    pub(super) async fn call(&self, op: Op) {
        match self {
            Self::Native(client) => drop(client.call(op, None).await.expect("an answer")),
            Self::Grpc(node) => by_grpc(node, &request(&op)).await,
            Self::Json(agent, url) => blocking(by_json, agent, url, op).await,
            Self::Http(agent, url) => blocking(by_http, agent, url, op).await,
        }
    }
}

fn request(op: &Op) -> RequestOp {
    translate::request(op).expect("etcd's API has this call")
}

async fn by_grpc(node: &Grpc, request: &RequestOp) {
    let call = match request {
        RequestOp { request_put: Some(put), .. } => node.start(PUT, put),
        RequestOp { request_range: Some(range), .. } => node.start(RANGE, range),
        RequestOp { request_txn: Some(txn), .. } => node.start("/etcdserverpb.KV/Txn", txn),
        RequestOp { request_delete_range: delete, .. } => {
            node.start("/etcdserverpb.KV/DeleteRange", delete.as_ref().expect("the last kind"))
        }
    };
    call.only::<()>().await.expect("an answer");
}

type Response = Result<http::Response<ureq::Body>, ureq::Error>;

async fn blocking(send: fn(&Agent, &str, &Op) -> Response, agent: &Agent, url: &str, op: Op) {
    let (agent, url) = (agent.clone(), url.to_owned());
    let call = move || {
        let mut response = send(&agent, &url, &op).expect("a response");
        let body = response.body_mut().read_to_string().expect("a body");
        // A missing key is 404.
        assert!([200, 404].contains(&response.status().as_u16()), "{op:?}: {body}");
    };
    spawn_blocking(call).await.expect("an answer");
}

fn by_json(agent: &Agent, url: &str, op: &Op) -> Response {
    let (name, body) = match request(op) {
        RequestOp { request_put: Some(put), .. } => ("put", serde_json::to_vec(&put)),
        RequestOp { request_range: Some(range), .. } => ("range", serde_json::to_vec(&range)),
        RequestOp { request_txn: Some(txn), .. } => ("txn", serde_json::to_vec(&txn)),
        other => ("deleterange", serde_json::to_vec(&other.request_delete_range)),
    };
    agent.post(format!("{url}/v3/kv/{name}")).send(body.expect("JSON"))
}

/// This API has no transactions, so the status is read in their place.
fn by_http(agent: &Agent, url: &str, op: &Op) -> Response {
    let at = |key: &[u8]| format!("{url}/v1/kv/{}", percent_encode(key, NON_ALPHANUMERIC));
    match op {
        Op::Put(put) => agent.put(at(&put.key)).send(&put.value[..]),
        Op::Get(get) => agent.get(at(&get.key)).call(),
        Op::Delete(delete) => agent.delete(at(&delete.key)).call(),
        Op::Range(_) => agent.get(format!("{url}/v1/kv?prefix={WATCHED}&limit=40")).call(),
        _ => agent.get(format!("{url}/v1/status")).call(),
    }
}

/// Starts tasks that read the events of some keys until they are aborted.
pub(super) async fn watch(
    client: &Client,
    address: &str,
    security: &Security,
) -> Vec<JoinHandle<()>> {
    let keys = KeyRange::prefix(WATCHED);
    let (key, range_end) = (keys.start().clone(), keys.end().expect("a prefix ends"));
    let watched = Watched::Range { start: key.clone(), end: range_end.clone() };
    let create = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
    let request = WatchRequest { create_request: Some(create), ..WatchRequest::default() };
    let node = Grpc::secured(address, security).await;
    let mut tasks = Vec::new();
    for _ in 0..WATCHERS {
        let mut native = client.watch(Watch::of(watched.clone())).await.expect("a watch");
        tasks.push(spawn(async move { while native.next().await.is_ok() {} }));
        let mut grpc = node.start(WATCH, &request);
        tasks.push(spawn(async move { while grpc.try_next::<WatchResponse>().await.is_ok() {} }));
    }
    tasks
}
