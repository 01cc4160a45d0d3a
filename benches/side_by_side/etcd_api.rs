//! Points the same clients of etcd's API at the leaders of Quorate and etcd.

use std::io;
use std::process::Command;
use std::time::Duration;

use crate::servers::Servers;
use crate::stores::{BOTH, Store, wire_load};
use crate::table::{LOADS, Load, Runs, ratio};
use crate::targets::Target;
use crate::threads::{self, Costs};
use crate::wire::{PAGE_ENTRIES, Watchers, fill_list};
use crate::{json_of, sample_of};

/// Reads of a page of 500 entries.
const PAGES: Load = Load { operation: "page", outstanding: 8, connections: 8 };
/// The size of each value in a page.
const PAGE_VALUE_BYTES: usize = 1_024;
/// One put at a time to 1,000 watchers on a prefix. Each delivered event is one operation.
const EVENTS: Load = Load { operation: "event", outstanding: 1_000, connections: 100 };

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
    /// What the threads of Quorate's leader used in each round.
    costs: Vec<Costs>,
}

impl Row {
    fn new(client: Client, load: Load) -> Self {
        Self { client, load, runs: Runs::default(), costs: vec![] }
    }

    /// Measures one round. Watchers connect before the measurement, and leave after it.
    async fn measure(
        &mut self,
        store: Store,
        servers: &mut Servers,
        seconds: u64,
    ) -> io::Result<()> {
        let leader = store.direct(servers, Target::Leader).await?;
        let mut watchers = None;
        if self.load.operation == EVENTS.operation {
            watchers = Some(Watchers::open(&servers.endpoints[0], self.load).await?);
        }
        let used_before = servers.used();
        let threads_before = threads::read(leader);
        let found = match &mut watchers {
            Some(watchers) => watchers.load(Duration::from_secs(seconds)).await?,
            None => json_of(self.client.command(servers, self.load, seconds)),
        };
        self.runs.add(store.name(), sample_of(&found, used_before, servers.used(), seconds));
        if store == Store::Quorate {
            let operations = found["completed"].as_f64().unwrap_or_default();
            self.costs.push(Costs::between(&threads_before, &threads::read(leader), operations));
        }
        Ok(())
    }
}

/// Measures both stores, and prints a table of the medians and one of the threads of Quorate's
/// leader.
pub(crate) async fn compare(rounds: u64, seconds: u64) -> io::Result<()> {
    let mut rows = vec![];
    for client in [Client::Go, Client::Grpc, Client::Json] {
        rows.extend(client.loads().map(|load| Row::new(client, load)));
    }
    rows.extend([PAGES, EVENTS].map(|load| Row::new(Client::Grpc, load)));
    measure(&mut rows, rounds, seconds).await?;
    print_tables(&rows);
    Ok(())
}

async fn measure(rows: &mut [Row], rounds: u64, seconds: u64) -> io::Result<()> {
    Store::Etcd.require()?;
    let mut running = vec![];
    for store in BOTH {
        let servers = start(store).await?;
        fill_list(&servers.endpoints[0], PAGE_ENTRIES.into(), PAGE_VALUE_BYTES).await?;
        running.push((store, servers));
    }
    for _ in 0..rounds {
        for row in &mut *rows {
            for (store, servers) in &mut running {
                row.measure(*store, servers, seconds).await?;
            }
        }
    }
    Ok(())
}

/// Starts a store, writes all keys, and directs the load to its leader.
pub(crate) async fn start(store: Store) -> io::Result<Servers> {
    let mut servers = store.start().await?;
    // The Go program writes the keys before its first gets.
    let gets = Client::Go.loads().find(|load| load.operation == "get").expect("gets are measured");
    json_of(Store::Etcd.load(&servers, gets, 1, true));
    store.direct(&mut servers, Target::Leader).await?;
    Ok(servers)
}

fn print_tables(rows: &[Row]) {
    println!("| load | in flight | Quorate | etcd | ratio | nodes' CPU time | generator's |");
    println!("|---|---|---|---|---|---|---|");
    rows.iter().for_each(print_row);
    let grpc = rows.iter().filter(|row| matches!(row.client, Client::Grpc));
    let costs: Vec<_> = grpc.map(|row| (row.load.operation, row.costs.as_slice())).collect();
    print!("\n{}", threads::markdown(&costs));
}

fn print_row(Row { client, load, runs, .. }: &Row) {
    let ours = runs.of(Store::Quorate.name()).unwrap_or_default();
    let theirs = runs.of(Store::Etcd.name()).unwrap_or_default();
    let saving = ratio(theirs.cpu_micros, ours.cpu_micros);
    let cells = [
        format!("{}, {}", client.name(), load.operation),
        load.outstanding.to_string(),
        format!("{:.0}, {:.1} ms", ours.per_second, ours.p99),
        format!("{:.0}, {:.1} ms", theirs.per_second, theirs.p99),
        format!("**{:.1}**", ratio(ours.per_second, theirs.per_second)),
        format!("{:.1} and {:.1} µs, **{saving:.1}**", ours.cpu_micros, theirs.cpu_micros),
        format!("{:.0} µs", ratio(ours.generator * 1e6, ours.per_second)),
    ];
    println!("| {} |", cells.join(" | "));
}
