//! `restore`: creates the data directories of a new cluster from a backup, an archive, or one of etcd's files.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_backup::Observer;
use quorate_backup::etcd::Snapshot;
use quorate_backup::verified::Verified;
use quorate_node::founding::lock_if_unused;
use quorate_node::settings::{membership, quota_bytes};
use quorate_protocol::types::{ClusterId, NodeId};
use quorate_state::kv::{Jump, Outline, first_revision, longest_jump};

use self::fill::{fill, new_cluster_id, nothing_restored};
use self::members::Evidence;
use crate::cli::args::{Common, RestoreArgs};
use crate::cli::cluster::etcd::saved::describe;
use crate::cli::repair::backup;
use crate::cli::repair::backup::fits::check_fits;
use crate::cli::repair::doctor::unusable;
use crate::cli::shared::config_file::{BUILT_IN_DATA, is_there, load, load_built_in};
use crate::cli::shared::output::{Failed, escape, exit, print_line, warn};
use crate::config::{Config, Node};
use crate::store::data_dir::{DataDir, DataDirError, Wanted};
use crate::store::restoring::{self, Restoring};

pub(crate) mod fill;
mod members;

/// Runs `quorate restore`.
///
/// # Errors
/// If the backup is damaged, the members are in doubt, a data directory is not empty, or a write fails.
pub fn restore(common: &Common, args: &RestoreArgs) -> Result<(), Failed> {
    let config = new_config(common, args)?;
    let mut nodes = targets(&config, args.id)?;
    let again = nodes.iter().any(|node| restoring::is_marked(&node.data_dir));
    if !again {
        nodes.iter().try_for_each(|node| must_be_free(node))?;
    }
    let first_dir = nodes.first().map_or(Path::new("."), |node| &node.data_dir);
    let asked = if args.planned_move { Some(0) } else { args.revision_jump };
    let history_bytes = if asked == Some(0) { config.storage.history_bytes } else { 0 };
    let source = backup::source(&args.file, &args.identity, args.to.clone(), args.line.as_deref());
    let (backup, state) = Verified::read(common, &source, first_dir, history_bytes)?;
    check_members(common, args, &config, &backup, &state)?;
    let jump = jump(asked, state.summary().revision)?;
    if let Some(snapshot) = backup.of_etcd() {
        check_etcds(common, args, &config, snapshot, &state)?;
    }
    let state = match jump {
        Jump::By(0) => state.continued(membership(&config)),
        Jump::By(_) | Jump::ToClock => state.restored(membership(&config), jump),
    };
    let state = if args.without_tokens { state.without_tokens() } else { state };
    let keys = state.summary().keys;
    let revision = state.summary().revision;
    let history = (backup.has_history() && jump == Jump::By(0)).then_some(history_bytes);
    let cluster = new_cluster_id(&config.cluster.name, &backup.head, &state, history);
    for archive in &backup.head.archives {
        common.note(&format!(
            "the new cluster expects `quorate backup follow` to go on in {}. If it shall not, run \
             `quorate backup forget` once the nodes run",
            escape(archive.name.as_bytes())
        ));
    }
    let all_nodes = nodes.clone();
    if again {
        // Skip directories that the interrupted restore finished: a node may be using them by now.
        nodes.retain(|node| {
            let is_free = restoring::is_free(&node.data_dir).unwrap_or(false);
            is_free || !DataDir::is_of(&node.data_dir, &wanted(&config, node, cluster))
        });
        nodes.iter().try_for_each(|node| must_be_free(node))?;
    }
    if !nodes.is_empty() {
        fill_all(&config, &nodes, cluster, backup, &state)?;
    }
    for node in all_nodes {
        let dir = node.data_dir.display();
        print_line(format_args!("n{}: {keys} keys in {dir}, revision {revision}", node.id))?;
    }
    let members = describe(&membership(&config).members);
    print_line(format_args!("the members of the new cluster {:016x}: {members}", cluster.0))?;
    if history.is_some() {
        print_line(format_args!("the history begins at revision {}", state.oldest_revision()))?;
    }
    if state.access().users().is_enabled {
        warn(common.json(), crate::cli::shared::access::LOGINS_APPLY);
    }
    if jump == Jump::ToClock {
        print_line("the first new leader raises the revision to the Unix time in microseconds")?;
        common.note("APISIX and other Lua clients round such revisions: they need --revision-jump");
        warn_of_wrong_clock(common, revision);
    }
    print_line("start the nodes: they are a new cluster, and the old one's sessions are gone")
}

/// The configuration of the new cluster.
fn new_config(common: &Common, args: &RestoreArgs) -> Result<Config, Failed> {
    let mut config = if common.config.is_some() || is_there(common.config_file()) {
        load(common)?
    } else {
        let text = format!(
            "there is no config.toml here: using the built-in configuration of `quorate cluster`, \
             whose three nodes keep their data in {BUILT_IN_DATA}"
        );
        warn(common.json(), &text);
        load_built_in(common)?
    };
    if args.single_node {
        if config.nodes.len() > 1 {
            return Err(Failed::usage(format!(
                "--single-node needs a configuration with one [[node]]: remove the others from {}",
                config.name()
            )));
        }
        config.cluster.peers.clear();
    }
    Ok(config)
}

fn check_members(
    common: &Common,
    args: &RestoreArgs,
    config: &Config,
    backup: &Verified<'_>,
    state: &Outline,
) -> Result<(), Failed> {
    let old = backup.membership(state);
    let evidence = Evidence::new(config, common.config_file(), &backup.head, old);
    if !args.single_node {
        evidence.check()?;
    }
    evidence.warning().iter().for_each(|text| warn(common.json(), text));
    Ok(())
}

/// Checks that a file from etcd fits, and that the operator has chosen whether to keep its revision.
fn check_etcds(
    common: &Common,
    args: &RestoreArgs,
    config: &Config,
    snapshot: &Snapshot,
    state: &Outline,
) -> Result<(), Failed> {
    let limits = [config.limits.key_bytes, config.limits.value_bytes, quota_bytes(config)];
    check_fits(snapshot, state, limits)?;
    if !args.planned_move && !args.after_loss && args.revision_jump.is_none() {
        return Err(Failed::usage(format!(
            "this file comes from etcd, at revision {}. If etcd took no write after that, add \
             --planned-move: clients then continue where they were. If it did, or you are not \
             sure, add --after-loss: the revision rises, and clients read everything again. \
             Nothing was written",
            state.summary().revision
        )));
    }
    if !args.without_tokens && state.access().tokens().next().is_some() {
        let text = "etcd got this data from Quorate, whose tokens of that time are restored too: \
                    check them with `quorate token list`";
        warn(common.json(), text);
    }
    if args.planned_move && !snapshot.file.has_checksum {
        let text = "a member's db lacks the last writes if the member was killed or lagged: check that \
                    the revision below is etcd's last one before you start the nodes";
        warn(common.json(), text);
    }
    Ok(())
}

/// The rise from the backup's revision that `--revision-jump` asks for.
fn jump(asked: Option<u64>, revision: u64) -> Result<Jump, Failed> {
    let longest = longest_jump(revision);
    match asked {
        None => Ok(Jump::ToClock),
        Some(jump) if jump <= longest => Ok(Jump::By(jump)),
        Some(jump) => Err(Failed::usage(format!(
            "--revision-jump is {jump}, and must be at most {longest} for this backup: some \
             clients cannot hold a higher revision exactly"
        ))),
    }
}

/// Warns while the operator can still correct the clock: any node may be the first leader.
fn warn_of_wrong_clock(common: &Common, revision: u64) {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_us = u64::try_from(since.as_micros()).unwrap_or(u64::MAX);
    if first_revision(revision, now_us) != now_us {
        let text = "this machine's clock is wrong or behind the backup's revision. Correct it \
                    before you start the nodes, or restore with --revision-jump";
        warn(common.json(), text);
    }
}

/// The nodes whose directories are on this machine.
fn targets(config: &Config, id: Option<u64>) -> Result<Vec<&Node>, Failed> {
    let id = match (id, std::env::var("QUORATE_NODE_ID")) {
        (Some(id), _) => id,
        _ if !config.needs_several_machines() => return Ok(config.nodes.iter().collect()),
        (None, Ok(word)) => crate::cli::args::values::node_id(&word)
            .map_err(|why| Failed::usage(format!("QUORATE_NODE_ID: {why}")))?,
        (None, Err(_)) => crate::cli::shared::this_machine::node(config)?.id.0,
    };
    let node = config.node(NodeId(id));
    Ok(vec![node.map_err(|text| Failed::new(exit::USAGE, "no_such_node", text))?])
}

fn must_be_free(node: &Node) -> Result<(), Failed> {
    let dir = &node.data_dir;
    match restoring::is_free(dir) {
        Ok(true) => Ok(()),
        Ok(false) if lock_if_unused(node).is_some() => Ok(()),
        Ok(false) => Err(unusable(&DataDirError::NotEmpty { path: dir.display().to_string() })),
        Err(error) => Err(Failed::file(&dir.to_string_lossy(), &error)),
    }
}

fn wanted(config: &Config, node: &Node, cluster_id: ClusterId) -> Wanted {
    let cluster_name = config.cluster.name.clone();
    Wanted { cluster_name, cluster_id, node: node.id, joins: false }
}

/// Fills either all of the nodes' directories or none, so that a subset cannot start as a cluster.
fn fill_all(
    config: &Config,
    nodes: &[&Node],
    cluster: ClusterId,
    backup: Verified<'_>,
    state: &Outline,
) -> Result<(), Failed> {
    for node in nodes {
        if let Some(_lock) = lock_if_unused(node) {
            restoring::mark_as_free(&node.data_dir).map_err(|error| nothing_restored(&error))?;
        }
    }
    let dirs: Vec<&Path> = nodes.iter().map(|node| node.data_dir.as_path()).collect();
    let restoring = Restoring::begin(&dirs).map_err(|error| unusable(&error))?;
    for node in nodes {
        let data = DataDir::open_for(&restoring, &node.data_dir, &wanted(config, node, cluster));
        fill(config, &mut data.map_err(|error| unusable(&error))?, &backup, state)?;
    }
    // Freeing a large spool is slow. Do it first, so that the command exits right after it finishes
    // the restore and an interruption leaves no doubt.
    drop(backup);
    restoring.finish().map_err(|error| nothing_restored(&error))
}
