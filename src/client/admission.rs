//! Does the waiting for [`Home`], which decides whether a node belongs to the client's cluster.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_core::client::{Dial, Home, Verdict};
use quorate_core::wire::client::{Hello, Introduction, Op, encode_request};
use quorate_net::tls::Security;
use tokio::time::{Instant, timeout_at};

use crate::known_store::KnownStore;
use crate::socket::{Event, Socket};

/// The log target of the warning about a node of another cluster.
pub const OTHER_CLUSTER_LOG: &str = "quorate_client::other_cluster";

/// The [`Home`] that all connections of a client share.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    home: Arc<Mutex<Home>>,
    pub(crate) store: KnownStore,
    /// The longest wait for other nodes that leaves the connection and its calls time to finish.
    most_patience: Duration,
}

impl Admission {
    pub(crate) fn new(home: Home, given: &[String], most_patience: Duration) -> Self {
        let store = KnownStore::new(given, most_patience);
        Self { home: Arc::new(Mutex::new(home)), store, most_patience }
    }

    fn home(&self) -> MutexGuard<'_, Home> {
        self.home.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`Home::thin_out`].
    pub(crate) fn thin_out(&self, dial: &mut Dial) {
        self.home().thin_out(dial);
    }

    /// Decides on the `reply` that `address` gave to `hello` in `frame`, after asking other nodes if needed.
    pub(crate) fn judge(
        &self,
        address: String,
        frame: Bytes,
        reply: Introduction,
        question: Question,
    ) -> BoxFuture<'static, Verdict> {
        let admission = self.clone();
        Box::pin(async move {
            let mut verdict = admission.home().judge(&address, &reply);
            if let Verdict::Ask(addresses) = verdict {
                let answers = admission.ask_all(addresses, &question).await;
                verdict = admission.home().conclude(&address, &reply, &answers);
            }
            let warnings = admission.home().take_warnings();
            for warning in warnings {
                log::warn!(target: OTHER_CLUSTER_LOG, "{warning}");
            }
            if verdict == Verdict::Believe
                && !admission.store.admits(&address, &frame, &question).await
            {
                let reason =
                    "the node's store differs from that of the nodes at the given addresses";
                return Verdict::PassOver(reason.to_owned());
            }
            verdict
        })
    }

    async fn ask_all(&self, mut addresses: Vec<String>, question: &Question) -> Vec<Introduction> {
        let began = Instant::now();
        let asking = |address: String| async move {
            let answer = question.ask(&address).await;
            (address, answer.as_ref().and_then(Introduction::in_frame))
        };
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

    /// Returns the node's first message, unless the connection fails.
    pub(crate) async fn ask(&self, address: &str) -> Option<Bytes> {
        let mut hello = BytesMut::new();
        encode_request(&mut hello, 0, &Op::Hello(self.hello.clone()), 0);
        let dial = Dial::race(address.to_owned(), &[]);
        let mut socket = Socket::open(dial, 0, self.security.clone(), None);
        let reply = loop {
            match socket.event().await {
                Event::Connected => socket.send(hello.clone().freeze()),
                Event::Arriving => {}
                Event::Frame(frame) => break Some(frame),
                Event::Lost(_) => break None,
            }
        };
        socket.leave();
        reply
    }
}
