//! `history`, `compact` and `session resolve`: commands about past changes and past writes.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use quorate_client::{Error, Event, Watch, Watched};
use quorate_protocol::wire::client::{Get, Op, Resolved, Success};
use quorate_tools::text::escape;
use serde::Deserialize;
use serde_json::json;

use crate::cli::args::{Common, HistoryArgs, SessionCommand};
use crate::cli::data::versions::Versions;
use crate::cli::data::watch;
use crate::cli::shared::connect::http::{HttpNodes, percent};
use crate::cli::shared::connect::{self, short_lived};
use crate::cli::shared::output::{Failed, exit, print_line, print_list, warn};
use crate::cli::shared::revision_at_time;
use crate::cli::shared::stderr::say;

/// Runs `quorate history`: prints each change of a key that is still in the history.
///
/// # Errors
/// If a request fails. Exit code 1 if the key does not exist and has no changes in the history.
pub async fn history(common: &Common, args: &HistoryArgs) -> Result<(), Failed> {
    let key = connect::key(&args.key, &args.escapes)?;
    let until =
        Some(revision_at_time::revision(common, None, args.at.as_ref())?).filter(|it| *it > 0);
    let client = short_lived::sessionless(common).await?;
    let answer = client
        .call(
            Op::Get(Get { key: key.clone(), revision: until.unwrap_or(0), ..Get::default() }),
            None,
        )
        .await?;
    let Success::Get { revision: now, entry, .. } = answer else {
        return Err(Failed::surprised(&answer));
    };
    let now = until.unwrap_or(now);
    let begun = |from_revision| {
        client.watch(Watch {
            from_revision,
            progress_ms: 200,
            ..Watch::of(Watched::Key(key.clone()))
        })
    };
    let (mut watching, mut oldest) = match begun(1).await {
        Ok(watching) => (watching, 1),
        Err(Error::Compacted { revision, .. }) => (begun(revision).await?, revision),
        Err(error) => return Err(error.into()),
    };
    let mut versions = Versions::default();
    let mut seen_up_to = oldest - 1;
    while seen_up_to < now {
        let batch = match watching.next().await {
            // The node has found a damaged value, or has compacted its history meanwhile.
            Err(Error::Compacted { revision, .. }) if (oldest + 1..=now).contains(&revision) => {
                warn(common.json(), &format!("the changes before revision {revision} are gone"));
                watching = begun(revision).await?;
                oldest = revision;
                seen_up_to = revision - 1;
                versions = Versions::default();
                continue;
            }
            batch => batch?,
        };
        seen_up_to = batch.revision;
        if seen_up_to <= now {
            batch.events.into_iter().for_each(|event| versions.push(seen_up_to, event));
        }
    }
    let changes = versions.finish();
    if changes.is_empty() {
        if entry.is_none() {
            let hint = if key.ends_with(b"/") {
                ". For a prefix: quorate watch --prefix P --from REVISION"
            } else {
                ""
            };
            let text =
                format!("that key does not exist and has no changes since revision {oldest}{hint}");
            return Err(Failed::new(exit::NO, "not_found", text));
        }
        say(format_args!(
            "the key has not changed since revision {oldest}, the oldest that is kept"
        ));
    }
    print_changes(common, args, &key, &changes)
}

fn print_changes(
    common: &Common,
    args: &HistoryArgs,
    key: &[u8],
    changes: &[(u64, Event)],
) -> Result<(), Failed> {
    // Scripts rely on the columns, so add the times only on request or on a terminal.
    let shows_times = args.times || args.at.is_some() || std::io::stdout().is_terminal();
    let stamps = match (shows_times || common.json()).then(|| stamps(common, key)) {
        Some(Err(failed)) if args.times => return Err(failed),
        // The changes are useful without their times.
        Some(Err(failed)) => {
            warn(common.json(), &format!("times and authors are left out: {}", failed.message));
            BTreeMap::new()
        }
        Some(Ok(stamps)) => stamps,
        None => BTreeMap::new(),
    };
    let as_json = |(revision, event): &(u64, Event)| {
        let mut change = watch::as_json(*revision, event);
        if let Some(Stamp { time_ms: Some(time_ms), by, .. }) = stamps.get(revision) {
            change["time"] =
                jiff::Timestamp::from_millisecond(*time_ms).unwrap_or_default().to_string().into();
            change["by"] = by.clone().into();
        }
        change
    };
    let in_words = |(revision, event): &(u64, Event)| {
        let start = stamps.get(revision).map_or("-\t-\t".to_owned(), Stamp::in_words);
        format!("{}{}", if shows_times { &start } else { "" }, watch::in_words(*revision, event))
    };
    print_list(common, "changes", changes, as_json, in_words)
}

/// A page of `/v1/history`.
#[derive(Deserialize)]
struct Stamps {
    changes: Vec<Stamp>,
    more: bool,
}

#[derive(Deserialize)]
struct Stamp {
    revision: u64,
    time_ms: Option<i64>,
    by: Option<String>,
    lease: Option<String>,
}

impl Stamp {
    fn in_words(&self) -> String {
        let by = match (self.by.as_deref(), &self.lease) {
            (Some("") | None, Some(lease)) => format!("(end of lease {lease})"),
            (Some(""), None) => "(no token)".to_owned(),
            (Some(name), _) => escape(name.as_bytes()),
            (None, None) => "-".to_owned(),
        };
        format!("{}\t{by}\t", self.time_ms.map_or("-".to_owned(), revision_at_time::local))
    }
}

/// The time and author of each change of a key, by revision.
fn stamps(common: &Common, key: &[u8]) -> Result<BTreeMap<u64, Stamp>, Failed> {
    let mut nodes = HttpNodes::new(common)?;
    let mut all = BTreeMap::new();
    loop {
        let before = all.keys().next().copied().unwrap_or(u64::MAX);
        let query = format!("/v1/history?key={}&limit=10000&before={before}", percent(key));
        let Stamps { changes, more } = nodes.retry_refusals(&query)?;
        all.extend(changes.into_iter().map(|stamp| (stamp.revision, stamp)));
        if !more {
            return Ok(all);
        }
    }
}

/// Runs `quorate compact`.
///
/// # Errors
/// If the request fails.
pub async fn compact(common: &Common, revision: u64) -> Result<(), Failed> {
    let client = short_lived::with_session(common).await?;
    let answer = client.call(Op::Compact { revision }, None).await;
    short_lived::leave(client).await;
    match answer? {
        Success::Compact { revision, oldest, .. } if common.json() => {
            print_line(json!({"revision": revision, "oldest": oldest}))
        }
        Success::Compact { oldest, .. } => {
            print_line(format_args!("the oldest revision is {oldest}"))
        }
        other => Err(Failed::surprised(&other)),
    }
}

/// Runs `quorate session`.
///
/// # Errors
/// If the request fails. Exit code 1 if the write was not executed or was refused, and 64 if its
/// outcome is no longer known.
pub async fn session(common: &Common, command: &SessionCommand) -> Result<(), Failed> {
    let SessionCommand::Resolve { write: (session, id) } = *command;
    let client = short_lived::sessionless(common).await?;
    let answer = client.call(Op::Resolve { session, id }, None).await?;
    let Success::Resolved(resolved) = answer else { return Err(Failed::surprised(&answer)) };
    let (state, revision, why) = match &*resolved {
        Resolved::Executed(Ok(success)) => {
            let revision = success.place().map(|(revision, _)| revision);
            let at = revision.map_or(String::new(), |revision| format!(", at revision {revision}"));
            ("executed", revision, format!("it was executed{at}"))
        }
        Resolved::Executed(Err(failure)) => {
            ("executed", None, format!("it was refused, and wrote nothing: {failure}"))
        }
        Resolved::NotExecuted => {
            ("not_executed", None, "it was not executed, and never will be".to_owned())
        }
        Resolved::Forgotten => {
            let text = "it is no longer known whether it was executed: its answer was \
                        acknowledged, or its session is gone. It cannot be executed from now on";
            ("forgotten", None, text.to_owned())
        }
    };
    if common.json() {
        print_line(json!({"state": state, "revision": revision}))?;
    } else {
        print_line(why)?;
    }
    match &*resolved {
        Resolved::Executed(Ok(_)) => Ok(()),
        Resolved::Executed(Err(_)) | Resolved::NotExecuted => Err(Failed::silent(exit::NO)),
        Resolved::Forgotten => Err(Failed::silent(exit::UNKNOWN)),
    }
}
