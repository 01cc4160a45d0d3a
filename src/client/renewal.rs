//! Renews a lease, however busy its client is.
//!
//! A renewal passes the client's queue, but not the bytes that are in the socket already. So a late
//! renewal is also sent on a second connection, which lasts only while a lease needs it.

use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_protocol::client::Config;
use quorate_protocol::wire::client::{LeaseOp, Op};
use tokio::sync::Mutex;

use crate::runtime::{Home, sleep};
use crate::trace::Trace;
use crate::{Client, Error, builder, clock};

/// The second connection, which all leases of a client share.
pub(crate) type Spare = Mutex<Weak<Client>>;

pub(crate) struct Renewer {
    client: Client,
    pub(crate) number: u64,
    pub(crate) ttl: Duration,
    /// Kept while the main connection is slow.
    spare: Option<Arc<Client>>,
}

impl Renewer {
    pub(crate) fn new(client: Client, number: u64, ttl: Duration) -> Self {
        Self { client, number, ttl, spare: None }
    }

    /// Renews the lease once. Returns the [`clock`] time at which the successful request was sent.
    pub(crate) async fn renew(&mut self, within: Duration) -> Result<Duration, Error> {
        let send = async |client: Client| {
            let sent = clock::now();
            // Each renewal would be a trace of its own, which no request has caused.
            let renewal = Op::Lease(LeaseOp::KeepAlive(self.number));
            client.submit_with(renewal, Some(within), Trace::default()).await?;
            Ok(sent)
        };
        let mut spare = None;
        let again = async {
            sleep(self.ttl / 6).await;
            match send(Client::clone(spare.insert(self.client.spare().await))).await {
                Ok(sent) => sent,
                // The node may only be at its limit of connections.
                Err(_) => pending().await,
            }
        };
        let renewed = tokio::select! {
            renewed = send(self.client.clone()) => renewed,
            sent = again => Ok(sent),
        };
        self.spare = spare;
        renewed
    }
}

impl Client {
    /// The second connection, which tries the same node first.
    async fn spare(&self) -> Arc<Client> {
        let mut shared = self.shared.spare.lock().await;
        if let Some(spare) = shared.upgrade() {
            return spare;
        }
        let here = self.connection().await.ok().and_then(|connection| connection.address);
        let spare = Arc::new(self.sessionless_twin(self.shared.home.clone(), here.as_ref()));
        *shared = Arc::downgrade(&spare);
        spare
    }

    /// Starts a sessionless client with this one's settings, which tries the address `first` first.
    pub(crate) fn sessionless_twin(&self, home: Home, first: Option<&String>) -> Client {
        let (config, credentials) = self.settings();
        let others = config.endpoints.iter().filter(|it| Some(*it) != first);
        let endpoints = first.into_iter().chain(others).cloned().collect();
        let config = Config { endpoints, sessionless: true, resume: None, ..config.clone() };
        builder::spawn(home, config, credentials.clone(), None, self.deadline())
    }
}
