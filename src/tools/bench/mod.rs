//! `bench`: how many requests a second a cluster answers, and how long each of them takes.
//!
//! `load` runs a closed or open loop of the requests defined by `workload`, `keys` and `schedule`.
//! `record` collects the measurements. `report` prints them with the machine's baseline (`machine`)
//! and the nodes' resource use (`servers`). `docs/sizing.md` explains the output. Range
//! operations and load from several machines are not supported.

mod alarm;
mod compare;
mod keys;
mod load;
mod machine;
mod ownership;
mod record;
mod report;
mod schedule;
mod servers;
mod settings;
mod sparkline;
mod watch;
mod workload;

use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use quorate_client::{Client, Consistency};

use crate::cli::args::{BenchArgs, BenchWhat, Common, word};
use crate::cli::shared::connect::builder;
use crate::cli::shared::output::Failed;
use crate::process::cpu_seconds;
use compare::Earlier;
use load::Load;
use machine::Machine;
use record::Measurements;
use report::{Generator, Report};
use schedule::Schedule;
use servers::{Nodes, Readings, Servers};
use settings::Settings;
use workload::Workload;

/// A fixed seed, so that every run uses the same keys, values and arrival times.
const SEED: u64 = 7;
/// How often the progress bar is updated.
const BAR_STEP: Duration = Duration::from_millis(200);

/// Runs `quorate bench`.
///
/// # Errors
/// If the arguments are invalid, the run to compare with had other settings, no client can connect,
/// a key of the run belongs to a user, or no request succeeds.
pub async fn bench(common: &Common, args: &BenchArgs) -> Result<(), Failed> {
    if args.what == BenchWhat::Watch {
        return watch::bench(common, args).await;
    }
    let settings = Settings::of(args)?;
    let earlier = args.compare.as_deref().map(|path| Earlier::read(path, &settings)).transpose()?;
    let machine = Machine::measure(args.fsync_in.as_deref());
    let clients = connect(common, &settings).await?;
    let mut workload = Workload::new(&settings, SEED);
    if settings.prefill {
        let bar = bar(common, settings.keys, "filling");
        load::fill(&settings, &clients, &mut workload, &bar).await?;
        bar.finish_and_clear();
    }
    let (record, usage) = measure(common, &settings, &clients, workload).await?;
    for client in clients {
        // A session that is not closed expires.
        let _ = client.close().await;
    }
    let answered = record.each_second.iter().sum();
    let servers = Servers::between(&usage.before, &usage.after, answered);
    let generator = Generator {
        cpu_seconds: usage.own_cpu_seconds,
        seconds: settings.time.as_secs_f64(),
        requests: answered,
    };
    Report { settings: &settings, record, machine, servers, generator }
        .print(common, earlier.as_ref())
}

/// Connects all clients, and checks the run against the cluster's limits and keys.
async fn connect(common: &Common, settings: &Settings) -> Result<Vec<Client>, Failed> {
    // Opening a session needs a quorum, and stale reads do not.
    let sessionless = settings.what == BenchWhat::Get
        && settings.consistency == Consistency::Stale
        && !settings.prefill;
    let mut clients = Vec::new();
    for number in 0..settings.clients {
        let window = settings.share(number) as u64;
        // During the prefill, all outstanding requests may belong to one client.
        let queue = settings.outstanding.max(1_024);
        let builder = builder(common)?.sessionless(sessionless).window(window).queue(queue);
        clients.push(builder.connect().await?);
    }
    if let Some(first) = clients.first() {
        settings.fit(&first.connection().await?.limits)?;
        if settings.writes_at_all() {
            ownership::check(first, settings).await?;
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
    common: &Common,
    settings: &Settings,
    clients: &[Client],
    workload: Workload,
) -> Result<(Measurements, Usage), Failed> {
    let members = match clients.first() {
        Some(client) => Nodes::of(client).await.unwrap_or_default(),
        None => Nodes::default(),
    };
    let origin = Instant::now();
    let schedule = Schedule::of(settings, SEED);
    let load = Load::new(settings, clients, workload, origin).run(schedule);
    let bar = bar(common, (settings.warm_up + settings.time).as_secs(), "");
    let (record, usage) = tokio::join!(load, observe(settings, &members, origin, &bar));
    bar.finish_and_clear();
    Ok((record.map_err(|error| Failed::file("the timer", &error))?, usage))
}

/// Shows progress, and samples the resource use of the nodes and of this process.
async fn observe(
    settings: &Settings,
    members: &Nodes,
    origin: Instant,
    bar: &ProgressBar,
) -> Usage {
    bar.set_message(format!("{}, warming up", word(settings.what)));
    wait(origin, settings.warm_up, bar).await;
    let before = Readings::take(members).await;
    let own = cpu_seconds();
    bar.set_message(format!("{}, measuring", word(settings.what)));
    wait(origin, settings.warm_up + settings.time, bar).await;
    let own_cpu_seconds = cpu_seconds() - own;
    Usage { before, after: Readings::take(members).await, own_cpu_seconds }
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

/// A progress bar on stderr, hidden for quiet or JSON output.
fn bar(common: &Common, length: u64, message: &'static str) -> ProgressBar {
    let bar = ProgressBar::new(length).with_message(message);
    if let Ok(style) = ProgressStyle::with_template("{msg:>20} {bar:30} {pos} of {len}") {
        bar.set_style(style);
    }
    if common.quiet || common.json() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}
