//! `playground`: real nodes that one breaks by words or on their page, while clients prove that nothing is lost.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::time::Duration;

use quorate_core::raft::Random;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::args::PlaygroundArgs;
use super::output::{Failed, exit};
use super::records::start::is_utf16;
use ears::{Said, listen_to_keys, listen_to_pages};
use play::Play;
use stage::{Stage, somewhere};
use words::{Deed, Who, parse};

mod chaos;
mod ears;
mod members;
mod play;
mod proof;
mod stage;
mod words;

/// `playground`
///
/// # Errors
/// When a node cannot be started, or a word of the script is wrong; 70 where something was lost.
pub async fn playground(args: &PlaygroundArgs) -> Result<(), Failed> {
    let told = crate::signals::stop();
    let script = args.script.as_deref().map(read_script).transpose()?;
    let started = tokio::select! {
        () = told => return Ok(()),
        started = start(args.nodes, args.port) => started,
    };
    let (stage, first, took) = started?;
    let mut play = Play::of(stage);
    greet(&play, first, took);
    let ended = run(&mut play, args, script).await;
    play.end().await.and(ended)
}

/// Nodes with a leader. Where another program takes a port meanwhile, it is tried at others.
async fn start(nodes: u64, port: u16) -> Result<(Stage, u64, Duration), Failed> {
    let mut ports = [port, somewhere()].into_iter();
    loop {
        let mut stage = Stage::set(nodes, ports.next().unwrap_or(port))?;
        match Play::begin(&mut stage).await {
            Ok((first, took)) => return Ok((stage, first, took)),
            Err(failed) => {
                stage.clear().await?;
                if ports.len() == 0 {
                    return Err(failed);
                }
            }
        }
    }
}

fn greet(play: &Play, first: u64, took: Duration) {
    let ids = play.stage.ids();
    let clients = play.stage.clients();
    let took = took.as_secs_f64();
    play.tell(format!("{} nodes run, and n{first} leads after {took:.1} s", ids.len()));
    for (id, address) in ids.iter().zip(&clients) {
        play.tell(format!("n{id}  {address}"));
    }
    if let Some(address) = clients.first() {
        play.tell(format!("\nSee it live, and break it with the mouse: http://{address}/ui/"));
    }
    play.tell(
        "Or type: kill leader, then replay. isolate leader, then heal. pause n2 5s. `help` shows all words.\n",
    );
}

/// All deeds of a file, before anything is started.
fn read_script(path: &Path) -> Result<VecDeque<Deed>, Failed> {
    let name = path.display().to_string();
    let text = std::fs::read(path).map_err(|error| Failed::file(&name, &error))?;
    let text = match String::from_utf8(text) {
        Ok(text) if !is_utf16(text.as_bytes()) => text,
        _ => return Err(Failed::usage(format!("{name} is no UTF-8: save it as that"))),
    };
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    let mut deeds = VecDeque::new();
    for (number, line) in text.lines().enumerate() {
        let deed = parse(line).map_err(|why| {
            let text = format!("{name}, line {}: {why}", number + 1);
            Failed::new(exit::USAGE, "script", text)
        })?;
        deeds.extend(deed);
    }
    Ok(deeds)
}

/// Does what is said, until the script ends or somebody says so.
async fn run(
    play: &mut Play,
    args: &PlaygroundArgs,
    script: Option<VecDeque<Deed>>,
) -> Result<(), Failed> {
    let (sender, mut said) = mpsc::unbounded_channel();
    listen_to_pages(play.stage.folder(), &play.proof, sender.clone())?;
    if script.is_none() {
        listen_to_keys(sender);
    }
    let told = crate::signals::stop();
    tokio::pin!(told);
    let mut random = Random::new(RandomState::new().hash_one(0));
    let has_script = script.is_some();
    let mut program = script.unwrap_or_default();
    let mut next = Instant::now();
    let mut looks = tokio::time::interval(Duration::from_millis(250));
    loop {
        if let (Some(chaos), true) = (args.chaos, program.is_empty()) {
            program.extend(chaos.next(&play.stage.ids(), &mut random));
        }
        tokio::select! {
            () = &mut told => return Ok(()),
            Some(Said { deed, reply }) = said.recv() => {
                match deed {
                    Ok(Deed::Quit) => return Ok(()),
                    Ok(deed) => {
                        play.take_told();
                        play.act(deed).await?;
                    }
                    Err(why) => play.tell(why),
                }
                reply.map(|reply| reply.send(play.take_told()));
            }
            _ = looks.tick() => play.look_after_nodes(),
            () = tokio::time::sleep_until(next), if has_script || !program.is_empty() => match program.pop_front() {
                Some(Deed::Quit) | None => return Ok(()),
                Some(Deed::Wait(time)) => next = Instant::now() + time,
                Some(deed) => {
                    if has_script {
                        require_nodes(deed, &play.stage.ids())?;
                    }
                    play.act(deed).await?;
                }
            },
        }
    }
}

/// A script that names a node which does not exist cannot do what it says.
fn require_nodes(deed: Deed, ids: &[u64]) -> Result<(), Failed> {
    let require = |who| match who {
        Who::Node(id) if !ids.contains(&id) => {
            Err(Failed::new(exit::USAGE, "script", format!("the script stops: there is no n{id}")))
        }
        Who::Node(_) | Who::Leader => Ok(()),
    };
    match deed {
        Deed::To(who, _) => require(who),
        Deed::Cut { from, to, .. } => require(from).and(require(to)),
        _ => Ok(()),
    }
}
