//! Coordination between programs: a lock that rejects late writes from its former holder, a view
//! that lists live services, and a queue that redelivers an item when its consumer gives up.
//!
//! `cargo run --example lock`

use std::time::Duration;

use quorate_client::{Client, Held, Txn};
use quorate_node::{Config, Node};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Result<()> {
    let mut nodes = Vec::new();
    for config in Config::temporary_cluster(3)? {
        nodes.push(Node::start(config).await?);
    }
    nodes[0].ready().await?;
    let ann = nodes[0].client().await?;
    let bob = nodes[1].client().await?;
    lock(&ann, &bob).await?;
    services(&ann, &bob).await?;
    queue(&ann, &bob).await?;
    ann.close().await?;
    Ok(bob.close().await?)
}

/// Bob gets the lock when Ann loses it. Ann's late write is not executed.
async fn lock(ann: &Client, bob: &Client) -> Result<()> {
    let held = ann.lock("report").holder("ann").acquire().await?;
    println!("ann holds the lock, with the fencing token {}", held.fence());
    assert!(held.transaction(Txn::new().put("report", "1")).await?.succeeded);

    assert!(bob.lock("report").holder("bob").try_acquire().await?.is_none());
    println!("bob does not get it: {:?} has it", bob.lock("report").contenders().await?);

    bob.lease_revoke(held.lease().number()).await?;
    // `try_run` cancels the work if the lock is lost, and lets it fail with any error.
    let next_report = async |held: &Held| -> Result<()> {
        println!("bob takes the lock from ann, with the fencing token {}", held.fence());
        let report = bob.store().get("report").await?.ok_or("there is no report")?;
        let number: u32 = str::from_utf8(&report.value)?.parse()?;
        let next = Txn::new().put("report", (number + 1).to_string());
        assert!(held.transaction(next).await?.succeeded);
        Ok(())
    };
    bob.lock("report").holder("bob").try_run(next_report).await?;

    let late = held.transaction(Txn::new().put("report", "late")).await;
    println!("ann writes late: {}", late.expect_err("she lost the lock"));
    let report = ann.store().get("report").await?.expect("it was written");
    assert_eq!(report.text(), Some("2"));
    Ok(())
}

/// A service stays registered for as long as the program that offers it is alive.
async fn services(ann: &Client, bob: &Client) -> Result<()> {
    let mut services = bob.view("services/");
    services.ready().await?;
    let registration =
        ann.register("services/mail", "10.0.0.7:25", Duration::from_secs(10)).await?;
    while services.get("services/mail").is_none() {
        services.changed().await;
    }
    println!("bob sees ann's service, at revision {}", services.revision());
    drop(registration);
    while services.get("services/mail").is_some() {
        services.changed().await;
    }
    println!("bob sees that the service is gone");
    Ok(())
}

/// An item that one consumer does not finish goes to another.
async fn queue(ann: &Client, bob: &Client) -> Result<()> {
    ann.queue("mails").put("to carl").await?;
    let mail = ann.queue("mails").ttl(Duration::from_secs(600)).take().await?;
    println!("ann takes {:?}, and gives up", mail.value());
    drop(mail);
    let mail = bob.queue("mails").take_within(Duration::from_secs(60)).await?;
    let mail = mail.expect("it came back");
    println!("bob takes {:?}, and counts it in the same step", mail.value());
    assert!(mail.acknowledge_with(Txn::new().increment("mails sent", 1)).await?.succeeded);
    Ok(())
}
