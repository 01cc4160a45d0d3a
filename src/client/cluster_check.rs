//! Makes the requests that [`Home`] needs to decide whether a node belongs to the client's cluster
//! and store.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_net::tls::Security;
use quorate_protocol::client::{Dial, Home, Verdict};
use quorate_protocol::wire::client::{Hello, Introduction, Op, encode_request};
use quorate_sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout, timeout_at};

use crate::socket::{Event, Socket};

/// The log target of the warning about a node of another cluster.
pub const OTHER_CLUSTER_LOG: &str = "quorate_client::other_cluster";

/// The [`Home`] that all connections of a client share.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    home: Arc<Mutex<Home>>,
    /// The longest wait for other nodes. It leaves the connection and its calls time to finish.
    most_patience: Duration,
}

impl Admission {
    pub(crate) fn new(home: Home, most_patience: Duration) -> Self {
        Self { home: Arc::new(Mutex::new(home)), most_patience }
    }

    fn home(&self) -> MutexGuard<'_, Home> {
        self.home.lock()
    }

    /// See [`Home::thin_out`].
    pub(crate) fn thin_out(&self, dial: &mut Dial) {
        self.home().thin_out(dial);
    }

    /// Decides on the `reply` that `address` gave to `hello`, after asking other nodes if needed.
    /// The connection took `opening` to open.
    pub(crate) fn judge(
        &self,
        address: String,
        reply: Introduction,
        question: Question,
        opening: Duration,
    ) -> BoxFuture<'static, Verdict> {
        let admission = self.clone();
        Box::pin(async move {
            let mut verdict = admission.home().judge(&address, &reply);
            if let Verdict::Ask(addresses) = verdict {
                let answers = admission.ask_all(addresses, &question).await;
                verdict = admission.home().conclude(&address, &reply, &answers);
            }
            if verdict == Verdict::Believe {
                let patience = admission.most_patience.max(opening * 5 / 2);
                let _ =
                    timeout(patience, admission.ask_witnesses(&address, &reply, &question)).await;
                verdict = admission.home().judge_store(&address, &reply);
            }
            let warnings = admission.home().take_warnings();
            for warning in warnings {
                log::warn!(target: OTHER_CLUSTER_LOG, "{warning}");
            }
            verdict
        })
    }

    /// Whether the node at `address` belongs to the client's cluster and store.
    pub(crate) async fn is_at(&self, address: &str, question: Question, limit: Duration) -> bool {
        let began = Instant::now();
        let Ok((_, Some(reply))) = timeout(limit, question.ask(address.to_owned())).await else {
            return false;
        };
        self.judge(address.to_owned(), reply, question, began.elapsed()).await == Verdict::Believe
    }

    /// Asks other nodes, until one confirms that this node has the client's store, or all have
    /// answered.
    async fn ask_witnesses(&self, address: &str, reply: &Introduction, question: &Question) {
        let witnesses = self.home().witnesses(address, reply);
        let mut pending: FuturesUnordered<_> =
            witnesses.into_iter().map(|witness| question.ask(witness)).collect();
        while let Some((witness, answer)) = pending.next().await {
            let mut home = self.home();
            answer.inspect(|answer| home.hear(&witness, answer));
            if home.has_own_store(address, reply) {
                return;
            }
        }
    }

    async fn ask_all(&self, mut addresses: Vec<String>, question: &Question) -> Vec<Introduction> {
        let began = Instant::now();
        let asking = |address: String| question.ask(address);
        let mut pending: FuturesUnordered<_> = addresses.iter().cloned().map(asking).collect();
        let mut answers = Vec::new();
        while self.home().awaits(&addresses, &answers) {
            let until = began + self.home().patience().min(self.most_patience);
            let Ok(Some((address, answer))) = timeout_at(until, pending.next()).await else {
                break;
            };
            if let Some(answer) = answer {
                self.home().hear(&address, &answer);
                answers.push(answer);
            }
            addresses.retain(|other| *other != address);
        }
        answers
    }
}

/// A sessionless `hello`, which asks a node for its cluster and store.
#[derive(Debug)]
pub(crate) struct Question {
    hello: Hello,
    security: Security,
}

impl Question {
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
