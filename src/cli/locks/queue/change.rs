//! `queue retry` and `queue remove`. Each item is one write, so both can be stopped and run again.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, ItemState, QueueItem, Success};
use quorate_protocol::wire::client::{QueueAction, QueueOp};
use quorate_tools::text::{escape, shell_word};
use serde_json::json;

use super::{DEAD, all_of, numbered};
use crate::cli::args::{ChosenItems, Common, QueueState};
use crate::cli::shared::confirm::confirm;
use crate::cli::shared::output::{Failed, exit, print_line};

/// How many writes are in flight.
const AT_ONCE: usize = 128;

/// The most queues that a message names.
const SHOWN_QUEUES: usize = 10;

/// The queues that the operator has named for a retry.
#[derive(Clone, Copy)]
pub(super) struct Route<'a> {
    pub(super) from: Option<&'a str>,
    pub(super) to: Option<&'a str>,
}

pub(super) async fn retry(
    common: &Common,
    client: &Client,
    chosen: &ChosenItems,
    Route { from, to }: Route<'_>,
) -> Result<(), Failed> {
    let name = &chosen.name;
    let mut items = find(client, chosen, None).await?;
    if let Some(from) = from {
        let count = items.len();
        items.retain(|item| origin_of(item, name) == Some(from));
        if items.is_empty() || (!chosen.all && items.len() < count) {
            let which = if chosen.all { "no item" } else { "not each of these items" };
            let text = format!("{which} has died in the queue \"{}\"", escape(from.as_bytes()));
            return Err(Failed::new(exit::NO, "not_found", text));
        }
    }
    // An origin is an ordinary key, so it must not decide what the operator's token writes.
    let target = to.or(from).or(name.strip_suffix(DEAD));
    if to.or(from).is_none() {
        require_origin(&items, name, target)?;
    }
    if chosen.all {
        // Delayed items run early only if they are named.
        let Some(target) = target.filter(|_| !items.is_empty()) else {
            return Err(no_dead_items(client, name).await?);
        };
        let verb = format!("retry in \"{}\"", escape(target.as_bytes()));
        confirm(&question(&verb, &items, name), chosen.yes)?;
    }
    let retry = |number| QueueAction::Retry { number, to: target.map(str::to_owned) };
    let actions = items.iter().map(|item| retry(item.number));
    let left = "try again once their workers have given them back";
    execute(client, name, actions).await?.report(common, "retried", left)
}

/// The queue in which an item of the queue `name` has died. The dead items of 0.8.0 have no origin.
fn origin_of<'a>(item: &'a QueueItem, name: &'a str) -> Option<&'a str> {
    item.origin.as_ref().map(|origin| origin.queue.as_str()).or(name.strip_suffix(DEAD))
}

/// Fails if an item has died in another queue than the `expected` one.
fn require_origin(items: &[QueueItem], name: &str, expected: Option<&str>) -> Result<(), Failed> {
    let origins: BTreeSet<&str> = items.iter().filter_map(|item| origin_of(item, name)).collect();
    if origins.iter().all(|origin| Some(*origin) == expected) {
        return Ok(());
    }
    let quoted = |origin: &&str| format!("\"{}\"", escape(origin.as_bytes()));
    let shown: Vec<String> = origins.iter().take(SHOWN_QUEUES).map(quoted).collect();
    let more = if origins.len() > SHOWN_QUEUES { " and others" } else { "" };
    Err(Failed::usage(format!(
        "these items say that they have died in {}{more}, which any writer of \"{}\" can claim. Add \
         --from QUEUE to retry those of one queue there. Nothing was changed",
        shown.join(", "),
        escape(name.as_bytes())
    )))
}

pub(super) async fn remove(
    common: &Common,
    client: &Client,
    chosen: &ChosenItems,
    state: Option<QueueState>,
    force: bool,
) -> Result<(), Failed> {
    let name = &chosen.name;
    let items = find(client, chosen, state).await?;
    if items.is_empty() {
        let text = format!("the queue \"{}\" has no such items", escape(name.as_bytes()));
        return Err(Failed::new(exit::NO, "not_found", text));
    }
    confirm(&question("remove", &items, name), chosen.yes || !chosen.all)?;
    let actions = items.iter().map(|item| QueueAction::Remove { number: item.number, force });
    execute(client, name, actions).await?.report(common, "removed", "--force removes them too")
}

async fn find(
    client: &Client,
    chosen: &ChosenItems,
    state: Option<QueueState>,
) -> Result<Vec<QueueItem>, Failed> {
    if chosen.all {
        return Ok(client.queue_items(all_of(&chosen.name, state)).await?);
    }
    numbered(client, &chosen.name, &chosen.numbers).await
}

fn question(verb: &str, items: &[QueueItem], name: &str) -> String {
    format!("{verb} {} of the queue \"{}\"?", counted(items.len()), escape(name.as_bytes()))
}

fn counted(items: usize) -> String {
    if items == 1 { "1 item".to_owned() } else { format!("{items} items") }
}

/// The refusal of `retry --all`. The items are probably in the dead-letter queue.
async fn no_dead_items(client: &Client, name: &str) -> Result<Failed, Failed> {
    let mut text = format!("the queue \"{}\" has no dead items", escape(name.as_bytes()));
    let dead = format!("{name}{DEAD}");
    if !name.ends_with(DEAD) && client.queue(&dead).counts().await?.dead > 0 {
        text += &format!(
            ", but its dead-letter queue has: quorate queue retry {} --all",
            shell_word(&dead)
        );
    }
    Ok(Failed::new(exit::NO, "not_found", text))
}

/// What has become of the chosen items.
#[derive(Default)]
struct Tally {
    done: usize,
    /// Those that a worker has, and that were left alone.
    taken: usize,
    /// Those that somebody else has finished or removed meanwhile.
    gone: usize,
}

async fn execute(
    client: &Client,
    name: &str,
    actions: impl Iterator<Item = QueueAction>,
) -> Result<Tally, Failed> {
    let submit = |action| client.submit(QueueOp { queue: name.to_owned(), action }.into(), None);
    let mut replies = stream::iter(actions).map(submit).buffered(AT_ONCE);
    let mut tally = Tally::default();
    while let Some(reply) = replies.try_next().await.map_err(|it| tally.stopped(it.into()))? {
        match reply {
            Success::Queue { item: None, .. } => tally.gone += 1,
            Success::Queue { item: Some(it), .. } if it.state == ItemState::Taken => {
                tally.taken += 1;
            }
            Success::Queue { .. } => tally.done += 1,
            other => return Err(Failed::surprised(&other)),
        }
    }
    Ok(tally)
}

impl Tally {
    fn stopped(&self, failed: Failed) -> Failed {
        let message = format!("stopped after {}: {}", counted(self.done), failed.message);
        Failed { message, ..failed }
    }

    fn report(&self, common: &Common, verb: &str, advice: &str) -> Result<(), Failed> {
        let Self { done, taken, gone } = *self;
        if common.json() {
            print_line(json!({verb: done, "taken": taken, "gone": gone}))?;
        } else {
            print_line(format_args!("{verb} {}", counted(done)))?;
        }
        if taken == 0 {
            return Ok(());
        }
        let text = format!("taken items were left alone ({taken}): {advice}");
        Err(Failed::new(exit::NO, "taken", text))
    }
}
