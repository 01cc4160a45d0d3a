//! The shortest program: one node, one client, a few operations.
//!
//! `cargo run --example quickstart`

use std::time::Duration;

use quorate_client::{Client, Expect};
use quorate_node::{Config, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // A node inside this program. The addresses of a running `quorate cluster` would work too.
    let node = Node::start(Config::temporary()?).await?;
    node.ready().await?;
    let client = Client::builder().endpoint(node.address()).connect().await?;
    let store = client.store();

    store.put("greeting", "hello").await?;
    let greeting = store.get("greeting").await?.expect("it was just written");
    assert_eq!(greeting.text(), Some("hello"));
    println!("greeting = hello, written at revision {}", greeting.mod_revision);

    // If several clients try this, only one succeeds. The key is deleted after an hour.
    let hour = Duration::from_secs(3600);
    assert!(store.put_if_with_ttl("seat/7", Expect::Absent, "ann", hour).await?.swapped);
    let late = store.put_if_with_ttl("seat/7", Expect::Absent, "bob", hour).await?;
    assert!(!late.swapped);
    println!("seat 7 belongs to {:?}", late.entry.expect("ann was first").value);

    let mut visits = store.watch("visits/").await?;
    for name in ["ann", "bob"] {
        assert_eq!(store.increment(format!("visits/{name}"), 41).await?, 41);
    }
    assert_eq!(store.scan("visits/").all().await?.len(), 2);
    println!("the watch first reports {:?}", visits.next().await?.events[0].entry.key);

    Ok(client.close().await?)
}
