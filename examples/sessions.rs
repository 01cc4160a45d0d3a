//! Shows what sessions guarantee:
//!
//! * A write whose outcome is unknown can be resolved, also at another leader, and runs once.
//! * Two clients do not disturb each other.
//! * The session of a client that has gone expires, and that of an idle client does not.
//!
//! `cargo run --example sessions`

use std::time::Duration;

use quorate_client::{Client, Error};
use quorate_node::{Config, Node};
use tokio::time::sleep;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const POLL: Duration = Duration::from_millis(50);

#[tokio::main]
async fn main() -> Result<()> {
    let mut nodes = Vec::new();
    let mut configs = Vec::new();
    for config in Config::temporary_cluster(3)? {
        // Short sessions, so that one expires while the example runs.
        let config = config.set("session.ttl_ms", 10_000);
        nodes.push(Node::start(config.clone()).await?);
        configs.push(config);
    }
    let alice = connect(&nodes).await?;
    let unknown = write_without_a_majority(&alice, &mut nodes, &configs).await?;
    println!("alice pays while two nodes are away: {unknown}");

    let bob = connect(&nodes).await?;
    bob.append("ledger", "bob paid 7;").await?;
    println!("the nodes are back, and bob pays in a session of his own");

    let old_leader = leader(&nodes).await;
    nodes[old_leader].stop().await;
    // Calling `append` again could pay twice. `resolve` resends the write under its first id.
    alice.resolve(&unknown).await?;
    let ledger = alice.store().get("ledger").await?.expect("both have paid").value;
    println!("the leader stops, and alice resolves her payment at the next one: {ledger:?}");
    assert_eq!(ledger.len(), "alice paid 5;bob paid 7;".len());

    // Bob leaves without `close`, as if he had crashed. Alice's client pings by itself.
    let session = alice.connection().await?.session.map(|session| session.session);
    drop(bob);
    while nodes[leader(&nodes).await].status().await?.sessions > 1 {
        sleep(POLL).await;
    }
    alice.ping().await?;
    assert_eq!(alice.connection().await?.session.map(|session| session.session), session);
    println!("bob's session has expired, and alice's lives on");
    Ok(alice.close().await?)
}

async fn connect(nodes: &[Node]) -> Result<Client> {
    let builder = Client::builder().endpoints(nodes.iter().map(Node::address));
    Ok(builder.deadline(Duration::from_secs(60)).connect().await?)
}

/// Waits for a leader, and returns its position in `nodes`.
async fn leader(nodes: &[Node]) -> usize {
    loop {
        match nodes.iter().position(Node::is_leader) {
            Some(position) => return position,
            None => sleep(POLL).await,
        }
    }
}

/// Sends a write to a leader that has just lost its followers, and then restarts them. Returns the
/// write's error, which says that its outcome is unknown.
async fn write_without_a_majority(
    client: &Client,
    nodes: &mut [Node],
    configs: &[Config],
) -> Result<Error> {
    loop {
        client.ping().await?;
        let leader = leader(nodes).await;
        let [one, other] = [(leader + 1) % 3, (leader + 2) % 3];
        tokio::join!(nodes[one].stop(), nodes[other].stop());
        let hurried = client.with_deadline(Duration::from_millis(200));
        let error = hurried.append("ledger", "alice paid 5;").await.expect_err("no majority");
        for follower in [one, other] {
            nodes[follower] = Node::start(configs[follower].clone()).await?;
        }
        // A leader that has already noticed its loss refuses the write, which leaves no doubt.
        if error.may_resolve() {
            return Ok(error);
        }
    }
}
