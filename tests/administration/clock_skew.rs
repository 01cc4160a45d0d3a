//! Members whose wall clocks differ.

use std::time::Duration;

use quorate_harness::disk::Shim;
use quorate_harness::proxy::{Delay, Way};
use quorate_harness::raw::http;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for, wait_until};

use super::self_checks::{await_no_problem, await_problem};
use crate::quorate;

/// What the metrics of node `id` say about `peer`.
fn seconds(cluster: &Cluster, name: &str, id: u64, peer: u64) -> Option<f64> {
    let (_, text) = http(cluster.endpoint(id), "GET /metrics", b"").ok()?;
    let start = format!("quorate_peer_{name}_seconds{{peer=\"{peer}\"}} ");
    text.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok())
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_wrong_clock_is_named_and_moves_no_leadership() {
    let cluster = Setup::new(quorate(), 3).disk_faults(Shim::compile().unwrap()).start();
    let wrong = cluster.leader().await;
    let other = wrong % 3 + 1;
    for (shift, side) in [(20_000, "s ahead of the others"), (-2_000, "s behind the others")] {
        cluster.disk(wrong).clock_ms(shift);
        await_problem(&cluster, &format!("{side}: set it"));
        let finding = format!("n{other} finds that the clock of n{wrong} is ");
        let said = await_problem(&cluster, &finding);
        assert!(said.contains(&format!("n{wrong} has a clock that is ")), "{said}");
        let is_near = |seconds: f64| (seconds - shift as f64 / 1_000.0).abs() < 0.5;
        wait_until("the metric", || {
            seconds(&cluster, "clock_offset", other, wrong).is_some_and(is_near)
        });
        cluster.client().await.put("key", "value").await.unwrap();
    }
    let log = || cluster.last_lines(wrong, 1_000);
    wait_until("a line in the log", || log().contains("alarm: clocks_differ: "));
    cluster.disk(wrong).clock_ms(0);
    await_no_problem(&cluster);
    wait_until("the end in the log", || log().contains("alarm: clocks_differ has ended"));
    assert!(!log().contains("because this node has an alarm"), "{}", log());
}

#[tokio::test]
async fn a_link_that_is_slow_in_one_direction_is_not_a_wrong_clock() {
    let cluster = Setup::new(quorate(), 3).proxies(1).start();
    let from = cluster.leader().await % 3 + 1;
    let to = from % 3 + 1;
    wait_until("a measurement", || seconds(&cluster, "clock_offset", from, to).is_some());
    let delay = Delay::Fixed(Duration::from_millis(2_200));
    cluster.net().change(Way::nodes(from, to), |rules| rules.delay = delay);
    let is_slow = async || seconds(&cluster, "round_trip", from, to).filter(|trip| *trip > 2.0);
    wait_for("only slow measurements", TIMEOUT, is_slow).await;
    assert_eq!(seconds(&cluster, "clock_offset", from, to), Some(0.0));
    for id in [from, to] {
        let status = wait_for("a status", TIMEOUT, async || cluster.status(id).await).await;
        assert!(!status.has_alarm("clocks_differ"));
        assert!(!cluster.last_lines(id, 1_000).contains("clocks_differ"));
    }
}
