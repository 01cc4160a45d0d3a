//! Reports the archive's progress to each node. The nodes keep the entries that the archive lacks,
//! show its lag, and raise an alarm when the reports stop. `backup forget` makes them stop all
//! this.

use std::collections::BTreeSet;

use super::super::storage::Storage;
use super::host::Report;
use super::job::Job;

/// The lag that raises the alarm, as a multiple of `--within`.
const ALARM_LAG_FACTOR: u32 = 6;
/// The same after a review has failed, or an archiver was refused. The harm may be a review older.
pub(super) const SHORT_ALARM_LAG_FACTOR: u32 = 3;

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

pub(super) fn report_of(job: &Job) -> Report<'_> {
    let progress = job.progress().clone();
    let is_harmed = progress.restorable.is_some() && !progress.is_covered(job.host.now());
    let lag = progress.restorable.map(|(_, at)| job.since(at));
    Report {
        store: job.timeline.store(),
        id: job.storage.manifest.id,
        name: job.storage.place(),
        index: progress.index,
        revision: progress.restorable.map_or(0, |(revision, _)| revision),
        time_limit: job.within * if is_harmed { SHORT_ALARM_LAG_FACTOR } else { ALARM_LAG_FACTOR },
        lag_ms: lag.map(|lag| lag.as_millis().try_into().unwrap_or(u64::MAX)),
        trouble: progress.log_trouble.or(progress.base_trouble).or(progress.review_trouble),
    }
}
