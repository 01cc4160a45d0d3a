//! `auth recover`: asks a running node, through its data directory, for a new admin token.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use quorate_protocol::store::TokenRequest;
use quorate_protocol::wire::client::Token;

use crate::cli::args::{Common, RecoverTokenArgs};
use crate::cli::shared::config_file::load;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::say;
use crate::cli::shared::token_file::TokenDestination;
use crate::store::{auth_recovery, locks};

/// How long the node may take to see the request, and then to answer it.
const TAKEN_WITHIN: Duration = Duration::from_secs(10);
const ANSWERED_WITHIN: Duration = Duration::from_secs(40);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) async fn recover(common: &Common, args: &RecoverTokenArgs) -> Result<(), Failed> {
    let dir = running_directory(common, args)?;
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let name = args.name.clone().unwrap_or_else(|| format!("admin-{now}"));
    if !Token::is_name(&name) || args.revoke.as_ref() == Some(&name) {
        let most = Token::NAME_BYTES;
        return Err(Failed::usage(format!(
            "--name must be a new name of 1 to {most} bytes, without spaces"
        )));
    }
    let out = TokenDestination::open(common, args.out.as_deref())?;
    let (secret, hash) = quorate_client::new_token()?;
    let request = TokenRequest { name: name.clone(), hash, revoke: args.revoke.clone() };
    auth_recovery::ask(&dir, &request)
        .map_err(|error| Failed::file(&dir.to_string_lossy(), &error))?;
    await_answer(&dir, &request).await.map_err(|(code, why)| {
        let text = format!(
            "{why}. Run this again; `quorate token list` then shows whether a token \
             \"{name}\" was created and needs to be revoked"
        );
        Failed::new(code, "not_recovered", text)
    })?;
    out.write(&name, &secret)?;
    if !common.quiet {
        let next = if args.revoke.is_none() {
            " Revoke the lost one: quorate token revoke NAME"
        } else {
            ""
        };
        say(format_args!("the new admin token is named {name}, and is not shown again.{next}"));
    }
    Ok(())
}

/// The data directory of a node that runs on this machine.
fn running_directory(common: &Common, args: &RecoverTokenArgs) -> Result<PathBuf, Failed> {
    let dirs = match &args.data_dir {
        Some(dir) => vec![dir.clone()],
        None => load(common)?.nodes.into_iter().map(|node| node.data_dir).collect(),
    };
    dirs.into_iter().find(|dir| locks::is_locked(dir)).ok_or_else(|| {
        let text = "found no data directory that a node is using and that you can read: run this on the \
                    machine of a running node, as its user or as root, or pass --data-dir";
        Failed::new(exit::UNREACHABLE, "unreachable", text)
    })
}

/// Waits for the node. An error comes with its exit code.
async fn await_answer(dir: &Path, request: &TokenRequest) -> Result<(), (i32, String)> {
    let started = Instant::now();
    while started.elapsed() < ANSWERED_WITHIN {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Some(answer) = auth_recovery::take_answer(dir, request) {
            return answer.map_err(|why| (exit::NO, why));
        }
        if started.elapsed() > TAKEN_WITHIN && auth_recovery::withdraw(dir) {
            let why = "the node did not take the request: it may still be starting";
            return Err((exit::UNREACHABLE, why.to_owned()));
        }
    }
    Err((exit::UNREACHABLE, "the node did not answer".to_owned()))
}
