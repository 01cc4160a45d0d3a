//! `lease`: grants, renews, revokes and shows leases.

use std::io::IsTerminal;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_client::{Client, Error};
use quorate_protocol::wire::client::{ErrorCode, Lease, LeaseOp, Op, Success};
use quorate_tools::text::escape;
use serde_json::{Value, json};

use super::holders::{Holders, address, text};
use crate::cli::args::{Common, LeaseCommand};
use crate::cli::shared::confirm::confirm;
use crate::cli::shared::connect::http::{HttpNodes, percent};
use crate::cli::shared::connect::short_lived;
use crate::cli::shared::output::{Failed, exit, print_line, print_list};
use crate::cli::shared::stderr::say;

/// How many of an owner's leases are revoked at a time.
const AT_ONCE: usize = 128;

/// Runs `quorate lease`.
///
/// # Errors
/// If a request fails. Exit code 1 if there is no such lease.
pub async fn lease(common: &Common, command: &LeaseCommand) -> Result<(), Failed> {
    // A session costs two commits, and only writes need one.
    let client = match command {
        LeaseCommand::Show { .. } | LeaseCommand::List => short_lived::sessionless(common).await?,
        LeaseCommand::Grant { .. } | LeaseCommand::Keep { .. } | LeaseCommand::Revoke { .. } => {
            short_lived::with_session(common).await?
        }
    };
    let done = match command {
        LeaseCommand::Grant { ttl } => {
            call_lease(&client, LeaseOp::Grant { lease: 0, ttl_ms: *ttl }).await.and_then(|lease| {
                let object = json!({"lease": lease.lease, "ttl_ms": lease.ttl_ms});
                if common.json() { print_line(object) } else { print_line(lease.lease) }
            })
        }
        LeaseCommand::Keep { lease, once } => keep(common, client.clone(), *lease, *once).await,
        LeaseCommand::Revoke { lease: Some(lease), .. } => revoke(common, &client, *lease).await,
        LeaseCommand::Revoke { owner, yes, .. } => {
            revoke_all(common, &client, owner.as_deref().unwrap_or_default(), *yes).await
        }
        LeaseCommand::Show { lease } => show(common, &client, *lease).await,
        LeaseCommand::List => list(common, &client).await,
    };
    // Close the session now, so that the cluster need not wait for it to expire.
    short_lived::leave(client).await;
    done
}

/// Sends a lease operation and returns the lease from the reply.
async fn call_lease(client: &Client, op: LeaseOp) -> Result<Lease, Failed> {
    match client.call(Op::Lease(op), None).await {
        Ok(Success::Lease(lease)) => Ok(lease),
        Ok(other) => Err(Failed::surprised(&other)),
        Err(error) => Err(refused(error)),
    }
}

/// Converts a client error, using exit code 1 for a lease that does not exist.
fn refused(error: Error) -> Failed {
    let is_gone = matches!(&error, Error::NotExecuted { code: ErrorCode::NotFound, .. });
    let failed = Failed::from(error);
    if is_gone { Failed { exit: exit::NO, ..failed } } else { failed }
}

async fn keep(common: &Common, mut client: Client, lease: u64, once: bool) -> Result<(), Failed> {
    loop {
        let Lease { ttl_ms, .. } = call_lease(&client, LeaseOp::KeepAlive(lease)).await?;
        if once {
            return Ok(());
        }
        // A short timeout must not end the command in a failover that the lease would survive.
        client = client.with_deadline(Duration::from_millis(common.timeout_ms.max(ttl_ms)));
        tokio::time::sleep(Duration::from_millis(ttl_ms / 3)).await;
    }
}

async fn revoke(common: &Common, client: &Client, lease: u64) -> Result<(), Failed> {
    match client.call(Op::Lease(LeaseOp::Revoke(lease)), None).await.map_err(refused)? {
        Success::Delete { revision, deleted, .. } if common.json() => {
            print_line(json!({"lease": lease, "deleted": deleted, "revision": revision}))
        }
        Success::Delete { .. } => Ok(()),
        other => Err(Failed::surprised(&other)),
    }
}

/// Revokes the leases that an owner has now. It can be stopped and run again.
async fn revoke_all(
    common: &Common,
    client: &Client,
    owner: &str,
    yes: bool,
) -> Result<(), Failed> {
    let (leases, keys) = leases_of(common, owner)?;
    if leases.is_empty() {
        return Err(Failed::new(exit::NO, "not_found", "this owner has no lease: see quorate du"));
    }
    confirm(&format!("Revoke {} leases, and delete their {keys} keys?", leases.len()), yes)?;
    let revoke = async |lease| match client.call(Op::Lease(LeaseOp::Revoke(lease)), None).await {
        Ok(Success::Delete { deleted, .. }) => Ok((1, deleted)),
        Ok(other) => Err(Failed::surprised(&other)),
        Err(Error::NotExecuted { code: ErrorCode::NotFound, .. }) => Ok((0, 0)),
        Err(error) => Err(Failed::from(error)),
    };
    let mut results = stream::iter(leases).map(revoke).buffer_unordered(AT_ONCE);
    let (mut revoked, mut deleted) = (0_u64, 0);
    while let Some((leases, keys)) = results.try_next().await? {
        (revoked, deleted) = (revoked + leases, deleted + keys);
    }
    if common.json() {
        return print_line(json!({"revoked": revoked, "deleted": deleted}));
    }
    print_line(format_args!("revoked {revoked} leases with {deleted} keys"))
}

/// The leases of an owner, and how many keys they have.
fn leases_of(common: &Common, owner: &str) -> Result<(Vec<u64>, u64), Failed> {
    let mut nodes = HttpNodes::new(common)?;
    let mut leases: Vec<u64> = Vec::new();
    loop {
        let (known, after) = (leases.len(), leases.last().copied().unwrap_or(0));
        let query = format!("/v1/leases?owner={}&after={after}", percent(owner.as_bytes()));
        let page: Value = nodes.retry(&query)?;
        let listed = page["leases"].as_array().into_iter().flatten();
        leases.extend(listed.filter_map(|lease| lease.as_str()?.parse::<u64>().ok()));
        // Stop at the reported count, or a program that still leaks leases could keep this loop
        // going.
        if leases.len() == known || leases.len() as u64 >= page["count"].as_u64().unwrap_or(0) {
            return Ok((leases, page["keys"].as_u64().unwrap_or(0)));
        }
    }
}

async fn show(common: &Common, client: &Client, lease: u64) -> Result<(), Failed> {
    let lease = call_lease(client, LeaseOp::Info(lease)).await?;
    let keys = lease.keys.clone().unwrap_or_default();
    let holders = Holders::of(common, lease.lease);
    let holder = holders.get(&lease.lease.to_string());
    if common.json() {
        let mut object = as_json(&lease);
        object["owner"] = holders.owner.clone();
        object["from"] = holder.map(address).into();
        let names = keys.iter().map(|key| String::from_utf8_lossy(key).into_owned());
        object["keys"] = names.collect::<Vec<_>>().into();
        return print_line(object);
    }
    print_line(in_words(&lease))?;
    // These lines go to standard error, because scripts read every further output line as a key.
    let owner = holders.owner.is_string().then(|| format!("granted to {}", text(&holders.owner)));
    let from = holder.map(|it| format!("held by {} {}", address(it), text(&it["program"])));
    owner.into_iter().chain(from).filter(|_| !common.quiet).for_each(|line| say(line.trim_end()));
    keys.iter().try_for_each(|key| print_line(escape(key)))
}

async fn list(common: &Common, client: &Client) -> Result<(), Failed> {
    print_list(common, "leases", &client.leases().await?, as_json, in_words)
}

fn as_json(lease: &Lease) -> Value {
    let Lease { lease, ttl_ms, left_ms, .. } = lease;
    json!({"lease": lease, "lease_hex": format!("{lease:016x}"), "ttl_ms": ttl_ms, "left_ms": left_ms})
}

fn in_words(lease: &Lease) -> String {
    let Lease { lease, ttl_ms, left_ms, .. } = lease;
    format!("{}  {} left of {}", named(*lease), span(left_ms.unwrap_or(0)), span(*ttl_ms))
}

/// A lease's number, and on a terminal also its id as etcdctl writes it. Scripts get the number alone.
pub(super) fn named(lease: u64) -> String {
    if std::io::stdout().is_terminal() {
        format!("{lease} ({lease:016x})")
    } else {
        lease.to_string()
    }
}

/// Formats a duration in seconds, or in days if it is longer than 30 days.
fn span(ms: u64) -> String {
    const DAY: f64 = 86_400.0;
    let seconds = Duration::from_millis(ms).as_secs_f64();
    if seconds > 30.0 * DAY { format!("{:.1} d", seconds / DAY) } else { format!("{seconds:.1} s") }
}
