//! `queue retry` and `queue remove`. Each item is one write, so both can be stopped and run again.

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

pub(super) async fn retry(
    common: &Common,
    client: &Client,
    chosen: &ChosenItems,
    to: Option<&str>,
) -> Result<(), Failed> {
    let name = &chosen.name;
    let target = |item: &QueueItem| {
        let origin = item.origin.as_ref().map(|origin| origin.queue.as_str());
        to.or(origin).or(name.strip_suffix(DEAD)).map(str::to_owned)
    };
    let mut items = find(client, chosen, None).await?;
    if chosen.all {
        // Delayed items run early only if they are named.
        items.retain(|item| target(item).is_some());
        if items.is_empty() {
            return Err(no_dead_items(client, name).await?);
        }
        confirm(&question("retry", &items, name), chosen.yes)?;
    }
    let actions = items.iter().map(|it| QueueAction::Retry { number: it.number, to: target(it) });
    let left = "try again once their workers have given them back";
    execute(client, name, actions).await?.report(common, "retried", left)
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

/// The refusal of `retry --all`. The items are probably in the dead queue.
async fn no_dead_items(client: &Client, name: &str) -> Result<Failed, Failed> {
    let mut text = format!("the queue \"{}\" has no dead items", escape(name.as_bytes()));
    let dead = format!("{name}{DEAD}");
    if !name.ends_with(DEAD) && client.queue(&dead).counts().await?.dead > 0 {
        text +=
            &format!(", but its dead queue has: quorate queue retry {} --all", shell_word(&dead));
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
