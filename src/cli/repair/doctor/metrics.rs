//! What `doctor` learns from the nodes' metrics. The thresholds are those of
//! `packaging/monitoring/alerts.yml`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, UNIX_EPOCH};

use crate::cli::cluster::status::NodeSurvey;
use crate::cli::shared::connect::http_get;

const TIMEOUT: Duration = Duration::from_secs(2);
const DISK_HORIZON_SECONDS: f64 = 4.0 * 3_600.0;
const CERTIFICATE_HORIZON_SECONDS: f64 = 7.0 * 86_400.0;
const NEARLY_FULL: f64 = 0.8;
const MANY_LEADER_CHANGES: f64 = 4.0;
/// How long trouble must stay away to count as over.
const WATCH_TIME: Duration = Duration::from_secs(2);

/// A label of `quorate_recent_ratio`, its threshold, and the rest of the warning.
const RATIOS: [(&str, f64, &str); 4] = [
    ("failed_requests", 0.01, "of an operation's requests failed (QuorateRequestsFailing)"),
    ("unknown_outcomes", 0.001, "of an operation's outcomes were unknown (QuorateUnknownOutcomes)"),
    ("slow_requests", 0.01, "of an operation's requests took over 150 ms (QuorateSlowRequests)"),
    ("slow_syncs", 0.01, "of the disk syncs took over 0.5 s (QuorateSlowDisk)"),
];

/// One node's values, by metric name with labels.
type Series = BTreeMap<String, f64>;

/// The metrics of each node that answered the survey, or why they are missing.
pub(super) struct ScrapedMetrics(BTreeMap<u64, Result<Series, String>>);

impl ScrapedMetrics {
    pub(super) async fn take(survey: &NodeSurvey) -> Self {
        let mut tasks = Vec::new();
        for answer in &survey.answers {
            let Ok(report) = &answer.status else { continue };
            let node = report.node;
            let address = answer.address.clone();
            let limit = TIMEOUT.max(2 * answer.took);
            tasks.push((node, tokio::task::spawn_blocking(move || scrape(node, &address, limit))));
        }
        let mut nodes = BTreeMap::new();
        for (node, task) in tasks {
            nodes.insert(node, task.await.unwrap_or_else(|error| Err(error.to_string())));
        }
        Self(nodes)
    }

    /// A note for each node whose metrics could not be checked.
    pub(super) fn unchecked(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|(node, series)| {
            let why = series.as_ref().err()?;
            Some(format!("n{node}: recent errors and latency were not checked: {why}"))
        })
    }

    /// Warnings about recent or coming trouble, even if the cluster works right now.
    pub(super) fn warnings(&self) -> Vec<String> {
        let of_node = |(node, series)| {
            warnings(series).into_iter().map(move |text| format!("n{node}: {text}"))
        };
        self.checked().flat_map(of_node).collect()
    }

    /// Scrapes again if a node has had failed or slow work, and drops the warnings about what has
    /// stopped, as it does after a cure. Returns a note for each instead.
    pub(super) async fn drop_past_trouble(&mut self, survey: &NodeSurvey) -> Vec<String> {
        if self.checked().all(|(_, series)| high_ratios(series).next().is_none()) {
            return Vec::new();
        }
        tokio::time::sleep(WATCH_TIME).await;
        self.drop_unchanged(&Self::take(survey).await)
    }

    fn drop_unchanged(&mut self, later: &Self) -> Vec<String> {
        let mut notes = Vec::new();
        for (node, now) in later.checked() {
            let Some(Ok(series)) = self.0.get_mut(&node) else { continue };
            for (label, _, text) in high_ratios(series).collect::<Vec<_>>() {
                let count = format!("quorate_bad_events_total{{of=\"{label}\"}}");
                if series.get(&count).is_some_and(|before| now.get(&count) == Some(before)) {
                    notes.push(format!("n{node}: earlier, some {text}, but that has stopped"));
                    series.remove(&ratio_name(label));
                }
            }
        }
        notes
    }

    /// Two nodes with different states, and the index at which they differ.
    pub(super) fn different_states(&self) -> Option<([u64; 2], String)> {
        let mut seen = BTreeMap::new();
        for (node, series) in self.checked() {
            for (name, index) in series {
                let Some(labels) = name.strip_prefix("quorate_state_hash_index") else { continue };
                let hash = series.get(&format!("quorate_state_hash{labels}"));
                let (first, expected) = *seen.entry(index.to_string()).or_insert((node, hash));
                if hash != expected {
                    return Some(([first, node], index.to_string()));
                }
            }
        }
        None
    }

    fn checked(&self) -> impl Iterator<Item = (u64, &Series)> {
        self.0.iter().filter_map(|(node, series)| Some((*node, series.as_ref().ok()?)))
    }
}

fn scrape(node: u64, address: &str, limit: Duration) -> Result<Series, String> {
    let request = http_get(address, "/metrics").config().timeout_global(Some(limit));
    let answer = request.http_status_as_error(true).build().call();
    let text = answer.and_then(|mut answer| answer.body_mut().read_to_string());
    let text = text.map_err(|error| format!("GET /metrics: {error}"))?;
    if !text.contains(&format!("quorate_node_info{{member=\"{node}\"")) {
        return Err("another node answered, as behind a load balancer".to_owned());
    }
    Ok(parse(&text))
}

fn parse(text: &str) -> Series {
    let pairs = text.lines().filter_map(|line| line.rsplit_once(' '));
    pairs.filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?))).collect()
}

/// Names the operations that have ever had one of the bad outcomes that `ratio` counts.
fn operations(series: &Series, ratio: &str) -> String {
    let outcomes: &[&str] = match ratio {
        "failed_requests" => &["not_executed", "unknown"],
        "unknown_outcomes" => &["unknown"],
        _ => &[],
    };
    let is_bad = |name: &str| outcomes.iter().any(|it| name.contains(&format!("outcome=\"{it}\"")));
    let bad = series.iter().filter(|(name, count)| **count > 0.0 && is_bad(name));
    let names: BTreeSet<_> =
        bad.filter_map(|(name, _)| name.split_once("operation=\"")?.1.split('"').next()).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!(": {}", Vec::from_iter(names).join(" or "))
    }
}

fn ratio_name(label: &str) -> String {
    format!("quorate_recent_ratio{{of=\"{label}\"}}")
}

/// The label, the value and the text of each ratio that is above its threshold.
fn high_ratios(series: &Series) -> impl Iterator<Item = (&'static str, f64, &'static str)> {
    RATIOS.into_iter().filter_map(|(label, threshold, text)| {
        let ratio = *series.get(&ratio_name(label))?;
        (ratio > threshold).then_some((label, ratio, text))
    })
}

fn warnings(series: &Series) -> Vec<String> {
    let value = |name: &str| series.get(&format!("quorate_{name}")).copied();
    let mut found = Vec::new();
    for (label, ratio, text) in high_ratios(series) {
        let operations = operations(series, label);
        found.push(format!("in the last 5 minutes, {:.1}% {text}{operations}", ratio * 100.0));
    }
    if let Some(count) = value("recent_failovers").filter(|it| *it >= MANY_LEADER_CHANGES) {
        found.push(format!("{count} changes of leader in 15 minutes (QuorateLeaderChanges)"));
    }
    let full_in = value("recent_disk_full_in_seconds");
    if let Some(seconds) = full_in.filter(|it| *it < DISK_HORIZON_SECONDS) {
        let minutes = (seconds / 60.0).round();
        found.push(format!("at this rate its disk is full in {minutes} min (QuorateDiskFilling)"));
    }
    for limit in ["limits.connections", "limits.watches"] {
        let used = value(&format!("limit_used_ratio{{limit=\"{limit}\"}}"));
        if let Some(used) = used.filter(|used| *used >= NEARLY_FULL) {
            let percent = (used.min(1.0) * 100.0).floor();
            found.push(format!("{percent}% of {limit} is in use (QuorateLimit)"));
        }
    }
    if value("damaged_checkpoints").is_some_and(|count| count > 0.0) {
        found.push("a damaged checkpoint was set aside: check the disk (QuorateDamage)".to_owned());
    }
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    for kind in ["client", "peer", "ca"] {
        let end = value(&format!("certificate_end_timestamp_seconds{{certificate=\"{kind}\"}}"));
        if end.is_some_and(|end| end - now < CERTIFICATE_HORIZON_SECONDS) {
            found.push(format!(
                "its {kind} certificate has under 7 days left (QuorateCertificateExpiring)"
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_get_a_warning_only_while_they_go_on() {
        let node = |count: u64| {
            let text = format!(
                "quorate_recent_ratio{{of=\"failed_requests\"}} 1.0\n\
                 quorate_bad_events_total{{of=\"failed_requests\"}} {count}\n"
            );
            ScrapedMetrics([(1, Ok(parse(&text)))].into())
        };
        for (later, notes, warnings) in [(5, 1, 0), (6, 0, 1)] {
            let mut scrapes = node(5);
            assert_eq!(scrapes.drop_unchanged(&node(later)).len(), notes);
            assert_eq!(scrapes.warnings().len(), warnings);
        }
    }

    #[test]
    fn hashes_are_compared_at_equal_indexes_only() {
        let node = |index: u64, hash: u64| {
            Ok(parse(&format!(
                "quorate_state_hash_index{{stride=\"1024\"}} {index}.0\n\
                 quorate_state_hash{{stride=\"1024\"}} {hash}.0\n"
            )))
        };
        let compare =
            |other| ScrapedMetrics([(1, node(1024, 7)), (2, other)].into()).different_states();
        assert_eq!(compare(node(1024, 7)), None);
        assert_eq!(compare(node(2048, 8)), None);
        assert_eq!(compare(node(1024, 8)), Some(([1, 2], "1024".to_owned())));
    }
}
