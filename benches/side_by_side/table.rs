//! What is asked for, and how the runs are put side by side.

use std::fmt::Write as _;

use serde_json::{Value, json};

/// A load: so many requests under way over so many connections, and what is asked of the ratios.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// `put` or `get`.
    pub(crate) operation: &'static str,
    /// Requests under way.
    pub(crate) outstanding: usize,
    /// Connections.
    pub(crate) connections: usize,
    /// The least ratio to etcd's rate.
    pub(crate) floor: f64,
}

const fn load(operation: &'static str, outstanding: usize, connections: usize, floor: f64) -> Load {
    Load { operation, outstanding, connections, floor }
}

/// What is measured.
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

/// After which memory is compared, and for so long: etcd keeps the history of its keys, Quorate
/// memory that checkpoints and buffers have needed once.
pub(crate) const LONG: Load = LOADS[3];
/// In seconds.
pub(crate) const LONG_SECONDS: u64 = 20;

/// Processor time of a put over all nodes, at 256 outstanding, in microseconds.
pub(crate) const PUT_MICROS: f64 = 16.0;
/// The memory of the largest node, by etcd's.
pub(crate) const MEMORY: f64 = 0.25;
/// The rate of puts by that of one Redis that syncs each write.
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
    /// Processor time of all nodes for a request, in microseconds.
    pub(crate) cpu_micros: f64,
    /// Memory of the largest node, in MiB.
    pub(crate) memory: f64,
    /// Cores that the program which makes the load took.
    pub(crate) generator: f64,
}

/// All runs of a load, by the store's name, in the order in which they are shown.
#[derive(Clone, Debug, Default)]
pub(crate) struct Runs(Vec<(&'static str, Vec<Sample>)>);

impl Runs {
    /// Another run.
    pub(crate) fn add(&mut self, store: &'static str, sample: Sample) {
        match self.0.iter_mut().find(|(name, _)| *name == store) {
            Some((_, samples)) => samples.push(sample),
            None => self.0.push((store, vec![sample])),
        }
    }

    /// The median of each figure, of a store that was there.
    pub(crate) fn of(&self, store: &str) -> Option<Sample> {
        self.0.iter().find(|(name, _)| *name == store).map(|(_, samples)| medians(samples))
    }

    /// As [`Runs::of`], of all but Quorate.
    fn rivals(&self) -> impl Iterator<Item = (&'static str, Sample)> {
        let rivals = self.0.iter().filter(|(name, _)| *name != "Quorate");
        rivals.map(|(name, samples)| (*name, medians(samples)))
    }
}

/// The value that so large a share of them does not exceed; 0 of none.
pub(crate) fn quantile(sorted: &[f64], share: f64) -> f64 {
    #[expect(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let place = (sorted.len().saturating_sub(1) as f64 * share) as usize;
    sorted.get(place).copied().unwrap_or_default()
}

/// The value in the middle; of two, their mean; 0 of none.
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

/// A by b; 0 where there is no b.
pub(crate) fn ratio(a: f64, b: f64) -> f64 {
    if b > 0.0 { a / b } else { 0.0 }
}

/// What was asked for, and whether it is so.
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

/// The verdict on memory, after a run that is long enough for what each keeps.
pub(crate) fn memory(long: &Runs) -> Option<(bool, String)> {
    let ours = long.of("Quorate")?.memory;
    let theirs = long.of("etcd")?.memory;
    let memory = ratio(ours, theirs);
    let said = format!(
        "memory after {LONG_SECONDS} s of puts at {} outstanding: {ours:.0} MiB, {memory:.2} of \
         etcd's {theirs:.0}, {MEMORY} asked for",
        LONG.outstanding
    );
    Some((memory <= MEMORY, said))
}

/// The table, in Markdown: requests a second, the 99th percentile, and how many times as much Quorate answers.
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

/// Everything, for other programs.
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
