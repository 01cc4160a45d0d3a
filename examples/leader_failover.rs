//! Kills and freezes the leader under load, and shows that no acknowledged write is lost or doubled.
//!
//! Starts three node processes and eight sessions that append numbered tokens. Each round takes the
//! leader away, waits until a write with a deadline of 200 ms succeeds, and brings the node back. A
//! frozen leader is the harder case: its connections stay open, so only its silence gives it away.
//! At the end, all tokens are read back. `failover.txt` shows a failover in `quorate playground`.
//!
//! `cargo run --example leader_failover`

use std::process::ExitCode;
use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_harness::load::Load;
use quorate_harness::{Cluster, TIMEOUT, wait_for};

mod support;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// SIGKILL, like a crash.
    Kill,
    /// SIGSTOP, like a host that hangs.
    Freeze,
}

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
    let client = cluster.client().await;
    for fault in [Fault::Kill, Fault::Freeze, Fault::Kill, Fault::Freeze] {
        let leader = cluster.leader().await;
        let acked = load.acked.load(std::sync::atomic::Ordering::SeqCst);
        match fault {
            Fault::Kill => cluster.kill(leader),
            Fault::Freeze => cluster.pause(leader),
        }
        say(format!("{fault:?} n{leader}, after {acked} acknowledged writes").to_lowercase());
        let pause = time_to_write(&client).await;
        load.next_ack().await;
        say(format!(
            "n{} leads; writes paused for {} ms",
            cluster.leader().await,
            pause.as_millis()
        ));
        match fault {
            Fault::Kill => cluster.start_node(leader),
            Fault::Freeze => cluster.resume(leader),
        }
        let follows = async || cluster.status(leader).await?.leader;
        wait_for("return of the node", TIMEOUT, follows).await;
        say(format!("n{leader} is back"));
    }
    let (acked, unknown) = load.finish(&client).await;
    say(format!("{acked} writes acknowledged, {unknown} unknown: 0 lost, 0 doubled, all in order"));
    let (index, hash) = cluster.settled().await;
    say(format!("all three nodes have state {hash} at index {index}"));
    client.close().await.expect("the session ends");
}

/// How long it takes until a write with a short deadline succeeds.
async fn time_to_write(client: &Client) -> Duration {
    let began = Instant::now();
    let hurried = client.with_deadline(Duration::from_millis(200));
    while let Err(error) = hurried.put("heartbeat", "alive").await {
        assert!(began.elapsed() < TIMEOUT, "writes did not resume: {error}");
    }
    began.elapsed()
}
