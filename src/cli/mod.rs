//! The command line: one binary for nodes, clients and tools.
//!
//! Standard output carries only data. A failure is reported by a message on standard error and an
//! exit code ([`output::exit`]).
//!
//! The commands are grouped as in `--help`, except for [`mod@bench`]. They use [`shared`], which
//! uses [`args`].

pub mod args;
pub mod bench;
pub mod cluster;
pub mod data;
pub mod locks;
pub mod repair;
pub mod shared;
mod tool_output;
pub mod usage;

use clap::CommandFactory;

use args::{
    BackupCommand, Cli, Command, Common, ConfigCommand, LeaseCommand, MigrateArgs, QueueCommand,
    help,
};
use cluster::{
    certs, checkpoints, configuration, events, members, node, playground, run_all_nodes,
    run_as_etcd, status, tokens, top,
};
use data::{changes, expiry, export, history, import, keys, range, txn, watch};
use locks::{lease, lock, queue};
use repair::{backup, doctor, du, fsync_benchmark, migrate, quota, recover, restore, rollback};
use shared::connect::{self, run as block_on};
use shared::output::{self, Failed, print_line};
use shared::{client_log, config_file, panics, signals, tls_and_token};

/// Runs a command.
///
/// # Errors
/// The command's failure, which includes the exit code.
pub fn run(cli: Cli) -> Result<(), Failed> {
    let Cli { mut common, command } = cli;
    common.find_config(!makes_nodes(&command));
    if !matches!(command, Command::Node(_) | Command::Etcd { .. }) {
        client_log::start(&common);
    }
    panics::hide_expected_panics();
    let handles_signals = matches!(
        command,
        Command::Node(_)
            | Command::Etcd { .. }
            | Command::Cluster
            | Command::Playground(_)
            | Command::Backup { command: BackupCommand::Follow(_) }
            | Command::Lock(_)
            | Command::Elect(_)
            | Command::Migrate(MigrateArgs { finish: true, .. })
    );
    if !handles_signals {
        signals::end_as_first_process();
    }
    let writes_config = matches!(
        command,
        Command::Config { command: ConfigCommand::Init(_) } | Command::Etcd { .. }
    );
    if !writes_config {
        config_file::require_named_config(&common)?;
    }
    if tls_and_token::is_needed(&command) {
        tls_and_token::prepare(&common)?;
        tls_and_token::prepare_token_beside(&common, &command)?;
    }
    if uses_endpoints(&command) {
        connect::rival_sources::require_one_cluster(&common)?;
    }
    if frees_resources(&command) {
        connect::use_reserved_slots();
    }
    if let Command::Watch(args) = &command {
        data::pattern_hints::check_watch(&common, args);
    }
    execute(&common, command).map_err(|failed| connect::explained(&common, failed))
}

/// Whether a command goes to the cluster at the endpoints, and not to files or to nodes of its own.
fn uses_endpoints(command: &Command) -> bool {
    let is_local = match command {
        Command::Cluster => true,
        Command::Backup { command } => {
            matches!(command, BackupCommand::Verify { .. } | BackupCommand::Show { .. })
        }
        Command::Export(args) => args.from.is_some(),
        Command::History(args) => args.from.is_some(),
        _ => false,
    };
    !is_local && tls_and_token::is_needed(command)
}

/// Whether an operator may need a command when clients have used something up.
fn frees_resources(command: &Command) -> bool {
    matches!(
        command,
        Command::Del(_)
            | Command::Du(_)
            | Command::Token { .. }
            | Command::Quota { .. }
            | Command::Compact { .. }
            | Command::Queue { command: QueueCommand::Remove { .. } }
            | Command::Lease { command: LeaseCommand::Revoke { .. } }
    )
}

/// Whether a command starts nodes, or fills their directories.
fn makes_nodes(command: &Command) -> bool {
    match command {
        Command::Node(args) => !args.check,
        Command::Config { command } => matches!(command, ConfigCommand::Init(_)),
        Command::Cluster | Command::Playground(_) | Command::Restore(_) | Command::Certs { .. } => {
            true
        }
        _ => false,
    }
}

fn execute(common: &Common, command: Command) -> Result<(), Failed> {
    match command {
        Command::Node(args) => node::node(common, &args),
        Command::Etcd { flags } => run_as_etcd::etcd(common, &flags),
        Command::Cluster => block_on(run_all_nodes::cluster(common)),
        Command::Playground(args) => block_on(playground::playground(&args)),
        Command::Put(args) => block_on(keys::put(common, &args)),
        Command::Get(args) => block_on(keys::get(common, &args)),
        Command::Append(args) => block_on(keys::append(common, &args)),
        Command::Del(args) => block_on(keys::del(common, &args)),
        Command::Ls(args) => block_on(range::list(common, &args)),
        Command::Range(args) => block_on(range::range(common, &args)),
        Command::Txn(args) => block_on(txn::txn(common, &args)),
        Command::Cas(args) => block_on(keys::cas(common, &args)),
        Command::Incr(args) => block_on(keys::incr(common, &args)),
        Command::Ttl(args) => block_on(expiry::ttl(common, &args)),
        Command::Touch(args) => block_on(expiry::touch(common, &args)),
        Command::Queue { command } => block_on(queue::queue(common, &command)),
        Command::Watch(args) => block_on(watch::watch(common, &args)),
        Command::History(args) => changes::history(common, &args),
        Command::Lease { command } => block_on(lease::lease(common, &command)),
        Command::Lock(args) => block_on(lock::lock(common, &args)),
        Command::Elect(args) => block_on(lock::elect(common, &args)),
        Command::Observe { name } => block_on(lock::observe(common, &name)),
        Command::Session { command } => block_on(history::session(common, &command)),
        Command::Compact { revision } => block_on(history::compact(common, revision)),
        Command::Status { safe_to_stop: Some(id), wait, .. } => {
            block_on(status::safe_to_stop(common, id, wait))
        }
        Command::Status { watch: false, .. } => block_on(status::status(common)),
        Command::Status { watch: true, .. } => block_on(status::watch(common)),
        Command::Top(args) => top::top(common, &args),
        Command::Events(args) => events::events(common, &args),
        Command::Members => block_on(members::members(common)),
        Command::Member { command } => block_on(members::member(common, &command)),
        Command::Leader { command } => block_on(members::leadership(common, command.as_ref())),
        Command::Snapshot => block_on(checkpoints::snapshot(common)),
        Command::Backup { command } => backup::backup(common, &command),
        Command::Restore(args) => restore::restore(common, &args),
        Command::Migrate(args) => block_on(migrate::migrate(common, &args)),
        Command::Recover(args) => recover::recover(common, &args),
        Command::Doctor { directory: Some(directory) } => doctor::directory(common, &directory),
        Command::Doctor { directory: None } => block_on(doctor::cluster(common)),
        Command::Import(args) => block_on(import::import(common, &args)),
        Command::Verify(args) => block_on(import::verify(common, &args)),
        Command::Rollback(args) => rollback::rollback(common, &args),
        Command::Du(args) => du::du(common, &args),
        Command::Quota { command } => quota::quota(common, &command),
        Command::Export(args) => export::export(common, &args),
        Command::Bench(args) => block_on(bench::bench(common, &args)),
        Command::Fsync(args) => fsync_benchmark::fsync(common, &args),
        Command::Config { command } => configuration::config(common, &command),
        Command::Auth { command } => block_on(tokens::auth(common, &command)),
        Command::Token { command } => block_on(tokens::token(common, &command)),
        Command::Certs { command } => certs::certs(common, &command),
        Command::Completions { shell } => {
            let mut words = Cli::command();
            // Generate into memory, because the generator panics on a closed pipe.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut words, "quorate", &mut script);
            output::print_bytes(&script, true)
        }
        Command::Man { command } => output::print_bytes(&help::manual(&command)?, true),
        Command::Version if common.json() => {
            print_line(serde_json::json!({"version": env!("CARGO_PKG_VERSION")}))
        }
        Command::Version => print_line(format_args!("quorate {}", env!("CARGO_PKG_VERSION"))),
    }
}
