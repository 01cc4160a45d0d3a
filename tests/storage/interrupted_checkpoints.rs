//! A node starts from what a kill during a full checkpoint leaves. `QUORATE_SEED` chooses other
//! moments.

use std::os::unix::fs::MetadataExt;
use std::process::Stdio;
use std::time::{Duration, Instant};

use quorate_harness::Cluster;
use quorate_sim::chance::Chance;

use crate::quorate;

const SETTINGS: &str =
    "segment_bytes = 1_048_576\n[raft]\ntrailing_entries = 0\ncatch_up_bytes = 0\n";
const KEYS: u64 = 300;

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_kill_during_a_full_checkpoint_leaves_all_keys() {
    let seed = std::env::var("QUORATE_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut chance = Chance::stream(seed, "kills", 0, 0);
    let mut cluster = Cluster::start(quorate(), 1, SETTINGS);
    let next = cluster.data_dir(1).join("state/next");
    // Keys are long, because their bytes stay in the checkpoint's database.
    let key = |number: u64| format!("{number:x>4000}");
    let mut full = 0;
    for round in 0..12_u64 {
        cluster.leader().await;
        let client = cluster.client().await;
        for number in 0..KEYS {
            client.put(key(number), round.to_string()).await.unwrap();
        }
        let inode = || cluster.data_dir(1).join("state/db").metadata().unwrap().ino();
        let before = inode();
        let mut asking = cluster
            .command(&["snapshot"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let started = Instant::now();
        // A checkpoint of changes neither begins nor replaces a database.
        while !next.exists() && inode() == before && started.elapsed() < Duration::from_secs(2) {
            std::thread::sleep(Duration::from_micros(200));
        }
        full += u64::from(next.exists() || inode() != before);
        tokio::time::sleep(Duration::from_micros(chance.below(80_000))).await;
        cluster.kill(1);
        drop(asking.kill());
        asking.wait().unwrap();
        cluster.start_node(1);
        cluster.leader().await;
        let entry = cluster.client().await.get(key(chance.below(KEYS))).await.unwrap().entry;
        assert_eq!(entry.unwrap().value, round.to_string(), "seed {seed}");
        assert_eq!(cluster.status(1).await.unwrap().keys, KEYS);
        assert!(!cluster.data_dir(1).join("state.damaged-1").exists(), "seed {seed}");
    }
    assert!(full > 0, "no full checkpoint was interrupted");
}
