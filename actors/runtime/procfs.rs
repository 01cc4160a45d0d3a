//! What the kernel says about this process's threads (proc(5)). It says nothing outside Linux.

use std::fs;
use std::path::Path;
use std::time::Duration;

use quorate_core::health::stuck_threads::{Activity, Samples};

/// The calling thread's id. `gettid` would give another if `/proc` is of an outer namespace.
pub(super) fn own_id() -> Option<u64> {
    id_of(&fs::read_link("/proc/thread-self").ok()?)
}

/// All threads but the calling one.
pub(super) fn samples() -> Samples {
    let own = own_id();
    let tasks = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let others = tasks.map(|task| task.path()).filter(|task| id_of(task) != own);
    others.filter_map(|task| Some((id_of(&task)?, sample(&task)?))).collect()
}

fn id_of(task: &Path) -> Option<u64> {
    task.file_name()?.to_str()?.parse().ok()
}

fn sample(task: &Path) -> Option<(Activity, Duration)> {
    let (activity, ticks) = parse(&fs::read_to_string(task.join("stat")).ok()?)?;
    // Ticks miss a brief run, but not every kernel has the exact time.
    let exact = fs::read_to_string(task.join("schedstat")).unwrap_or_default();
    let time = match exact.split(' ').next()?.parse() {
        Ok(nanos @ 1..) => Duration::from_nanos(nanos),
        _ => Duration::from_millis(ticks * 1_000 / rustix::param::clock_ticks_per_second()),
    };
    Some((activity, time))
}

/// The fields `state` and `utime` + `stime`. They follow the name, which may hold any character.
fn parse(stat: &str) -> Option<(Activity, u64)> {
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    let activity = match fields.next()? {
        "R" | "D" => Activity::Busy,
        "T" | "t" => Activity::Stopped,
        _ => Activity::Asleep,
    };
    let ticks: Option<u64> = fields.skip(10).take(2).map(|it| it.parse::<u64>().ok()).sum();
    Some((activity, ticks?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_and_the_times_follow_any_name() {
        let stat = |state| parse(&format!("7 (a) R b) {state} 1 2 3 0 -1 64 5 6 7 8 300 40 9 9"));
        assert_eq!(stat("D"), Some((Activity::Busy, 340)));
        assert_eq!(stat("S"), Some((Activity::Asleep, 340)));
    }
}
