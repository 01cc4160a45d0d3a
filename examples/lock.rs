//! Coordination between programs: a lock that rejects late writes from its former holder, a view
//! that lists live services, and a queue that redelivers an item when its consumer gives up.
//!
//! `cargo run --example lock`

use std::process::ExitCode;
use std::time::Duration;

use quorate_client::{Client, LockError, Txn};
use quorate_harness::Cluster;

mod support;

fn main() -> ExitCode {
    if let Some(code) = support::be_a_node_if_asked() {
        return code;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(show());
    ExitCode::SUCCESS
}

async fn show() {
    let cluster = Cluster::of_this_program(3, "");
    support::print_ui_address(&cluster);
    let ann = cluster.client().await;
    let bob = cluster.client().await;
    lock(&ann, &bob).await.expect("the cluster runs");
    services(&ann, &bob).await.expect("the cluster runs");
    queue(&ann, &bob).await.expect("the cluster runs");
}

/// Bob gets the lock when Ann loses it. Ann's late write is not executed.
async fn lock(ann: &Client, bob: &Client) -> Result<(), LockError> {
    let held = ann.lock("nightly").holder("ann").acquire().await?;
    println!("ann holds the lock, with the fencing number {}", held.fence());
    held.transaction(Txn::new().put("report", "by ann")).await?;

    assert!(bob.lock("nightly").holder("bob").try_acquire().await?.is_none());
    println!("bob does not get it: {:?} has it", bob.lock("nightly").contenders().await?);

    bob.lease_revoke(held.lease().number()).await?;
    let work = async |held: &quorate_client::Held| {
        println!("bob takes the lock from ann, with the fencing number {}", held.fence());
        held.transaction(Txn::new().put("report", "by bob")).await
    };
    bob.lock("nightly").holder("bob").run(work).await??;

    let late = held.transaction(Txn::new().put("report", "by ann, late")).await;
    println!("ann writes late: {}", late.expect_err("she lost the lock"));
    let report = ann.store().get("report").await?.expect("it was written");
    assert_eq!(report.text(), Some("by bob"));
    Ok(())
}

/// A service stays registered for as long as the program that offers it is alive.
async fn services(ann: &Client, bob: &Client) -> Result<(), LockError> {
    let mut services = bob.view("services/");
    services.ready().await?;
    let lease = ann.lease().await?;
    lease.put("services/mail", "10.0.0.7:25").await?;
    while services.get("services/mail").is_none() {
        services.changed().await;
    }
    println!("bob sees ann's service, at revision {}", services.revision());
    drop(lease);
    while services.get("services/mail").is_some() {
        services.changed().await;
    }
    println!("bob sees that the service is gone");
    Ok(())
}

/// An item that one consumer does not finish goes to another.
async fn queue(ann: &Client, bob: &Client) -> Result<(), LockError> {
    ann.queue("mails").put("to carl").await?;
    let mail = ann.queue("mails").ttl(Duration::from_secs(600)).take().await?;
    println!("ann takes {:?}, and gives up", mail.value());
    drop(mail);
    let mail = bob.queue("mails").take_within(Duration::from_secs(60)).await?;
    let mail = mail.expect("it came back");
    println!("bob takes {:?}, and counts it in the same step", mail.value());
    mail.acknowledge_with(Txn::new().increment("mails sent", 1)).await?;
    Ok(())
}
