//! Which node the Rust client chooses by itself.

use std::time::Duration;

use quorate_client::{Builder, Client, Watch, Watched};
use quorate_harness::proxy::{Delay, Party, Rules, Way};
use quorate_harness::{Cluster, run, wait_for};
use quorate_protocol::wire::client::Relay;

use super::{TIMEOUT, Three};
use crate::quorate;

impl Three {
    fn move_clients_to_follower(&self) {
        for far in [self.leader, self.third] {
            let delay = Delay::Fixed(Duration::from_millis(200));
            self.cluster.net().change(way_to(far), |rules| rules.delay = delay);
        }
    }

    /// A client's default settings, with the leader listed first.
    fn builder(&self) -> Builder {
        let endpoints =
            [self.leader, self.third, self.follower].map(|id| self.cluster.endpoint(id));
        Client::builder().endpoints(endpoints).deadline(TIMEOUT)
    }
}

fn way_to(node: u64) -> Way {
    Way::new(Party::Clients, Party::Node(node))
}

async fn node_of(client: &Client) -> u64 {
    client.connection().await.unwrap().node.unwrap().0
}

async fn count(client: &Client) -> i64 {
    client.increment("count", 1).await.unwrap().number
}

/// Increments a counter until the client is connected to `node`. No increment may be lost or
/// doubled.
async fn count_until_at(client: &Client, node: u64) {
    wait_for("the client at the expected node", TIMEOUT, async || {
        let (first, second) = tokio::join!(count(client), count(client));
        assert_eq!(first.abs_diff(second), 1);
        (node_of(client).await == node).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_client_finds_the_follower_beside_it_even_if_it_was_given_only_the_leader() {
    let three = Three::start().await;
    three.move_apart().await;
    three.served(None, Relay::Near).await;
    three.move_clients_to_follower();
    let leader_only = Client::builder().endpoint(three.cluster.endpoint(three.leader));
    for builder in [three.builder(), three.builder().sessionless(true), leader_only] {
        count_until_at(&builder.connect().await.unwrap(), three.follower).await;
    }
    let direct = three.builder().relay(false).connect().await.unwrap();
    assert_eq!(node_of(&direct).await, three.leader);
}

#[tokio::test]
async fn a_client_writes_through_a_follower_while_it_does_not_hear_the_leader() {
    let three = Three::start().await;
    let client = three.builder().connect().await.unwrap();
    count_until_at(&client, three.leader).await;
    let before = count(&client).await;
    three.cluster.net().set(way_to(three.leader).back(), Rules::cut());
    assert_eq!(count(&client).await, before + 1);
    assert_ne!(node_of(&client).await, three.leader);

    three.cluster.net().heal();
    count_until_at(&client, three.leader).await;
}

#[tokio::test]
async fn a_new_client_writes_although_the_leader_does_not_hear_it() {
    let three = Three::start().await;
    three.cluster.net().set(way_to(three.leader), Rules::cut());
    let follower_only = Client::builder().endpoint(three.cluster.endpoint(three.follower));
    assert_eq!(count(&follower_only.deadline(TIMEOUT).start().unwrap()).await, 1);
    assert_eq!(count(&three.builder().sessionless(true).start().unwrap()).await, 2);
}

#[tokio::test]
async fn a_client_does_not_wait_out_the_silence_of_a_vanished_leader() {
    let three = Three::start().await;
    let client = three.builder().silence(10 * TIMEOUT).connect().await.unwrap();
    assert_eq!(count(&client).await, 1);
    three.cluster.pause(three.leader);
    assert_eq!(count(&client).await, 2);
}

#[tokio::test]
async fn a_client_leaves_the_node_beside_it_when_that_is_cut_off() {
    let three = Three::start().await;
    three.move_clients_to_follower();
    let client = three.builder().relay(true).connect().await.unwrap();
    count_until_at(&client, three.follower).await;
    let before = count(&client).await;
    three.cluster.net().split(&[three.follower], &[three.leader, three.third]);
    assert_eq!(count(&client).await, before + 1);
}

/// Starts a proxy to `node`, and returns its address. Opening a connection through it takes longer
/// than a client's silence timeout.
async fn slow_way_to(node: &str) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = node.to_owned();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let node = node.clone();
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(2_500)).await;
                let mut node = tokio::net::TcpStream::connect(node).await?;
                tokio::io::copy_bidirectional(&mut client, &mut node).await
            });
        }
    });
    address
}

#[tokio::test]
async fn clients_and_commands_work_although_every_handshake_is_slow() {
    let cluster = Cluster::start(quorate(), 1, "");
    let slow = slow_way_to(cluster.endpoint(1)).await;
    let builder = Client::builder().endpoint(&slow).learn_members(false);
    let client = builder.deadline(TIMEOUT).connect().await.unwrap();
    let watch = Watch::of(Watched::Key("a".into()));
    let mut changes = client.watch(watch).await.unwrap();
    client.put("a", "1").await.unwrap();
    assert!(changes.next().await.is_ok());
    let status = cluster.command(&["--endpoints", &slow, "--timeout-ms", "30000", "status"]);
    tokio::task::spawn_blocking(|| run(status).success()).await.unwrap();
}
