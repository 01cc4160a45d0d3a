//! The arithmetic of the side-by-side benchmark.

#[path = "../../benches/side_by_side/table.rs"]
mod table;
#[path = "../../benches/side_by_side/threads.rs"]
mod threads;

use table::{LOADS, Runs, Sample, markdown, median, quantile, report};
use threads::{Costs, Thread, Threads};

fn runs(ours: f64, theirs: f64) -> Runs {
    let sample = |per_second| Sample {
        per_second,
        p99: 100.0 / per_second,
        longest: 1_000.0 / per_second,
        cpu_micros: 10.0,
        memory: per_second,
        generator: 0.1,
    };
    let mut runs = Runs::default();
    for _ in 0..3 {
        runs.add("Quorate", sample(ours));
        runs.add("etcd", sample(theirs));
    }
    runs.add("Redis", sample(ours));
    runs
}

#[test]
fn medians_and_quantiles_are_correct() {
    assert_eq!(median([3.0, 1.0, 2.0]), 2.0);
    assert_eq!(median([4.0, 1.0, 2.0, 3.0]), 2.5);
    assert_eq!(median([7.0]), 7.0);
    assert_eq!(median([]), 0.0);
    let hundred: Vec<f64> = (0..=100).map(f64::from).collect();
    assert_eq!((quantile(&hundred, 0.99), quantile(&hundred, 1.0)), (99.0, 100.0));
    assert_eq!(quantile(&[], 0.99), 0.0);
}

#[test]
fn the_table_and_the_report_have_a_line_for_each_load() {
    let all: Vec<_> = LOADS.into_iter().map(|load| (load, runs(20.0, 10.0))).collect();
    let table = markdown(&all);
    assert_eq!(table.lines().count(), 2 + LOADS.len());
    assert!(table.contains("| | under way | Quorate | etcd | Redis |"), "{table}");
    let line = "| put | 64 | 20, 5.0 ms | 10, 10.0 ms, **2.0** | 20, 5.0 ms, **1.0** |";
    assert!(table.contains(line), "{table}");
    assert_eq!(report(&all)[7]["stores"]["etcd"][2]["per_second"], 10.0);
}

/// Threads from their IDs, names and microseconds of processor time.
fn threads(all: &[(u32, &str, f64)]) -> Threads {
    let thread = |name: &str, micros| Thread { name: name.to_owned(), micros };
    all.iter().map(|(id, name, micros)| (*id, thread(name, *micros))).collect()
}

#[test]
fn the_ceiling_follows_from_the_busiest_thread_that_cannot_be_multiplied() {
    let before = threads(&[(1, "raft", 1_000.0), (2, "clients", 50.0), (3, "tokio-rt", 70.0)]);
    let after = threads(&[
        (1, "raft", 1_400.0),
        (2, "clients", 550.0),
        (4, "tokio-rt", 500.0),
        // Two threads with one name can run on two cores.
        (5, "acceptor", 300.0),
        (6, "acceptor", 300.0),
        (7, "clock", 0.0),
    ]);
    let table = threads::markdown(&[("get", &[Costs::between(&before, &after, 100.0)])]);
    let each = "acceptor (2) 6.0, clients 5.0, tokio-rt 5.0, raft 4.0";
    let line = format!("| get | 20.0 µs | {each} | raft, **20 %** | 250000 |");
    assert_eq!(table.lines().last(), Some(line.as_str()));
}

#[test]
fn the_round_with_the_median_share_is_shown() {
    let round = |raft| {
        let after = threads(&[(1, "raft", raft), (2, "clients", 100.0 - raft)]);
        Costs::between(&Threads::new(), &after, 1.0)
    };
    let table = threads::markdown(&[("put", &[round(90.0), round(10.0), round(30.0)])]);
    assert!(table.contains("raft, **30 %**"), "{table}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_threads_of_a_process_are_read() {
    let id = std::process::id();
    assert!(threads::read(id).contains_key(&id));
}
