//! `events`: the event logs of all nodes, merged.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_server::ui::{Events, NodeEvent};
use quorate_tools::text::{escape, printable};
use serde_json::{Value, json};

use crate::cli::args::{Common, EventsArgs, Format};
use crate::cli::shared::connect::http::HttpNodes;
use crate::cli::shared::output::{Failed, exit, print_line, warn};
use crate::cli::shared::revision_at_time;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs `quorate events`.
///
/// # Errors
/// If no node answers. Exit code 1 if the events of a member are missing.
pub fn events(common: &Common, args: &EventsArgs) -> Result<(), Failed> {
    let mut nodes = HttpNodes::new(common)?;
    let since_ms = args.since.as_ref().map_or(0, |time| {
        // Without a leader, use this machine's clock: the event log must also work in an outage.
        revision_at_time::place(&mut nodes, time)
            .map_or(time.local.timestamp().as_millisecond(), |it| it.time_ms)
    });
    let query = format!("/v1/events?since_ms={}", since_ms.max(0));
    let answer: Events = nodes.retry(&query)?;
    if answer.is_limited {
        warn(
            common.json(),
            "your token covers only some keys, so you see only events about the nodes",
        );
    }
    if args.follow {
        return follow(common, &mut nodes, &query, answer);
    }
    if common.json() && common.output != Format::Jsonl {
        let events: Vec<_> = answer.events.iter().map(as_json).collect();
        print_line(json!({"events": events, "nodes": answer.nodes}))?;
    } else {
        answer.events.iter().try_for_each(|event| print(common, event))?;
    }
    let missing = Vec::from_iter(missing(&answer));
    if missing.is_empty() {
        Ok(())
    } else {
        Err(Failed::new(exit::NO, "incomplete", missing.join("; ")))
    }
}

/// Prints new events as they appear. Each answer has all events, so those of a node that was
/// unreachable are printed when it comes back.
fn follow(
    common: &Common,
    nodes: &mut HttpNodes,
    query: &str,
    mut answer: Events,
) -> Result<(), Failed> {
    let mut printed = BTreeSet::<NodeEvent>::new();
    let mut warned = BTreeSet::new();
    loop {
        let mut new = answer.events.iter().filter(|event| !printed.contains(event));
        new.try_for_each(|event| print(common, event))?;
        let has_answered =
            |node| answer.nodes.iter().any(|it| it.node == node && it.missing.is_none());
        printed.retain(|event| !has_answered(event.node));
        let mut troubles = missing(&answer);
        printed.extend(std::mem::take(&mut answer.events));
        std::thread::sleep(INTERVAL);
        match nodes.try_each(query) {
            Ok(next) => answer = next,
            Err(failed) if failed.exit == exit::UNREACHABLE => {
                troubles = ["no node answers: still trying".to_owned()].into();
                answer = Events::default();
            }
            Err(failed) => return Err(failed),
        }
        troubles.difference(&warned).for_each(|text| warn(common.json(), text));
        warned = troubles;
    }
}

fn missing(answer: &Events) -> BTreeSet<String> {
    let rows = answer.nodes.iter().filter_map(|row| Some((row.node, row.missing.as_ref()?)));
    rows.map(|(node, why)| format!("n{node} {why}: its events are missing here")).collect()
}

fn print(common: &Common, event: &NodeEvent) -> Result<(), Failed> {
    if common.json() {
        return print_line(as_json(event));
    }
    let NodeEvent { record, node } = event;
    let time = revision_at_time::local(record.time_ms.cast_signed());
    let kind = escape(record.kind.as_bytes());
    print_line(format_args!(
        "{time}  n{node}  {kind:10}  {}",
        printable(&record.text).replace(char::is_control, "?")
    ))
}

fn as_json(event: &NodeEvent) -> Value {
    let time = jiff::Timestamp::from_millisecond(event.record.time_ms.cast_signed());
    let mut row = json!(event);
    row["time"] = time.unwrap_or_default().to_string().into();
    row
}
