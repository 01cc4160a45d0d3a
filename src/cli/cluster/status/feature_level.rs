//! The cluster's feature level, and the members that hold it back.

use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Status;
use quorate_state::feature_levels::{LEVEL, V0_1, V0_2};
use serde::Serialize;

use super::{NodeSurvey, nodes};

/// The `level` object of `status --json`.
#[derive(Serialize)]
pub(super) struct Level {
    /// The lowest level among the members; `None` if one of them is unknown.
    cluster: Option<u64>,
    /// The highest level that a member or this program has.
    newest: u64,
    /// The members that are not known to have the newest level.
    held_back_by: Vec<NodeId>,
}

impl Level {
    pub(super) fn of(survey: &NodeSurvey) -> Self {
        let ids = || survey.health.members.iter().map(|it| it.member.id);
        let levels = || ids().map(|id| level_of(id, survey));
        let newest = levels().flatten().fold(LEVEL, u64::max);
        Self {
            cluster: levels().min().flatten().filter(|_| survey.health.split.is_none()),
            newest,
            held_back_by: ids().filter(|id| level_of(*id, survey) != Some(newest)).collect(),
        }
    }

    pub(super) fn line(&self) -> String {
        let level = self.cluster.map_or("unknown".to_owned(), |level| level.to_string());
        if self.held_back_by.is_empty() {
            return format!("level {level} (the newest data format that every node can read)");
        }
        let old = nodes(&self.held_back_by);
        format!(
            "level {level}, held back by {old}: upgrade to reach level {} (a newer data format)",
            self.newest
        )
    }
}

/// Uses the member's own report first, then the leader's, because the leader enforces the level.
pub(super) fn level_of(id: NodeId, survey: &NodeSurvey) -> Option<u64> {
    let listed = |report: &Status| report.levels.iter().find(|it| it.id == id).map(|it| it.level);
    // A node that does not know the members lists no level, not even its own.
    if let Some(own) = survey.report_of(id).filter(|own| !own.members.is_empty()) {
        // Only versions 0.1 and 0.2 do not report levels.
        let by_version = if own.version.starts_with("0.1.") { V0_1 } else { V0_2 };
        return listed(own).or(Some(by_version));
    }
    survey.leader().and_then(listed).or_else(|| survey.reports().filter_map(listed).min())
}
