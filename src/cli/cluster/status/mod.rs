//! `status`: queries all nodes concurrently and prints the cluster's health.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use quorate_core::health::{Advice, Health, Otherwise, Verdict, time_in_words};
use quorate_protocol::client::Symptom;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    ArchiveStatus, Op, PeerStatus, Status, Success, THREAD_STUCK,
};
use quorate_state::kv::in_words;
use serde_json::{Value, json};

use crate::cli::args::Common;
use crate::cli::shared::connect::cluster_filter::ClusterFilter;
use crate::cli::shared::connect::{client, http_get};
use crate::cli::shared::output::{Failed, exit, is_read, print_bytes, print_line};
use crate::cli::shared::table::Table;
use downgrade::Downgrade;
use feature_level::{Level, is_upgrading};
use liveness::Explanation;
use safe_to_stop::Stop;

mod downgrade;
mod feature_level;
mod liveness;
mod no_status;
mod query_nodes;
mod round_trips;
mod safe_to_stop;
mod stuck_threads;
mod tokens;

pub use no_status::{Cause, NoStatus};
pub use query_nodes::{NodeSurvey, ask_endpoints};
pub use safe_to_stop::safe_to_stop;
pub use tokens::{admitted, refused_by_some};

/// The failure of a command whose output has described a split.
pub const SPLIT_ABOVE: &str =
    "the nodes are not one cluster: follow the advice above, in its order";

/// One node's answer to a status request.
pub struct Answer {
    /// The address that was queried.
    pub address: String,
    /// The node's status, or the reason that the request failed.
    pub status: Result<Box<Status>, NoStatus>,
    /// How long the answer took.
    pub took: Duration,
    /// Whether the node refuses new clients, because it has too many.
    pub is_full: bool,
    /// If the node gives no status although it is running, why.
    pub runs: Option<String>,
}

impl Answer {
    /// Whether the node has given no status, for this cause among others.
    #[must_use]
    pub fn has_failed(&self, cause: Cause) -> bool {
        self.status.as_ref().is_err_and(|it| it.has(cause))
    }

    fn is_of(&self, id: NodeId) -> bool {
        self.status.as_ref().is_ok_and(|report| report.node == id.0)
    }
}

/// Replaces the reports of other clusters' nodes with the reason.
pub(crate) fn filter_by_name(
    filter: &mut ClusterFilter,
    answers: &mut [Answer],
) -> Result<(), Failed> {
    for Answer { address, status, .. } in answers.iter() {
        status.iter().for_each(|status| filter.hear(address, &status.cluster));
    }
    for answer in answers {
        if let Ok(status) = &answer.status
            && let Err(reason) = filter.admit(&answer.address, &status.cluster)?
        {
            answer.status = Err(NoStatus::passed_over(reason));
        }
    }
    Ok(())
}

/// Replaces a node's report with an error if, from this machine, the member's address leads to a
/// node of another store.
fn filter_by_store(filter: &mut ClusterFilter, answers: &mut [Answer]) -> Result<(), Failed> {
    for Answer { address, status, .. } in answers.iter() {
        status.iter().for_each(|status| filter.hear_status(address, status));
    }
    for answer in answers {
        if let Ok(status) = &answer.status
            && let Err(reason) = filter.admit_store(&answer.address, status)?
        {
            answer.status = Err(NoStatus::passed_over(reason));
        }
    }
    Ok(())
}

/// Requests the status from all addresses concurrently.
pub async fn ask_all(addresses: &[String], timeout: Duration) -> Vec<Answer> {
    ask_each(addresses, timeout, ClosedPort::Retry).await
}

/// What to do if a node refuses the connection.
#[derive(Clone, Copy)]
enum ClosedPort {
    /// Retry until the timeout, because the node may be starting.
    Retry,
    /// Report the node as unreachable at once.
    GiveUp,
}

async fn ask_each(addresses: &[String], timeout: Duration, closed: ClosedPort) -> Vec<Answer> {
    let asked: Vec<_> = addresses
        .iter()
        .map(|address| tokio::spawn(ask(address.clone(), timeout, closed)))
        .collect();
    let mut answers = Vec::new();
    for answer in asked {
        if let Ok(answer) = answer.await {
            answers.push(answer);
        }
    }
    answers
}

async fn ask(address: String, timeout: Duration, closed: ClosedPort) -> Answer {
    let started = Instant::now();
    let asking = async {
        let client = client().endpoint(&address).pinned(true).short_lived(true);
        // Expire before the outer timeout, so that the error names the actual cause.
        let client = client.deadline(timeout * 3 / 4);
        let client = match closed {
            ClosedPort::Retry => client.connect().await?,
            ClosedPort::GiveUp => client.connect_now().await?,
        };
        client.call(Op::Status, None).await
    };
    let sign = liveness::LivenessProbe::ask(&address, timeout);
    let status = match tokio::time::timeout(timeout, asking).await {
        Ok(Ok(Success::Status(status))) => Ok(status),
        Ok(Ok(_)) => Err(NoStatus::other("sent an unexpected reply".to_owned())),
        Ok(Err(error)) => Err(NoStatus::from(error)),
        Err(_) => Err(NoStatus::late(format!("no answer within {} ms", timeout.as_millis()))),
    };
    let is_full =
        status.as_ref().is_err_and(|it| it.has(Cause::Client(Symptom::TooManyConnections)));
    if !is_full {
        let took = started.elapsed();
        let (status, runs) = match status {
            Ok(status) => (Ok(status), None),
            Err(error) => match sign.explain(&error).await {
                Some(Explanation::Takeover(why)) => (Err(NoStatus::other(why.clone())), Some(why)),
                Some(Explanation::Other(why)) => (Err(error), Some(why)),
                None => (Err(error), None),
            },
        };
        return Answer { address, status, took, is_full, runs };
    }
    let started = Instant::now();
    let by_http = ask_by_http(&address, timeout).await;
    let status = by_http.ok_or(()).or(status);
    let runs = status.as_ref().err().map(ToString::to_string);
    Answer { address, status, took: started.elapsed(), is_full, runs }
}

/// A node with too many clients opens no session, but still answers this HTTP request.
async fn ask_by_http(address: &str, timeout: Duration) -> Option<Box<Status>> {
    let request = http_get(address, "/v1/status").config().timeout_global(Some(timeout));
    let request = request.http_status_as_error(true).build();
    let fetch = move || request.call().ok()?.body_mut().read_to_string().ok();
    serde_json::from_str(&tokio::task::spawn_blocking(fetch).await.ok()??).ok()
}

/// Runs `quorate status`.
///
/// # Errors
/// Exit code 69 without a leader or a quorum, and 1 if the nodes belong to different clusters.
pub async fn status(common: &Common) -> Result<(), Failed> {
    let survey = NodeSurvey::take_by_any_address(common).await?;
    admitted(&survey.answers)?;
    if common.json() {
        print_line(as_json(&survey))?;
    } else {
        print_table(&survey)?;
    }
    match survey.health.verdict {
        Verdict::Healthy | Verdict::Degraded | Verdict::Unknown => Ok(()),
        Verdict::Split if common.json() => survey.one_cluster(),
        Verdict::Split => Err(Failed::new(exit::NO, "two_clusters", SPLIT_ABOVE)),
        Verdict::Stalled => {
            let text =
                "fewer than a quorum of the voters are healthy, so writes wait: run quorate doctor";
            Err(Failed::new(exit::UNREACHABLE, "no_quorum", text))
        }
        Verdict::NoLeader | Verdict::NoQuorum => {
            let up = survey.running();
            let doubt = match survey.token_problem() {
                Some(_) => ", but the token is missing, or unknown to some",
                None if up == 0 => " here, but they may still serve other clients",
                None => "",
            };
            let text = format!("no leader: {up} of {} nodes answer{doubt}", survey.answers.len());
            let failed = Failed::new(exit::UNREACHABLE, "no_leader", text);
            Err(Failed { is_unanswered: up == 0, ..failed })
        }
    }
}

/// Runs `quorate status --watch`: prints the status every second until interrupted.
///
/// # Errors
/// If the output cannot be written or access is refused. An unreachable cluster is only reported.
pub async fn watch(common: &Common) -> Result<(), Failed> {
    loop {
        if std::io::stdout().is_terminal() {
            // Clear the screen and move the cursor to the top.
            print_bytes(b"\x1b[2J\x1b[H\n", true)?;
        }
        match status(common).await {
            Err(failed) if matches!(failed.exit, exit::UNREACHABLE | exit::NO) => {
                failed.print(common.json());
            }
            other => other?,
        }
        if !is_read() {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// The leader of the highest term.
#[must_use]
pub fn leader(answers: &[Answer]) -> Option<&Status> {
    let statuses = answers.iter().filter_map(|answer| answer.status.as_deref().ok());
    statuses.filter(|status| status.role == "leader").max_by_key(|status| status.term)
}

/// The cluster's health and each node's answer.
#[must_use]
pub fn as_json(survey: &NodeSurvey) -> Value {
    let nodes: Vec<_> = survey
        .answers
        .iter()
        .map(|answer| match &answer.status {
            Ok(status) => json!({"address": answer.address, "status": status}),
            Err(error) => {
                json!({"address": answer.address, "error": error.to_string(), "runs": answer.runs.is_some()})
            }
        })
        .collect();
    json!({
        "health": survey.health,
        "level": Level::of(survey),
        "nodes": nodes,
        "safe_to_stop": Stop::all(survey),
        "way_back": Downgrade::of(survey),
    })
}

fn print_table(survey: &NodeSurvey) -> Result<(), Failed> {
    if survey.health.split.is_some() {
        survey.urgent_problems().into_iter().try_for_each(print_line)?;
    }
    print_line(headline(survey))?;
    let leader = survey.leader();
    let mut table = Table::new([
        "NODE", "ROLE", "CLIENT", "TERM", "LAST", "COMMIT", "APPLIED", "LAG", "CONTACT", "STATE",
        "VERSION",
    ]);
    let followers: BTreeMap<u64, &PeerStatus> = leader
        .map(|leader| leader.peers.iter().map(|peer| (peer.id, peer)).collect())
        .unwrap_or_default();
    for answer in &survey.answers {
        table.add_row(row(answer, survey, &followers));
    }
    table.align_right(3..9);
    for line in table.lines() {
        print_line(line.trim())?;
    }
    if survey.health.split.is_some() {
        return Ok(());
    }
    print_line(hashes(&survey.answers))?;
    warnings(survey).iter().try_for_each(|text| print_line(format_args!("! {text}")))?;
    survey.outsiders().into_iter().try_for_each(print_line)?;
    if survey.health.members.is_empty() {
        return Ok(());
    }
    // Scripts read the lines above by position, so new lines go last.
    let is_upgrading = is_upgrading(survey);
    if is_upgrading {
        print_line(Level::of(survey).line())?;
    }
    let placement =
        round_trips::round_trips(survey).into_iter().chain(round_trips::priorities(survey));
    let last = safe_to_stop::lines(survey).into_iter().chain(space(survey)).chain(archives(survey));
    let downgrade = Downgrade::of(survey).filter(|_| is_upgrading).map(|it| it.line());
    placement.chain(last).chain(downgrade).try_for_each(print_line)
}

/// The lag of each archive, taken from the node that has the newest report of it.
fn archives(survey: &NodeSurvey) -> Vec<String> {
    let mut all: Vec<_> = survey.reports().flat_map(|status| &status.archives).collect();
    all.sort_by_key(|archive| (archive.id, &archive.name, archive.lag_ms));
    all.dedup_by_key(|archive| (archive.id, archive.name.clone()));
    let line = |it: &ArchiveStatus| match it.revision {
        0 => format!("archive  {} has no full backup yet", it.name),
        revision => {
            format!("archive  {} has revision {revision}, {} s behind", it.name, it.lag_ms / 1_000)
        }
    };
    all.into_iter().map(line).collect()
}

/// The report that speaks for the store.
fn newest(survey: &NodeSurvey) -> Option<&Status> {
    survey.leader().or_else(|| survey.reports().max_by_key(|it| it.applied_index))
}

/// The cause and the remedy, if the history is shorter than promised.
pub(crate) fn short_history(survey: &NodeSurvey) -> Option<String> {
    newest(survey)?.short_history.clone()
}

/// The quota, and how far back the history reaches.
fn space(survey: &NodeSurvey) -> Option<String> {
    let status = newest(survey)?;
    let Status { size_bytes, quota_bytes, oldest_revision, history_ms, history_bytes, .. } =
        *status;
    let percent = size_bytes.saturating_mul(100).checked_div(quota_bytes)?;
    let reach = time_in_words(history_ms);
    // Parts below a hundredth would only be noise.
    let parts = status.size_parts.iter().filter(|(_, bytes)| **bytes > size_bytes / 100);
    let parts: Vec<_> = parts.map(|(part, bytes)| format!("{part} {}", in_words(*bytes))).collect();
    let parts = if parts.is_empty() { String::new() } else { format!("; {}", parts.join(", ")) };
    Some(format!(
        "size  {} of a quota of {} ({percent} %), history of {} from revision {oldest_revision}, at \
         least {reach} into the past{parts}",
        in_words(size_bytes),
        in_words(quota_bytes),
        in_words(history_bytes)
    ))
}

/// Formats ids as `nodes 2, 3`. Scripts search for `n2` to find that node's row.
fn nodes(ids: &[NodeId]) -> String {
    let list = ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
    format!("{} {list}", if ids.len() == 1 { "node" } else { "nodes" })
}

/// A node's role. A standby is called "standby" rather than "learner", as in `quorate members`.
#[must_use]
pub fn role<'a>(status: &'a Status, survey: &NodeSurvey) -> &'a str {
    // Its last known role may be out of date.
    if status.has_alarm(THREAD_STUCK) {
        return "stuck";
    }
    // A node without a log takes itself for a learner, whatever it is to the cluster.
    let members = &survey.health.members;
    let may_vote =
        members.is_empty() || members.iter().any(|it| it.member.id.0 == status.node && it.votes);
    if status.role == "learner" && status.is_blank() && may_vote {
        return "empty";
    }
    let listed = status.members.iter().find(|member| member.id.0 == status.node);
    listed.filter(|_| status.role == "learner").map_or(&status.role, |member| &member.role)
}

fn row(
    answer: &Answer,
    survey: &NodeSurvey,
    followers: &BTreeMap<u64, &PeerStatus>,
) -> Vec<String> {
    let status = match &answer.status {
        Ok(status) => status,
        Err(error) => {
            let listed = survey.health.members.iter().find(|it| it.member.client == answer.address);
            let name = listed.map_or("-".into(), |it| format!("n{}", it.member.id));
            let role = if answer.runs.is_some() { "running" } else { "unreachable" };
            let mut row = vec![name, role.into(), answer.address.clone()];
            row.extend(std::iter::repeat_n("-".to_owned(), 7));
            row.push(answer.runs.clone().unwrap_or_else(|| error.to_string()));
            return row;
        }
    };
    let leader = survey.leader();
    let leads = leader.is_some_and(|leader| leader.node == status.node);
    let lag = leader.map_or("?".to_owned(), |leader| {
        leader.commit_index.saturating_sub(status.applied_index).to_string()
    });
    let follower = followers.get(&status.node);
    let contact = follower.map_or("-".into(), |peer| format!("{} ms", peer.last_contact_ms));
    vec![
        format!("n{}{}", status.node, if leads { "*" } else { "" }),
        role(status, survey).to_owned(),
        answer.address.clone(),
        status.term.to_string(),
        status.last_index.to_string(),
        status.commit_index.to_string(),
        status.applied_index.to_string(),
        lag,
        contact,
        follower.map_or("-".into(), |peer| peer.state.clone()),
        status.version.clone(),
    ]
}

fn headline(survey: &NodeSurvey) -> String {
    if let Some(split) = &survey.health.split {
        return split.clone();
    }
    let newest = || survey.reports().max_by_key(|status| (status.term, status.revision));
    let Some(Status { cluster, term, revision, .. }) = survey.leader().or_else(newest) else {
        let asked = survey.answers.len();
        return match survey.running() {
            0 => format!("no node answers (0 of {asked})"),
            running => format!("{running} of {asked} nodes run, but give no status"),
        };
    };
    let summary = survey.health.summary();
    match survey.health.leader {
        Some(id) => {
            format!(
                "cluster {cluster}   term {term}   leader n{id}   revision {revision}   {summary}"
            )
        }
        None if survey.health.members.is_empty() => {
            format!("cluster {cluster}   no leader   the members are unknown")
        }
        None => format!("cluster {cluster}   no leader   {summary}"),
    }
}

/// Describes the data's size, and whether nodes at the same applied index have the same state hash.
fn hashes(answers: &[Answer]) -> String {
    let mut by_index: BTreeMap<u64, BTreeMap<&str, u64>> = BTreeMap::new();
    let statuses = || answers.iter().filter_map(|answer| answer.status.as_deref().ok());
    for status in statuses().filter(|status| !status.is_blank()) {
        let hash = &status.state_hash;
        *by_index.entry(hash.index).or_default().entry(&hash.hash).or_default() += 1;
    }
    // The leader of a new cluster is about to bootstrap the store, so no data is missing.
    let has_data = |status: &Status| !status.lacks_store() || status.role == "leader";
    let newest = statuses().max_by_key(|status| (has_data(status), status.applied_index));
    if newest.is_some_and(|status| !has_data(status)) {
        return "data  unknown: no node that gives a status has the cluster's data".to_owned();
    }
    let data = newest.map_or_else(String::new, |status| {
        let kib = status.state_bytes / 1_024;
        let log = status.log_bytes / (1 << 20);
        format!(
            "data  {} keys, {kib} KiB state, {log} MiB log, {} sessions",
            status.keys, status.sessions
        )
    });
    if let Some((index, _)) = by_index.iter().find(|(_, hashes)| hashes.len() > 1) {
        return format!("{data}, STATE HASHES DIFFER at {index}: run quorate doctor");
    }
    let most = by_index.iter().max_by_key(|(_, hashes)| hashes.values().sum::<u64>());
    match most.and_then(|(index, hashes)| Some((index, hashes.iter().next()?))) {
        Some((index, (hash, count))) => {
            format!("{data}, state hash {hash} equal on {count} at {index}")
        }
        None => data,
    }
}

fn warnings(survey: &NodeSurvey) -> Vec<String> {
    let Health { verdict, voters, voters_up, may_lose, .. } = survey.health;
    let mut warnings = survey.urgent_problems();
    if verdict == Verdict::Degraded && may_lose == Some(0) {
        warnings.push(format!("{voters_up} of {voters} voters up: the next failure stops writes"));
    }
    warnings.extend(survey.health.faults());
    warnings.extend(survey.advice().into_iter().filter_map(|advice| match advice {
        Advice::BringBack { id, otherwise: Otherwise::KeepDirectory, .. } => Some(format!(
            "the others have never met n{id}, which may have the only copy of the data: keep its \
             directory, and run quorate doctor"
        )),
        _ => None,
    }));
    warnings.extend(survey.lesser_alarms());
    warnings.extend(survey.tls_failures());
    warnings.extend(short_history(survey));
    let full = survey.answers.iter().filter(|answer| answer.is_full);
    warnings
        .extend(full.map(|it| format!("{} refuses new clients (limits.connections)", it.address)));
    warnings
}
