//! Which nodes receive a load, and the measurement that shows where a store is fastest.

use std::io;

use crate::stores::Store;
use crate::table::{LOADS, Runs};
use crate::{installed, sample, start_warm};

/// The stores that leave a choice. Quorate's client moves to the leader by itself, Valkey's
/// replicas refuse writes, and Redis has one node.
const STORES: [Store; 3] = [Store::Etcd, Store::ZooKeeper, Store::Nats];

const TARGETS: [(&str, Target); 3] =
    [("the leader", Target::Leader), ("a follower", Target::Follower), ("all nodes", Target::All)];

/// The nodes that receive a load.
#[derive(Clone, Copy)]
pub(crate) enum Target {
    Leader,
    Follower,
    All,
}

impl Target {
    /// The addresses of these nodes, given the leader's position among all.
    pub(crate) fn among(self, addresses: &[String], leader: usize) -> Vec<String> {
        match self {
            Self::Leader => vec![addresses[leader].clone()],
            Self::Follower => vec![addresses[(leader + 1) % addresses.len()].clone()],
            Self::All => addresses.to_vec(),
        }
    }
}

/// Prints each store's median rate at each target, with 256 requests in flight.
pub(crate) async fn compare(rounds: u64, seconds: u64) -> io::Result<()> {
    let stores = installed(&STORES);
    println!("| load | {} |\n|---|---|---|---|", TARGETS.map(|(name, _)| name).join(" | "));
    for store in stores {
        let mut servers = start_warm(store).await?;
        for load in LOADS.into_iter().filter(|it| it.outstanding == 256 && store.answers(*it)) {
            let mut runs = Runs::default();
            for (name, target) in (0..rounds).flat_map(|_| TARGETS) {
                store.direct(&mut servers, target).await?;
                let generator = store.load(&servers, load, seconds, false);
                runs.add(name, sample(&servers, generator, seconds));
            }
            let rate = |(name, _)| format!("{:.0}", runs.of(name).unwrap_or_default().per_second);
            println!(
                "| {}, {} | {} |",
                store.name(),
                load.operation,
                TARGETS.map(rate).join(" | ")
            );
        }
    }
    Ok(())
}
