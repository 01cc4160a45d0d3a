//! Refuses a command that may reach another cluster than its user means.
//!
//! The endpoints have several sources, of which one wins. If one that loses names other nodes, a
//! flag must decide. Only the winner's nodes are ever contacted: the token must not go anywhere else.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use quorate_tools::files::LOCAL_CONFIG;

use super::cluster_filter::ask_members;
use super::{DEFAULT_ENDPOINTS, DEFAULT_NAME, target};
use crate::cli::args::Common;
use crate::cli::shared::config_file::found_config;
use crate::cli::shared::output::Failed;
use crate::config::Config;

/// The variables that people set in place of `QUORATE_ENDPOINTS`.
const UNREAD: [&str; 3] = ["ETCDCTL_ENDPOINTS", "QUORATE_ENDPOINT", "QUORATE_ADDR"];
/// How long a node may take to list its members. Without a list, the command is refused.
const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The clusters that exist only for trying things out.
const TRIAL_NAMES: [&str; 2] = [DEFAULT_NAME, "playground"];
/// The hosts besides `localhost` that reach a node on this machine.
const THIS_MACHINE: [&str; 4] = ["127.0.0.1", "::1", "0.0.0.0", "::"];

/// A source of endpoints.
struct EndpointSource {
    name: String,
    addresses: Vec<String>,
    /// Its wildcard addresses, which every cluster with the same port has.
    wildcards: Vec<String>,
}

impl EndpointSource {
    fn of_variable(name: &str) -> Option<Self> {
        let value = std::env::var(name).ok()?;
        let addresses = value.split([',', ' ']).filter(|it| !it.is_empty()).map(str::to_owned);
        let source =
            Self { name: name.to_owned(), addresses: addresses.collect(), wildcards: Vec::new() };
        (!source.addresses.is_empty()).then_some(source)
    }

    /// The shipped file stands for no cluster in particular.
    fn of_config(config: &Config) -> Option<Self> {
        let advertised = || config.nodes.iter().map(|node| node.client_advertise.clone());
        let is_shipped = config.cluster.name == DEFAULT_NAME && advertised().eq(DEFAULT_ENDPOINTS);
        let addresses = advertised().chain(config.nodes.iter().map(|node| node.client.clone()));
        let is_wildcard =
            |it: &String| it.parse().is_ok_and(|it: SocketAddr| it.ip().is_unspecified());
        let (wildcards, addresses) = addresses.partition(is_wildcard);
        (!is_shipped).then(|| Self { name: config.name().to_owned(), addresses, wildcards })
    }
}

fn share_a_node(some: &[String], others: &[String]) -> bool {
    some.iter().any(|own| others.iter().any(|it| normal(it) == normal(own)))
}

/// Refuses if an ignored source has no node in common with the cluster in use.
pub(crate) fn require_one_cluster(common: &Common) -> Result<(), Failed> {
    let Some((used, mut ignored)) = sources(common) else { return Ok(()) };
    ignored.retain(|it| !share_a_node(&it.addresses, &used.addresses));
    if ignored.is_empty() {
        return Ok(());
    }
    let (endpoints, _) = target(common)?;
    // One of the two may be a load balancer, or list only some of the nodes.
    let time = ANSWER_TIME.min(Duration::from_millis(common.timeout_ms));
    let members = endpoints.iter().find_map(|address| ask_members(address, time).ok());
    let agrees = |it: &EndpointSource| {
        share_a_node(&it.addresses, &used.wildcards)
            || match &members {
                Some(members) => share_a_node(&it.addresses, members),
                // `status` and `doctor` must work on the machine of a node that is down.
                None => share_a_node(&it.wildcards, &used.addresses),
            }
    };
    let Some(rival) = ignored.iter().find(|it| !agrees(it)) else { return Ok(()) };
    Err(Failed::usage(format!(
        "{} names other nodes than {} ({}), so nothing was done. Choose the nodes with \
         --endpoints, name the cluster with --cluster, or unset the variable",
        rival.name,
        used.name,
        endpoints.join(",")
    )))
}

/// The source that wins, and the others. `None` if there is no doubt.
fn sources(common: &Common) -> Option<(EndpointSource, Vec<EndpointSource>)> {
    // A cluster's name is checked at each node, which settles the question too.
    if common.has_endpoints_flag || common.cluster.is_some() {
        return None;
    }
    let mut ignored: Vec<_> = UNREAD.into_iter().filter_map(EndpointSource::of_variable).collect();
    if !common.endpoints.is_empty() {
        ignored.extend(configured(common));
        return Some((EndpointSource::of_variable("QUORATE_ENDPOINTS")?, ignored));
    }
    if common.has_config_flag {
        return None;
    }
    let variable = std::env::var_os("QUORATE_CONFIG");
    if variable.is_some_and(|path| common.config_file().starts_with(path)) {
        let local = Config::load(Path::new(LOCAL_CONFIG), &BTreeMap::new(), &[], None);
        ignored.extend(local.ok().and_then(|(config, _)| EndpointSource::of_config(&config)));
    }
    // Most commands end here, without reading the configuration once more.
    ignored.first()?;
    let used = configured(common).unwrap_or_else(|| EndpointSource {
        name: "the defaults".to_owned(),
        addresses: DEFAULT_ENDPOINTS.map(str::to_owned).to_vec(),
        wildcards: Vec::new(),
    });
    Some((used, ignored))
}

/// A pipe is left unread, because it can be read only once.
fn configured(common: &Common) -> Option<EndpointSource> {
    EndpointSource::of_config(&common.config_file().is_file().then(|| found_config(common))??)
}

/// One spelling of an address.
fn normal(address: &str) -> String {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    let address = address.trim_end_matches('/').to_ascii_lowercase();
    match address.parse::<SocketAddr>() {
        Ok(it) if THIS_MACHINE.contains(&it.ip().to_string().as_str()) => {
            format!("localhost:{}", it.port())
        }
        _ => address,
    }
}

/// Refuses a step that cannot be undone in a real cluster that nothing has named: it was only found
/// at the default addresses.
pub(crate) fn require_chosen(common: &Common, found: &str) -> Result<(), Failed> {
    let (endpoints, name) = target(common)?;
    if name.is_some() || !common.endpoints.is_empty() || TRIAL_NAMES.contains(&found) {
        return Ok(());
    }
    Err(Failed::usage(format!(
        "no configuration here names a cluster, and \"{found}\" answers at the default addresses \
         {}. Nothing was changed. If you mean that cluster, add --cluster {found}. Otherwise use \
         --config or --endpoints",
        endpoints.join(",")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_address_are_one_node() {
        let same = ["https://LocalHost:2379/", "127.0.0.1:2379", "[::1]:2379", "0.0.0.0:2379"];
        assert!(same.iter().all(|it| normal(it) == "localhost:2379"));
        let others = ["localhost:2380", "db1:2379", "10.0.0.2:2379"];
        assert!(others.iter().all(|it| normal(it) != "localhost:2379"));
    }
}
