//! Times sequential requests at the leader and at a follower, with the nodes far apart.

use std::io;
use std::time::Duration;

use crate::etcd_cluster::EtcdCluster;
use crate::servers::Servers;
use crate::stores::{Store, wire_load};
use crate::table::{LOADS, Load, median};
use crate::targets::Target;
use crate::{json_of, quorate};

const ROUND_TRIPS_MS: [u64; 3] = [30, 80, 150];

/// Prints a table of the median times in milliseconds. Both stores get the same calls over gRPC.
pub(crate) async fn compare(rounds: u64, seconds: u64) -> io::Result<()> {
    Store::Etcd.require()?;
    println!(
        "| round trip | store | put at the leader | get there | put at a follower | get there |"
    );
    println!("|---|---|---|---|---|---|");
    for ms in ROUND_TRIPS_MS {
        let round_trip = Duration::from_millis(ms);
        let ours = Servers::distant_quorate(&quorate(), round_trip).await?;
        let theirs = Servers::etcd(EtcdCluster::of(3, Some(round_trip))?);
        for (store, mut servers) in [(Store::Quorate, ours), (Store::Etcd, theirs)] {
            // These puts wait for the first election, and write the keys that are read.
            json_of(Store::Etcd.load(&servers, LOADS[3], 3, true));
            store.direct(&mut servers, Target::Leader).await?;
            let at_leader = cells(&servers, rounds, seconds);
            store.direct(&mut servers, Target::Follower).await?;
            let at_follower = cells(&servers, rounds, seconds);
            println!("| {ms} ms | {} | {at_leader} | {at_follower} |", store.name());
        }
    }
    Ok(())
}

/// The times of a put and a get, as two cells of the table.
fn cells(servers: &Servers, rounds: u64, seconds: u64) -> String {
    let cell = |load: Load| {
        let round = |_| {
            let found = json_of(wire_load("gRPC", servers, load, seconds));
            found["latency_ms"]["p50"].as_f64().expect("a median")
        };
        format!("{:.0}", median((0..rounds).map(round)))
    };
    let single = LOADS.into_iter().filter(|load| load.outstanding == 1);
    single.map(cell).collect::<Vec<_>>().join(" | ")
}
