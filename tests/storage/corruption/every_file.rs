//! Damages each file of a directory in each way. `QUORATE_SEED` chooses other places in the files.

use std::path::Path;

use quorate_harness::{TIMEOUT, wait_for};
use quorate_sim::chance::Chance;

use super::fixture::{KEYS, Stopped, files, keys, stop};

const BLOCK: usize = 4_096;

#[derive(Clone, Copy, Debug)]
enum Harm {
    ZeroedBlock,
    Cut,
    FlippedBit,
    Missing,
    OlderCopy,
}

impl Harm {
    const ALL: [Self; 5] =
        [Self::ZeroedBlock, Self::Cut, Self::FlippedBit, Self::Missing, Self::OlderCopy];

    fn inflict(self, file: &Path, older: &Path, chance: &mut Chance) {
        let mut bytes = std::fs::read(file).unwrap();
        let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let place = usize::try_from(chance.below(used as u64)).unwrap();
        match self {
            Self::ZeroedBlock => {
                _ = bytes.chunks_mut(BLOCK).nth(place / BLOCK).map(|it| it.fill(0));
            }
            Self::Cut => bytes.truncate(place),
            Self::FlippedBit => _ = bytes.get_mut(place).map(|byte| *byte ^= 1 << chance.below(8)),
            Self::Missing => return std::fs::remove_file(file).unwrap(),
            Self::OlderCopy if older.exists() => bytes = std::fs::read(older).unwrap(),
            // A file that is newer than the copy was only partly written at some time.
            Self::OlderCopy => bytes[place..].fill(0),
        }
        std::fs::write(file, bytes).unwrap();
    }
}

async fn damage_every_file(size: u64, engine: &str, is_chosen: fn(&Path) -> bool) {
    let seed = std::env::var("QUORATE_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut stopped = Stopped::new(size, engine).await;
    let mut outcomes = Vec::new();
    for name in files(&stopped.dir).into_keys().filter(|name| is_chosen(name)) {
        for harm in Harm::ALL {
            println!("seed {seed}: {harm:?} in {}", name.display());
            let ids = stopped.cluster.ids();
            let copies: Vec<_> = ids.iter().map(|id| stopped.cluster.copy_aside(*id)).collect();
            let mut chance = Chance::stream(seed, name.to_str().unwrap(), harm as u64, size);
            harm.inflict(&stopped.dir.join(&name), &stopped.older.join(&name), &mut chance);
            outcomes.push(serves_all_or_refuses(&mut stopped, &name).await);
            stop(&mut stopped.cluster);
            ids.iter().zip(&copies).for_each(|(id, copy)| stopped.cluster.put_back(*id, copy));
        }
    }
    let served = outcomes.iter().filter(|has_served| **has_served).count();
    println!("{served} of {} served all keys, and the others refused", outcomes.len());
    assert!(0 < served && served < outcomes.len());
}

/// Starts the damaged node. Returns whether the keys were served with its help.
async fn serves_all_or_refuses(stopped: &mut Stopped, damaged: &Path) -> bool {
    let before = files(&stopped.dir);
    let state_before = files(&stopped.dir.join("state"));
    let (doctor, said) = stopped.doctor().code_and_text();
    let is_alone = stopped.cluster.ids() == [1];
    if is_alone {
        let (code, said) = stopped.recover().code_and_text();
        assert!(matches!(code, Some(65 | 76)) || said.contains(&format!("{KEYS} keys")), "{said}");
    }
    let cluster = &mut stopped.cluster;
    cluster.ids().into_iter().take(2).for_each(|id| cluster.start_node(id));
    let started = wait_for("a status or an exit", TIMEOUT, async || match cluster.ended(1) {
        Some(code) => Some(Err(code)),
        None => cluster.statuses_of(&[1]).await.pop().map(Ok),
    });
    let lacks_state = match started.await {
        Ok(status) => status.alarms.iter().any(|alarm| alarm == "lacks_state"),
        Err(code) => {
            assert!([65, 76].contains(&code), "{}", cluster.last_lines(1, 5));
            assert_eq!(files(&stopped.dir), before, "a node that refuses changes nothing");
            // Only the configuration shows that the cluster's name has changed.
            assert!(
                doctor != Some(0) || code == 65 && damaged.ends_with("identity.toml"),
                "{said}"
            );
            return false;
        }
    };
    if lacks_state {
        assert_eq!(doctor, Some(76), "{said}");
        assert_eq!(files(&stopped.dir.join("state.damaged-1")), state_before);
        if is_alone {
            return false;
        }
        cluster.start_node(3);
        cluster.settled().await;
    }
    assert_eq!(keys(cluster).await.len(), KEYS);
    true
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_single_node_with_any_damaged_file_of_its_state_has_all_data_or_refuses() {
    damage_every_file(1, "segments", |name| name.starts_with("state")).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_single_node_with_any_other_damaged_file_has_all_data_or_refuses() {
    damage_every_file(1, "segments", |name| !name.starts_with("state")).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn one_node_of_three_with_any_damaged_file_has_all_data_or_refuses() {
    damage_every_file(3, "segments", |_| true).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_log_in_sled_with_any_damaged_file_has_all_data_or_refuses() {
    damage_every_file(1, "sled", |name| name.starts_with("log")).await;
}
