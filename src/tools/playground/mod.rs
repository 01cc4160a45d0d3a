//! Runs real nodes that the user breaks from the terminal or the web UI, while
//! clients check that nothing is lost.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_net::text;
use quorate_raft::Random;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::{Cause, Error};
use cluster::{Cluster, random_port};
use commands::{Action, Target, parse};
use execute::Playground;
use input::{Controls, Request, listen_to_pages, listen_to_stdin};

pub use chaos::Chaos;
pub use console::{Console, Statuses};

mod acknowledged;
mod active_faults;
pub mod attach;
mod chaos;
mod checker;
mod cluster;
mod commands;
mod console;
mod execute;
mod input;
mod members;
mod outages;
mod websocket;

/// The most nodes a playground can have, and its highest node id.
pub const MAX_NODES: u64 = 9;

/// The flags of `quorate playground`.
pub struct Options {
    /// How many nodes to start.
    pub nodes: u64,
    /// The first node's client port.
    pub port: u16,
    /// A file with commands, which are read instead of standard input.
    pub script: Option<PathBuf>,
    /// How often to inject a random fault.
    pub chaos: Option<Chaos>,
}

/// How a playground has ended.
pub struct Summary {
    /// The results of the checks.
    pub lines: Vec<String>,
    /// An error if data was lost, or a command has stopped the playground.
    pub outcome: Result<(), Error>,
}

/// Runs a playground until it is stopped.
///
/// # Errors
/// If the script has a wrong command, or the nodes cannot be started or removed.
pub async fn run(console: &dyn Console, options: &Options) -> Result<Summary, Error> {
    let stop = console.stop_signal();
    let script = options.script.as_deref().map(read_script).transpose()?;
    let started = tokio::select! {
        () = stop => return Ok(Summary { lines: Vec::new(), outcome: Ok(()) }),
        started = start(console, options.nodes, options.port) => started,
    };
    let (cluster, first, took) = started?;
    let mut playground = Playground::of(console, cluster);
    let (sender, requests) = mpsc::unbounded_channel();
    let controls = Controls {
        checker: Arc::clone(&playground.checker),
        faults: Arc::clone(&playground.cluster.faults),
        sender: sender.clone(),
    };
    let url = websocket::listen(controls.clone()).await;
    let url = url.map_err(|error| Error::file("the playground's websocket", &error))?;
    listen_to_pages(playground.cluster.folder(), controls, url)?;
    if script.is_none() {
        listen_to_stdin(sender);
    }
    greet(&playground, first, took);
    let ended = execute_commands(&mut playground, options, script, requests).await;
    let Summary { lines, outcome } = playground.end().await?;
    Ok(Summary { lines, outcome: outcome.and(ended) })
}

/// Starts the nodes and waits for a leader. Retries once on other ports, in case one was taken.
async fn start(
    console: &dyn Console,
    nodes: u64,
    port: u16,
) -> Result<(Cluster, u64, Duration), Error> {
    let mut ports = [port, random_port()].into_iter();
    loop {
        let mut cluster = Cluster::set(nodes, ports.next().unwrap_or(port))?;
        match Playground::begin(console, &mut cluster).await {
            Ok((first, took)) => return Ok((cluster, first, took)),
            Err(failed) => {
                cluster.clear().await?;
                if ports.len() == 0 {
                    return Err(failed);
                }
            }
        }
    }
}

fn greet(playground: &Playground<'_>, first: u64, took: Duration) {
    let ids = playground.cluster.ids();
    let clients = playground.cluster.clients();
    let took = took.as_secs_f64();
    playground.print(format!("{} nodes run, and n{first} leads after {took:.1} s", ids.len()));
    for (id, address) in ids.iter().zip(&clients) {
        playground.print(format!("n{id}  {address}"));
    }
    if let Some(address) = clients.first() {
        playground
            .print(format!("\nSee it live, and break it with the mouse: http://{address}/ui/"));
    }
    playground.print(
        "Or type: kill leader, then replay. isolate leader, then heal. pause n2 5s. `help` shows all commands.\n",
    );
}

/// Parses the whole script, so that mistakes are found before any node starts.
fn read_script(path: &Path) -> Result<VecDeque<Action>, Error> {
    let name = path.display().to_string();
    let text = text::read_file(path, 16 << 20).map_err(|error| Error::text_file(&name, &error))?;
    let mut actions = VecDeque::new();
    for (number, line) in text.lines().enumerate() {
        let action = parse(line).map_err(|why| {
            let text = format!("{name}, line {}: {why}", number + 1);
            Error::new(Cause::Script, text)
        })?;
        actions.extend(action);
    }
    Ok(actions)
}

/// Executes commands until the script ends or the user quits.
async fn execute_commands(
    playground: &mut Playground<'_>,
    options: &Options,
    script: Option<VecDeque<Action>>,
    mut requests: mpsc::UnboundedReceiver<Request>,
) -> Result<(), Error> {
    let mut stop = playground.console.stop_signal();
    let mut random = Random::new(RandomState::new().hash_one(0));
    let has_script = script.is_some();
    let mut program = script.unwrap_or_default();
    let mut next = Instant::now();
    let mut exit_checks = tokio::time::interval(Duration::from_millis(250));
    loop {
        if let (Some(chaos), true) = (options.chaos, program.is_empty()) {
            program.extend(chaos.next(&playground.cluster.ids(), &mut random));
        }
        tokio::select! {
            () = &mut stop => return Ok(()),
            Some(Request { action, reply }) = requests.recv() => {
                match action {
                    Ok(Action::Quit) => return Ok(()),
                    Ok(action) => {
                        playground.take_reply();
                        playground.act(action).await?;
                    }
                    Err(why) => playground.fail(why),
                }
                reply.map(|reply| reply.send(playground.take_reply()));
            }
            _ = exit_checks.tick() => playground.report_exits(),
            () = tokio::time::sleep_until(next), if has_script || !program.is_empty() => match program.pop_front() {
                Some(Action::Quit) | None => return Ok(()),
                Some(Action::Wait(time)) => next = Instant::now() + time,
                Some(action) => {
                    if has_script {
                        require_nodes(action, &playground.cluster.ids())?;
                    }
                    playground.act(action).await?;
                }
            },
        }
    }
}

/// Stops a script that names a node which does not exist.
fn require_nodes(action: Action, ids: &[u64]) -> Result<(), Error> {
    let require = |target| match target {
        Target::Node(id) if !ids.contains(&id) => {
            Err(Error::new(Cause::Script, format!("the script stops: there is no n{id}")))
        }
        Target::Node(_) | Target::Leader => Ok(()),
    };
    match action {
        Action::To(target, _) => require(target),
        Action::Cut { from, to, .. } => require(from).and(require(to)),
        _ => Ok(()),
    }
}
