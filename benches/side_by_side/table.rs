//! The loads, the performance targets, and the comparison table.

use std::fmt::Write as _;

use serde_json::{Value, json};

/// A load and its target.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// `put` or `get`. Through etcd's API also `page`, `list` or `event`.
    pub(crate) operation: &'static str,
    /// Requests under way.
    pub(crate) outstanding: usize,
    /// Connections.
    pub(crate) connections: usize,
    /// The lowest acceptable ratio to etcd's rate.
    pub(crate) floor: f64,
}

const fn load(operation: &'static str, outstanding: usize, connections: usize, floor: f64) -> Load {
    Load { operation, outstanding, connections, floor }
}

/// The loads that are measured.
pub(crate) const LOADS: [Load; 8] = [
    load("put", 1, 1, 1.6),
    load("put", 64, 8, 5.0),
    load("put", 256, 32, 9.0),
    load("put", 1_000, 100, 12.0),
    load("get", 1, 1, 3.0),
    load("get", 64, 8, 12.0),
    load("get", 256, 32, 18.0),
    load("get", 1_000, 100, 18.0),
];

/// The target CPU time per put over all nodes, at 256 outstanding requests, in microseconds.
pub(crate) const PUT_MICROS: f64 = 16.0;
/// The target put rate, as a fraction of that of a single Redis that syncs each write.
pub(crate) const REDIS: f64 = 0.7;

/// One run of a load on one of the stores.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Sample {
    /// Requests a second.
    pub(crate) per_second: f64,
    /// The 99th percentile, in milliseconds.
    pub(crate) p99: f64,
    /// The longest wait, in milliseconds.
    pub(crate) longest: f64,
    /// CPU time per request, summed over all nodes, in microseconds.
    pub(crate) cpu_micros: f64,
    /// Memory of the largest node, in MiB.
    pub(crate) memory: f64,
    /// The cores used by the load generator.
    pub(crate) generator: f64,
}

/// All runs of a load, by the store's name, in the order in which they are shown.
#[derive(Clone, Debug, Default)]
pub(crate) struct Runs(Vec<(&'static str, Vec<Sample>)>);

impl Runs {
    /// Adds a run.
    pub(crate) fn add(&mut self, store: &'static str, sample: Sample) {
        match self.0.iter_mut().find(|(name, _)| *name == store) {
            Some((_, samples)) => samples.push(sample),
            None => self.0.push((store, vec![sample])),
        }
    }

    /// The median of each figure for a store, or `None` if it did not run.
    pub(crate) fn of(&self, store: &str) -> Option<Sample> {
        self.0.iter().find(|(name, _)| *name == store).map(|(_, samples)| medians(samples))
    }

    /// Like [`Runs::of`], for every store except Quorate.
    fn rivals(&self) -> impl Iterator<Item = (&'static str, Sample)> {
        let rivals = self.0.iter().filter(|(name, _)| *name != "Quorate");
        rivals.map(|(name, samples)| (*name, medians(samples)))
    }
}

/// The quantile `share` of sorted values, or 0 if there are none.
pub(crate) fn quantile(sorted: &[f64], share: f64) -> f64 {
    #[expect(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let place = (sorted.len().saturating_sub(1) as f64 * share) as usize;
    sorted.get(place).copied().unwrap_or_default()
}

/// The median, or 0 if there are no values. For an even count, the mean of the middle two.
pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    let half = values.len() / 2;
    match (values.get(half.wrapping_sub(1)), values.get(half)) {
        (Some(low), Some(high)) if values.len().is_multiple_of(2) => f64::midpoint(*low, *high),
        (_, Some(middle)) => *middle,
        (_, None) => 0.0,
    }
}

fn medians(samples: &[Sample]) -> Sample {
    let of = |figure: fn(&Sample) -> f64| median(samples.iter().map(figure));
    Sample {
        per_second: of(|sample| sample.per_second),
        p99: of(|sample| sample.p99),
        longest: of(|sample| sample.longest),
        cpu_micros: of(|sample| sample.cpu_micros),
        memory: of(|sample| sample.memory),
        generator: of(|sample| sample.generator),
    }
}

/// `a / b`, or 0 if `b` is 0.
pub(crate) fn ratio(a: f64, b: f64) -> f64 {
    if b > 0.0 { a / b } else { 0.0 }
}

/// For each target, whether it is met and a description.
pub(crate) fn verdicts(all: &[(Load, Runs)]) -> Vec<(bool, String)> {
    let mut said = vec![];
    for (load, runs) in all {
        let Some(ours) = runs.of("Quorate") else { continue };
        let name = format!("{} at {} outstanding", load.operation, load.outstanding);
        if let Some(etcd) = runs.of("etcd") {
            let rate = ratio(ours.per_second, etcd.per_second);
            let floor = load.floor;
            let p99 = ratio(etcd.p99, ours.p99);
            said.push((
                rate >= floor,
                format!("{name}: {rate:.1} x etcd's rate, {floor} asked for"),
            ));
            said.push((
                p99 >= rate / 2.0,
                format!("{name}: p99 better by {p99:.1}, half of {rate:.1} asked for"),
            ));
        }
        if let Some(redis) = runs.of("Redis") {
            let rate = ratio(ours.per_second, redis.per_second);
            said.push((
                rate >= REDIS,
                format!("{name}: {rate:.2} x Redis's rate, {REDIS} asked for"),
            ));
        }
        if load.operation == "put" && load.outstanding == 256 {
            let micros = ours.cpu_micros;
            said.push((
                micros <= PUT_MICROS,
                format!("{name}: {micros:.1} us of all nodes, {PUT_MICROS} asked for"),
            ));
        }
        let least = runs.rivals().min_by(|(_, a), (_, b)| a.longest.total_cmp(&b.longest));
        if let Some((rival, least)) = least {
            let ours = ours.longest;
            let least = least.longest;
            said.push((
                ours <= least,
                format!(
                    "{name}: the longest wait is {ours:.0} ms, {least:.0} ms ({rival}) asked for"
                ),
            ));
        }
    }
    said
}

/// The results as a Markdown table: request rate, 99th percentile, and Quorate's relative speed.
pub(crate) fn markdown(all: &[(Load, Runs)]) -> String {
    let stores =
        all.first().map(|(_, runs)| runs.0.iter().map(|(name, _)| *name).collect::<Vec<_>>());
    let stores = stores.unwrap_or_default();
    let mut out = format!(
        "| | under way | {} |\n|---|---|{}\n",
        stores.join(" | "),
        "---|".repeat(stores.len())
    );
    for (load, runs) in all {
        let _ = write!(out, "| {} | {} |", load.operation, load.outstanding);
        let ours = runs.of("Quorate").unwrap_or_default();
        for store in &stores {
            let Some(sample) = runs.of(store) else {
                out.push_str(" |");
                continue;
            };
            let _ = write!(out, " {:.0}, {:.1} ms", sample.per_second, sample.p99);
            if *store != "Quorate" {
                let _ = write!(out, ", **{:.1}**", ratio(ours.per_second, sample.per_second));
            }
            out.push_str(" |");
        }
        out.push('\n');
    }
    out
}

/// All results as JSON.
pub(crate) fn report(all: &[(Load, Runs)]) -> Value {
    let sample = |sample: &Sample| {
        json!({
            "per_second": sample.per_second, "p99_ms": sample.p99, "longest_ms": sample.longest,
            "cpu_us": sample.cpu_micros, "memory_mib": sample.memory, "generator_cores": sample.generator,
        })
    };
    let line = |(load, runs): &(Load, Runs)| {
        let stores = runs.0.iter().map(|(name, samples)| {
            ((*name).to_owned(), samples.iter().map(sample).collect::<Value>())
        });
        json!({
            "operation": load.operation, "outstanding": load.outstanding,
            "connections": load.connections, "stores": stores.collect::<serde_json::Map<_, _>>(),
        })
    };
    all.iter().map(line).collect()
}
