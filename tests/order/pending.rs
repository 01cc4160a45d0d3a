//! Calls that have been started, and must not be answered yet.

use std::fmt::Debug;

use quorate_client::{Client, KeyRange};
use quorate_etcd::messages::{RangeRequest, RangeResponse};
use quorate_harness::Cluster;
use quorate_harness::grpc::{Grpc, RANGE};
use quorate_harness::json::{Gateway, b64};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::{KEY, NEW, builder};

/// Calls in progress.
#[derive(Default)]
pub(super) struct Pending(Vec<Call>);

struct Call {
    name: String,
    /// A part of the right answer, as `Debug` prints it.
    expected: String,
    answer: JoinHandle<String>,
}

/// An HTTP client at a node.
pub(super) fn http_at(cluster: &Cluster, node: u64) -> Gateway {
    Gateway::at(&cluster.addresses[&node])
}

impl Pending {
    /// Starts a native put of [`NEW`].
    pub(super) fn put(client: &Client) -> Self {
        let mut pending = Self::default();
        let client = client.clone();
        pending.start("a native put", "Ok(", async move { client.put(KEY, NEW).await });
        pending
    }

    /// Starts a call.
    pub(super) fn start(
        &mut self,
        name: &str,
        expected: &str,
        call: impl Future<Output: Debug> + Send + 'static,
    ) {
        let answer = tokio::spawn(async move { format!("{:?}", call.await) });
        self.0.push(Call { name: name.to_owned(), expected: expected.to_owned(), answer });
    }

    /// Starts a request such as `GET /path`. Its answer is the status, a colon and the body.
    pub(super) fn http(&mut self, node: &Gateway, request: &str, body: &str, expected: &str) {
        let (node, line, body) = (node.clone(), request.to_owned(), body.to_owned());
        let answer = tokio::task::spawn_blocking(move || {
            let (method, path) = line.split_once(' ').unwrap();
            match node.send(method, path, &body) {
                Ok((status, body)) => format!("{status}: {body}"),
                Err(error) => error.to_string(),
            }
        });
        self.0.push(Call { name: request.to_owned(), expected: expected.to_owned(), answer });
    }

    /// Starts a call of etcd's JSON API.
    pub(super) fn etcd(&mut self, node: &Gateway, path: &str, request: &Value, expected: &str) {
        self.http(node, &format!("POST /v3{path}"), &request.to_string(), expected);
    }

    /// Starts a put of [`NEW`] by HTTP and by etcd's API.
    pub(super) fn puts_by_http(&mut self, node: &Gateway) {
        self.http(node, &format!("PUT /v1/kv/{KEY}"), NEW, "200: ");
        self.etcd(node, "/kv/put", &json!({"key": b64(KEY), "value": b64(NEW)}), "200: ");
    }

    /// Starts every kind of linearizable read at a node. Each must find `value`.
    pub(super) async fn reads(cluster: &Cluster, node: u64, value: &str) -> Self {
        let mut reads = Self::default();
        let quoted = format!("\"{value}\"");
        let client = builder(cluster, node).connect().await.unwrap();
        let other = client.clone();
        reads.start("a native get", &quoted, async move { client.get(KEY).await });
        reads.start("a native range", &quoted, async move { other.range(KeyRange::all()).await });
        let range = RangeRequest { key: KEY.into(), ..RangeRequest::default() };
        let call = Grpc::at(&cluster.addresses[&node]).await.start(RANGE, &range);
        reads.start("a range by gRPC", &quoted, call.only::<RangeResponse>());

        let http = http_at(cluster, node);
        let key = json!({"key": b64(KEY)});
        reads.http(&http, &format!("GET /v1/kv/{KEY}"), "", &format!("200: {value}"));
        reads.etcd(&http, "/kv/range", &key, &b64(value));
        reads.etcd(&http, "/kv/txn", &json!({"success": [{"request_range": key}]}), &b64(value));
        reads.etcd(&http, "/lease/leases", &json!({}), "200: ");
        reads.etcd(&http, "/cluster/member/list", &json!({"linearizable": true}), "200: ");
        reads.etcd(&http, "/auth/status", &json!({}), "200: ");
        reads.http(&http, "GET /health", "", "200: ");
        // The head is enough: the node has taken its copy of the state by then.
        let url = format!("http://{}/v1/backup", cluster.addresses[&node]);
        let backup = move || quorate_harness::json::agent(0).get(url).call().map(|it| it.status());
        reads.start("a backup", "Ok(200)", tokio::task::spawn_blocking(backup));
        reads
    }

    /// Fails if a call has been answered. `before` names the event that is held back.
    pub(super) async fn assert_silent(&mut self, before: &str) {
        let mut early = Vec::new();
        for call in self.0.iter_mut().filter(|call| call.answer.is_finished()) {
            early.push(format!("{}: {}", call.name, (&mut call.answer).await.unwrap()));
        }
        assert!(early.is_empty(), "answered before {before}:\n{}", early.join("\n"));
    }

    /// Waits for all answers, and checks them.
    pub(super) async fn assert_answered(self) {
        for Call { name, expected, answer } in self.0 {
            let answer = answer.await.unwrap();
            assert!(answer.contains(&expected), "{name} lacks {expected}: {answer}");
        }
    }
}
