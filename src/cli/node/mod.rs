//! `node`: runs one node in the foreground until it receives a stop signal.
//!
//! The configuration, the data directory and the log are all checked before any actor starts, so a
//! node is never half started.

use std::net::ToSocketAddrs;

use quorate_actors::node::{NodeError, Probe};
use quorate_core::types::NodeId;

use crate::cli::access;
use crate::cli::args::{Common, NodeArgs};
use crate::cli::connect::{addresses, load_for};
use crate::cli::output::{Failed, exit};
use crate::cli::this_machine;
use crate::config::{Config, Node};
use crate::signals::Stop;
use crate::store::data_dir::DataDir;
use logging::NodeLog;
use reload::Reloads;
use settings::membership;

pub mod boot;
pub(super) mod founding;
mod late;
mod logging;
mod open_files;
mod reload;
pub mod settings;
pub mod staged;
mod systemd;
pub mod tls;

/// Runs `quorate node`.
///
/// # Errors
/// If the node cannot start. A fatal error in a running node exits the process directly.
pub fn node(common: &Common, args: &NodeArgs) -> Result<(), Failed> {
    let no_signals = |error| Failed::file("signals", &error);
    let stop = Stop::listen().map_err(no_signals)?;
    let reloads = Reloads::listen().map_err(no_signals)?;
    if args.with_parent {
        end_with_parent();
    }
    let id = match args.id {
        Some(id) => NodeId(id),
        None => this_machine::wait_for_node(&load_for(common, None)?.0)?.id,
    };
    let (config, warnings) = load_for(common, Some(id))?;
    let log = NodeLog::install(&config, common.verbose);
    for warning in warnings {
        log::warn!("config: {}", warning.to_string().trim());
    }
    let node = config.node(id).map_err(|text| Failed::new(exit::USAGE, "no_such_node", text))?;
    // `quorate cluster` is run by hand, and should report a wrong address at once.
    if !args.with_parent {
        late::wait(node)?;
    }
    check_listen_addresses(&config, node)?;
    this_machine::warn_of_loopback(&config, node);
    let tls = tls::keyrings(&config, node)?;
    access::prepare_node(&config, &common.trust)?;
    founding::discard_unused(&config, node, &args.join)?;
    let join = if DataDir::is_new(&node.data_dir) {
        first_start(common, &config, node, &args.join)?
    } else {
        vec![]
    };
    if !join.is_empty() {
        access::prepare_join(&config, id)?;
    }
    let mut start = boot::prepare(&config, node, &join)?;
    reloads.serve(common.clone(), id, log, tls.clone()).map_err(no_signals)?;
    start.settings.tls = tls;
    let first_start = founding::prepare(&config, node, &start)?;
    if let Some(folder) = &args.playground {
        start = staged::attach_to_playground(start, folder)?;
    }
    quorate_actors::shared::fatal::abort_on_panic();
    let system = actix_rt::System::new();
    let probe = Probe::default();
    let stop = systemd::report_until(&probe, stop.started());
    let ran = system.block_on(quorate_actors::node::run(start, first_start, &probe, stop));
    ran.map_err(|error| not_running(&error))
}

/// Refuses to listen unencrypted on all interfaces unless `insecure_listen` is set. This includes
/// host names that resolve to the wildcard address.
fn check_listen_addresses(config: &Config, node: &Node) -> Result<(), Failed> {
    if config.tls.mode == "require" {
        return Ok(());
    }
    for (key, address) in [("client", &node.client), ("peer", &node.peer)] {
        // An address that cannot be resolved is reported later, when it is bound.
        let mut resolved = address.to_socket_addrs().into_iter().flatten();
        if !node.insecure_listen && resolved.any(|address| address.ip().is_unspecified()) {
            let text = format!(
                "node {}: {key} = \"{address}\" resolves to all addresses of this machine, and connections are not \
                 encrypted: anyone who can reach it could read and write. Use a private address, or set \
                 insecure_listen = true",
                node.id
            );
            return Err(Failed::new(exit::CONFIG, "config", text));
        }
    }
    Ok(())
}

/// Returns the client addresses of the cluster that a new node should join. An empty list means
/// that it founds a cluster with the configured members.
fn first_start(
    common: &Common,
    config: &Config,
    node: &Node,
    join: &[String],
) -> Result<Vec<String>, Failed> {
    if !join.is_empty() {
        return addresses("--join", join);
    }
    if !config.cluster.join.is_empty() {
        let of_file = addresses("cluster.join", &config.cluster.join);
        return of_file.map_err(|failed| Failed { exit: exit::CONFIG, code: "config", ..failed });
    }
    // The other nodes take this node's addresses from the file. If the environment overrides them,
    // the member lists differ and the nodes form separate clusters permanently. Reread the file
    // only if there are overrides, because it may be a pipe.
    let env = crate::config::environment().unwrap_or_default();
    if !env.keys().any(|name| name.starts_with("QUORATE_NODE_") && name != "QUORATE_NODE_ID") {
        return Ok(vec![]);
    }
    let file = load_for(common, None).map(|(file, _)| membership(&file));
    if config.nodes.len() > 1 && file.is_ok_and(|file| file != membership(config)) {
        let text = format!(
            "the environment (QUORATE_NODE_*) gives node {} other addresses than {} does, where the other nodes \
             look for it: write client {} and peer {} there, for all nodes",
            node.id,
            common.config_file().display(),
            node.client_advertise,
            node.peer_advertise
        );
        return Err(Failed::new(exit::CONFIG, "config", text));
    }
    Ok(vec![])
}

/// Stops this node when its parent exits. Only Linux supports this; on other systems a node keeps
/// running after `quorate cluster` is killed.
fn end_with_parent() {
    #[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd"))]
    {
        let death = rustix::process::set_parent_process_death_signal;
        let _ = death(Some(rustix::process::Signal::TERM));
    }
}

fn not_running(error: &NodeError) -> Failed {
    match error {
        NodeError::Bind { what, address, error }
            if error.kind() == std::io::ErrorKind::AddrInUse =>
        {
            let text = format!(
                "{address} ({what}) is taken by another process. Is this node running already? \
                 `ss -ltnp` shows which process is listening"
            );
            Failed::new(exit::CONFIG, "address_in_use", text)
        }
        NodeError::Bind { .. } => Failed::new(exit::CONFIG, "address", error.to_string()),
        NodeError::Server(_) => Failed::new(exit::INTERNAL, "server", error.to_string()),
    }
}
