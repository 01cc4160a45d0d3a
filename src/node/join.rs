//! Asks a running cluster for its id, which a new node needs before it can join.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_client::{Builder, Status};
use quorate_config::Config;
use quorate_core::bootstrap::FIRST_TERM;
use quorate_core::start::RunningCluster;
use quorate_protocol::client::Symptom;
use quorate_protocol::types::{ClusterId, NodeId};
use quorate_protocol::wire::client::ErrorCode;

use crate::{Error, ErrorKind};

/// How long and how often a joining node retries. The other nodes may still be starting.
const JOIN_TIME: Duration = Duration::from_secs(60);
const JOIN_PAUSE: Duration = Duration::from_millis(500);
/// The timeout for each request. A suspended node would never answer.
const ANSWER_TIME: Duration = Duration::from_secs(3);

/// The cluster that runs at these client addresses. `client` has the TLS settings and the token, and
/// no endpoints.
///
/// # Errors
/// If no node answers for a minute.
pub async fn running_cluster(
    node: NodeId,
    addresses: &[String],
    client: &Builder,
) -> Result<RunningCluster, Error> {
    let deadline = Instant::now() + JOIN_TIME;
    let mut warned = false;
    loop {
        let mut errors = Vec::new();
        for address in addresses {
            match status(client, address).await {
                Ok(Status { cluster: name, cluster_id, .. }) => {
                    let id = ClusterId(cluster_id);
                    return Ok(RunningCluster { address: address.clone(), name, id });
                }
                Err(error) => errors.push(format!("{address}: {error}")),
            }
        }
        let text = format!(
            "node {node} cannot join: none of the nodes in cluster.join answers ({}). A cluster \
             that requires tokens needs a valid one in join.token, beside the configuration",
            errors.join("; ")
        );
        if Instant::now() >= deadline {
            return Err(Error::new(ErrorKind::Unreachable, "unreachable", text));
        }
        if !std::mem::replace(&mut warned, true) {
            log::warn!("node: {text}; retrying for up to {} s", JOIN_TIME.as_secs());
        }
        tokio::time::sleep(JOIN_PAUSE).await;
    }
}

/// The client addresses of the other listed nodes, if one of them belongs to a cluster already.
pub async fn listed_cluster(config: &Config, node: NodeId, client: &Builder) -> Vec<String> {
    let others = config.nodes.iter().filter(|other| other.id != node);
    let addresses: Vec<String> = others.map(|other| other.client_advertise.clone()).collect();
    let has_begun = |answer: &Result<Status, quorate_client::Error>| match answer {
        Ok(status) => status.term > FIRST_TERM.0,
        // A node that asks for a token must already belong to a cluster.
        Err(error) => Symptom::all_in(&error.to_string())
            .contains(&Symptom::Refused(ErrorCode::Unauthenticated)),
    };
    let answers = join_all(addresses.iter().map(|address| status(client, address))).await;
    if answers.iter().any(has_begun) { addresses } else { Vec::new() }
}

async fn status(client: &Builder, address: &str) -> Result<Status, quorate_client::Error> {
    let client = client.clone().endpoint(address).pinned(true).deadline(ANSWER_TIME);
    client.connect_now().await?.status().await
}
