//! The shortest program: one node, one client, a few operations.
//!
//! `cargo run --example quickstart`

use std::process::ExitCode;

use quorate_client::{Client, Error, Expect};

mod support;

fn main() -> ExitCode {
    if let Some(code) = support::be_a_node_if_asked() {
        return code;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.expect("a runtime").block_on(quickstart()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn quickstart() -> Result<(), Error> {
    // A single-node cluster. The addresses of a running `quorate cluster` would work too.
    let cluster = quorate_harness::Cluster::of_this_program(1, "");

    let client = Client::builder().endpoints(cluster.endpoints()).connect().await?;

    let store = client.store();

    store.put("greeting", "hello").await?;
    let greeting = store.get("greeting").await?.expect("it was just written");
    assert_eq!(greeting.text(), Some("hello"));
    println!("greeting = hello, written at revision {}", greeting.mod_revision);

    // If several clients try this, only one succeeds.
    assert!(store.put_if("lock", Expect::Absent, "me").await?.swapped);
    let lost = store.put_if("lock", Expect::Absent, "you").await?;
    assert!(!lost.swapped);
    println!("the lock is held by {:?}", lost.entry.map(|entry| entry.value));
    assert!(store.delete_if("lock", Expect::value("me")).await?.swapped);

    for name in ["ann", "bob"] {
        assert_eq!(store.add(format!("visits/{name}"), 41).await?, 41);
    }
    assert_eq!(store.scan("visits/").all().await?.len(), 2);
    client.close().await?;
    println!("done");
    Ok(())
}
