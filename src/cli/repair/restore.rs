//! `restore`: creates the data directories of a new cluster from a backup, an archive, or one of etcd's files.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_backup::Observer;
use quorate_node::start::require_disk;
use quorate_protocol::types::{MemberRole, NodeId};
use quorate_state::kv::{Jump, first_revision};
use quorate_tools::etcd_launcher::saved_config::describe;
use quorate_tools::restore::{self, Options, Restored};
use serde_json::json;

use crate::cli::args::{Common, RestoreArgs};
use crate::cli::repair::backup;
use crate::cli::shared::config_file::{BUILT_IN_DATA, is_there, launcher, load, load_built_in};
use crate::cli::shared::output::{Failed, exit, print_line, warn};
use crate::config::{Config, Node};

/// The warning after a restore that has brought etcd's users, and no token.
const LOGINS_APPLY: &str = "etcd's logins apply here too, so `quorate status` and /metrics need a \
    token. On a running node's machine, run `quorate auth recover --out admin.token`";

/// Runs `quorate restore`.
///
/// # Errors
/// If the backup is damaged, the members are in doubt, a data directory is not empty, or a write fails.
pub fn restore(common: &Common, args: &RestoreArgs) -> Result<(), Failed> {
    let config = new_config(common, args)?;
    let nodes = targets(&config, args.id)?;
    nodes.iter().try_for_each(|node| require_disk(&config, node, launcher(common)))?;
    let source = backup::source(&args.file, &args.identity, args.to.clone(), args.line.as_deref());
    let options = Options {
        source,
        config_file: common.config_file(),
        single_node: args.single_node,
        planned_move: args.planned_move,
        after_loss: args.after_loss,
        revision_jump: args.revision_jump,
        without_tokens: args.without_tokens,
    };
    let restored = restore::restore(common, &config, nodes.clone(), &options)?;
    if common.json() {
        print_json(&nodes, &restored)?;
    } else {
        print_text(&nodes, &restored)?;
    }
    if restored.state.access().users().is_enabled && restored.access.tokens.is_empty() {
        warn(common.json(), LOGINS_APPLY);
    }
    if restored.jump == Jump::ToClock {
        common.note("APISIX and other Lua clients round such revisions: they need --revision-jump");
        warn_of_wrong_clock(common, restored.state.summary().revision);
    }
    if common.json() {
        return Ok(());
    }
    print_line("start the nodes: they are a new cluster, and the old one's sessions are gone")
}

fn print_json(nodes: &[&Node], restored: &Restored) -> Result<(), Failed> {
    let Restored { cluster, members, state, has_history, jump, access } = restored;
    let node = |it: &&Node| json!({"id": it.id.0, "data_dir": it.data_dir.to_string_lossy()});
    let standbys = members.iter().filter(|it| it.role == MemberRole::Standby);
    print_line(json!({
        "cluster_id": format!("{:016x}", cluster.0),
        "members": members.iter().map(|it| it.id.0).collect::<Vec<_>>(),
        "standbys": standbys.map(|it| it.id.0).collect::<Vec<_>>(),
        "nodes": nodes.iter().map(node).collect::<Vec<_>>(),
        "keys": state.summary().keys,
        "revision": state.summary().revision,
        "revision_rises_to_clock": *jump == Jump::ToClock,
        "oldest_revision": has_history.then(|| state.oldest_revision()),
        "access": access,
    }))
}

fn print_text(nodes: &[&Node], restored: &Restored) -> Result<(), Failed> {
    let Restored { cluster, members, state, has_history, jump, access } = restored;
    let keys = state.summary().keys;
    let revision = state.summary().revision;
    for node in nodes {
        let dir = node.data_dir.display();
        print_line(format_args!("n{}: {keys} keys in {dir}, revision {revision}", node.id))?;
    }
    let members = describe(members);
    print_line(format_args!("the members of the new cluster {:016x}: {members}", cluster.0))?;
    access.lines().into_iter().try_for_each(print_line)?;
    if *has_history {
        print_line(format_args!("the history begins at revision {}", state.oldest_revision()))?;
    }
    if *jump == Jump::ToClock {
        print_line("the first new leader raises the revision to the Unix time in microseconds")?;
    }
    Ok(())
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

/// The nodes whose directories are on this machine.
fn targets(config: &Config, id: Option<u64>) -> Result<Vec<&Node>, Failed> {
    let id = match (id, std::env::var("QUORATE_NODE_ID")) {
        (Some(id), _) => id,
        _ if !config.needs_several_machines() => return Ok(config.nodes.iter().collect()),
        (None, Ok(word)) => crate::cli::args::value_parsers::node_id(&word)
            .map_err(|why| Failed::usage(format!("QUORATE_NODE_ID: {why}")))?,
        (None, Err(_)) => crate::cli::shared::this_machine::node(config)?.id.0,
    };
    let node = config.node(NodeId(id));
    Ok(vec![node.map_err(|text| Failed::new(exit::USAGE, "no_such_node", text))?])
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
