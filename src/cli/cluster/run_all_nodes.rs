//! `cluster`: runs every node of the configuration as a child process.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::Stdio;
use std::time::{Duration, Instant};

use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Status;
use quorate_tools::files::LOCAL_CONFIG;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use crate::cli::args::Common;
use crate::cli::cluster::status::{admitted, ask_all, leader};
use crate::cli::shared::config_file::{BUILT_IN_DATA, is_built_in, load};
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::cli::shared::stderr::{Lines, say};
use crate::cli::shared::{file_modes, tls_and_token};
use crate::config::Config;

/// How long to wait for a leader before printing a warning.
const READY_TIME: Duration = Duration::from_secs(30);
/// How long a node may take to stop before it is killed.
const STOP_TIME: Duration = Duration::from_secs(10);

/// Runs `quorate cluster`.
///
/// # Errors
/// If a node cannot be started. If a node exits during startup, its exit code is passed on.
pub async fn cluster(common: &Common) -> Result<(), Failed> {
    let stop_requested = crate::cli::shared::signals::stop_or_hangup();
    let config = configuration(common)?;
    file_modes::restrict_log();
    let mut ended = JoinSet::new();
    let mut pids = BTreeMap::new();
    for node in &config.nodes {
        let child = start(common, node.id.0)?;
        pids.extend(child.id().map(|pid| (node.id, pid)));
        ended.spawn(watch(node.id.0, child));
    }
    let result = tokio::select! {
        result = serve(&config, &pids, &mut ended) => result,
        () = stop_requested => Ok(()),
    };
    stop(&pids, &mut ended).await;
    result
}

/// Loads the configuration. Without a file, sets up the built-in one in the current directory.
fn configuration(common: &Common) -> Result<Config, Failed> {
    if common.config.is_none() && std::fs::symlink_metadata(LOCAL_CONFIG).is_err() {
        let made = std::fs::create_dir_all(BUILT_IN_DATA);
        made.map_err(|error| Failed::file(BUILT_IN_DATA, &error))?;
        let data = std::path::absolute(BUILT_IN_DATA).unwrap_or_default();
        say(format_args!(
            "quorate: there is no config.toml here: using the built-in configuration, whose three \
             nodes keep their data in {}. To create the file, run `quorate config init`",
            data.display()
        ));
    }
    let config = load(common)?;
    if config.needs_several_machines() {
        let name = config.name();
        let text = format!("{name} describes several machines: run `quorate node` on each of them");
        return Err(Failed::new(exit::CONFIG, "config", text));
    }
    Ok(config)
}

/// The command for running this program: its name if it is on `PATH`, otherwise its full path.
fn own_name() -> String {
    let program = std::env::current_exe().unwrap_or_default();
    let name = program.file_name().unwrap_or_default();
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&folders).any(|folder| {
        let there = folder.join(name).canonicalize();
        there.is_ok_and(|there| program.canonicalize().is_ok_and(|program| program == there))
    });
    if found { name.to_string_lossy().into_owned() } else { program.display().to_string() }
}

fn start(common: &Common, id: u64) -> Result<Child, Failed> {
    let program = std::env::current_exe().map_err(|error| Failed::file("this program", &error))?;
    let mut command = Command::new(program);
    if !is_built_in(common) {
        command.arg("--config").arg(common.config_file());
    }
    for (key, value) in &common.set {
        command.arg("--set").arg(format!("{key}={value}"));
    }
    // In a separate process group the node does not receive Ctrl-C; this process stops it instead.
    command
        .args(["node", "--with-parent", "--id", &id.to_string()])
        .env(quorate_tools::PARENT_VARIABLE, std::process::id().to_string())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
    command.spawn().map_err(|error| {
        Failed::new(exit::INTERNAL, "spawn", format!("cannot start node {id}: {error}"))
    })
}

/// Prints a node's output, prefixed with its name. Returns its id and exit code when it exits.
async fn watch(id: u64, mut child: Child) -> (u64, Option<i32>) {
    let out = child.stdout.take().map(|out| tokio::spawn(prefix(id, out)));
    let errors = child.stderr.take().map(|errors| tokio::spawn(prefix(id, errors)));
    let code = child.wait().await.ok().and_then(|status| status.code());
    for lines in [out, errors].into_iter().flatten() {
        drop(lines.await);
    }
    (id, code)
}

async fn prefix(id: u64, lines: impl AsyncRead + Unpin) {
    // Keep reading even after invalid UTF-8, or the node could not log anything more.
    let mut lines = BufReader::new(lines).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = format!("n{id} | {}\n", String::from_utf8_lossy(&line));
        let _ = Lines.write_all(line.as_bytes());
    }
}

/// Announces when the nodes have a leader, then waits until all of them have exited.
async fn serve(
    config: &Config,
    pids: &BTreeMap<NodeId, u32>,
    ended: &mut JoinSet<(u64, Option<i32>)>,
) -> Result<(), Failed> {
    let addresses: Vec<String> =
        config.nodes.iter().map(|node| node.client_advertise.clone()).collect();
    let ready = ready(&addresses, pids);
    tokio::pin!(ready);
    let mut is_ready = false;
    loop {
        tokio::select! {
            () = &mut ready, if !is_ready => is_ready = true,
            Some(Ok((id, code))) = ended.join_next() => {
                let how = code.map_or("by a signal".to_owned(), |code| format!("with exit code {code}"));
                if !is_ready || code == Some(exit::IN_USE) {
                    let text = if code == Some(exit::IN_USE) {
                        format!("this cluster is already running: see {} status", own_name())
                    } else {
                        format!("node {id} did not start: it ended {how}")
                    };
                    return Err(Failed::new(code.unwrap_or(exit::INTERNAL), "node", text));
                }
                say(format_args!(
                    "quorate: node {id} ended {how}; start it again with: {} node --id {id}",
                    own_name()
                ));
                if ended.is_empty() {
                    let text = "every node has ended";
                    return Err(Failed::new(exit::UNREACHABLE, "node", text));
                }
            }
        }
    }
}

async fn ready(addresses: &[String], pids: &BTreeMap<NodeId, u32>) {
    let started = Instant::now();
    loop {
        let answers = ask_all(addresses, Duration::from_millis(500)).await;
        // A node with a longer uptime belongs to another cluster that uses the same addresses.
        let ran = (started.elapsed() + Duration::from_secs(1)).as_millis();
        let is_ours = |status: &Status| u128::from(status.uptime_ms) <= ran;
        let all =
            answers.iter().all(|answer| answer.status.as_ref().is_ok_and(|status| is_ours(status)));
        if let (Some(leader), true) = (leader(&answers), all) {
            let took = started.elapsed().as_secs_f64();
            let _ = print_line(format_args!(
                "\n{:<6}{:<24}{:<12}PROCESS",
                "NODE", "CLIENT ADDRESS", "ROLE"
            ));
            for status in
                answers.iter().filter_map(|answer| Some((answer, answer.status.as_ref().ok()?)))
            {
                let (answer, status) = status;
                let pid = pids.get(&NodeId(status.node)).map(u32::to_string).unwrap_or_default();
                let row =
                    format!("n{:<5}{:<24}{:<12}{pid}", status.node, answer.address, status.role);
                let _ = print_line(row);
            }
            let page = addresses.first().map(String::as_str).unwrap_or_default();
            let _ = print_line(format_args!(
                "\nready: leader n{} after {took:.1} s. Try: {name} put greeting hello; {name} status. Ctrl-C stops all.\n\
                 See it live: {scheme}://{page}/ui/\n",
                leader.node,
                scheme = tls_and_token::scheme(page),
                name = own_name()
            ));
            return;
        }
        if let Err(refused) = admitted(&answers) {
            say(format_args!("quorate: {refused}"));
            return;
        }
        if started.elapsed() > READY_TIME {
            say(format_args!("quorate: no leader yet after {} s", READY_TIME.as_secs()));
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Sends SIGTERM to every node, and kills those that do not exit in time.
async fn stop(pids: &BTreeMap<NodeId, u32>, ended: &mut JoinSet<(u64, Option<i32>)>) {
    for pid in pids.values() {
        if let Some(pid) = i32::try_from(*pid).ok().and_then(Pid::from_raw) {
            // This fails harmlessly if the node has already exited.
            let _ = kill_process(pid, Signal::TERM);
        }
    }
    let all = async { while ended.join_next().await.is_some() {} };
    if tokio::time::timeout(STOP_TIME, all).await.is_err() {
        say(format_args!(
            "quorate: some nodes did not stop within {} s and are killed",
            STOP_TIME.as_secs()
        ));
        ended.abort_all();
    }
}
