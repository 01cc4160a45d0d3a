//! Reports the archive's progress to each node. The nodes keep the entries that the archive lacks,
//! show its lag, and raise an alarm when the reports stop. `backup forget` makes them stop all
//! this.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_protocol::wire::client::Status;
use ureq::{Agent, RequestBuilder};

use super::job::Job;
use super::nodes::url;
use crate::cli::args::Common;
use crate::cli::cluster::status::{Survey, admitted};
use crate::cli::shared::connect::http::percent;
use crate::cli::shared::connect::refusal::{plain, refused};
use crate::cli::shared::connect::{http_agent, run, shows_token};
use crate::cli::shared::output::{Failed, exit, print_line};

/// The lag that raises the alarm, as a multiple of `--within`.
const PATIENCE: u32 = 6;
const ANSWER_TIME: Duration = Duration::from_secs(2);

pub(super) fn keep_reporting(job: &Job) {
    let agent = http_agent();
    let first = job.progress().addresses.clone();
    while !job.has_ended() {
        let path = path_of(job);
        let addresses = job.progress().addresses.clone();
        let members: BTreeSet<String> = std::thread::scope(|scope| {
            let each =
                addresses.iter().map(|address| scope.spawn(|| report(&agent, address, &path)));
            let answers = each.collect::<Vec<_>>().into_iter().filter_map(|it| it.join().ok()?);
            answers.flatten().collect()
        });
        if !members.is_empty() {
            let new = members.into_iter().filter(|member| !first.contains(member));
            job.progress().addresses = first.iter().cloned().chain(new).collect();
        }
        std::thread::sleep(2 * job.pause());
    }
}

fn path_of(job: &Job) -> String {
    let progress = job.progress().clone();
    let mut path = format!(
        "/v1/archives?store={}&id={}&name={}&index={}&revision={}&patience_ms={}",
        job.line.store().0,
        job.id,
        percent(job.storage.place().as_bytes()),
        progress.index.0,
        progress.restorable.map_or(0, |moment| moment.revision),
        (job.within * PATIENCE).as_millis(),
    );
    if let Some(moment) = progress.restorable {
        path += &format!("&lag_ms={}", progress.now_ms().saturating_sub(moment.time_ms));
    }
    if let Some(trouble) = progress.log_trouble.or(progress.base_trouble) {
        path += &format!("&trouble={}", percent(trouble.as_bytes()));
    }
    path
}

/// Sends a report to one node, and returns the members' addresses from its answer.
fn report(agent: &Agent, address: &str, path: &str) -> Option<Vec<String>> {
    let answer = prepared(agent.put(url(address, path))).send_empty();
    let body = answer.and_then(|mut answer| answer.body_mut().read_to_vec());
    serde_json::from_slice(
        &body.inspect_err(|error| log::debug!("{address}: {}", plain(error))).ok()?,
    )
    .ok()
}

fn prepared<B>(request: RequestBuilder<B>) -> RequestBuilder<B> {
    shows_token(request).config().max_redirects(0).timeout_global(Some(ANSWER_TIME)).build()
}

/// Runs `quorate backup forget`.
pub(crate) fn forget(common: &Common) -> Result<(), Failed> {
    let survey = run(Survey::take_now(common))?;
    admitted(&survey.answers)?;
    survey.one_cluster()?;
    let forget_at = |address: &str, status: &Status| {
        if status.archives.is_empty() {
            return Ok(());
        }
        prepared(http_agent().delete(url(address, "/v1/archives"))).call().map(drop)
    };
    let mut missed = Vec::new();
    for answer in &survey.answers {
        let why = match answer.status.as_deref().map(|status| forget_at(&answer.address, status)) {
            Ok(Ok(())) => continue,
            Ok(Err(error)) => refused(&error).map_or_else(|| Ok(plain(&error)), Err)?,
            Err(why) => why.clone(),
        };
        missed.push(format!("{}: {why}", answer.address));
    }
    if !missed.is_empty() {
        let text = format!(
            "some nodes still expect an archive, so run this again ({})",
            missed.join("; ")
        );
        return Err(Failed::new(exit::UNREACHABLE, "unreachable", text));
    }
    match common.json() {
        true => print_line(serde_json::json!({"forgotten": true})),
        false => {
            print_line("the nodes no longer expect an archive, unless `backup follow` still runs")
        }
    }
}
