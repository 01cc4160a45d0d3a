//! Reports the archive's progress to each node. The nodes keep the entries that the archive lacks,
//! show its lag, and raise an alarm when the reports stop. `backup forget` makes them stop all
//! this.

use std::collections::BTreeSet;

use super::host::Report;
use super::job::Job;

/// The lag that raises the alarm, as a multiple of `--within`.
const PATIENCE: u32 = 6;

pub(super) fn keep_reporting(job: &Job) {
    let nodes = job.host.connect();
    let first = job.progress().addresses.clone();
    while !job.has_ended() {
        let report = report_of(job);
        let addresses = job.progress().addresses.clone();
        let members: BTreeSet<String> = std::thread::scope(|scope| {
            let each =
                addresses.iter().map(|address| scope.spawn(|| nodes.report(address, &report)));
            let answers = each.collect::<Vec<_>>().into_iter().filter_map(|it| it.join().ok()?);
            answers.flatten().collect()
        });
        if !members.is_empty() {
            let new = members.into_iter().filter(|member| !first.contains(member));
            job.progress().addresses = first.iter().cloned().chain(new).collect();
        }
        std::thread::sleep(2 * job.pause());
    }
}

fn report_of(job: &Job) -> Report<'_> {
    let progress = job.progress().clone();
    Report {
        store: job.line.store(),
        id: job.id,
        name: job.storage.place(),
        index: progress.index,
        revision: progress.restorable.map_or(0, |moment| moment.revision),
        patience: job.within * PATIENCE,
        lag_ms: progress.restorable.map(|it| progress.now_ms().saturating_sub(it.time_ms)),
        trouble: progress.log_trouble.or(progress.base_trouble),
    }
}
