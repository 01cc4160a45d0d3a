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

use crate::socket::{Event, Socket};

/// The log target of the warning about a node of another cluster.
pub const OTHER_CLUSTER_LOG: &str = "quorate_client::other_cluster";

/// The [`Home`] that all connections of a client share.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    home: Arc<Mutex<Home>>,
    /// The longest wait for other nodes that leaves the connection and its calls time to finish.
    most_patience: Duration,
}

impl Admission {
    pub(crate) fn new(home: Home, most_patience: Duration) -> Self {
        Self { home: Arc::new(Mutex::new(home)), most_patience }
    }

    fn home(&self) -> MutexGuard<'_, Home> {
        self.home.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// See [`Home::thin_out`].
    pub(crate) fn thin_out(&self, dial: &mut Dial) {
        self.home().thin_out(dial);
    }

    /// Decides on the `reply` that `address` gave to `hello`, after asking other nodes if needed.
    pub(crate) fn judge(
        &self,
        address: String,
        hello: Hello,
        reply: Introduction,
        security: Security,
    ) -> BoxFuture<'static, Verdict> {
        let admission = self.clone();
        Box::pin(async move {
            let mut verdict = admission.home().judge(&address, &reply);
            if let Verdict::Ask(addresses) = verdict {
                let answers = admission.ask_all(addresses, hello, &security).await;
                verdict = admission.home().conclude(&address, &reply, &answers);
            }
            let warnings = admission.home().take_warnings();
            for warning in warnings {
                log::warn!(target: OTHER_CLUSTER_LOG, "{warning}");
            }
            verdict
        })
    }

    async fn ask_all(
        &self,
        mut addresses: Vec<String>,
        hello: Hello,
        security: &Security,
    ) -> Vec<Introduction> {
        let began = Instant::now();
        let mut question = BytesMut::new();
        let hello = Hello { session: Some(0), relay: None, ..hello };
        encode_request(&mut question, 0, &Op::Hello(hello), 0);
        let question = question.freeze();
        let asking = |address: &String| ask(address.clone(), question.clone(), security.clone());
        let mut pending: FuturesUnordered<_> = addresses.iter().map(asking).collect();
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

/// Returns the address, and its node's reply to `hello` unless the connection fails.
async fn ask(address: String, hello: Bytes, security: Security) -> (String, Option<Introduction>) {
    let mut socket = Socket::open(Dial::race(address.clone(), &[]), 0, security, None);
    let reply = loop {
        match socket.event().await {
            Event::Connected => socket.send(hello.clone()),
            Event::Arriving => {}
            Event::Frame(frame) => break Introduction::in_frame(&frame),
            Event::Lost(_) => break None,
        }
    };
    socket.leave();
    (address, reply)
}
