//! `compact` and `session resolve`: commands about old revisions and past writes.

use quorate_protocol::wire::client::{Op, Resolved, Success};
use serde_json::json;

use crate::cli::args::{Common, SessionCommand};
use crate::cli::shared::connect::short_lived;
use crate::cli::shared::output::{Failed, exit, print_line};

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
