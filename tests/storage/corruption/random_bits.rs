//! Flips a random bit in the files of node 1, while it runs or while it is stopped, and restarts it.
//! `QUORATE_SEEDS=0..50` runs more seeds, and `--nocapture` shows each flip and the tally.

use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use quorate_client::{Error, Watch, Watched};
use quorate_harness::raw::http;
use quorate_harness::{Cluster, TIMEOUT, wait_for};
use quorate_protocol::wire::client::Admin;
use quorate_sim::chance::Chance;

use crate::quorate;

const KEYS: usize = 60;
const SECTOR: usize = 512;

const SETTINGS: &str = "
segment_bytes = 1_048_576
history_bytes = 1_048_576
[raft]
trailing_entries = 0
catch_up_bytes = 0
";

/// The key and the value of each acknowledged write, by its revision.
type Writes = BTreeMap<u64, (String, String)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cost {
    Nothing,
    /// A watch from an old revision was ended as compacted.
    History,
    /// The node has refused to start.
    Node,
}

/// Overwrites some keys once, with values that stay in the checkpoint and values that go to files.
async fn write(cluster: &Cluster, keys: Range<usize>, writes: &mut Writes) {
    cluster.leader().await;
    let client = cluster.client().await;
    let round = writes.len();
    let put = async |key: usize| {
        let value =
            format!("{round:04}-{key:02};").repeat(if key.is_multiple_of(4) { 400 } else { 30 });
        let key = format!("key/{key}");
        (client.put(key.clone(), value.clone()).await.unwrap().revision, (key, value))
    };
    writes.extend(join_all(keys.map(put)).await);
}

async fn checkpoint(cluster: &Cluster) {
    let (index, _) = cluster.settled().await;
    wait_for("a checkpoint", TIMEOUT, async || {
        cluster.ask(1, Admin::Snapshot);
        cluster.status(1).await.filter(|it| it.snapshot_index >= index)
    })
    .await;
}

/// A stopped cluster whose log is trimmed, so that node 1 needs all of its files.
async fn filled(size: u64) -> (Cluster, Writes) {
    let mut cluster = Cluster::start(quorate(), size, SETTINGS);
    let mut writes = Writes::new();
    for round in 1..=20 {
        write(&cluster, 0..KEYS, &mut writes).await;
        if round >= 19 {
            checkpoint(&cluster).await;
        }
    }
    write(&cluster, 0..KEYS / 3, &mut writes).await;
    cluster.settled().await;
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    assert!(cluster.data_dir(1).join("state/values").exists());
    (cluster, writes)
}

/// The offset and the length of each sector of each file below `path`.
fn sectors(path: &Path, with_zeros: bool) -> Vec<(PathBuf, usize, usize)> {
    if let Ok(entries) = std::fs::read_dir(path) {
        let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        paths.sort();
        return paths.iter().flat_map(|path| sectors(path, with_zeros)).collect();
    }
    let bytes = std::fs::read(path).unwrap_or_default();
    let all = bytes.chunks(SECTOR).zip((0..).step_by(SECTOR));
    let chosen = all.filter(|(sector, _)| with_zeros || **sector != [0; SECTOR][..sector.len()]);
    chosen.map(|(sector, offset)| (path.to_owned(), offset, sector.len())).collect()
}

/// Flips a bit, and returns its file. Nine in ten bytes are reserved space, so seven seeds in eight
/// leave out the sectors that have only zeros.
fn flip(dir: &Path, seed: u64) -> PathBuf {
    let sectors = sectors(dir, seed % 8 == 7);
    let mut chance = Chance::stream(seed, "bit", 0, 0);
    let bytes: usize = sectors.iter().map(|(_, _, length)| length).sum();
    let byte = usize::try_from(chance.below(bytes as u64)).unwrap();
    let mut all =
        sectors.iter().flat_map(|(path, at, length)| (*at..at + length).map(move |at| (path, at)));
    let (path, offset) = all.nth(byte).unwrap();
    let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    let mut found = [0];
    file.read_exact_at(&mut found, offset as u64).unwrap();
    file.write_all_at(&[found[0] ^ 1 << chance.below(8)], offset as u64).unwrap();
    let name = path.strip_prefix(dir).unwrap();
    println!("seed {seed}: byte {offset} of {}", name.display());
    name.to_owned()
}

/// Compares what node 1 has with the acknowledged writes, and a watch with the later half of them.
async fn compare(cluster: &mut Cluster, writes: &Writes) -> Cost {
    let started = wait_for("a status or an exit", TIMEOUT, async || match cluster.ended(1) {
        Some(code) => Some(Err(code)),
        None => cluster.status(1).await.map(Ok),
    });
    if let Err(code) = started.await {
        assert!([65, 76].contains(&code), "{}", cluster.last_lines(1, 5));
        return Cost::Node;
    }
    cluster.settled().await;
    let current: BTreeMap<_, _> = writes.values().cloned().collect();
    for (key, value) in current {
        let request = format!("GET /v1/kv/{key}?consistency=stale");
        assert!(http(cluster.endpoint(1), &request, b"").unwrap() == (200, value), "{key}");
    }
    let from_revision = writes.len() as u64 / 2;
    match watch(cluster, from_revision, writes).await {
        Ok(()) => Cost::Nothing,
        Err(Error::Compacted { .. }) => Cost::History,
        Err(error) => panic!("{error}"),
    }
}

async fn watch(cluster: &Cluster, from_revision: u64, writes: &Writes) -> Result<(), Error> {
    let watch = Watch { from_revision, ..Watch::of(Watched::Prefix("key/".into())) };
    let client = cluster.client().await;
    let mut watching = client.watch(watch).await?;
    let mut expected = writes.range(from_revision..).peekable();
    while expected.peek().is_some() {
        for event in watching.next().await?.events {
            let (revision, (key, value)) = expected.next().unwrap();
            assert_eq!(
                (event.entry.mod_revision, event.entry.key),
                (*revision, key.clone().into())
            );
            assert!(event.entry.value == *value, "at {revision}");
        }
    }
    Ok(())
}

/// Odd seeds flip the bit while the node runs. It then takes more writes, and is stopped or killed.
async fn flip_and_restart(cluster: &mut Cluster, mut writes: Writes, seed: u64) -> (PathBuf, Cost) {
    let dir = cluster.data_dir(1);
    if seed.is_multiple_of(2) {
        let file = flip(&dir, seed);
        cluster.start_all();
        return (file, compare(cluster, &writes).await);
    }
    cluster.start_all();
    cluster.settled().await;
    cluster.pause(1);
    let file = flip(&dir, seed);
    cluster.resume(1);
    write(cluster, KEYS / 3..KEYS / 2, &mut writes).await;
    if seed % 4 == 1 {
        cluster.kill(1);
    } else {
        assert_eq!(cluster.stop(1), Some(0));
    }
    cluster.start_node(1);
    (file, compare(cluster, &writes).await)
}

async fn flip_random_bits(size: u64) {
    let seeds = std::env::var("QUORATE_SEEDS").map_or(0..4, |range| {
        let (from, to) = range.split_once("..").expect("QUORATE_SEEDS is FROM..TO");
        from.parse().unwrap()..to.parse().unwrap()
    });
    let (mut cluster, writes) = filled(size).await;
    let mut tally = BTreeMap::<_, u32>::new();
    for seed in seeds {
        let ids = cluster.ids();
        let copies: Vec<_> = ids.iter().map(|id| cluster.copy_aside(*id)).collect();
        let (file, cost) = flip_and_restart(&mut cluster, writes.clone(), seed).await;
        let is_allowed = match cost {
            Cost::Nothing => true,
            Cost::History => file.starts_with("state/values"),
            Cost::Node => file.ends_with("identity.toml") || file.ends_with("peers.toml"),
        };
        assert!(is_allowed, "seed {seed} costs {cost:?}: {}", cluster.last_lines(1, 5));
        let folder = file.parent().filter(|it| it.ends_with("log") || it.ends_with("values"));
        *tally.entry((folder.unwrap_or(&file).to_owned(), cost)).or_default() += 1;
        ids.iter().for_each(|id| cluster.kill(*id));
        ids.iter().zip(&copies).for_each(|(id, copy)| cluster.put_back(*id, copy));
    }
    println!("{size} node(s): {tally:?}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_random_bit_in_the_files_of_a_single_node_costs_no_write() {
    flip_random_bits(1).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_random_bit_in_the_files_of_one_node_of_three_costs_no_write() {
    flip_random_bits(3).await;
}
