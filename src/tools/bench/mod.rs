//! Measures how many requests a second a cluster answers, and how long each of them takes.
//!
//! `load` runs a closed or open loop of the requests defined by `workload`, `keys` and `schedule`.
//! `measurements` has the figures. `report` formats them with the machine's baseline (`hardware_probe`)
//! and the nodes' resource use (`node_usage`). `README.md` explains the output. Range
//! operations and load from several machines are not supported.

mod compare;
mod hardware_probe;
mod keys;
mod load;
mod measurements;
mod node_usage;
mod options;
mod overwrite_check;
mod report;
mod schedule;
mod settings;
mod sparkline;
pub mod sync_times;
mod timer;
pub mod watch;
mod workload;

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use quorate_client::{Builder, Client, Consistency};
use quorate_node::process::cpu_seconds;
use serde_json::Value;
use ureq::RequestBuilder;
use ureq::typestate::WithoutBody;

use crate::Error;
use load::Load;
use measurements::Measurements;
use node_usage::{NodeUsage, Nodes, Readings};
use report::{Generator, Report};
use schedule::Schedule;
use workload::Workload;

pub use compare::Earlier;
pub use hardware_probe::HardwareTimings;
pub use options::{Arrivals, Distribution, Operation, Options};
pub use settings::Settings;

/// A fixed seed, so that every run uses the same keys, values and arrival times.
const SEED: u64 = 7;
/// How often the progress bar is updated.
const BAR_STEP: Duration = Duration::from_millis(200);

/// How to reach the cluster.
pub struct Target {
    /// Makes the clients.
    pub builder: Builder,
    /// Requests the nodes' metrics.
    pub http_get: HttpGet,
}

impl Target {
    /// Each client gets its own seed, which spreads the retries and the watches.
    fn client(&self) -> Builder {
        self.builder.clone().seed(RandomState::new().hash_one(0))
    }
}

/// Builds a GET request from a node's address and a path.
pub type HttpGet = fn(&str, &str) -> RequestBuilder<WithoutBody>;

/// Makes a progress bar from its length and its message.
pub type NewBar<'a> = dyn Fn(u64, &'static str) -> ProgressBar + 'a;

/// The results of a run.
pub struct Results {
    /// The figures as JSON.
    pub json: Value,
    /// The figures as text.
    pub lines: Vec<String>,
    /// An error if no request succeeded, or events are missing.
    pub outcome: Result<(), Error>,
}

/// Runs a benchmark of requests, and compares it with an `earlier` one.
///
/// # Errors
/// If no client can connect, a size exceeds the cluster's limit, or a key belongs to a user.
pub async fn run(
    target: &Target,
    settings: &Settings,
    machine: HardwareTimings,
    earlier: Option<&Earlier>,
    new_bar: &NewBar<'_>,
) -> Result<Results, Error> {
    let clients = connect(target, settings).await?;
    let mut workload = Workload::new(settings, SEED);
    if settings.prefill {
        let bar = new_bar(settings.keys, "filling");
        load::fill(settings, &clients, &mut workload, &bar).await?;
        bar.finish_and_clear();
    }
    let (record, usage) = measure(target, settings, &clients, workload, new_bar).await?;
    for client in clients {
        // A session that is not closed expires.
        let _ = client.close().await;
    }
    let answered = record.each_second.iter().sum();
    let servers = NodeUsage::between(&usage.before, &usage.after, answered);
    let generator = Generator {
        cpu_seconds: usage.own_cpu_seconds,
        seconds: settings.time.as_secs_f64(),
        requests: answered,
    };
    Ok(Report { settings, record, machine, servers, generator }.results(earlier))
}

/// Connects all clients, and checks the run against the cluster's limits and keys.
async fn connect(target: &Target, settings: &Settings) -> Result<Vec<Client>, Error> {
    // Opening a session needs a quorum, and stale reads do not.
    let sessionless = settings.what == Operation::Get
        && settings.consistency == Consistency::Stale
        && !settings.prefill;
    let mut clients = Vec::new();
    for number in 0..settings.clients {
        let window = settings.share(number) as u64;
        // During the prefill, all outstanding requests may belong to one client.
        let queue = settings.outstanding.max(1_024);
        let builder = target.client().sessionless(sessionless).window(window).queue(queue);
        clients.push(builder.connect().await?);
    }
    if let Some(first) = clients.first() {
        settings.fit(&first.connection().await?.limits)?;
        if settings.writes_at_all() {
            overwrite_check::check(first, settings).await?;
        }
    }
    Ok(clients)
}

/// Resource use during the measured interval.
struct Usage {
    before: Readings,
    after: Readings,
    own_cpu_seconds: f64,
}

async fn measure(
    target: &Target,
    settings: &Settings,
    clients: &[Client],
    workload: Workload,
    new_bar: &NewBar<'_>,
) -> Result<(Measurements, Usage), Error> {
    let members = match clients.first() {
        Some(client) => Nodes::of(client).await.unwrap_or_default(),
        None => Nodes::default(),
    };
    let origin = Instant::now();
    let schedule = Schedule::of(settings, SEED);
    let load = Load::new(settings, clients, workload, origin).run(schedule);
    let bar = new_bar((settings.warm_up + settings.time).as_secs(), "");
    let (record, usage) = tokio::join!(load, observe(target, settings, &members, origin, &bar));
    bar.finish_and_clear();
    Ok((record.map_err(|error| Error::file("the timer", &error))?, usage))
}

/// Shows progress, and samples the resource use of the nodes and of this process.
async fn observe(
    target: &Target,
    settings: &Settings,
    members: &Nodes,
    origin: Instant,
    bar: &ProgressBar,
) -> Usage {
    bar.set_message(format!("{}, warming up", settings.what.as_str()));
    wait(origin, settings.warm_up, bar).await;
    let before = Readings::take(members, target.http_get).await;
    let own = cpu_seconds();
    bar.set_message(format!("{}, measuring", settings.what.as_str()));
    wait(origin, settings.warm_up + settings.time, bar).await;
    let own_cpu_seconds = cpu_seconds() - own;
    Usage { before, after: Readings::take(members, target.http_get).await, own_cpu_seconds }
}

async fn wait(origin: Instant, until: Duration, bar: &ProgressBar) {
    loop {
        let passed = origin.elapsed();
        bar.set_position(passed.as_secs());
        if passed >= until {
            return;
        }
        tokio::time::sleep((until - passed).min(BAR_STEP)).await;
    }
}
