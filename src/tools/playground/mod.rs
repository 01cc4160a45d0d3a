//! `quorate playground` runs real nodes that the user breaks from the terminal or the web UI, while
//! clients check that nothing is lost.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft::Random;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::cli::args::PlaygroundArgs;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::records::start::is_utf16;
use cluster::{Cluster, random_port};
use input::{Controls, Request, listen_to_pages, listen_to_stdin};
use play::Play;
use words::{Action, Target, parse};

mod chaos;
mod cluster;
mod faults;
mod input;
mod ledger;
mod members;
mod outages;
mod play;
mod proof;
mod remote;
mod words;

/// Runs `quorate playground`.
///
/// # Errors
/// If a node cannot be started or the script has a wrong command. Exits with 70 if data was lost.
pub async fn playground(args: &PlaygroundArgs) -> Result<(), Failed> {
    let stop = crate::cli::shared::signals::stop();
    let script = args.script.as_deref().map(read_script).transpose()?;
    let started = tokio::select! {
        () = stop => return Ok(()),
        started = start(args.nodes, args.port) => started,
    };
    let (cluster, first, took) = started?;
    let mut play = Play::of(cluster);
    let (sender, requests) = mpsc::unbounded_channel();
    let controls = Controls {
        proof: Arc::clone(&play.proof),
        faults: Arc::clone(&play.cluster.faults),
        sender: sender.clone(),
    };
    let url = remote::listen(controls.clone()).await;
    let url = url.map_err(|error| Failed::file("the playground's websocket", &error))?;
    listen_to_pages(play.cluster.folder(), controls, url)?;
    if script.is_none() {
        listen_to_stdin(sender);
    }
    greet(&play, first, took);
    let ended = run(&mut play, args, script, requests).await;
    play.end().await.and(ended)
}

/// Starts the nodes and waits for a leader. Retries once on other ports, in case one was taken.
async fn start(nodes: u64, port: u16) -> Result<(Cluster, u64, Duration), Failed> {
    let mut ports = [port, random_port()].into_iter();
    loop {
        let mut cluster = Cluster::set(nodes, ports.next().unwrap_or(port))?;
        match Play::begin(&mut cluster).await {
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

fn greet(play: &Play, first: u64, took: Duration) {
    let ids = play.cluster.ids();
    let clients = play.cluster.clients();
    let took = took.as_secs_f64();
    play.print(format!("{} nodes run, and n{first} leads after {took:.1} s", ids.len()));
    for (id, address) in ids.iter().zip(&clients) {
        play.print(format!("n{id}  {address}"));
    }
    if let Some(address) = clients.first() {
        play.print(format!("\nSee it live, and break it with the mouse: http://{address}/ui/"));
    }
    play.print(
        "Or type: kill leader, then replay. isolate leader, then heal. pause n2 5s. `help` shows all commands.\n",
    );
}

/// Parses the whole script, so that mistakes are found before any node starts.
fn read_script(path: &Path) -> Result<VecDeque<Action>, Failed> {
    let name = path.display().to_string();
    let text = std::fs::read(path).map_err(|error| Failed::file(&name, &error))?;
    let text = match String::from_utf8(text) {
        Ok(text) if !is_utf16(text.as_bytes()) => text,
        _ => return Err(Failed::usage(format!("{name} is not UTF-8: save it as UTF-8"))),
    };
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    let mut actions = VecDeque::new();
    for (number, line) in text.lines().enumerate() {
        let action = parse(line).map_err(|why| {
            let text = format!("{name}, line {}: {why}", number + 1);
            Failed::new(exit::USAGE, "script", text)
        })?;
        actions.extend(action);
    }
    Ok(actions)
}

/// Executes commands until the script ends or the user quits.
async fn run(
    play: &mut Play,
    args: &PlaygroundArgs,
    script: Option<VecDeque<Action>>,
    mut requests: mpsc::UnboundedReceiver<Request>,
) -> Result<(), Failed> {
    let stop = crate::cli::shared::signals::stop();
    tokio::pin!(stop);
    let mut random = Random::new(RandomState::new().hash_one(0));
    let has_script = script.is_some();
    let mut program = script.unwrap_or_default();
    let mut next = Instant::now();
    let mut exit_checks = tokio::time::interval(Duration::from_millis(250));
    loop {
        if let (Some(chaos), true) = (args.chaos, program.is_empty()) {
            program.extend(chaos.next(&play.cluster.ids(), &mut random));
        }
        tokio::select! {
            () = &mut stop => return Ok(()),
            Some(Request { action, reply }) = requests.recv() => {
                match action {
                    Ok(Action::Quit) => return Ok(()),
                    Ok(action) => {
                        play.take_reply();
                        play.act(action).await?;
                    }
                    Err(why) => play.fail(why),
                }
                reply.map(|reply| reply.send(play.take_reply()));
            }
            _ = exit_checks.tick() => play.report_exits(),
            () = tokio::time::sleep_until(next), if has_script || !program.is_empty() => match program.pop_front() {
                Some(Action::Quit) | None => return Ok(()),
                Some(Action::Wait(time)) => next = Instant::now() + time,
                Some(action) => {
                    if has_script {
                        require_nodes(action, &play.cluster.ids())?;
                    }
                    play.act(action).await?;
                }
            },
        }
    }
}

/// Stops a script that names a node which does not exist.
fn require_nodes(action: Action, ids: &[u64]) -> Result<(), Failed> {
    let require = |target| match target {
        Target::Node(id) if !ids.contains(&id) => {
            Err(Failed::new(exit::USAGE, "script", format!("the script stops: there is no n{id}")))
        }
        Target::Node(_) | Target::Leader => Ok(()),
    };
    match action {
        Action::To(target, _) => require(target),
        Action::Cut { from, to, .. } => require(from).and(require(to)),
        _ => Ok(()),
    }
}
