//! What `status` says about stopping a node, going back and distance, after its released lines.

use std::time::Duration;

use quorate_harness::proxy::{Delay, Way};
use quorate_harness::{Cluster, Setup, split, wait_until};
use quorate_state::feature_levels::LEVEL;
use serde_json::{Value, json};

use crate::quorate;

fn setup() -> Setup {
    Setup::new(quorate(), 3)
}

pub(super) fn status_with(cluster: &Cluster, parts: &[&str]) -> String {
    let mut text = String::new();
    wait_until(&parts.join(", "), || {
        text = cluster.quorate(&["status"]).out;
        parts.iter().all(|part| text.contains(part))
    });
    text
}

fn ask(cluster: &Cluster, words: &str) -> (Option<i32>, String) {
    cluster.quorate(&split(&format!("status --safe-to-stop {words}"))).trimmed().code_and_text()
}

#[test]
fn released_lines_keep_their_places_and_searches_find_no_new_line() {
    let cluster = setup().start();
    let text = status_with(&cluster, &["safe to stop one of nodes 1, 2, 3", "round trips  1-2"]);
    let lines: Vec<&str> = text.lines().collect();
    let header = "NODE ROLE CLIENT TERM LAST COMMIT APPLIED LAG CONTACT STATE VERSION";
    assert_eq!(split(lines[1]), split(header));
    assert!(lines[5].starts_with("data  "), "{text}");
    assert!(!text.contains("level") && !text.contains("way back"), "{text}");
    status_with(&cluster, &[" s into the past"]);
    for word in ["n1", "n2", "n3", "leader", "follower", "voters", "cluster", "*", "!"] {
        assert!(!lines[6..].concat().contains(word), "{word}: {text}");
    }
}

#[test]
fn the_json_of_a_cluster_with_one_version_has_the_newest_level_and_no_downgrade() {
    let cluster = Setup::new(quorate(), 1).start();
    cluster.quorate(&["put", "key", "value"]).success();
    let status: Value = serde_json::from_str(&cluster.quorate(&["status", "--json"]).out).unwrap();
    assert_eq!(status["level"], json!({"cluster": LEVEL, "newest": LEVEL, "held_back_by": []}));
    assert_eq!(status["way_back"], json!({"state": "closed"}));
}

#[test]
fn a_script_waits_until_a_node_is_safe_to_stop() {
    let mut cluster = setup().start();
    assert_eq!(ask(&cluster, "3 --wait 30s"), (Some(0), "safe to stop node 3".into()));
    assert_eq!(ask(&cluster, "4 --wait 30s").0, Some(2));
    cluster.kill(3);
    assert_eq!(ask(&cluster, "1").0, Some(1));
    let reason = "only 1 of 3 voters would remain; node 3 does not answer";
    status_with(&cluster, &[&format!("do not stop nodes 1, 2: {reason}")]);
    let (code, text) = ask(&cluster, "1 --wait 300ms --json");
    assert_eq!(code, Some(1));
    let answer: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(answer, json!({"id": 1, "safe": false, "reason": reason}));
    assert_eq!(ask(&cluster, "3 --wait 30s").0, Some(0), "a node that is down can be restarted");

    let mut script = cluster.command(&split("status --safe-to-stop 1 --wait 30s")).spawn().unwrap();
    cluster.start_node(3);
    assert!(script.wait().unwrap().success());
    cluster.pause(2);
    assert_eq!(ask(&cluster, "1").0, Some(1), "a frozen node keeps its connections");
    (1..=3).for_each(|id| cluster.kill(id));
    let (code, text) = ask(&cluster, "1");
    assert!(code == Some(1) && text.contains("no node answers"), "{text}");
}

#[test]
fn a_link_that_is_too_slow_for_the_timeout_is_measured_and_reported() {
    let mut cluster = setup().proxies(1).prepare();
    for way in [Way::nodes(1, 3), Way::nodes(3, 1)] {
        cluster.net().change(way, |rules| rules.delay = Delay::Fixed(Duration::from_millis(180)));
    }
    (1..=3).for_each(|id| cluster.start_node(id));
    let warning = "a round trip to node 3 takes";
    let text = status_with(&cluster, &[&format!("! n1: {warning}"), "1-2 ", "3 of 3 voters up,"]);
    let millis = |pair| split(text.split_once(pair).unwrap().1)[0].parse::<f64>().unwrap();
    assert!(millis(" 1-3 ") >= 360.0 && millis(" 1-2 ") < 333.0, "{text}");
    assert_eq!(cluster.last_lines(1, 1_000).matches(warning).count(), 1);
    assert!(!cluster.last_lines(2, 1_000).contains("a round trip"));
    assert!(cluster.quorate(&["doctor"]).text().contains(warning));
}
