//! `bench`: how many requests a second a cluster answers, and how long each of them takes.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use quorate_client::Consistency;
use quorate_tools::bench::{
    self, Earlier, HardwareTimings, Options, Results, Settings, Target, watch,
};

use crate::cli::args::{Arrivals, BenchArgs, BenchConsistency, BenchWhat, Common, Distribution};
use crate::cli::shared::connect::{builder, http_get};
use crate::cli::shared::output::{Failed, print_line};

/// Runs `quorate bench`.
///
/// # Errors
/// If the arguments are invalid, the run to compare with had other settings, no client can connect,
/// a key of the run belongs to a user, or no request succeeds.
pub async fn bench(common: &Common, args: &BenchArgs) -> Result<(), Failed> {
    let options = options(args);
    if args.what == BenchWhat::Watch {
        let settings = watch::Settings::of(&options)?;
        return print(common, watch::run(&target(common)?, settings).await?);
    }
    let settings = Settings::of(&options)?;
    let earlier = args.compare.as_deref().map(|path| Earlier::read(path, &settings)).transpose()?;
    let machine = HardwareTimings::measure(args.fsync_in.as_deref());
    let new_bar = |length, message| bar(common, length, message);
    let results =
        bench::run(&target(common)?, &settings, machine, earlier.as_ref(), &new_bar).await?;
    print(common, results)
}

fn target(common: &Common) -> Result<Target, Failed> {
    Ok(Target { builder: builder(common)?, http_get })
}

fn print(common: &Common, results: Results) -> Result<(), Failed> {
    if common.json() {
        print_line(results.json)?;
    } else {
        results.lines.into_iter().try_for_each(print_line)?;
    }
    Ok(results.outcome?)
}

fn options(args: &BenchArgs) -> Options {
    Options {
        what: match args.what {
            BenchWhat::Put => bench::Operation::Put,
            BenchWhat::Get => bench::Operation::Get,
            BenchWhat::Mixed => bench::Operation::Mixed,
            BenchWhat::Append => bench::Operation::Append,
            BenchWhat::Cas => bench::Operation::Cas,
            BenchWhat::Txn => bench::Operation::Txn,
            BenchWhat::Watch => bench::Operation::Watch,
        },
        clients: args.clients,
        watchers: args.watchers,
        outstanding: args.outstanding,
        keys: args.keys,
        key_bytes: args.key_bytes,
        distribution: match args.distribution {
            Distribution::Uniform => bench::Distribution::Uniform,
            Distribution::Zipf => bench::Distribution::Zipf,
            Distribution::Sequential => bench::Distribution::Sequential,
        },
        value_bytes: args.value_bytes,
        reads: args.reads,
        consistency: match args.consistency {
            BenchConsistency::Linearizable => Consistency::Linearizable,
            BenchConsistency::Lease => Consistency::Lease,
            BenchConsistency::Stale => Consistency::Stale,
        },
        seconds: args.seconds,
        warm_up: args.warm_up,
        prefill: args.prefill,
        rate: args.rate,
        arrivals: match args.arrivals {
            Arrivals::Constant => bench::Arrivals::Constant,
            Arrivals::Poisson => bench::Arrivals::Poisson,
        },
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
