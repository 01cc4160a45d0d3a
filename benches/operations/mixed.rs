//! Draws several kinds of greedy client at once, beside a nearly full store, under limits on memory
//! and processor time.
//!
//! Each seed also has two kinds of [client that reads large answers](Asker). Four seeds in a row have
//! every kind.
//!
//! No node may be killed, and every call of a modest tenant must succeed.

use std::cell::Cell;
use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_client::{Client, Watch, Watched};
use quorate_harness::Cluster;
use quorate_harness::grpc::Grpc;
use quorate_harness::memory_hogs::{Hog, WATCHED};
use quorate_harness::raw::allow_open_files;
use quorate_sim::chance::Chance;

use crate::drift::Run;
use crate::large_answers::{self, Asker, Asking};

const LOAD: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_millis(100);
/// How long the modest tenant repeats a call that fails, as the Rust client does.
const DEADLINE: Duration = Duration::from_secs(30);
/// The processor time of each node, in thousandths of a core.
const MILLICORES: [u64; 3] = [250, 500, 1_000];
const EVENT_BYTES: [usize; 4] = [100, 1_000, 15_000, 100_000];

pub(crate) async fn run(mebibytes: u64, seeds: Range<u64>, nodes: u64) {
    allow_open_files(20_000).expect("enough open files");
    println!(
        "| seed | millicores | greedy clients | event bytes | MiB read | peak MiB | modest calls | failed | longest |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    let mut failed = Vec::new();
    for seed in seeds {
        if !passes(mebibytes, seed, nodes).await {
            failed.push(seed);
        }
    }
    assert!(
        failed.is_empty(),
        "a node was killed or a modest call failed with the seeds {failed:?}"
    );
}

async fn passes(mebibytes: u64, seed: u64, nodes: u64) -> bool {
    let mut chance = Chance::stream(seed, "mixed", 0, 0);
    let (millicores, event_bytes) = (chance.pick(&MILLICORES), chance.pick(&EVENT_BYTES));
    let hogs: Vec<_> = (0..chance.between(3, 5)).map(|_| chance.pick(&Hog::ALL)).collect();
    let askers = [seed, seed + chance.between(1, 3)]
        .map(|turn| Asker::ALL[usize::try_from(turn).unwrap_or(0) % Asker::ALL.len()]);
    let mut run = Run::start(mebibytes, seed, nodes).await;
    let old_revision = large_answers::prepare(&run.cluster).await;
    // Kept replies count as data, and may take an eighth of the quota.
    let keeps_replies = askers.iter().any(|(asker, _)| matches!(asker, Asker::RangesInWrites));
    run.fill_for_seed(seed, if keeps_replies { 82 } else { 90 }).await;
    let [greedy, modest] = tenants(&run.cluster);
    run.limit_processors(millicores);
    let addresses = run.cluster.endpoints();
    let scale = usize::try_from(mebibytes.div_ceil(256)).unwrap_or(1);
    let hoarding = addresses.iter().flat_map(|address| {
        hogs.iter().map(|(hog, connections)| hog.hoard(address, &greedy, connections * scale))
    });
    let asking = Asking { token: &greedy, old_revision, received_bytes: Cell::new(0) };
    let readers = addresses.iter().flat_map(|address| {
        askers.map(|(asker, connections)| asking.run(asker, address, connections * scale))
    });
    let greedy_load = async {
        let publishing = publish(&addresses[0], &greedy, event_bytes);
        let _hoards = tokio::join!(join_all(hoarding), join_all(readers), publishing);
    };
    let client =
        Client::builder().endpoints(addresses.clone()).token(modest.as_str()).connect().await;
    let client = client.expect("a client");
    let (_, calls) =
        tokio::join!(tokio::time::timeout(LOAD, greedy_load), be_modest(&client, &modest, &run));
    let killed: Vec<u64> =
        run.cluster.ids().into_iter().filter(|id| !run.cluster.is_running(*id)).collect();
    let mut names: Vec<_> = hogs.iter().map(|(hog, _)| format!("{hog:?}")).collect();
    names.extend(askers.map(|(asker, _)| format!("{asker:?}")));
    let Calls { count, errors, longest } = calls;
    println!(
        "| {seed} | {millicores} | {} | {event_bytes} | {} | {} | {count} | {} | {longest:.1?} |",
        names.join(", "),
        asking.received_bytes.get() >> 20,
        run.peak_mib.get(),
        errors.len()
    );
    errors.first().inspect(|error| println!("the first error: {error}"));
    killed
        .iter()
        .for_each(|id| println!("node {id} was killed:\n{}", run.cluster.last_lines(*id, 5)));
    killed.is_empty() && errors.is_empty()
}

/// Returns the tokens of the greedy and the modest tenant.
fn tenants(cluster: &Cluster) -> [String; 2] {
    cluster.quorate(&["quota", "set", "hog/", "2MiB"]).success();
    let root = cluster.dir.path().join("root").display().to_string();
    cluster.quorate(&["auth", "init", "--out", &root]).success();
    ["greedy", "modest"].map(|name| {
        let words = ["token", "create", name, "--role", "writer", "--token-file", &root];
        cluster.quorate(&words).success().trim().to_owned()
    })
}

/// Changes the watched key for ever.
async fn publish(address: &str, token: &str, bytes: usize) {
    let request = quorate_harness::grpc::entry(WATCHED, bytes);
    loop {
        tokio::time::sleep(PAUSE).await;
        let Ok(node) = Grpc::try_connect(address, &quorate_client::Security::Clear).await else {
            continue;
        };
        let node = node.with("token", token);
        while let Ok(mut put) = node.try_start(quorate_harness::grpc::PUT, &request)
            && put.try_next::<()>().await.is_ok()
        {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

#[derive(Default)]
struct Calls {
    count: u64,
    errors: Vec<String>,
    longest: Duration,
}

/// Adds a key, reads it, and waits for its event, again and again. Every tenth round also gets a large
/// value by gRPC, from each node in turn.
async fn be_modest(client: &Client, token: &str, run: &Run) -> Calls {
    let mut watch =
        client.watch(Watch::of(Watched::Prefix("modest/".into()))).await.expect("a watch");
    let (end, mut calls) = (Instant::now() + LOAD, Calls::default());
    let addresses = run.cluster.endpoints();
    let mut large_gets =
        addresses.iter().flat_map(|it| [Some(it)].into_iter().chain([None; 9])).cycle();
    while Instant::now() < end {
        let (began, key) = (Instant::now(), format!("modest/{}", calls.count));
        let round = async {
            client.put(key.clone(), vec![0; 1_000]).await?;
            client.get(key.clone()).await?;
            watch.next().await.map(drop)
        };
        calls.errors.extend(round.await.err().map(|error| error.to_string()));
        calls.count += 3;
        if let Some(address) = large_gets.next().flatten() {
            calls.errors.extend(get_large(address, token).await.err());
            calls.count += 1;
        }
        calls.longest = calls.longest.max(began.elapsed());
        run.note_peak();
        tokio::time::sleep(PAUSE).await;
    }
    calls
}

async fn get_large(address: &str, token: &str) -> Result<(), String> {
    let end = Instant::now() + DEADLINE;
    loop {
        let attempt = tokio::time::timeout(DEADLINE, large_answers::get_large(address, token));
        match attempt.await.map_err(|_| "a large get has no answer")? {
            Err(_) if Instant::now() < end => tokio::time::sleep(PAUSE).await,
            result => return result,
        }
    }
}
