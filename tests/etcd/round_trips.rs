//! A distant follower answers after one round trip, before its leader knows of the commit.

use std::time::Duration;

use quorate_harness::json::{Gateway, b64};
use quorate_harness::proxy::{Delay, Rules, Way};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use serde_json::json;

use crate::etcd::{quorate, steady};

/// A cluster whose nodes have measured that they are apart.
async fn spread(size: u64) -> Cluster {
    let setup = Setup::new(quorate(), size).more(steady::RAFT);
    let mut cluster = setup.proxies(1).prepare();
    let rules = Rules { delay: Delay::Fixed(Duration::from_millis(5)), ..Rules::default() };
    for from in 1..=size {
        (1..=size).for_each(|to| cluster.net().set(Way::nodes(from, to), rules.clone()));
    }
    steady::start_nodes(&mut cluster);
    for node in 1..=size {
        wait_for("measured round trips", TIMEOUT, async || {
            cluster.status(node).await.filter(|it| it.round_trips.len() as u64 == size - 1)
        })
        .await;
    }
    cluster
}

async fn followers_answer_while_the_leader_gets_no_acknowledgement(size: u64) {
    let cluster = spread(size).await;
    let leader = cluster.leader().await;
    let followers: Vec<u64> = (1..=size).filter(|node| *node != leader).collect();
    let at = |node| Gateway::at(cluster.endpoint(node));
    let put = |value| json!({"key": b64("key"), "value": b64(value), "prev_kv": true});
    let get = json!({"key": b64("key")});
    at(followers[0]).ok("/kv/put", &put("old"));
    cluster.settled().await;
    for node in &followers {
        let hold = |rules: &mut Rules| rules.hold = ["AppendEntriesReply".to_owned()].into();
        cluster.net().change(Way::nodes(*node, leader), hold);
    }

    let written = at(followers[0]).ok("/kv/put", &put("new"));
    assert_eq!(written["prev_kv"]["value"], b64("old"));
    assert_eq!(at(followers[1]).ok("/kv/range", &get)["kvs"][0]["value"], b64("new"));
    let local = at(leader).ok("/kv/range", &json!({"key": b64("key"), "serializable": true}));
    assert_eq!(local["kvs"][0]["value"], b64("old"), "the leader knows of no commit");

    // Reads at the leader that must see the write wait for it, instead of answering wrongly.
    let revision = written["header"]["revision"].as_str().unwrap();
    let fresh = format!("?consistency=stale&min_revision={revision}");
    let paths = ["/v1/kv/key".to_owned(), format!("/v1/kv/key{fresh}"), format!("/v1/kv{fresh}")];
    let reads = paths.map(|path| {
        let leader = at(leader);
        std::thread::spawn(move || leader.get(&path))
    });
    let beats = || cluster.net().counts(Way::nodes(followers[0], leader)).of("HeartbeatReply");
    let goal = beats() + 5;
    quorate_harness::wait_until("five more rounds", || beats() >= goal);
    cluster.net().heal();
    let [linearizable, stale, listing] = reads.map(|read| read.join().unwrap().1);
    assert_eq!(linearizable, "new");
    assert_eq!(stale, "new");
    assert_eq!(listing["revision"].to_string(), revision, "{listing}");
}

#[tokio::test]
async fn followers_of_three_commit_and_read_without_a_second_trip() {
    followers_answer_while_the_leader_gets_no_acknowledgement(3).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn followers_of_five_commit_and_read_without_a_second_trip() {
    followers_answer_while_the_leader_gets_no_acknowledgement(5).await;
}
