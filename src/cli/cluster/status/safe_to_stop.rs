//! Shows which members can be stopped without stopping writes, and waits for that in scripts.

use std::time::{Duration, Instant};

use quorate_protocol::types::NodeId;
use serde::Serialize;
use serde_json::json;

use super::{NodeSurvey, admitted, nodes};
use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit, print_line};

/// The pause before the nodes are asked again.
const PAUSE: Duration = Duration::from_millis(200);

/// Whether one member can be stopped now.
#[derive(Serialize)]
pub(super) struct Stop {
    id: NodeId,
    safe: bool,
    reason: Option<String>,
}

impl Stop {
    fn of(id: NodeId, survey: &NodeSurvey) -> Self {
        let reason = survey.health.why_not_stop(id, &survey.reports().collect::<Vec<_>>());
        Self { id, safe: reason.is_none(), reason }
    }

    pub(super) fn all(survey: &NodeSurvey) -> Vec<Self> {
        survey.health.members.iter().map(|it| Self::of(it.member.id, survey)).collect()
    }
}

/// One line for each group of running members with the same answer.
pub(super) fn lines(survey: &NodeSurvey) -> Vec<String> {
    let mut stops = Stop::all(survey);
    stops.retain(|stop| !survey.is_down(stop.id));
    stops.sort_by(|a, b| a.reason.cmp(&b.reason));
    stops.chunk_by(|a, b| a.reason == b.reason).map(line).collect()
}

fn line(group: &[Stop]) -> String {
    let names = nodes(&group.iter().map(|stop| stop.id).collect::<Vec<_>>());
    match group.first().and_then(|stop| stop.reason.as_ref()) {
        Some(reason) => format!("do not stop {names}: {reason}"),
        None if group.len() == 1 => format!("safe to stop {names}"),
        None => format!("safe to stop one of {names}"),
    }
}

/// Runs `quorate status --safe-to-stop ID`, asking again for up to `wait_ms`.
///
/// # Errors
/// Exit code 1 if stopping is not known to be safe, and 2 if the node is not a member.
pub async fn safe_to_stop(common: &Common, id: u64, wait_ms: Option<u64>) -> Result<(), Failed> {
    let started = Instant::now();
    let wait = Duration::from_millis(wait_ms.unwrap_or(0));
    let mut stop = ask(common, NodeId(id)).await?;
    while !stop.safe && started.elapsed() < wait {
        tokio::time::sleep(PAUSE).await;
        stop = ask(common, NodeId(id)).await?;
    }
    let safe = stop.safe;
    let printed = if common.json() { print_line(json!(stop)) } else { print_line(line(&[stop])) };
    // A closed pipe must not turn "no" into exit code 0.
    if safe { printed } else { Err(Failed::silent(exit::NO)) }
}

async fn ask(common: &Common, id: NodeId) -> Result<Stop, Failed> {
    let survey = NodeSurvey::take_now(common).await?;
    admitted(&survey.answers)?;
    let members: Vec<NodeId> = survey.health.members.iter().map(|it| it.member.id).collect();
    if survey.leader().is_some() && !members.contains(&id) {
        let text = format!("node {id} is not a member: the cluster has {}", nodes(&members));
        return Err(Failed::usage(text));
    }
    let mut stop = Stop::of(id, &survey);
    if survey.reports().next().is_none() {
        // The cause may be on this side, such as a certificate that is not trusted.
        let error = survey.answers.iter().find_map(|it| it.status.as_ref().err());
        stop.reason = error.map(|error| format!("no node answers: {error}")).or(stop.reason);
    }
    Ok(stop)
}
