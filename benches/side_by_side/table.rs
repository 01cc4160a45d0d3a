//! The loads and the comparison table.

use std::fmt::Write as _;

use serde_json::{Value, json};

/// A load.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// `put` or `get`. Through etcd's API also `page`, `list` or `event`.
    pub(crate) operation: &'static str,
    /// Requests under way.
    pub(crate) outstanding: usize,
    /// Connections.
    pub(crate) connections: usize,
}

const fn load(operation: &'static str, outstanding: usize, connections: usize) -> Load {
    Load { operation, outstanding, connections }
}

/// The loads that are measured.
pub(crate) const LOADS: [Load; 8] = [
    load("put", 1, 1),
    load("put", 64, 8),
    load("put", 256, 32),
    load("put", 1_000, 100),
    load("get", 1, 1),
    load("get", 64, 8),
    load("get", 256, 32),
    load("get", 1_000, 100),
];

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
