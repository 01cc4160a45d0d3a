//! `node`: runs one node in the foreground until it receives a stop signal.
//!
//! The configuration, the data directory and the log are all checked before any actor starts, so a
//! node is never half started.

use quorate_actors::runtime::fatal::ShutdownHandle;
use quorate_core::start::{Answers, Decision, Flags, PeerQuestion, RunningCluster};
use quorate_node::open_files::Share;
use quorate_node::settings::membership;
use quorate_node::start::{self, Launcher};
use quorate_node::{boot, bootstrap, exposure, join, jwt, tls};
use quorate_protocol::types::{ClusterId, NodeId};
use quorate_server::run::{Listeners, Probe};
use quorate_store::ownership::act_as_owner;
use quorate_tools::etcd_launcher::{FromFlags, bitnami};
use quorate_tools::playground::attach::attach_to_playground;
use rustix::process::{Resource, Rlimit, Signal, getpid, getrlimit, kill_process, setrlimit};

use crate::cli::args::{Common, NodeArgs};
use crate::cli::shared::config_file::{is_built_in, load_for};
use crate::cli::shared::connect::{self, addresses};
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::signals::Stop;
use crate::cli::shared::{this_machine, tls_and_token};
use crate::config::{Config, Node, Warning};
use reload::Reloads;

pub(super) use logging::NodeLog;

mod allocator;
pub(super) mod boot_wait;
mod health_check;
mod library_logs;
mod logging;
mod reload;
mod repeated_warnings;
pub(crate) mod systemd;

/// Runs `quorate node`.
///
/// # Errors
/// If the node cannot start. A fatal error in a running node exits the process directly.
pub fn node(common: &Common, args: &NodeArgs) -> Result<(), Failed> {
    if args.check {
        return health_check::check(common, args.id);
    }
    let signals = listen()?;
    if args.maintenance {
        return connect::run(async {
            signals.0.started().await;
            Ok(())
        });
    }
    if args.with_parent {
        // A playground's node may be paused, and its data is thrown away.
        end_with_parent(if args.playground.is_some() { Signal::KILL } else { Signal::TERM });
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

/// Begins to follow the supervisor: its signals, and its limit on the time of a start.
pub(super) fn listen() -> Result<(Stop, Reloads), Failed> {
    systemd::extend_start();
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
        boot_wait::wait(node)?;
    }
    // With etcd's flags, the launcher has done this before its first write.
    if etcd.is_none()
        && let Some(text) = act_as_owner(&node.data_dir)
    {
        log::warn!("disk: {text}");
    }
    let launcher = match etcd {
        Some(_) => Launcher::Etcd,
        // Only `quorate cluster`, the playground and tests end their nodes with themselves.
        None if args.with_parent || is_built_in(common) => Launcher::Trial,
        None => Launcher::Config,
    };
    start::require_disk(&config, node, launcher)?;
    let exposure = exposure::check(&config, node, launcher)?;
    crate::config::this_machine::warn_of_unreachable(&config, node);
    let tls = tls::keyrings(&config, node)?;
    let verifier = jwt::load(&config, node)?;
    let root_password = if etcd.is_some() { bitnami::root_password()? } else { None };
    let (joins, reread) = match &etcd {
        Some(etcd) => (etcds_cluster_to_join(&config, node, etcd)?, None),
        None => {
            tls_and_token::prepare_node(&config, &common.trust)?;
            let joins = cluster_to_join(common, &config, node, &args.join)?;
            (joins, reload::reread(common, id))
        }
    };
    raise_open_files_limit();
    allocator::begin();
    let mut start = boot::prepare(&config, node, launcher, joins, Share::All, reread)?;
    start.settings.web.exposure = exposure;
    etcd.iter().try_for_each(FromFlags::save)?;
    allocator::fit(start.settings.room.table.total);
    reloads.serve(common.clone(), config.clone(), id, log, tls.clone()).map_err(no_signals)?;
    start.settings.tls = tls;
    start.settings.jwt = verifier;
    start.settings.web.root_password = root_password;
    let first_start = bootstrap::prepare(node, &start)?;
    if let Some(folder) = &args.playground {
        start = attach_to_playground(start, folder)?;
    }
    let listeners = Listeners::bind(&node.client, &node.peer).map_err(quorate_node::Error::from)?;
    crate::cli::shared::panics::abort_on_panic();
    let _shutdown = ShutdownHandle::begin(|halted| {
        log::logger().flush();
        std::process::exit(halted.code)
    });
    let system = actix_rt::System::new();
    let probe = Probe::default();
    let stop = systemd::report_until(&probe, stop.started());
    let run = quorate_server::run::run(start, first_start, listeners, &probe, Box::pin(stop));
    let ended = match etcd {
        Some(etcd) => system.block_on(etcd.follow_during(&probe, run)),
        None => system.block_on(run),
    };
    Ok(ended.map_err(quorate_node::Error::from)?)
}

/// The id of the cluster that the node joins, if it is new and does not bootstrap one.
fn cluster_to_join(
    common: &Common,
    config: &Config,
    node: &Node,
    join: &[String],
) -> Result<Option<ClusterId>, Failed> {
    let mut flags = start::flags(config, node, Launcher::Config);
    flags.joins |= !join.is_empty();
    let mut join = join.to_vec();
    let mut answers = Answers::default();
    let client = || tls_and_token::prepare_join(config, node.id).map(|()| connect::client());
    loop {
        match start::advance(config, node, &flags, &answers)? {
            Decision::Wait(PeerQuestion::ListedNodes) => {
                let client = client()?;
                let asking = join::listed_cluster(config, node.id, &client);
                join = connect::run(async { Ok(asking.await) })?;
                answers.is_cluster_running = Some(!join.is_empty());
            }
            Decision::Wait(PeerQuestion::ClusterToJoin) => {
                let addresses = addresses_to_join(config, &join)?;
                let client = client()?;
                let asking = join::running_cluster(node.id, &addresses, &client);
                answers.cluster = Some(connect::run(async { Ok(asking.await?) })?);
            }
            Decision::Join(cluster) => return Ok(Some(cluster)),
            Decision::Bootstrap => return check_shared_list(common, config, node).map(|()| None),
            _ => return Ok(None),
        }
    }
}

/// Like [`cluster_to_join`]. With etcd's flags, a new member has already asked the others.
fn etcds_cluster_to_join(
    config: &Config,
    node: &Node,
    etcd: &FromFlags,
) -> Result<Option<ClusterId>, Failed> {
    let name = config.cluster.name.clone();
    let cluster = etcd.joins().map(|id| RunningCluster { name, id, ..RunningCluster::default() });
    let flags = Flags { joins: cluster.is_some(), ..start::flags(config, node, Launcher::Etcd) };
    start::advance(config, node, &flags, &Answers { cluster, ..Answers::default() })?;
    Ok(etcd.joins())
}

/// Raises the soft limit to the hard limit. If that fails, the node works within the old limit.
fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// The client addresses of the cluster that a new node joins.
fn addresses_to_join(config: &Config, join: &[String]) -> Result<Vec<String>, Failed> {
    if !join.is_empty() {
        return addresses("--join", join);
    }
    let of_file = addresses("cluster.join", &config.cluster.join);
    of_file.map_err(|failed| Failed { exit: exit::CONFIG, code: "config", ..failed })
}

/// Checks that a bootstrap member has the same list of members as the others.
fn check_shared_list(common: &Common, config: &Config, node: &Node) -> Result<(), Failed> {
    // The other nodes take this node's addresses from the file. If the environment overrides them,
    // the member lists differ and the nodes form separate clusters permanently. Reread the file
    // only if there are overrides, because it may be a pipe.
    let env = crate::config::environment().unwrap_or_default();
    if !env.keys().any(|name| name.starts_with("QUORATE_NODE_") && name != "QUORATE_NODE_ID") {
        return Ok(());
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
    Ok(())
}

/// Sends this node a signal when its parent exits. Unlike a job, a node needs no guardian for that.
fn end_with_parent(signal: Signal) {
    use std::os::unix::process::parent_id;
    let named = std::env::var(quorate_tools::PARENT_VARIABLE).ok().and_then(|id| id.parse().ok());
    let parent = named.unwrap_or_else(parent_id);
    #[cfg(target_os = "linux")]
    if rustix::process::set_parent_process_death_signal(Some(signal)).is_ok()
        && parent_id() == parent
    {
        return;
    }
    std::thread::spawn(move || {
        while parent_id() == parent {
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
        kill_process(getpid(), signal)
    });
}
