//! `watch`: prints a line or runs a command for each change to the watched keys.

use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Stdio};

use bytes::Bytes;
use quorate_client::{Client, Event, EventKind, Watch, Watched, Watching};
use quorate_tools::text::escape;
use serde_json::{Map, Value};

use crate::cli::args::{Common, WatchArgs};
use crate::cli::shared::connect::{self, builder};
use crate::cli::shared::output::{Failed, insert_bytes, is_read, print_line};
use crate::cli::shared::stderr::say;

/// How often the node reports its revision when `--until-revision` is set.
const PROGRESS_MS: u64 = 200;
/// The largest value to pass in an environment variable. Linux allows at most 128 KiB.
const VARIABLE_BYTES: usize = 64 << 10;

/// Runs `quorate watch`.
///
/// # Errors
/// If no node starts the watch in time, the events have been compacted, or the command fails.
pub async fn watch(common: &Common, args: &WatchArgs) -> Result<(), Failed> {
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
        present(common, args, &client, watch).await?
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
                show(common, args, batch.revision, event).await?;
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
    args: &WatchArgs,
    client: &Client,
    watch: Watch,
) -> Result<Watching, Failed> {
    let json = common.json();
    let command = args.exec.clone();
    let present = client.list_and_watch(Watch { return_previous: json, ..watch }).await?;
    // On another thread, so that changes are received however slowly the output is read.
    let shown = tokio::task::spawn_blocking(move || {
        present.entries.into_values().try_for_each(|entry| {
            let revision = entry.mod_revision;
            let event = Event { kind: EventKind::Put, entry, previous: None };
            match &command {
                // Keys are not listed in the order of their revisions, so `--from` would miss some.
                Some(command) => execute(command, revision, &event, "--present"),
                None => print(json, revision, &event),
            }
        })
    });
    shown.await.map_err(|error| Failed::file("the keys", &error.into()))??;
    Ok(present.changes)
}

async fn show(
    common: &Common,
    args: &WatchArgs,
    revision: u64,
    event: Event,
) -> Result<(), Failed> {
    if let Some(command) = args.exec.clone() {
        let resume = format!("--from {revision}");
        // Run on another thread to keep the connection alive.
        let run = tokio::task::spawn_blocking(move || execute(&command, revision, &event, &resume));
        return run.await.unwrap_or_else(|error| Err(Failed::file("the command", &error.into())));
    }
    print(common.json(), revision, &event)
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

/// Runs the command for an event. The value is also passed on standard input, which allows any
/// bytes. `resume` is the option with which a new watch repeats this event and misses no other.
fn execute(command: &str, revision: u64, event: &Event, resume: &str) -> Result<(), Failed> {
    let failed = |error| Failed::file("the command", &error);
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(command).stdin(Stdio::piped());
    shell.env("QUORATE_EVENT", event.kind.as_str()).env("QUORATE_REVISION", revision.to_string());
    for (name, bytes, advice) in [
        ("QUORATE_KEY", &event.entry.key, "Without --exec, --json prints any key"),
        ("QUORATE_VALUE", &event.entry.value, "The command gets the value on standard input"),
    ] {
        if let Some(why) = unfit_for_variable(bytes) {
            let key = escape(&event.entry.key);
            say(format_args!(
                "quorate: {name} is not set for \"{key}\" at revision {revision}: {why}. {advice}"
            ));
            shell.env_remove(name);
        } else {
            shell.env(name, OsStr::from_bytes(bytes));
        }
    }
    let mut child = shell.spawn().map_err(failed)?;
    if let Some(mut input) = child.stdin.take() {
        // The command may exit without reading its input.
        let _ = input.write_all(&event.entry.value);
    }
    let status = child.wait().map_err(failed)?;
    if status.success() {
        return Ok(());
    }
    let text =
        format!("the command ended with {status} at revision {revision}: resume with {resume}");
    Err(Failed::new(
        status.code().unwrap_or(crate::cli::shared::output::exit::INTERNAL),
        "command",
        text,
    ))
}

/// Why an environment variable cannot hold these bytes.
fn unfit_for_variable(bytes: &Bytes) -> Option<String> {
    if bytes.len() > VARIABLE_BYTES {
        return Some(format!("it would have {} bytes, the limit is {VARIABLE_BYTES}", bytes.len()));
    }
    bytes.contains(&0).then(|| "a variable cannot hold a NUL byte".to_owned())
}
