//! The cluster's feature level, and the members that hold it back.

use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Status;
use quorate_state::feature_levels::LEVEL;
use serde::Serialize;

use super::{NodeSurvey, nodes};

/// The `level` object of `status --json`.
#[derive(Serialize)]
pub(super) struct Level {
    /// The lowest level among the members; `None` if one of them is unknown.
    cluster: Option<u64>,
    /// The highest level that a member or this program has.
    pub(super) newest: u64,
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
        let old = nodes(&self.held_back_by);
        // Scripts match the start of the line, so the explanation goes last.
        format!(
            "level {level}, held back by {old}: upgrade to reach format version {}",
            self.newest
        )
    }
}

/// Whether the members are known to have different levels.
pub(super) fn is_upgrading(survey: &NodeSurvey) -> bool {
    let levels = || survey.health.members.iter().filter_map(|it| level_of(it.member.id, survey));
    levels().min() != levels().max()
}

/// Uses the member's own report first, then the leader's, because the leader enforces the level.
pub(super) fn level_of(id: NodeId, survey: &NodeSurvey) -> Option<u64> {
    let listed = |report: &Status| report.levels.iter().find(|it| it.id == id).map(|it| it.level);
    // A node that does not know the members lists no level, not even its own.
    let own = survey.report_of(id).and_then(listed);
    own.or_else(|| survey.leader().and_then(listed))
        .or_else(|| survey.reports().filter_map(listed).min())
}
