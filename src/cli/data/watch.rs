//! `watch`: prints a line or runs a command for each change to the watched keys.

use quorate_client::{Client, Event, EventKind, Watch, Watched, Watching};
use quorate_tools::text::escape;
use serde_json::{Map, Value};

use super::watch_exec::Exec;
use crate::cli::args::{Common, WatchArgs};
use crate::cli::shared::connect::{self, builder};
use crate::cli::shared::job::StopSignals;
use crate::cli::shared::output::{Failed, insert_bytes, is_read, print_line};
use crate::cli::shared::signal_cleanup::end_by;

/// How often the node reports its revision when `--until-revision` is set.
const PROGRESS_MS: u64 = 200;

/// Runs `quorate watch`.
///
/// # Errors
/// If no node starts the watch in time, the events have been compacted, or the command fails.
pub async fn watch(common: &Common, args: &WatchArgs) -> Result<(), Failed> {
    let Some(command) = &args.exec else { return follow(common, args, None).await };
    let mut endings = StopSignals::listen();
    let mut exec = Exec::new(common, command);
    let number = tokio::select! {
        biased;
        number = endings.next() => number,
        ended = follow(common, args, Some(&mut exec)) => return ended,
    };
    exec.end().await;
    end_by(number)
}

async fn follow(
    common: &Common,
    args: &WatchArgs,
    mut exec: Option<&mut Exec<'_>>,
) -> Result<(), Failed> {
    let word = |text: &String| connect::key(text, &args.escapes);
    let keys = match (&args.key, &args.prefix) {
        (Some(key), _) => Watched::Key(word(key)?),
        (None, prefix) => {
            Watched::Prefix(prefix.as_ref().map(word).transpose()?.unwrap_or_default())
        }
    };
    let client = builder(common)?.sessionless(true).start()?;
    let from_revision = args.from.unwrap_or(0);
    let watch = Watch {
        from_revision,
        progress_ms: args.until_revision.map_or(0, |_| PROGRESS_MS),
        ..Watch::of(keys)
    };
    let until = args.until_revision.unwrap_or(u64::MAX);
    let mut watching = if args.present && args.from.is_none() {
        present(common, exec.as_deref_mut(), &client, watch).await?
    } else if common.json() {
        client.watch_omitting_long_previous(watch).await?
    } else {
        client.watch(watch).await?
    };
    if from_revision == 0 && watching.revision() >= until {
        return Ok(());
    }
    loop {
        let batch = watching.next().await?;
        if batch.revision <= until {
            for event in batch.events {
                match &mut exec {
                    Some(exec) => {
                        let resume = format!("--from {}", batch.revision);
                        exec.run(batch.revision, &event, &resume).await?;
                    }
                    None => print(common.json(), batch.revision, &event)?,
                }
            }
        }
        if batch.revision >= until || args.exec.is_none() && !is_read() {
            return Ok(());
        }
    }
}

/// Shows the existing keys at one revision, and returns a watch that continues from there.
async fn present(
    common: &Common,
    exec: Option<&mut Exec<'_>>,
    client: &Client,
    watch: Watch,
) -> Result<Watching, Failed> {
    let json = common.json();
    let present = client.list_and_watch(Watch { return_previous: json, ..watch }).await?;
    let put = |entry| Event { kind: EventKind::Put, entry, previous: None };
    let mut events = present.entries.into_values().map(put);
    if let Some(exec) = exec {
        for event in events {
            // Keys are not listed in the order of their revisions, so `--from` would miss some.
            exec.run(event.entry.mod_revision, &event, "--present").await?;
        }
        return Ok(present.changes);
    }
    // On another thread, so that changes are received however slowly the output is read.
    let shown = tokio::task::spawn_blocking(move || {
        events.try_for_each(|event| print(json, event.entry.mod_revision, &event))
    });
    shown.await.map_err(|error| Failed::file("the keys", &error.into()))??;
    Ok(present.changes)
}

/// Prints an event as one line.
fn print(json: bool, revision: u64, event: &Event) -> Result<(), Failed> {
    if json {
        return print_line(as_json(revision, event));
    }
    print_line(in_words(revision, event))
}

/// Formats an event as tab-separated revision, kind, key and, for a put, value.
#[must_use]
pub fn in_words(revision: u64, event: &Event) -> String {
    let kind = event.kind.as_str();
    let key = escape(&event.entry.key);
    match event.kind {
        EventKind::Put => format!("{revision}\t{kind}\t{key}\t{}", escape(&event.entry.value)),
        EventKind::Delete => format!("{revision}\t{kind}\t{key}"),
    }
}

/// Formats an event as `{"revision", "kind", "key", "value", "previous"}`. Only a put has `value`.
/// `previous` is null if the key did not exist, and absent if it was too long to send.
#[must_use]
pub fn as_json(revision: u64, event: &Event) -> Value {
    let mut map = Map::new();
    map.insert("revision".into(), revision.into());
    map.insert("kind".into(), event.kind.as_str().into());
    insert_bytes(&mut map, "key", &event.entry.key);
    if event.kind == EventKind::Put {
        insert_bytes(&mut map, "value", &event.entry.value);
    }
    match &event.previous {
        Some(Some(previous)) => insert_bytes(&mut map, "previous", &previous.value),
        Some(None) => drop(map.insert("previous".into(), Value::Null)),
        None => {}
    }
    map.into()
}
