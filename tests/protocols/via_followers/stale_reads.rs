//! Stale reads are answered by the nearest node, with or without a leader.

use std::assert_matches;
use std::time::Duration;

use quorate_client::{Builder, Client, Consistency, Error, ErrorCode, Get};
use quorate_harness::proxy::{Delay, Party, Rules, Way};
use quorate_harness::wait_for;

use super::{TIMEOUT, Three};

fn way_to(node: u64) -> Way {
    Way::new(Party::Clients, Party::Node(node))
}

fn builder(three: &Three) -> Builder {
    Client::builder().endpoints(three.cluster.endpoints()).deadline(TIMEOUT)
}

async fn stale(client: &Client) -> String {
    let entry = client.get_stale("a").await.unwrap().entry.unwrap();
    String::from_utf8_lossy(&entry.value).into()
}

/// A cluster in which every node has `a` = "old", and the client that wrote it.
async fn filled() -> (Three, Client) {
    let three = Three::start().await;
    let client = builder(&three).connect().await.unwrap();
    client.put("a", "old").await.unwrap();
    three.cluster.settled().await;
    (three, client)
}

/// Cuts the follower off, and then writes `a` = "new". Returns the revision.
async fn outdate_follower(three: &Three, writer: &Client) -> u64 {
    three.cluster.net().split(&[three.follower], &[three.leader, three.third]);
    writer.put("a", "new").await.unwrap().revision
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_nearest_node_answers_unless_it_lacks_a_revision_that_the_client_needs() {
    let (three, writer) = filled().await;
    let min_revision = outdate_follower(&three, &writer).await;
    for far in [three.leader, three.third] {
        let delay = Delay::Fixed(Duration::from_millis(300));
        three.cluster.net().change(way_to(far), |rules| rules.delay = delay);
    }
    let command = three.cluster.quorate(&["get", "a", "--consistency", "stale"]);
    assert_eq!(command.success().trim(), "old");

    let check = async |get: Get| {
        let client = builder(&three).connect().await.unwrap();
        assert_eq!(stale(&client).await, "old");
        assert_eq!(client.read(get).await.unwrap().entry.unwrap().value, "new");
        assert_eq!(stale(&client).await, "new", "a client's reads never go back");
    };
    let get = Get { key: "a".into(), consistency: Consistency::Stale, ..Get::default() };
    let after_own_write = async {
        let client = builder(&three).connect().await.unwrap();
        assert_eq!(stale(&client).await, "old");
        client.put("b", "mine").await.unwrap();
        assert_eq!(client.get_stale("b").await.unwrap().entry.unwrap().value, "mine");
        let error = client.read(Get { min_revision: 999, ..get.clone() }).await.unwrap_err();
        assert_matches!(error, Error::NotExecuted { code: ErrorCode::BadRequest, .. });
    };
    tokio::join!(
        check(Get { min_revision, ..get.clone() }),
        check(Get { revision: min_revision, ..get.clone() }),
        check(Get { max_age_ms: Some(500), ..get.clone() }),
        after_own_write,
    );
}

#[tokio::test]
async fn stale_reads_need_no_quorum() {
    let (mut three, client) = filled().await;
    three.cluster.pause(three.leader);
    three.cluster.kill(three.third);
    assert_eq!(stale(&client).await, "old", "this read was first sent to the silent leader");
    three.cluster.kill(three.leader);
    assert_eq!(stale(&builder(&three).start().unwrap()).await, "old");
    let run = |line: &str| {
        let words: Vec<&str> = line.split(' ').chain(["--consistency", "stale"]).collect();
        three.cluster.quorate(&words).success()
    };
    assert_eq!(run("get a").trim(), "old");
    assert_eq!(run("range --prefix a"), "a\told\n");
    run("bench get --clients 1 --seconds 1 --warm-up 0");
}

#[tokio::test]
async fn a_stale_read_fails_rather_than_miss_the_clients_own_write() {
    let (three, _) = filled().await;
    let leader = three.cluster.endpoint(three.leader);
    let client = Client::builder().endpoint(leader).sessionless(true).deadline(TIMEOUT);
    let client = client.connect().await.unwrap();
    outdate_follower(&three, &client).await;
    for node in [three.leader, three.third] {
        three.cluster.net().set(way_to(node), Rules::cut());
        three.cluster.net().reset(way_to(node));
    }
    let get = Get { key: "a".into(), consistency: Consistency::Stale, ..Get::default() };
    let read = client.call(quorate_client::Op::Get(get), Some(Duration::from_secs(3))).await;
    assert!(read.unwrap_err().is_certain());
    three.cluster.net().heal();
    assert_eq!(stale(&client).await, "new");
}

#[tokio::test]
async fn stale_reads_continue_in_a_new_store_with_lower_revisions() {
    let (mut three, client) = filled().await;
    let seen = client.put("a", "new").await.unwrap().revision;
    for node in 1..=3 {
        three.cluster.kill(node);
        three.cluster.wipe(node);
    }
    (1..=3).for_each(|node| three.cluster.start_node(node));
    let read = wait_for("an answer", TIMEOUT, async || client.get_stale("a").await.ok()).await;
    assert!(read.entry.is_none() && read.revision < seen, "{read:?}");
}
