//! The processor time of each of a node's threads, and the rate that it allows on many cores.
//!
//! More cores can run more of the threads that serve clients. Each other thread has at most one
//! core, so the busiest of them limits the rate. This ceiling is an estimate: it ignores locks,
//! disks and the network, and assumes that batches keep their size.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use super::table::ratio;

/// A thread and its processor time.
#[derive(Clone, Debug)]
pub(crate) struct Thread {
    /// The thread's name. Linux keeps only the first 15 bytes.
    pub(crate) name: String,
    pub(crate) micros: f64,
}

impl Thread {
    /// Whether the thread belongs to a pool: the one for clients, or tokio's for blocking work.
    fn can_be_multiplied(&self) -> bool {
        self.name == "clients" || self.name.starts_with("tokio")
    }
}

/// The threads of a process, by their IDs.
pub(crate) type Threads = BTreeMap<u32, Thread>;

/// Reads how much processor time each thread of a process has used so far.
pub(crate) fn read(pid: u32) -> Threads {
    let tasks = std::fs::read_dir(format!("/proc/{pid}/task")).expect("it runs");
    tasks.flatten().filter_map(|task| read_thread(&task.path())).collect()
}

/// Returns `None` if the thread has just ended.
fn read_thread(directory: &Path) -> Option<(u32, Thread)> {
    let text = |file| std::fs::read_to_string(directory.join(file)).ok();
    let id = directory.file_name()?.to_str()?.parse().ok()?;
    let name = text("comm")?.trim_end().to_owned();
    let nanos: f64 = text("schedstat")?.split_whitespace().next()?.parse().ok()?;
    Some((id, Thread { name, micros: nanos / 1e3 }))
}

/// Each thread's processor time per operation, in one run.
pub(crate) struct Costs(Vec<Thread>);

impl Costs {
    /// A thread that ended between the two readings is not counted.
    pub(crate) fn between(before: &Threads, after: &Threads, operations: f64) -> Self {
        let cost = |(id, thread): (&u32, &Thread)| {
            let earlier = before.get(id).map_or(0.0, |thread| thread.micros);
            Thread { name: thread.name.clone(), micros: ratio(thread.micros - earlier, operations) }
        };
        Self(after.iter().map(cost).collect())
    }

    fn total_micros(&self) -> f64 {
        self.0.iter().map(|thread| thread.micros).sum()
    }

    /// The busiest thread that is not in a pool, and so cannot use more than one core.
    fn bottleneck(&self) -> &Thread {
        let single = self.0.iter().filter(|thread| !thread.can_be_multiplied());
        single.max_by(|a, b| a.micros.total_cmp(&b.micros)).expect("there is a main thread")
    }

    /// The bottleneck's share of the node's time, from 0 to 1.
    fn share(&self) -> f64 {
        ratio(self.bottleneck().micros, self.total_micros())
    }

    /// Lists the time by name, busiest first, with the number of threads if there are several.
    fn by_name(&self) -> String {
        let mut groups: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
        for thread in &self.0 {
            groups.entry(&thread.name).or_default().push(thread.micros);
        }
        let mut sums: Vec<(String, f64)> = vec![];
        for (name, each) in groups {
            let count = if each.len() > 1 { format!(" ({})", each.len()) } else { String::new() };
            sums.push((format!("{name}{count}"), each.iter().sum()));
        }
        // Leave out what would be printed as 0.0.
        sums.retain(|(_, micros)| *micros >= 0.05);
        sums.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        let texts: Vec<_> = sums.iter().map(|(name, sum)| format!("{name} {sum:.1}")).collect();
        texts.join(", ")
    }

    fn cells(&self) -> String {
        let bottleneck = self.bottleneck();
        let cells = [
            format!("{:.1} µs", self.total_micros()),
            self.by_name(),
            format!("{}, **{:.0} %**", bottleneck.name, 100.0 * self.share()),
            format!("{:.0}", ratio(1e6, bottleneck.micros)),
        ];
        // actix's thread names contain `|`, which would end the table cell.
        cells.map(|cell| cell.replace('|', "\\|")).join(" | ")
    }
}

/// A Markdown table with a line for each load. It shows the round with the median share.
pub(crate) fn markdown(loads: &[(&str, &[Costs])]) -> String {
    let mut out = String::from(
        "| load | leader's CPU time | by thread, in µs | busiest thread that cannot be multiplied \
         | ceiling per second (estimate) |\n|---|---|---|---|---|\n",
    );
    for (name, rounds) in loads {
        let mut rounds: Vec<&Costs> = rounds.iter().collect();
        rounds.sort_by(|a, b| a.share().total_cmp(&b.share()));
        if let Some(median) = rounds.get(rounds.len() / 2) {
            let _ = writeln!(out, "| {name} | {} |", median.cells());
        }
    }
    out
}
