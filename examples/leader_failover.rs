//! Kills and freezes the leader under load, and shows that no write is lost or doubled.
//!
//! Starts three node processes and eight sessions that append numbered tokens. Each round takes the
//! leader away, waits until a write with a deadline of 200 ms succeeds, and brings the node back. A
//! frozen leader is the harder case: its connections stay open, so only its silence gives it away.
//! At the end, all tokens are read back. `failover.txt` shows a failover in `quorate playground`.
//!
//! The test harness only runs the nodes. `append_once` is the part to copy into a program.
//!
//! `cargo run --example leader_failover`

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use quorate_client::{Client, Error};
use quorate_harness::{Cluster, TIMEOUT, wait_for};
use tokio::task::JoinSet;

mod support;

/// Shorter than most failovers, so that the writers meet unknown outcomes.
const DEADLINE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// SIGKILL, like a crash.
    Kill,
    /// SIGSTOP, like a host that hangs.
    Freeze,
}

/// What the writers and the main task share.
#[derive(Default)]
struct Progress {
    acknowledged: AtomicU64,
    is_over: AtomicBool,
}

/// The tokens that one writer has sent to its key.
#[derive(Default)]
struct Sent {
    key: String,
    acknowledged: BTreeSet<u64>,
    unknown: BTreeSet<u64>,
}

fn main() -> ExitCode {
    if let Some(code) = support::be_a_node_if_asked() {
        return code;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(show()).expect("the cluster runs");
    ExitCode::SUCCESS
}

async fn show() -> Result<(), Error> {
    let started = Instant::now();
    let say = |what: String| println!("{:7.3} s  {what}", started.elapsed().as_secs_f64());
    let mut cluster = Cluster::of_this_program(3, "");
    let first = cluster.leader().await;
    println!("see it live: http://{}/ui/", cluster.endpoint(1));
    say(format!("three nodes run, n{first} leads"));

    let builder = Client::builder().endpoints(cluster.endpoints()).deadline(TIMEOUT);
    let progress = Arc::new(Progress::default());
    let mut writers = JoinSet::new();
    for number in 0..8 {
        let client = builder.clone().connect().await?;
        writers.spawn(write_tokens(client, format!("ledger/{number}"), Arc::clone(&progress)));
    }
    next_acknowledgement(&progress).await;
    say("eight sessions append".to_owned());

    let client = builder.connect().await?;
    for fault in [Fault::Kill, Fault::Freeze, Fault::Kill, Fault::Freeze] {
        let leader = cluster.leader().await;
        let count = progress.acknowledged.load(Relaxed);
        match fault {
            Fault::Kill => cluster.kill(leader),
            Fault::Freeze => cluster.pause(leader),
        }
        say(format!("{fault:?} n{leader}, after {count} acknowledged writes").to_lowercase());
        let pause = time_to_write(&client).await.as_millis();
        next_acknowledgement(&progress).await;
        say(format!("n{} leads; writes paused for {pause} ms", cluster.leader().await));
        match fault {
            Fault::Kill => cluster.start_node(leader),
            Fault::Freeze => cluster.resume(leader),
        }
        let follows = async || cluster.status(leader).await?.leader;
        wait_for("return of the node", TIMEOUT, follows).await;
        say(format!("n{leader} is back"));
    }

    progress.is_over.store(true, Relaxed);
    let mut unknown = 0;
    for sent in writers.join_all().await {
        let sent = sent?;
        check(&client, &sent).await?;
        unknown += sent.unknown.len();
    }
    let count = progress.acknowledged.load(Relaxed);
    say(format!("{count} writes acknowledged, {unknown} unknown: 0 lost, 0 doubled, all in order"));
    let (index, hash) = cluster.settled().await;
    say(format!("all three nodes have state {hash} at index {index}"));
    client.close().await
}

/// Appends the tokens `0,`, `1,` and so on to a key, until the example is over.
async fn write_tokens(client: Client, key: String, progress: Arc<Progress>) -> Result<Sent, Error> {
    let mut sent = Sent { key, ..Sent::default() };
    for token in (0..).take_while(|_| !progress.is_over.load(Relaxed)) {
        match append_once(&client, &sent.key, &format!("{token},")).await {
            Ok(()) => {
                sent.acknowledged.insert(token);
                progress.acknowledged.fetch_add(1, Relaxed);
            }
            Err(Error::Unknown { .. }) => _ = sent.unknown.insert(token),
            Err(refused) => return Err(refused),
        }
    }
    client.close().await?;
    Ok(sent)
}

/// Appends exactly once, however many deadlines pass. The outcome stays unknown only if the cluster
/// has forgotten the session.
async fn append_once(client: &Client, key: &str, text: &str) -> Result<(), Error> {
    let hurried = client.with_deadline(DEADLINE);
    let append = async || hurried.append(key.to_owned(), text.to_owned()).await.map(drop);
    let mut outcome = append().await;
    loop {
        outcome = match outcome {
            // It may have been executed. `resolve` resends it under its first id.
            Err(error) if error.may_resolve() => client.resolve(&error).await.map(drop),
            // It was not executed and never will be, so a new write is safe.
            Err(error) if error.may_retry() => append().await,
            settled => return settled,
        };
    }
}

/// Reads a writer's tokens back, and panics if they are not what it was promised.
async fn check(client: &Client, sent: &Sent) -> Result<(), Error> {
    let Sent { key, acknowledged, unknown } = sent;
    let value = client.store().get(key).await?.map(|entry| entry.value).unwrap_or_default();
    let text = str::from_utf8(&value).expect("tokens are text");
    let mut tokens: Vec<u64> =
        text.split_terminator(',').map(|token| token.parse().expect("a number")).collect();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{key}: a token is doubled or out of order");
    tokens.retain(|token| !unknown.contains(token));
    assert!(tokens.iter().eq(acknowledged), "{key}: a token is lost, or was never sent");
    Ok(())
}

async fn next_acknowledgement(progress: &Progress) {
    let before = progress.acknowledged.load(Relaxed);
    let has_grown = async || (progress.acknowledged.load(Relaxed) > before).then_some(());
    wait_for("an acknowledged write", TIMEOUT, has_grown).await;
}

/// How long it takes until a write with a short deadline succeeds.
async fn time_to_write(client: &Client) -> Duration {
    let began = Instant::now();
    let hurried = client.with_deadline(DEADLINE);
    while let Err(error) = hurried.put("heartbeat", "alive").await {
        assert!(began.elapsed() < TIMEOUT, "writes did not resume: {error}");
    }
    began.elapsed()
}
