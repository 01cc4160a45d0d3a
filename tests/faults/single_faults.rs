//! Injects one fault at a time into real nodes. Checks that the fault takes effect and
//! that the cluster handles it as documented.

use std::collections::BTreeSet;

use quorate_client::{Client, Watch, Watched};
use quorate_harness::disk::Shim;
use quorate_harness::proxy::{Rules, Way};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for, wait_until};
use quorate_state::feature_levels::LEVEL;

use crate::{STEADY, quorate};

fn setup(size: u64) -> Setup {
    let shim = Shim::compile().unwrap();
    Setup::new(quorate(), size).proxies(1).disk_faults(shim)
}

/// Three nodes that write nothing but their log and state. A new node saves its levels in the
/// background, where a fault is only a warning; a restarted one has nothing to save.
async fn with_levels_saved() -> Cluster {
    let mut cluster = setup(3).start();
    cluster.client().await.put("first", "write").await.unwrap();
    for dir in cluster.ids().into_iter().map(|id| cluster.data_dir(id)) {
        let saved = || std::fs::read_to_string(dir.join("level")).unwrap_or_default();
        wait_until("the saved level", || saved().trim() == LEVEL.to_string());
    }
    cluster.restart_all();
    cluster
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_whose_sync_fails_ends_with_74_and_the_others_go_on() {
    let mut cluster = with_levels_saved().await;
    let leader = cluster.leader().await;
    let client = cluster.client().await;
    client.put("key", "before").await.unwrap();
    cluster.disk(leader).fail_syncs(1);
    client.put("key", "after").await.unwrap();
    assert_eq!(cluster.exit_code(leader, TIMEOUT).await, 74);
    assert_eq!(cluster.disk(leader).done().syncs_failed, 1);
    cluster.start_node(leader);
    cluster.settled().await;
    assert_eq!(client.get("key").await.unwrap().entry.unwrap().value, "after");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_whose_write_fails_ends_with_74_and_the_others_go_on() {
    let mut cluster = with_levels_saved().await;
    let leader = cluster.leader().await;
    let client = cluster.client().await;
    cluster.disk(leader).fail_writes(1);
    client.put("key", "value").await.unwrap();
    assert_eq!(cluster.exit_code(leader, TIMEOUT).await, 74);
    cluster.start_node(leader);
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_whose_disk_hangs_steps_down_and_the_others_go_on() {
    let cluster = setup(3).start();
    let leader = cluster.leader().await;
    let client = cluster.client().await;
    cluster.disk(leader).stall(true);
    client.put("key", "value").await.unwrap();
    assert_ne!(cluster.leader_of(&cluster.others(leader)).await, leader);
    assert!(cluster.disk(leader).done().syncs_held > 0);
    cluster.disk(leader).heal();
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_follower_whose_disk_hangs_says_so_and_watches_leave_it() {
    let cluster = setup(3).start();
    let leader = cluster.leader().await;
    let client = cluster.client().await;
    let follower = cluster.others(leader)[0];
    // Clients pick a random node to watch. Three seeds cover all nodes, so one watch starts at that
    // follower.
    let endpoints = cluster.endpoints();
    let watchers = futures_util::future::join_all((0..3).map(async |seed| {
        let builder = Client::builder().endpoints(endpoints.clone()).seed(seed);
        let client = builder.connect().await.unwrap();
        client.watch(Watch::of(Watched::Prefix("".into()))).await.unwrap()
    }));
    let mut watchers = watchers.await;
    cluster.disk(follower).stall(true);
    // More entries than a leader sends to an unresponsive follower.
    for _ in 0..200 {
        client.put("key", "value").await.unwrap();
    }
    let hangs = async || {
        let status = cluster.status(follower).await?;
        (status.alarms == ["disk_hangs"]).then_some(())
    };
    wait_for("alarm", TIMEOUT, hangs).await;
    let last = client.put("last", "one").await.unwrap().revision;
    for watching in &mut watchers {
        let told = async { while watching.next().await.unwrap().revision < last {} };
        tokio::time::timeout(TIMEOUT, told).await.expect("the watch gets every event");
    }
    cluster.disk(follower).heal();
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_wall_clock_that_jumps_by_years_changes_nothing() {
    let cluster = setup(3).more(STEADY).start();
    let leader = cluster.leader().await;
    let client = cluster.client().await;
    let before = wait_for("a status", TIMEOUT, async || cluster.status(leader).await).await;
    for shift in [-400_000_000_000, 400_000_000_000, 1_500] {
        cluster.disk(leader).clock_ms(shift);
        for _ in 0..20 {
            client.put("key", "value").await.unwrap();
        }
    }
    let after = wait_for("a status", TIMEOUT, async || cluster.status(leader).await).await;
    assert_eq!((before.term, before.role), (after.term, after.role));
    assert!(after.uptime_ms < 3_600_000, "{}", after.uptime_ms);
    // The log timestamps after a restart show that the clock really jumped.
    let mut cluster = cluster;
    cluster.kill(leader);
    cluster.disk(leader).clock_ms(400_000_000_000);
    cluster.start_node(leader);
    cluster.settled().await;
    let year = time_now_year() + 12;
    let log = cluster.last_lines(leader, 5);
    assert!(log.contains(&year.to_string()), "no {year} in {log}");
}

/// The approximate current year. Precise enough to detect a jump of 400,000,000 s (twelve years).
fn time_now_year() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    1970 + (since.as_secs() + 400_000_000) / 31_556_952 - 12
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_wiped_disk_and_a_swapped_one_are_refused_and_a_rotten_one_is_noticed() {
    let mut cluster = setup(3).start();
    let client = cluster.client().await;
    client.put("key", "value").await.unwrap();
    let leader = cluster.leader().await;
    let [a, b] = cluster.others(leader).try_into().unwrap();
    cluster.settled().await;
    cluster.kill(a);
    let aside = cluster.move_aside(a);
    cluster.start_node(a);
    assert_eq!(cluster.exit_code(a, TIMEOUT).await, 65, "the wiped disk");
    cluster.put_back(a, &aside);
    cluster.start_node(a);
    cluster.settled().await;

    cluster.kill(a);
    cluster.kill(b);
    cluster.swap(a, b);
    for id in [a, b] {
        cluster.start_node(id);
        assert_eq!(cluster.exit_code(id, TIMEOUT).await, 65, "the swapped disk");
    }
    cluster.swap(a, b);
    let (path, place) = cluster.rot(a);
    quorate_harness::cluster::flip(&path, place + 1);
    cluster.start_node(a);
    assert_eq!(cluster.exit_code(a, TIMEOUT).await, 76, "the rotten disk");
    quorate_harness::cluster::flip(&path, place);
    cluster.start_node(a);
    cluster.start_node(b);
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn lost_doubled_and_overtaken_messages_do_no_harm() {
    let cluster = setup(3).start();
    cluster.leader().await;
    let client = cluster.client().await;
    for (from, to) in [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)] {
        let rules = Rules { double_millionths: 200_000, ..Rules::unreliable() };
        cluster.net().set(Way::nodes(from, to), rules);
    }
    for number in 1..=100 {
        assert_eq!(client.increment("number", 1).await.unwrap().number, number);
    }
    cluster.net().heal();
    cluster.settled().await;
    let counts = cluster.net().total();
    assert!(counts.dropped > 0 && counts.doubled > 0 && counts.overtook > 0, "{counts:?}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_names_of_all_directories_survive_a_loss_of_power() {
    for log in ["segments", "sled"] {
        let mut cluster = setup(1).more(&format!("log = \"{log}\"\n")).prepare();
        cluster.edit_config("data_dir = \"n1\"", "data_dir = \"some/where/n1\"");
        cluster.start_node(1);
        cluster.client().await.put("key", "value").await.unwrap();
        assert!(cluster.dir.path().join("some/where/n1/state").exists());
        assert_eq!(cluster.disk(1).unsynced_directories(), BTreeSet::new(), "{log}");
    }
}

/// sled treats a read error as the end of its data, and overwrites the rest.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_read_error_is_not_treated_as_damage_and_loses_nothing() {
    // The bytes of a thousand writes cause a checkpoint. A limit on entries would also limit time.
    let more = "log = \"sled\"\n[raft]\n\
                snapshot_entries = 1_000_000_000\nsnapshot_bytes = 2_200_000\ntrailing_entries = 0\n";
    let mut cluster = setup(1).more(more).start();
    let client = cluster.client().await;
    for _ in 0..110 {
        let puts = (0..10).map(|key| client.put(format!("key/{key}"), vec![b'v'; 2_000]));
        futures_util::future::try_join_all(puts).await.unwrap();
    }
    wait_for("a trimmed log", TIMEOUT, async || {
        cluster.status(1).await.filter(|status| status.first_index > 1_000).map(drop)
    })
    .await;
    cluster.kill(1);
    // Offsets in a sled segment's header and among its messages.
    for place in [4, 1_000, 100_000] {
        cluster.disk(1).bad_byte(place);
        cluster.start_node(1);
        assert_eq!(cluster.exit_code(1, TIMEOUT).await, 74, "byte {place}");
    }
    cluster.disk(1).heal();
    cluster.start_node(1);
    let client = cluster.client().await;
    for key in 0..10 {
        assert_eq!(client.get(format!("key/{key}")).await.unwrap().entry.unwrap().version, 110);
    }
}
