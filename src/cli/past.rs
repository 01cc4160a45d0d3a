//! `history`, `compact` and `session resolve`: commands about past changes and past writes.

use quorate_client::{Error, Event, Watch, Watched};
use quorate_core::wire::client::{Get, Op, Resolved, Success};
use serde_json::json;

use super::args::{Common, HistoryArgs, SessionCommand};
use super::connect::{self, short};
use super::output::{Failed, exit, print_line, print_list};
use super::say::say;
use super::watch;

/// Runs `quorate history`: prints each change of a key that is still in the history.
///
/// # Errors
/// If a request fails. Exit code 1 if the key does not exist and has no changes in the history.
pub async fn history(common: &Common, args: &HistoryArgs) -> Result<(), Failed> {
    let key = connect::key(&args.key, &args.escapes)?;
    let client = short::sessionless(common).await?;
    let answer = client.call(Op::Get(Get { key: key.clone(), ..Get::default() }), None).await?;
    let Success::Get { revision: now, entry, .. } = answer else {
        return Err(Failed::surprised(&answer));
    };
    let begun = |from_revision| {
        client.watch(Watch {
            from_revision,
            progress_ms: 200,
            ..Watch::of(Watched::Key(key.clone()))
        })
    };
    let (mut watching, oldest) = match begun(1).await {
        Ok(watching) => (watching, 1),
        Err(Error::Compacted { revision, .. }) => (begun(revision).await?, revision),
        Err(error) => return Err(error.into()),
    };
    let mut changes = Vec::new();
    let mut seen_up_to = oldest - 1;
    while seen_up_to < now {
        let batch = watching.next().await?;
        seen_up_to = batch.revision;
        if seen_up_to <= now {
            changes.extend(batch.events.into_iter().map(|event| (seen_up_to, event)));
        }
    }
    if changes.is_empty() {
        if entry.is_none() {
            let text =
                format!("that key does not exist and has no changes since revision {oldest}");
            return Err(Failed::new(exit::NO, "not_found", text));
        }
        say(format_args!(
            "the key has not changed since revision {oldest}, the oldest that is kept"
        ));
    }
    let as_json = |(revision, event): &(u64, Event)| watch::as_json(*revision, event);
    let in_words = |(revision, event): &(u64, Event)| watch::in_words(*revision, event);
    print_list(common, "changes", &changes, as_json, in_words)
}

/// Runs `quorate compact`.
///
/// # Errors
/// If the request fails.
pub async fn compact(common: &Common, revision: u64) -> Result<(), Failed> {
    let client = short::with_session(common).await?;
    let answer = client.call(Op::Compact { revision }, None).await;
    short::leave(client).await;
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
    let client = short::sessionless(common).await?;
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
            let text = "nobody knows any more whether it was executed: its answer was acknowledged, or its \
                        session is gone. It cannot be executed from now on";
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
