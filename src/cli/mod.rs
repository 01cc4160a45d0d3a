//! The command line: one binary for nodes, clients and tools.
//!
//! Standard output carries only data. A failure is reported by a message on standard error and an
//! exit code ([`output::exit`]).

pub mod access;
mod ahead;
pub mod args;
pub mod backup;
pub mod bench;
pub mod bulk;
pub mod certs;
mod client_log;
pub mod cluster;
mod config_file;
pub mod configuration;
pub mod connect;
pub mod doctor;
pub mod du;
pub mod export;
pub mod fsync;
mod grpc;
mod help;
pub mod keys;
pub mod lease;
pub mod lock;
pub mod meant;
pub mod members;
pub mod migrate;
pub mod node;
mod out_file;
pub mod output;
pub mod panics;
pub mod parsing;
pub mod past;
pub mod playground;
pub mod range;
pub mod records;
pub mod recover;
#[cfg(test)]
mod released;
pub mod restore;
pub mod rollback;
pub mod say;
mod signals;
pub mod status;
mod this_machine;
mod times;
mod token_file;
pub mod tokens;
pub mod top;
pub mod txn;
mod unfinished;
pub mod watch;
pub mod words;

use clap::CommandFactory;

use args::{Cli, Command, Common, ConfigCommand};
use connect::run as block_on;
use output::{Failed, print_line};

/// Runs a command.
///
/// # Errors
/// The command's failure, which includes the exit code.
pub fn run(cli: Cli) -> Result<(), Failed> {
    let Cli { common, command } = cli;
    if !matches!(command, Command::Node(_)) {
        client_log::start(&common);
    }
    panics::hide_expected_panics();
    let handles_signals = matches!(
        command,
        Command::Node(_)
            | Command::Cluster
            | Command::Playground(_)
            | Command::Lock(_)
            | Command::Elect(_)
    );
    if !handles_signals {
        signals::end_as_first_process();
    }
    let writes_config = matches!(command, Command::Config { command: ConfigCommand::Init(_) });
    if !writes_config {
        config_file::require_named_config(&common)?;
    }
    if access::is_needed(&command) {
        access::prepare(&common)?;
    }
    execute(&common, command).map_err(|failed| connect::explained(&common, failed))
}

fn execute(common: &Common, command: Command) -> Result<(), Failed> {
    match command {
        Command::Node(args) => node::node(common, &args),
        Command::Cluster => block_on(cluster::cluster(common)),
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
        Command::Watch(args) => block_on(watch::watch(common, &args)),
        Command::History(args) => block_on(past::history(common, &args)),
        Command::Lease { command } => block_on(lease::lease(common, &command)),
        Command::Lock(args) => block_on(lock::lock(common, &args)),
        Command::Elect(args) => block_on(lock::elect(common, &args)),
        Command::Observe { name } => block_on(lock::observe(common, &name)),
        Command::Session { command } => block_on(past::session(common, &command)),
        Command::Compact { revision } => block_on(past::compact(common, revision)),
        Command::Status { safe_to_stop: Some(id), wait, .. } => {
            block_on(status::safe_to_stop(common, id, wait))
        }
        Command::Status { watch: false, .. } => block_on(status::status(common)),
        Command::Status { watch: true, .. } => block_on(status::watch(common)),
        Command::Top(args) => top::top(common, &args),
        Command::Members => block_on(members::members(common)),
        Command::Member { command } => block_on(members::member(common, &command)),
        Command::Leader { command } => block_on(members::leadership(common, command.as_ref())),
        Command::Snapshot => block_on(members::snapshot(common)),
        Command::Backup { command } => backup::backup(common, &command),
        Command::Restore(args) => restore::restore(common, &args),
        Command::Migrate(args) => block_on(migrate::migrate(common, &args)),
        Command::Recover(args) => recover::recover(common, &args),
        Command::Doctor { directory: Some(directory) } => doctor::directory(common, &directory),
        Command::Doctor { directory: None } => block_on(doctor::cluster(common)),
        Command::Import(args) => block_on(bulk::import(common, &args)),
        Command::Verify(args) => block_on(bulk::verify(common, &args)),
        Command::Rollback(args) => rollback::rollback(common, &args),
        Command::Du(args) => du::du(common, &args),
        Command::Export(args) => export::export(common, &args),
        Command::Bench(args) => block_on(bench::bench(common, &args)),
        Command::Fsync(args) => fsync::fsync(common, &args),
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
