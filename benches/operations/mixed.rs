//! Draws several kinds of greedy client at once, beside a nearly full store, under limits on memory
//! and processor time.
//!
//! No node may be killed, and every call of a modest tenant must succeed.

use std::ops::Range;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_client::{Client, Error, Watch, Watched};
use quorate_harness::Cluster;
use quorate_harness::grpc::Grpc;
use quorate_harness::memory_hogs::{Hog, WATCHED};
use quorate_harness::raw::allow_open_files;
use quorate_sim::random::Chance;

use crate::drift::Run;

const LOAD: Duration = Duration::from_secs(40);
const PAUSE: Duration = Duration::from_millis(100);
/// The processor time of each node, in thousandths of a core.
const MILLICORES: [u64; 3] = [250, 500, 1_000];
const EVENT_BYTES: [usize; 4] = [100, 1_000, 15_000, 100_000];

pub(crate) async fn run(mebibytes: u64, seeds: Range<u64>, nodes: u64) {
    allow_open_files(20_000).expect("enough open files");
    println!(
        "| seed | millicores | greedy clients | event bytes | peak MiB | modest calls | failed | longest |"
    );
    println!("|---|---|---|---|---|---|---|---|");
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
    let mut run = Run::start(mebibytes, seed, nodes).await;
    run.fill_for_seed(seed).await;
    let [greedy, modest] = tenants(&run.cluster);
    run.limit_processors(millicores);
    let addresses = run.cluster.endpoints();
    let scale = usize::try_from(mebibytes.div_ceil(256)).unwrap_or(1);
    let hoarding = addresses.iter().flat_map(|address| {
        hogs.iter().map(|(hog, connections)| hog.hoard(address, &greedy, connections * scale))
    });
    let greedy_load = async {
        let (_hoards, ()) =
            tokio::join!(join_all(hoarding), publish(&addresses[0], &greedy, event_bytes));
    };
    let client =
        Client::builder().endpoints(addresses.clone()).token(modest.as_str()).connect().await;
    let client = client.expect("a client");
    let (_, calls) =
        tokio::join!(tokio::time::timeout(LOAD, greedy_load), be_modest(&client, &run));
    let killed: Vec<u64> =
        run.cluster.ids().into_iter().filter(|id| !run.cluster.is_running(*id)).collect();
    let names: Vec<_> = hogs.iter().map(|(hog, _)| format!("{hog:?}")).collect();
    let Calls { count, errors, longest } = calls;
    println!(
        "| {seed} | {millicores} | {} | {event_bytes} | {} | {count} | {} | {longest:.1?} |",
        names.join(", "),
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
    errors: Vec<Error>,
    longest: Duration,
}

/// Adds a key, reads it, and waits for its event, again and again.
async fn be_modest(client: &Client, run: &Run) -> Calls {
    let mut watch =
        client.watch(Watch::of(Watched::Prefix("modest/".into()))).await.expect("a watch");
    let (end, mut calls) = (Instant::now() + LOAD, Calls::default());
    while Instant::now() < end {
        let (began, key) = (Instant::now(), format!("modest/{}", calls.count));
        let round = async {
            client.put(key.clone(), vec![0; 1_000]).await?;
            client.get(key.clone()).await?;
            watch.next().await.map(drop)
        };
        calls.errors.extend(round.await.err());
        calls.count += 3;
        calls.longest = calls.longest.max(began.elapsed());
        run.note_peak();
        tokio::time::sleep(PAUSE).await;
    }
    calls
}
