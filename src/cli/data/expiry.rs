//! `ttl` and `touch`: how long a key has left, and extending that.

use quorate_client::{Error, ErrorCode, LeaseInfo, Op, Success};
use quorate_tools::text::escape;
use serde_json::json;

use crate::cli::args::{Common, TouchArgs, TtlArgs};
use crate::cli::shared::connect::{self, short_lived};
use crate::cli::shared::output::{Failed, exit, print_line};

/// Runs `quorate ttl`.
///
/// # Errors
/// If the request fails. Exit code 1 if there is no such key.
pub async fn ttl(common: &Common, args: &TtlArgs) -> Result<(), Failed> {
    let key = connect::key(&args.key, &args.escapes)?;
    let client = short_lived::sessionless(common).await?;
    let answer = client.call(Op::Ttl { key: key.clone() }, None).await;
    match answer.map_err(|error| refused(error, &key))? {
        Success::Lease(LeaseInfo { ttl_ms, left_ms, .. }) if common.json() => {
            print_line(json!({"left_ms": left_ms, "ttl_ms": left_ms.and(Some(ttl_ms))}))
        }
        // In the form that `--ttl` takes.
        Success::Lease(LeaseInfo { left_ms: Some(left_ms), .. }) => {
            print_line(format_args!("{}s", left_ms.div_ceil(1_000)))
        }
        Success::Lease(_) => print_line("never"),
        other => Err(Failed::surprised(&other)),
    }
}

/// Runs `quorate touch`.
///
/// # Errors
/// If the request fails. Exit code 1 if there is no such key.
pub async fn touch(common: &Common, args: &TouchArgs) -> Result<(), Failed> {
    let key = connect::key(&args.key, &args.escapes)?;
    let client = short_lived::with_session(common).await?;
    let answer = client.call(Op::Touch { key: key.clone(), ttl_ms: args.ttl }, None).await;
    // After an unknown outcome, `session resolve` needs the session.
    if answer.as_ref().err().is_none_or(Error::is_certain) {
        short_lived::leave(client).await;
    }
    match answer.map_err(|error| refused(error, &key))? {
        Success::Put { revision, index, .. } if common.json() => {
            print_line(json!({"revision": revision, "index": index}))
        }
        Success::Put { .. } => Ok(()),
        other => Err(Failed::surprised(&other)),
    }
}

fn refused(error: Error, key: &[u8]) -> Failed {
    if matches!(error, Error::NotExecuted { code: ErrorCode::NotFound, .. }) {
        return Failed::new(exit::NO, "not_found", format!("no key \"{}\"", escape(key)));
    }
    error.into()
}
