//! `doctor` for a cluster: its health, with what to do about each fault.

use std::time::{Duration, Instant};

use quorate_actors::node_status::STATE_HANGS;
use quorate_core::health::{Advice, Condition, MemberHealth, Verdict};
use quorate_protocol::wire::client::{MemberInfo, Status};

use super::advice::{NO_LEADER, bring_back, rebuild, too_few, without_data};
use super::findings::Findings;
use super::metrics::ScrapedMetrics;
use super::{access, archives, moved_members, other_clusters, settings};
use crate::cli::args::Common;
use crate::cli::cluster::status::{
    Answer, Cause, NodeSurvey, SPLIT_ABOVE, admitted, as_json, role, short_history,
};
use crate::cli::shared::config_file::found_config;
use crate::cli::shared::connect::{client, endpoints};
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::start_hint::start_command;

const NO_LEADER_SEEN: &str = "no node reports a leader: a quorum of the voters must run and reach \
    each other's peer addresses. Do not stop a node that gives no status, because its memory may \
    hold the only copy of the data. If the cluster has tokens, pass a valid one with --token-file";

const WARNED: &str = "see the warnings above: docs/monitoring.md explains them";

/// How long a node may take to become ready before that is a warning.
const READY_WAIT: Duration = Duration::from_secs(2);

const MTU: &str = "if small messages arrive and large ones do not, check the MTU";

/// Runs `quorate doctor`.
///
/// # Errors
/// Exit code 69 without a leader or a quorum, and 1 for any other problem.
pub async fn cluster(common: &Common) -> Result<(), Failed> {
    let mut survey = NodeSurvey::take(common).await?;
    admitted(&survey.answers)?;
    if survey.health.split.is_none()
        && let Some(split) = other_clusters::find(common, &survey).await
    {
        survey.health.split = Some(split);
        survey.health.verdict = Verdict::Split;
        survey.health.may_lose = None;
    }
    let mut findings = Findings::new(common);
    let mut of_split =
        survey.health.split.clone().map(|split| [survey.urgent_problems(), vec![split]].concat());
    if let Some(lines) = of_split.as_mut().filter(|_| !common.json()) {
        // Readers and scripts look for a split at the start of the output.
        lines.drain(..).try_for_each(|line| findings.note(line))?;
        lines.push(SPLIT_ABOVE.to_owned());
    }
    notes(&survey).iter().try_for_each(|line| findings.note(line))?;
    let mut scrapes = ScrapedMetrics::take(&survey).await;
    scrapes.unchecked().try_for_each(|line| findings.note(line))?;
    let mut warnings = Vec::new();
    findings.problems = match of_split {
        Some(lines) => lines,
        None => problems(common, &survey, &scrapes).await?,
    };
    if findings.problems.is_empty() {
        if survey.answers.iter().any(|answer| answer.is_full) {
            warnings.push("no request was tried, because a node refuses new clients".to_owned());
        } else {
            let failure = try_request(common, &survey).await.err();
            // The request may have succeeded only after a failover.
            survey = survey_when_ready(common).await?;
            findings.problems = problems(common, &survey, &scrapes).await?;
            findings.problems.extend(failure);
            warnings.extend(not_ready(&survey));
            warnings.extend(archives::warnings(survey.reports()));
        }
    }
    if findings.problems.is_empty() {
        scrapes.drop_past_trouble(&survey).await.iter().try_for_each(|line| findings.note(line))?;
    }
    check_jwt_keys(common, &mut findings)?;
    warnings.extend(short_history(&survey));
    warnings.extend(settings::warnings(&survey.reports().collect::<Vec<_>>()));
    let warnings = [access::warnings(common, &survey).await, scrapes.warnings(), warnings].concat();
    warnings.iter().try_for_each(|line| findings.note(format_args!("warning: {line}")))?;
    let code = match survey.health.verdict {
        Verdict::Healthy | Verdict::Degraded | Verdict::Unknown | Verdict::Split => exit::NO,
        Verdict::Stalled | Verdict::NoLeader | Verdict::NoQuorum => exit::UNREACHABLE,
    };
    let fine = if warnings.is_empty() { "nothing is wrong" } else { WARNED };
    let mut details = as_json(&survey);
    details["warnings"] = warnings.into();
    findings.finish(details, fine, code)
}

/// A running node reports its own file, but one that this file keeps from starting cannot.
fn check_jwt_keys(common: &Common, findings: &mut Findings) -> Result<(), Failed> {
    let Some(config) = found_config(common) else { return Ok(()) };
    match quorate_node::jwt::check_keys(&config) {
        Ok(lines) => lines.iter().try_for_each(|line| findings.note(line))?,
        Err(error) => findings.problems.push(format!("{error}. No node can start with that file")),
    }
    Ok(())
}

/// Opens and closes a session. That is committed and applied like any write, but changes no key
/// and no revision, and any token may do it.
async fn try_request(common: &Common, survey: &NodeSurvey) -> Result<(), String> {
    // A distant follower answers from its own state, which proves nothing about the leader's.
    let is_asked = |it: &Status| survey.leader().is_none_or(|leader| leader.node == it.node);
    let answered = survey.answers.iter().filter(|it| it.status.as_deref().is_ok_and(is_asked));
    let builder = client().endpoints(answered.map(|answer| &answer.address)).short_lived(true);
    let opened = builder.deadline(Duration::from_millis(common.timeout_ms)).connect().await;
    let session = opened.map_err(|error| {
        format!("the nodes report no fault, but a request failed ({error}): read the leader's log")
    })?;
    drop(session.close().await);
    Ok(())
}

/// Asks the nodes again. A busy or starting node gets a moment to become ready.
async fn survey_when_ready(common: &Common) -> Result<NodeSurvey, Failed> {
    let began = Instant::now();
    loop {
        let survey = NodeSurvey::take(common).await?;
        if not_ready(&survey).next().is_none() || began.elapsed() >= READY_WAIT {
            return Ok(survey);
        }
        tokio::time::sleep(READY_WAIT / 10).await;
    }
}

fn not_ready(survey: &NodeSurvey) -> impl Iterator<Item = String> {
    survey
        .reports()
        .filter_map(|it| Some(format!("n{} is not ready: {}", it.node, it.not_ready.as_ref()?)))
}

fn notes(survey: &NodeSurvey) -> Vec<String> {
    let mut notes = Vec::new();
    notes.extend(survey.answers.iter().map(|Answer { address, status, .. }| match status {
        Ok(report) => {
            let Status { node, term, applied_index, .. } = **report;
            let role = role(report, survey);
            format!("n{node} at {address}: {role}, term {term}, applied {applied_index}")
        }
        Err(error) => format!("{address}: {error}"),
    }));
    let peers = survey.leader().into_iter().flat_map(|leader| &leader.peers);
    for peer in peers.filter(|peer| peer.connected && peer.state.starts_with("snapshot")) {
        notes.push(format!("n{} needs a snapshot ({})", peer.id, peer.state));
    }
    notes.extend(survey.outsiders());
    if survey.health.may_lose.is_some() {
        notes.push(survey.health.summary());
    }
    notes
}

/// All problems. What prevents a loss of data comes first, and what may cost data comes last.
async fn problems(
    common: &Common,
    survey: &NodeSurvey,
    scrapes: &ScrapedMetrics,
) -> Result<Vec<String>, Failed> {
    let health = &survey.health;
    let named = endpoints(common)?;
    let advice = survey.advice();
    let mut problems = survey.urgent_problems();
    let members = health.members.iter();
    problems.extend(members.filter_map(|it| of_member(common, survey, it, &advice, &named)));
    if health.members.is_empty() {
        let silent = survey.answers.iter().filter(|answer| answer.status.is_err());
        problems.extend(silent.map(|Answer { address, runs, .. }| match runs {
            Some(why) => format!("{address} {}: {why}", Condition::NoReport.words()),
            None => format!(
                "{address} does not answer: start it ({})",
                start_command(common, "N", address)
            ),
        }));
    }
    problems.extend(survey.tls_failures());
    problems.extend(health.broken_links.iter().map(|[a, b]| {
        format!(
            "n{a} and n{b} do not reach each other: check the network between their peer addresses"
        )
    }));
    problems.extend(survey.lesser_alarms());
    // A state machine that loops or waits for its disk is not a stuck thread, and raises no alarm.
    let hanging = survey.reports().filter(|it| it.not_ready.as_deref() == Some(STATE_HANGS));
    problems.extend(hanging.map(|it| {
        format!("n{} does not apply entries: check its disk and CPU, or restart it", it.node)
    }));
    problems.extend(different_states(survey, scrapes));
    problems.extend(moves(common, survey).await);
    problems.extend(of_quorum(survey, &advice));
    Ok(problems)
}

/// Describes a member's problem, if any. `named` lists the endpoints that the user expects to
/// reach.
fn of_member(
    common: &Common,
    survey: &NodeSurvey,
    it: &MemberHealth,
    advice: &[Advice],
    named: &[String],
) -> Option<String> {
    let MemberInfo { id, client, peer, .. } = &it.member;
    let own = survey.report_of(*id);
    let mut answers = survey.answers.iter().filter(|answer| answer.address == *client);
    if answers.any(|answer| answer.has_failed(Cause::OtherStore)) {
        return Some(format!(
            "n{id}'s address {client} leads to another cluster from here: check that address, and \
             keep the data directories of both clusters"
        ));
    }
    for step in advice {
        if let Advice::BringBack { id: missing, loss, otherwise } = *step
            && missing == *id
        {
            return bring_back(common, survey, &it.member, loss, otherwise);
        }
    }
    match it.condition {
        Condition::Well => {
            (own.is_none() && named.contains(client)).then(|| match survey.runs_at(client) {
                Some(why) => format!("n{id} follows the leader, but gives no status: {why}"),
                None => format!(
                    "n{id} follows the leader, but {client} does not answer: check that address"
                ),
            })
        }
        Condition::NoReport => {
            Some(format!("n{id} {}: {}", it.condition.words(), survey.runs_at(client)?))
        }
        Condition::CutOff => Some(format!(
            "the leader cannot reach n{id} at {peer}: check that address and its network{}",
            compare_logs(own?, survey.leader()?)
        )),
        // Its alarm names the cause.
        Condition::Behind if survey.health.stuck.contains(id) => None,
        Condition::Behind => {
            let leader = survey.leader()?;
            let stored = leader.peers.iter().find(|peer| peer.id == id.0)?.match_index;
            Some(format!(
                "n{id} {} (stored: {stored} of {} entries): unless it is catching up, check its \
                 disk and its network; {MTU}",
                it.condition.words(),
                leader.last_index
            ))
        }
        Condition::NeedsSnapshot if it.votes => Some(format!(
            "n{id} does not count until it has its snapshot: quorate status shows the progress; {MTU}"
        )),
        // It is normal for a new learner to need a snapshot. The alarms and the advice cover the rest.
        Condition::NeedsSnapshot
        | Condition::DiskHangs
        | Condition::DirectoryLost
        | Condition::Unreachable => None,
    }
}

/// Compares a disconnected node's log with the leader's. A longer log is a sign
/// that the other nodes started over with empty disks.
fn compare_logs(own: &Status, leader: &Status) -> String {
    match leader.last_index.checked_sub(own.last_index) {
        Some(0) => String::new(),
        Some(lacks) => format!(". It is {lacks} entries behind; {MTU}"),
        None => format!(
            ". It has {} entries, more than the leader: if the others were restarted with empty \
             disks, keep its directory and see quorate recover",
            own.last_index
        ),
    }
}

fn of_quorum(survey: &NodeSurvey, advice: &[Advice]) -> Option<String> {
    let health = &survey.health;
    let is_some_hidden = survey.running() > survey.reports().count();
    match (health.verdict, advice.last()) {
        (Verdict::Healthy | Verdict::Degraded | Verdict::Split, _) => None,
        (Verdict::Unknown, _) => Some(format!("{}: name it with --endpoints", health.summary())),
        (Verdict::Stalled, _) => Some(format!("writes wait: {}", too_few(health))),
        // The nodes that have refused may be a quorum, or have the newest copy.
        _ if survey.token_problem().is_some() => Some("no node reports a leader".to_owned()),
        // Without a member list, the core cannot know that such a node runs.
        (_, Some(Advice::Rebuild(source))) if !(is_some_hidden && health.members.is_empty()) => {
            Some(rebuild(survey, *source, advice))
        }
        _ if is_some_hidden => Some(NO_LEADER_SEEN.to_owned()),
        _ if survey.reports().all(Status::is_blank) => Some(without_data(survey)),
        (Verdict::NoLeader | Verdict::NoQuorum, _) => Some(NO_LEADER.to_owned()),
    }
}

/// Suggests commands for members whose addresses changed, if the configuration is for this cluster.
async fn moves(common: &Common, survey: &NodeSurvey) -> Vec<String> {
    let Some(config) = found_config(common) else { return vec![] };
    if !survey.reports().any(|report| report.cluster == config.cluster.name) {
        return vec![];
    }
    let members: Vec<_> = survey.health.members.iter().map(|it| it.member.clone()).collect();
    let commands = moved_members::moved(&config, &members).await;
    if commands.is_empty() || survey.health.leader.is_some() {
        return commands;
    }
    vec![format!(
        "the nodes have moved: write their new addresses in the [[node]] list that each of them reads, \
         and start them again. Once they have found each other, update the member list: {}",
        commands.join("; ")
    )]
}

fn different_states(survey: &NodeSurvey, scrapes: &ScrapedMetrics) -> Vec<String> {
    let mut found = Vec::new();
    for (place, one) in survey.reports().enumerate() {
        let index = one.state_hash.index;
        for other in survey.reports().skip(place + 1) {
            if other.state_hash.index == index && other.state_hash != one.state_hash {
                found.push(([one.node, other.node], index.to_string()));
            }
        }
    }
    // Busy nodes rarely report the same index, but their metrics have earlier hashes.
    if found.is_empty() {
        found.extend(scrapes.different_states());
    }
    let describe = |([one, other], index): ([u64; 2], String)| {
        format!(
            "n{one} and n{other} have different states at index {index}: see \"A wrong state\" in \
             docs/troubleshooting.md"
        )
    };
    found.into_iter().map(describe).collect()
}
