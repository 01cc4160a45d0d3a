//! Shows the round trips between the nodes.

use std::collections::BTreeMap;

use super::Survey;

/// The round trip of each pair of nodes. If both ends have measured it, the longer one is shown.
pub(super) fn line(survey: &Survey) -> Option<String> {
    let mut pairs: BTreeMap<[u64; 2], u64> = BTreeMap::new();
    for report in survey.reports() {
        for trip in report.round_trips.iter().filter(|it| !survey.is_down(it.id)) {
            let pair = [report.node.min(trip.id.0), report.node.max(trip.id.0)];
            let micros = pairs.entry(pair).or_default();
            *micros = trip.micros.max(*micros);
        }
    }
    let show = |([a, b], micros): ([u64; 2], u64)| format!("{a}-{b} {:.1} ms", micros as f64 / 1e3);
    let shown: Vec<String> = pairs.into_iter().map(show).collect();
    (!shown.is_empty()).then(|| format!("round trips  {}", shown.join(", ")))
}
