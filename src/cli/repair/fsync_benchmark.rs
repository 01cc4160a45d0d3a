//! `fsync`: measures whether a disk is fast enough for a node. Every write waits for a quorum to
//! sync, and a leader loses leadership if slow syncs delay its heartbeats.

use std::time::Duration;

use quorate_tools::bench::sync_times::Times;
use serde_json::json;

use crate::cli::args::{Common, FsyncArgs};
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::store::sync_time::{Space, is_in_memory};

/// The limit for the 99th percentile of sync times. It follows the advice of etcd, which uses the
/// same heartbeat interval.
const SUITABLE: Duration = Duration::from_millis(10);
/// The time limit for each of the two measurements.
const WITHIN: Duration = Duration::from_secs(20);

/// Runs `quorate fsync`.
///
/// # Errors
/// Exit code 74 if the directory cannot be written, and 1 if its disk is unsuitable.
pub fn fsync(common: &Common, args: &FsyncArgs) -> Result<(), Failed> {
    if !(100..=1_000_000).contains(&args.count) {
        let text = format!("--count {} is not between 100 and 1000000", args.count);
        return Err(Failed::usage(text));
    }
    let directory = args.directory.display().to_string();
    let measure = |space| {
        Times::measure(&args.directory, space, args.count, WITHIN)
            .map_err(|error| Failed::file(&directory, &error))
    };
    let zeros = measure(Space::ZeroFilled)?;
    let fresh = measure(Space::Fresh)?;
    let unfit = unfit(&zeros, &directory, is_in_memory(&args.directory));
    if common.json() {
        print_line(json!({
            "directory": directory, "suitable": unfit.is_none(),
            "zero_filled_ms": zeros.json(), "fresh_ms": fresh.json(),
        }))?;
    } else {
        print_line(format_args!(
            "{:28}{:>9}{:>9}{:>9}{:>9}{:>9}",
            "fdatasync of 4 KiB, in ms", "p50", "p90", "p99", "p99.9", "max"
        ))?;
        print_line(zeros.row("over zeros, as the log does"))?;
        print_line(fresh.row("into fresh space"))?;
        if unfit.is_none() {
            let p99 = zeros.millis(0.99);
            let most = SUITABLE.as_millis();
            print_line(format_args!("suitable: p99 is {p99:.2} ms, below the limit of {most} ms"))?;
        }
    }
    unfit.map_or(Ok(()), |why| Err(Failed::new(exit::NO, "not_suitable", why)))
}

/// Returns the reason if the disk is unsuitable.
fn unfit(zeros: &Times, directory: &str, in_memory: bool) -> Option<String> {
    if in_memory {
        return Some(format!(
            "not suitable: {directory} is in memory: data synced there is lost after a restart"
        ));
    }
    (zeros.at(0.99) >= SUITABLE).then(|| {
        format!(
            "not suitable: p99 is {:.1} ms, but must be below {} ms: each write waits for a sync, \
             and slow syncs delay heartbeats. Give {directory} a faster disk, or one of its own",
            zeros.millis(0.99),
            SUITABLE.as_millis()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(millis: &[u64]) -> Times {
        Times::of(&millis.iter().copied().map(Duration::from_millis).collect::<Vec<_>>())
    }

    #[test]
    fn the_99th_percentile_decides() {
        let mut millis = vec![1; 199];
        millis.push(500);
        assert_eq!(unfit(&times(&millis), "d", false), None);
        millis.extend([11, 11]);
        let why = unfit(&times(&millis), "d", false).unwrap();
        assert!(why.starts_with("not suitable: p99 is 11.0 ms, but must be below 10 ms"), "{why}");
    }

    #[test]
    fn a_file_system_in_memory_is_never_suitable() {
        assert!(unfit(&times(&[0]), "/dev/shm", true).unwrap().contains("in memory"));
    }
}
