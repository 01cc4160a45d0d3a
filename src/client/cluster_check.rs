//! Makes the requests that [`ClusterCheck`] needs to decide whether a node belongs to the client's
//! cluster and store.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_net::tls::Security;
use quorate_protocol::client::{ClusterCheck, Dial, HelloDecision};
use quorate_protocol::wire::client::{Hello, Introduction, Op, encode_request};
use quorate_sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout, timeout_at};

use crate::socket::{Event, Socket};

/// The log target of the warning about a node of another cluster.
pub const OTHER_CLUSTER_LOG: &str = "quorate_client::other_cluster";

/// The [`ClusterCheck`] that all connections of a client share.
#[derive(Clone, Debug)]
pub(crate) struct SharedClusterCheck {
    check: Arc<Mutex<ClusterCheck>>,
    /// The longest wait for other nodes. It leaves the connection and its calls time to finish.
    most_time_limit: Duration,
}

impl SharedClusterCheck {
    pub(crate) fn new(check: ClusterCheck, most_time_limit: Duration) -> Self {
        Self { check: Arc::new(Mutex::new(check)), most_time_limit }
    }

    fn check(&self) -> MutexGuard<'_, ClusterCheck> {
        self.check.lock()
    }

    /// See [`ClusterCheck::thin_out`].
    pub(crate) fn thin_out(&self, dial: &mut Dial) {
        self.check().thin_out(dial);
    }

    /// Decides on the `reply` that `address` gave to `hello`, after asking other nodes if needed.
    /// The connection took `opening` to open.
    pub(crate) fn judge(
        &self,
        address: String,
        reply: Introduction,
        question: ClusterQuestion,
        opening: Duration,
    ) -> BoxFuture<'static, HelloDecision> {
        let cluster_check = self.clone();
        Box::pin(async move {
            let mut decision = cluster_check.check().judge(&address, &reply);
            if let HelloDecision::Ask(addresses) = decision {
                cluster_check.ask_all(addresses, &question).await;
                decision = cluster_check.check().conclude(&address, &reply);
            }
            if decision == HelloDecision::Accept {
                let time_limit = cluster_check.most_time_limit.max(opening * 5 / 2);
                let _ =
                    timeout(time_limit, cluster_check.confirm_store(&address, &reply, &question))
                        .await;
                decision = cluster_check.check().judge_store(&address, &reply);
            }
            let warnings = cluster_check.check().take_warnings();
            for warning in warnings {
                log::warn!(target: OTHER_CLUSTER_LOG, "{warning}");
            }
            decision
        })
    }

    /// Whether the node at `address` belongs to the client's cluster and store.
    pub(crate) async fn is_at(
        &self,
        address: &str,
        question: ClusterQuestion,
        limit: Duration,
    ) -> bool {
        let began = Instant::now();
        let Ok((_, Some(reply))) = timeout(limit, question.ask(address.to_owned())).await else {
            return false;
        };
        self.judge(address.to_owned(), reply, question, began.elapsed()).await
            == HelloDecision::Accept
    }

    /// Asks other nodes, until one confirms that this node has the client's store, or all have
    /// answered.
    async fn confirm_store(&self, address: &str, reply: &Introduction, question: &ClusterQuestion) {
        let nodes_to_ask = self.check().nodes_to_ask(address, reply);
        let mut pending: FuturesUnordered<_> =
            nodes_to_ask.into_iter().map(|witness| question.ask(witness)).collect();
        while let Some((witness, answer)) = pending.next().await {
            let mut check = self.check();
            if let Some(answer) = &answer {
                check.hear(&witness, answer);
            }
            if check.has_own_store(address, reply) {
                return;
            }
        }
    }

    async fn ask_all(&self, mut addresses: Vec<String>, question: &ClusterQuestion) {
        let began = Instant::now();
        let asking = |address: String| question.ask(address);
        let mut pending: FuturesUnordered<_> = addresses.iter().cloned().map(asking).collect();
        while self.check().awaits(&addresses) {
            let until = began + self.check().time_limit().min(self.most_time_limit);
            let Ok(Some((address, answer))) = timeout_at(until, pending.next()).await else {
                break;
            };
            if let Some(answer) = answer {
                self.check().hear(&address, &answer);
            }
            addresses.retain(|other| *other != address);
        }
    }
}

/// A sessionless `hello`, which asks a node for its cluster and store.
#[derive(Debug)]
pub(crate) struct ClusterQuestion {
    hello: Hello,
    security: Security,
}

impl ClusterQuestion {
    /// Asks with the token and the name of `hello`.
    pub(crate) fn like(hello: Hello, security: Security) -> Self {
        Self { hello: Hello { session: Some(0), relay: None, ..hello }, security }
    }

    /// Returns the address with its node's reply, unless the connection fails.
    pub(crate) async fn ask(&self, address: String) -> (String, Option<Introduction>) {
        let mut hello = BytesMut::new();
        encode_request(&mut hello, 0, &Op::Hello(self.hello.clone()), 0);
        let dial = Dial::race(address.clone(), &[]);
        let mut socket = Socket::open(dial, 0, self.security.clone(), None, None);
        let reply = loop {
            match socket.event().await {
                Event::Connected => socket.send(hello.clone().freeze()),
                Event::Arriving => {}
                Event::Frame(frame) => break Introduction::in_frame(&frame),
                Event::Lost(_) => break None,
            }
        };
        socket.leave();
        (address, reply)
    }
}
