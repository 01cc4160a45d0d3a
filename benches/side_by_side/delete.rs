//! Measures how long a large delete holds up reads, and how much memory it needs.

use std::io;

use quorate_harness::grpc::Grpc;
use quorate_harness::heavy::{self, Reader};

use crate::etcd_api;
use crate::stores::{BOTH, Store};

pub(crate) async fn compare(keys: u64) -> io::Result<()> {
    Store::Etcd.require()?;
    println!("| a delete of {keys} keys | longest linearizable read | memory before | peak |");
    println!("|---|---|---|---|");
    for store in BOTH {
        let (wait, [peak, before]) = delete_in(store, keys).await?;
        println!("| {} | {wait:.2} s | {before:.0} MiB | {peak:.0} MiB |", store.name());
    }
    Ok(())
}

/// The longest read in seconds, and a node's memory during and before the delete.
async fn delete_in(store: Store, keys: u64) -> io::Result<(f64, [f64; 2])> {
    let servers = etcd_api::start(store).await?;
    let node = Grpc::at(&servers.endpoints[0]).await;
    heavy::fill(&node, keys, 0).await;
    servers.await_idle().await;
    servers.take_peak_mib();
    let before = servers.used().memory_mib;
    let reader = Reader::start(&servers.endpoints[0]);
    if let Err(status) = heavy::try_delete_all(&node).await {
        assert!(heavy::has_timed_out(&status), "{status:?}");
    }
    // Keep reading until a later write has finished, since the delete may leave work behind.
    node.put("last", 1).await.expect("a put");
    let longest = reader.stop().linearizable;
    servers.await_idle().await;
    Ok((longest.as_secs_f64(), [servers.take_peak_mib(), before]))
}
