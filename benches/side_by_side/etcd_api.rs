//! Points the same clients of etcd's API at the leaders of Quorate and etcd.

use std::io;
use std::process::Command;

use crate::servers::Servers;
use crate::stores::{Store, wire_load};
use crate::table::{LOADS, Load, Runs, ratio};
use crate::wire::Gateway;
use crate::{json_of, sample};

#[derive(Clone, Copy)]
enum Client {
    Go,
    Grpc,
    Json,
}

impl Client {
    fn name(self) -> &'static str {
        match self {
            Self::Go => "Go client",
            Self::Grpc => "gRPC",
            Self::Json => "JSON",
        }
    }

    /// JSON has fewer requests in flight, because each needs a connection.
    fn loads(self) -> impl Iterator<Item = Load> {
        let outstanding = if matches!(self, Self::Json) { 64 } else { 256 };
        LOADS.into_iter().filter(move |load| load.outstanding == outstanding)
    }

    fn command(self, servers: &Servers, mut load: Load, seconds: u64) -> Command {
        match self {
            Self::Go => return Store::Etcd.load(servers, load, seconds, false),
            Self::Grpc => {}
            Self::Json => load.connections = load.outstanding,
        }
        wire_load(self.name(), servers, load, seconds)
    }
}

struct Row {
    client: Client,
    load: Load,
    runs: Runs,
}

/// Measures both stores, and prints a table of the medians.
pub(crate) async fn compare(rounds: u64, seconds: u64) -> io::Result<()> {
    Store::Etcd.require()?;
    let mut running = vec![];
    for store in [Store::Quorate, Store::Etcd] {
        running.push((store, start(store).await?));
    }
    let mut rows = vec![];
    for client in [Client::Go, Client::Grpc, Client::Json] {
        rows.extend(client.loads().map(|load| Row { client, load, runs: Runs::default() }));
    }
    for _ in 0..rounds {
        for Row { client, load, runs } in &mut rows {
            for (store, servers) in &running {
                let command = client.command(servers, *load, seconds);
                runs.add(store.name(), sample(servers, command, seconds));
            }
        }
    }
    println!("| load | in flight | Quorate | etcd | ratio | nodes' CPU time | generator's |");
    println!("|---|---|---|---|---|---|---|");
    rows.iter().for_each(print_row);
    Ok(())
}

/// Starts a store, writes all keys, and directs the load to its leader.
async fn start(store: Store) -> io::Result<Servers> {
    let mut servers = store.start().await?;
    // The Go program writes the keys before its first gets.
    let gets = Client::Go.loads().find(|load| load.operation == "get").expect("gets are measured");
    json_of(Store::Etcd.load(&servers, gets, 1, true));
    servers.endpoints = vec![Gateway::leader(&servers.endpoints).await?];
    Ok(servers)
}

fn print_row(Row { client, load, runs }: &Row) {
    let ours = runs.of(Store::Quorate.name()).unwrap_or_default();
    let theirs = runs.of(Store::Etcd.name()).unwrap_or_default();
    let saving = ratio(theirs.cpu_micros, ours.cpu_micros);
    let cells = [
        format!("{}, {}", client.name(), load.operation),
        load.outstanding.to_string(),
        format!("{:.0}, {:.1} ms", ours.per_second, ours.p99),
        format!("{:.0}, {:.1} ms", theirs.per_second, theirs.p99),
        format!("**{:.1}**", ratio(ours.per_second, theirs.per_second)),
        format!("{:.0} and {:.0} µs, **{saving:.1}**", ours.cpu_micros, theirs.cpu_micros),
        format!("{:.0} µs", ratio(ours.generator * 1e6, ours.per_second)),
    ];
    println!("| {} |", cells.join(" | "));
}
