//! `backup save --stale`: chooses the node whose state is saved without a quorum.

use std::time::Duration;

use quorate_client::http::NoStore;
use quorate_core::health::{end_of_copy, names};
use quorate_net::retry::Rounds;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{DIRECTORY_LOST, MemberInfo, STATE_WRONG, Status};

use crate::cli::args::Common;
use crate::cli::cluster::status::{Answer, NodeSurvey, admitted};
use crate::cli::shared::connect::{endpoints, run};
use crate::cli::shared::output::{Failed, exit, warn};
use crate::cli::shared::stderr::say;

/// A node that can send a backup.
#[derive(Clone, Copy, Debug)]
struct Holder<'a> {
    address: &'a str,
    status: &'a Status,
}

/// The address of the node with the highest applied index. Any other node might silently give an
/// older state.
pub(super) fn most_advanced(common: &Common) -> Result<String, Failed> {
    let survey = survey(common)?;
    let all: Vec<_> = holders(&survey).collect();
    if all.is_empty() {
        return Err(no_holder(survey.answers));
    }
    let chosen = of_one_store(&all, &endpoints(common)?).ok_or_else(|| two_stores(&all))?;
    let best = chosen.iter().max_by_key(|it| it.status.applied_index).expect("a store has a node");
    say(format_args!(
        "saving the state of node {}, the most advanced of the {} that answer: it may lack \
         acknowledged writes",
        best.status.node,
        survey.reports().count()
    ));
    left_out(&survey, best.status).iter().for_each(|text| warn(common.json(), text));
    Ok(best.address.to_owned())
}

/// Asks the nodes. One that has just started refuses at first, and may have the most data.
fn survey(common: &Common) -> Result<NodeSurvey, Failed> {
    let mut rounds = Rounds::within(Duration::from_millis(common.timeout_ms));
    loop {
        let survey = run(NodeSurvey::take_now(common))?;
        let is_complete =
            survey.running() == survey.reports().count() && holders(&survey).next().is_some();
        let is_hopeless = survey.running() == 0 || survey.answers.iter().any(Answer::wants_token);
        if is_complete || is_hopeless || !rounds.wait() {
            return Ok(survey);
        }
    }
}

fn holders(survey: &NodeSurvey) -> impl Iterator<Item = Holder<'_>> {
    survey.answers.iter().filter_map(|Answer { address, status, .. }| {
        let status = status.as_deref().ok()?;
        (!status.lacks_store() && !status.has_alarm(STATE_WRONG))
            .then_some(Holder { address, status })
    })
}

/// The nodes of the store that is meant: the only one, or else the only one at the `endpoints`, or
/// else the only one that a restart would lose. Indexes of different stores cannot be compared.
fn of_one_store<'a>(all: &[Holder<'a>], endpoints: &[String]) -> Option<Vec<Holder<'a>>> {
    let mut named = all.to_vec();
    named.retain(|it| endpoints.iter().any(|endpoint| endpoint == it.address));
    let mut in_memory = if named.is_empty() { all.to_vec() } else { named.clone() };
    in_memory.retain(|it| it.status.has_alarm(DIRECTORY_LOST));
    let is_one_store = |some: &&[Holder<'_>]| {
        some.iter().all(|one| some.iter().all(|other| is_same_store(one.status, other.status)))
    };
    let meant =
        [all, &named, &in_memory].into_iter().filter(is_one_store).find_map(<[_]>::first)?;
    Some(all.iter().copied().filter(|it| is_same_store(it.status, meant.status)).collect())
}

/// Nodes of early versions report no number, and a restored store gets one from its first leader.
fn is_same_store(one: &Status, other: &Status) -> bool {
    let has_same_number = one.store == other.store || one.store == 0 || other.store == 0;
    one.cluster == other.cluster && one.cluster_id == other.cluster_id && has_same_number
}

/// Warnings about data that another node may have, and the state of `saved` lacks.
fn left_out(survey: &NodeSurvey, saved: &Status) -> Vec<String> {
    let end = (saved.applied_term.unwrap_or(saved.term), saved.applied_index);
    let warning = |Answer { address, status, runs, .. }: &Answer| {
        match status.as_deref() {
        Err(_) => runs.as_ref().map(|why| {
            format!("{address} was not compared, and may have more data: do not stop it ({why})")
        }),
        Ok(it) if it.lacks_store() => None,
        Ok(it) if !is_same_store(it, saved) => Some(format!(
            "n{} has another store, which this backup lacks. To save that too: quorate --endpoints \
             {address} backup save --stale OTHER_FILE",
            it.node
        )),
        // Without a leader, a node cannot apply its last entries, which may be acknowledged.
        Ok(it) if it.leader.is_none() && end_of_copy(it) > end => (!it
            .has_alarm(DIRECTORY_LOST))
        .then(|| {
            format!(
                "the log of n{} goes on to entry {}, and this backup ends at entry {}: keep that \
                     node's directory, from which `quorate recover` can save the rest",
                it.node, it.last_index, saved.applied_index
            )
        }),
        Ok(_) => None,
    }
    };
    survey.answers.iter().filter_map(warning).chain(silent_members(survey, saved)).collect()
}

/// Warnings about the members that do not seem to run.
fn silent_members(survey: &NodeSurvey, saved: &Status) -> Vec<String> {
    let is_silent = |it: &&MemberInfo| {
        survey.report_of(it.id).is_none() && survey.runs_at(&it.client).is_none()
    };
    let warning = |MemberInfo { id, client, .. }: &MemberInfo| {
        format!(
            "n{id} at {client} does not answer, so it was not compared, and may have more data. If \
             it still has its directory, keep that: start the node and save again, or run `quorate \
             recover` there"
        )
    };
    saved.members.iter().filter(is_silent).map(warning).collect()
}

fn no_holder(mut answers: Vec<Answer>) -> Failed {
    let reason = |Answer { address, status, runs, .. }: &Answer| match status {
        Ok(it) if it.lacks_store() => format!("{address}: {NoStore}"),
        Ok(_) => format!("{address}: its state is wrong"),
        Err(why) => format!("{address}: {}", runs.clone().unwrap_or_else(|| why.to_string())),
    };
    let reasons = answers.iter().map(reason).collect::<Vec<_>>().join("; ");
    let is_any_running = answers.iter().any(|it| it.status.is_ok() || it.runs.is_some());
    let what = if is_any_running { "none of the nodes offers the data" } else { "no node answers" };
    // A node without a store checks no token, so its report does not show that none is needed.
    answers.retain(|answer| answer.status.is_err());
    admitted(&answers).err().unwrap_or_else(|| {
        let advice = match answers.iter().any(|answer| answer.runs.is_some()) {
            true => "Stop no node that gives no status. Check your token, and try again",
            false => "If a stopped node has its directory, `quorate recover` saves its data",
        };
        let text = format!("no backup, nothing was saved: {what} ({reasons}). {advice}");
        let failed = Failed::new(exit::UNREACHABLE, "unreachable", text);
        Failed { is_unanswered: !is_any_running, ..failed }
    })
}

fn two_stores(all: &[Holder<'_>]) -> Failed {
    let nodes = names(all.iter().map(|it| NodeId(it.status.node)));
    let describe = |Holder { address, status }: &Holder<'_>| {
        format!("{address} has {} keys in store {:x}", status.keys, status.store)
    };
    let text = format!(
        "TWO CLUSTERS: {nodes} do not all have the same store, so nothing was saved ({}). Stop no \
         node yet. Save each store to a file of its own: quorate --endpoints ADDRESS backup save \
         --stale FILE",
        all.iter().map(describe).collect::<Vec<_>>().join("; ")
    );
    Failed::new(exit::NO, "two_clusters", text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes "1" and "2" have one store, and node "3" has another.
    fn chosen(endpoints: &[&str], without_directory: &[u64]) -> Option<Vec<u64>> {
        let statuses = [(1, 7), (2, 7), (3, 9)].map(|(node, store)| {
            let alarm = without_directory.contains(&node).then(|| DIRECTORY_LOST.to_owned());
            Status { node, store, alarms: Vec::from_iter(alarm), ..Status::default() }
        });
        let all = ["1", "2", "3"].into_iter().zip(&statuses);
        let all: Vec<_> = all.map(|(address, status)| Holder { address, status }).collect();
        let endpoints: Vec<_> = endpoints.iter().map(|it| (*it).to_owned()).collect();
        Some(of_one_store(&all, &endpoints)?.iter().map(|it| it.status.node).collect())
    }

    #[test]
    fn of_two_stores_the_named_one_is_saved_or_else_the_one_that_is_only_in_memory() {
        let every = ["1", "2", "3"];
        assert_eq!(chosen(&every, &[]), None);
        assert_eq!(chosen(&every, &[3]), Some(vec![3]));
        assert_eq!(chosen(&every, &[1]), Some(vec![1, 2]));
        assert_eq!(chosen(&every, &[1, 3]), None);
        assert_eq!(chosen(&["2"], &[3]), Some(vec![1, 2]));
        assert_eq!(chosen(&["balancer"], &[3]), Some(vec![3]));
    }
}
