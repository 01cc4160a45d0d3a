//! Finds other clusters at the addresses that a configuration names besides the members' own.
//!
//! After a split, each part may have a member list without the others, and look healthy. Then only
//! `cluster.join`, `cluster.peers` or etcd's `--initial-cluster` still leads to another part.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_protocol::wire::client::Status;
use quorate_tools::etcd_launcher::{cluster_at, saved_config};

use crate::cli::args::Common;
use crate::cli::cluster::status::{NodeSurvey, ask_all};
use crate::cli::shared::config_file::found_config;
use crate::cli::shared::connect::{addresses, agent_with};
use crate::config::Config;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Describes the addresses that belong to other clusters. One that does not answer is not a problem,
/// because these lists often name former members.
pub(super) async fn find(common: &Common, survey: &NodeSurvey) -> Option<String> {
    let config = found_config(common)?;
    let is_configured =
        |address: &str| config.nodes.iter().any(|node| node.client_advertise == address);
    // With --endpoints, the configuration may have nothing to do with the nodes that were asked.
    let mut answers = survey.answers.iter().filter(|answer| is_configured(&answer.address));
    let own = answers.find_map(|answer| answer.status.as_deref().ok())?;
    let (clients, peers) = tokio::join!(at_clients(&config, own), at_peers(common, &config, own));
    let others = clients.into_iter().chain(peers).filter(|(_, id)| *id != own.cluster_id);
    let others: Vec<_> = others.map(|(address, id)| format!("{address} has {id:016x}")).collect();
    (!others.is_empty()).then(|| {
        format!(
            "TWO CLUSTERS: n{}'s configuration or flags name addresses with different cluster ids. \
             It has {:016x}, but {}. They do not share their writes, so keep every data directory. \
             If they should be one cluster, save the data of each, and restore one backup on all, \
             with the same members. Otherwise correct the addresses",
            own.node,
            own.cluster_id,
            others.join(", and ")
        )
    })
}

/// The cluster id at each client address in `cluster.join` that is not a member's.
async fn at_clients(config: &Config, own: &Status) -> Vec<(String, u64)> {
    let mut named = addresses("cluster.join", &config.cluster.join).unwrap_or_default();
    named.retain(|address| own.members.iter().all(|member| member.client != *address));
    let answers = ask_all(&named, TIMEOUT).await.into_iter();
    answers.filter_map(|it| Some((it.address, it.status.ok()?.cluster_id))).collect()
}

/// The same for peer addresses. With TLS, this needs the node's own certificate.
async fn at_peers(common: &Common, config: &Config, own: &Status) -> Vec<(String, u64)> {
    let mut named = BTreeSet::from_iter(saved_config::named_peers(common.config_file()));
    named.extend(config.cluster.other_peers().map(|(_, peer)| peer.to_owned()));
    named.retain(|address| own.members.iter().all(|member| member.peer != *address));
    let Some(node) = config.nodes.first().filter(|_| !named.is_empty()) else { return vec![] };
    let Ok(tls) = quorate_node::tls::keyrings(config, node) else { return vec![] };
    let (scheme, agent) = match tls.and_then(|keyrings| keyrings.peers) {
        Some(keyring) => ("https", agent_with(Some(keyring), true)),
        None => ("http", agent_with(None, false)),
    };
    let asked = named.into_iter().map(|address| {
        let agent = agent.clone();
        tokio::task::spawn_blocking(move || {
            cluster_at(&agent, &format!("{scheme}://{address}")).map(|id| (address, id.0))
        })
    });
    join_all(asked).await.into_iter().flatten().flatten().collect()
}
