//! `node`: runs one node in the foreground until it receives a stop signal.
//!
//! The configuration, the data directory and the log are all checked before any actor starts, so a
//! node is never half started.

use quorate_actors::runtime::fatal::Fate;
use quorate_node::open_files::Share;
use quorate_node::settings::membership;
use quorate_node::{boot, exposure, founding, join, tls};
use quorate_protocol::types::{ClusterId, NodeId};
use quorate_server::run::{Listeners, Probe};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::etcd::{FromFlags, bitnami};
use crate::cli::args::{Common, NodeArgs};
use crate::cli::shared::access;
use crate::cli::shared::config_file::load_for;
use crate::cli::shared::connect::{self, addresses};
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::signals::Stop;
use crate::cli::shared::this_machine;
use crate::config::{Config, Node, Warning};
use crate::store::data_dir::DataDir;
pub(super) use logging::NodeLog;
use reload::Reloads;

mod allocator;
mod check;
pub(super) mod late;
mod libraries;
mod logging;
mod reload;
pub mod staged;
pub(super) mod systemd;

/// Runs `quorate node`.
///
/// # Errors
/// If the node cannot start. A fatal error in a running node exits the process directly.
pub fn node(common: &Common, args: &NodeArgs) -> Result<(), Failed> {
    if args.check {
        return check::check(common, args.id);
    }
    let signals = listen()?;
    if args.maintenance {
        return connect::run(async {
            signals.0.started().await;
            Ok(())
        });
    }
    if args.with_parent {
        end_with_parent();
    }
    let id = match args.id {
        Some(id) => NodeId(id),
        None => this_machine::wait_for_node(&load_for(common, None)?.0)?.id,
    };
    let (config, warnings) = load_for(common, Some(id))?;
    let log = NodeLog::install(&config, common.verbose);
    log_warnings(&warnings);
    serve(common, args, Launch { config, id, log, signals, etcd: None })
}

/// Everything that a node needs to start.
pub(super) struct Launch {
    pub(super) config: Config,
    pub(super) id: NodeId,
    pub(super) log: NodeLog,
    pub(super) signals: (Stop, Reloads),
    /// Present if the configuration comes from etcd's flags, and not from a file.
    pub(super) etcd: Option<FromFlags>,
}

pub(super) fn listen() -> Result<(Stop, Reloads), Failed> {
    Ok((Stop::listen().map_err(no_signals)?, Reloads::listen().map_err(no_signals)?))
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
fn no_signals(error: std::io::Error) -> Failed {
    Failed::file("signals", &error)
}

pub(super) fn log_warnings(warnings: &[Warning]) {
    warnings.iter().for_each(|warning| log::warn!("config: {}", warning.to_string().trim()));
}

/// Runs a node whose configuration is loaded.
pub(super) fn serve(common: &Common, args: &NodeArgs, launch: Launch) -> Result<(), Failed> {
    let Launch { config, id, log, signals: (stop, reloads), etcd } = launch;
    let node = config.node(id).map_err(|text| Failed::new(exit::USAGE, "no_such_node", text))?;
    // `quorate cluster` is run by hand, and should report a wrong address at once.
    if !args.with_parent {
        late::wait(node)?;
    }
    exposure::check(&config, node)?;
    crate::config::this_machine::warn_of_loopback(&config, node);
    let tls = tls::keyrings(&config, node)?;
    let root_password = if etcd.is_some() { bitnami::root_password()? } else { None };
    let (joins, reread) = match &etcd {
        Some(etcd) => {
            founding::discard_unused(&config, node, &[])?;
            (etcd.joins(), None)
        }
        None => {
            access::prepare_node(&config, &common.trust)?;
            (cluster_to_join(common, &config, node, &args.join)?, reload::reread(common, id))
        }
    };
    raise_open_files_limit();
    allocator::begin();
    let mut start = boot::prepare(&config, node, joins, Share::All, reread)?;
    etcd.iter().try_for_each(FromFlags::save)?;
    allocator::fit(start.settings.room.memory_bytes);
    reloads.serve(common.clone(), config.clone(), id, log, tls.clone()).map_err(no_signals)?;
    start.settings.tls = tls;
    start.settings.web.root_password = root_password;
    let first_start = founding::prepare(&config, node, &start)?;
    if let Some(folder) = &args.playground {
        start = staged::attach_to_playground(start, folder)?;
    }
    let listeners = Listeners::bind(&node.client, &node.peer).map_err(quorate_node::Error::from)?;
    crate::cli::shared::panics::abort_on_panic();
    let _fate = Fate::begin(|halted| {
        log::logger().flush();
        std::process::exit(halted.code)
    });
    let system = actix_rt::System::new();
    let probe = Probe::default();
    let stop = systemd::report_until(&probe, stop.started());
    let run = quorate_server::run::run(start, first_start, listeners, &probe, stop);
    let ended = match etcd {
        Some(etcd) => system.block_on(etcd.follow_during(&probe, run)),
        None => system.block_on(run),
    };
    Ok(ended.map_err(quorate_node::Error::from)?)
}

/// The id of the cluster that the node joins, if it is new and does not found one.
fn cluster_to_join(
    common: &Common,
    config: &Config,
    node: &Node,
    join: &[String],
) -> Result<Option<ClusterId>, Failed> {
    let mut join = join.to_vec();
    if join.is_empty() && founding::seeks_cluster(config, node) {
        access::prepare_join(config, node.id)?;
        let client = connect::client();
        join = connect::run(async { Ok(join::listed_cluster(config, node.id, &client).await) })?;
    }
    founding::discard_unused(config, node, &join)?;
    if !DataDir::is_new(&node.data_dir) {
        return Ok(None);
    }
    let addresses = first_start(common, config, node, &join)?;
    if addresses.is_empty() {
        return Ok(None);
    }
    access::prepare_join(config, node.id)?;
    let client = connect::client();
    let asking = join::cluster_id(&config.cluster.name, node.id, &addresses, &client);
    connect::run(async { Ok(Some(asking.await?)) })
}

/// Raises the soft limit to the hard limit. If that fails, the node works within the old limit.
fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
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
            "the environment (QUORATE_NODE_*) gives node {} different addresses from those in {}, \
             which the other nodes use: write client {} and peer {} in that file, on all nodes",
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
