//! Kills the leader three times under load, and shows that no acknowledged write is lost or
//! doubled.
//!
//! Starts three node processes and eight sessions that append numbered tokens. Each round kills the
//! leader with SIGKILL, waits until writes resume, and restarts the node. At the end, all tokens
//! are read back. Each step is printed as a `quorate playground` command; `failover.txt` is the
//! same scenario as a playground script.
//!
//! `cargo run --release --example leader_failover`

use std::process::ExitCode;
use std::time::Instant;

use quorate_harness::Cluster;
use quorate_harness::load::Load;

mod support;

fn main() -> ExitCode {
    if let Some(code) = support::be_a_node_if_asked() {
        return code;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(show());
    ExitCode::SUCCESS
}

async fn show() {
    let started = Instant::now();
    let say = |what: String| println!("{:7.3} s  {what}", started.elapsed().as_secs_f64());
    let mut cluster = Cluster::of_this_program(3, "");
    let first = cluster.leader().await;
    support::print_ui_address(&cluster);
    say(format!("three nodes run, n{first} leads"));
    let load = Load::start(8, &cluster.endpoints()).await;
    load.next_ack().await;
    say("eight sessions append".to_owned());
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let acked = load.acked.load(std::sync::atomic::Ordering::SeqCst);
        cluster.kill(leader);
        say(format!("kill n{leader}     after {acked} acknowledged writes"));
        let outage = load.next_ack().await;
        let next = cluster.leader().await;
        say(format!("n{next} leads; the next write was acknowledged {outage:.0?} after the kill"));
        cluster.start_node(leader);
        say(format!("start n{leader}"));
    }
    let client = cluster.client().await;
    let (acked, unknown) = load.finish(&client).await;
    say(format!("{acked} writes acknowledged, {unknown} unknown: 0 lost, 0 doubled, all in order"));
    let (index, hash) = cluster.settled().await;
    say(format!("all three nodes have state {hash} at index {index}"));
    client.close().await.expect("the session ends");
}
