//! `queue`: looks into work queues, and adds, retries and removes their items.

mod change;
mod print;

use std::time::Duration;

use quorate_client::{Client, ItemState, QueueItem, QueueItems};
use quorate_tools::text::escape;
use serde_json::json;

use self::change::Route;
use crate::cli::args::{Common, QueueCommand, QueuePutArgs, QueueState};
use crate::cli::shared::connect::{self, short_lived};
use crate::cli::shared::output::{Failed, exit, print_line, warn};

pub(crate) use print::item_json;

/// What follows a queue's name in the name of its default dead-letter queue.
const DEAD: &str = "/dead";

/// Runs `quorate queue`.
///
/// # Errors
/// If a request fails. Exit code 1 if a named item does not exist, or an item was left alone.
pub async fn queue(common: &Common, command: &QueueCommand) -> Result<(), Failed> {
    let reader = || short_lived::sessionless(common);
    match command {
        QueueCommand::List { prefix } => {
            let prefix = prefix.as_deref().unwrap_or_default();
            print::queues(common, &reader().await?.queues(prefix).await?)
        }
        QueueCommand::Count { name } => count(common, &reader().await?, name).await,
        QueueCommand::Show { name, numbers, .. } if !numbers.is_empty() => {
            print::items(common, &numbered(&reader().await?, name, numbers).await?)
        }
        QueueCommand::Show { name, state, limit, .. } => {
            show(common, &reader().await?, all_of(name, *state), *limit).await
        }
        QueueCommand::Put(args) => put(common, args).await,
        QueueCommand::Retry { items, to, from } => {
            in_session(common, async |client| {
                change::retry(
                    common,
                    client,
                    items,
                    Route { from: from.as_deref(), to: to.as_deref() },
                )
                .await
            })
            .await
        }
        QueueCommand::Remove { items, state, force } => {
            in_session(common, async |client| {
                change::remove(common, client, items, *state, *force).await
            })
            .await
        }
    }
}

async fn in_session(
    common: &Common,
    work: impl AsyncFnOnce(&Client) -> Result<(), Failed>,
) -> Result<(), Failed> {
    let client = short_lived::with_session(common).await?;
    let done = work(&client).await;
    // After an unknown outcome, `session resolve` needs the session.
    if !done.as_ref().is_err_and(|failed| failed.exit == exit::UNKNOWN) {
        short_lived::leave(client).await;
    }
    done
}

async fn count(common: &Common, client: &Client, name: &str) -> Result<(), Failed> {
    let mut counts = client.queue(name).counts().await?;
    if !name.ends_with(DEAD) {
        counts.dead += client.queue(format!("{name}{DEAD}")).counts().await?.dead;
    }
    print::counts(common, &counts)
}

async fn show(
    common: &Common,
    client: &Client,
    asked: QueueItems,
    limit: Option<u64>,
) -> Result<(), Failed> {
    // One item more shows whether the list is cut.
    let one_more = limit.map_or(0, |limit| limit.saturating_add(1));
    let mut items =
        client.queue_items(QueueItems { limit: one_more, values: true, ..asked }).await?;
    if limit.is_some_and(|limit| items.len() as u64 > limit) {
        items.pop();
        warn(common.json(), "the queue has more items than --limit allows");
    }
    print::items(common, &items)
}

async fn put(common: &Common, args: &QueuePutArgs) -> Result<(), Failed> {
    let value = connect::value(args.value.as_deref(), args.file.as_deref(), &args.escapes)?;
    let delay = Duration::from_millis(args.delay.unwrap_or(0));
    in_session(common, async |client| {
        let number = client.queue(&args.name).put_after(value, delay).await?;
        if common.json() { print_line(json!({"number": number})) } else { print_line(number) }
    })
    .await
}

/// Asks for a queue's items without their values.
fn all_of(name: &str, state: Option<QueueState>) -> QueueItems {
    let state = state.map(|state| match state {
        QueueState::Ready => ItemState::Ready,
        QueueState::Taken => ItemState::Taken,
        QueueState::Delayed => ItemState::Delayed,
    });
    QueueItems { queue: name.to_owned(), state, ..QueueItems::default() }
}

/// Reads the items with these numbers, each once. Fails unless all exist.
async fn numbered(client: &Client, name: &str, numbers: &[u64]) -> Result<Vec<QueueItem>, Failed> {
    let mut items = Vec::new();
    for &number in std::collections::BTreeSet::from_iter(numbers) {
        let after = number.saturating_sub(1);
        let next = QueueItems { after, limit: 1, values: true, ..all_of(name, None) };
        let Some(item) = client.queue_items(next).await?.pop_if(|it| it.number == number) else {
            let text = format!("the queue \"{}\" has no item {number}", escape(name.as_bytes()));
            return Err(Failed::new(exit::NO, "not_found", text));
        };
        items.push(item);
    }
    Ok(items)
}
