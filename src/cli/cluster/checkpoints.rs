//! `snapshot`: makes every node write a checkpoint.

use std::time::Duration;

use quorate_client::{Client, Error};
use quorate_net::retry::Rounds;
use quorate_protocol::wire::client::{Admin, Op, Success};
use serde_json::json;

use crate::cli::args::Common;
use crate::cli::shared::connect::client;
use crate::cli::shared::connect::cluster_filter::ClusterFilter;
use crate::cli::shared::output::{Failed, exit, print_line, warn};

/// How long a node that has answered may take to write a large state.
const WRITING: Duration = Duration::from_secs(60);

/// Runs `quorate snapshot`: writes a checkpoint on every node that answers.
///
/// # Errors
/// If a node has not confirmed its checkpoint.
pub async fn snapshot(common: &Common) -> Result<(), Failed> {
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    let mut last = String::from("no endpoint belongs to the cluster");
    // A failure to print must not prevent checkpoints on the remaining nodes.
    let mut printed = Ok(());
    let (mut is_in_doubt, mut refusal) = (false, None);
    // Keep only one disk busy at a time.
    for (address, client) in connect_to_each(common).await? {
        let asked = match client {
            Ok(client) => match gets_store(common, &client).await {
                Ok(true) => {
                    let answer = client.call(Op::Admin(Admin::Snapshot), Some(WRITING)).await;
                    is_in_doubt |= answer.as_ref().is_err_and(|error| !error.is_certain());
                    answer.map(drop)
                }
                Ok(false) => {
                    last = format!("{address} has no store, so it has nothing to write");
                    warn(common.json(), &last);
                    continue;
                }
                Err(error) => Err(error),
            },
            Err(error) => Err(error),
        };
        match asked {
            Ok(()) => {
                if !common.json() {
                    printed =
                        printed.and(print_line(format_args!("{address}  checkpoint is durable")));
                }
                done.push(address);
            }
            Err(error) => {
                last = error.to_string();
                refusal = refusal
                    .or(Some(Failed::from(error)).filter(|it| it.exit == exit::NOT_PERMITTED));
                warn(common.json(), &format!("{address}: {last}"));
                failed.push(address);
            }
        }
    }
    if done.is_empty() && is_in_doubt {
        return Err(Failed::unknown_change("no checkpoint is confirmed", "it is safe to repeat"));
    }
    if done.is_empty() {
        let text = format!("no checkpoint: {last}");
        return Err(refusal.unwrap_or_else(|| Failed::new(exit::UNREACHABLE, "unreachable", text)));
    }
    if common.json() {
        printed = print_line(json!({"checkpoints": done}));
    }
    if !failed.is_empty() {
        let text = format!("no checkpoint is confirmed at {}", failed.join(", "));
        return Err(Failed::new(exit::NO, "incomplete", text));
    }
    printed
}

/// A client for each endpoint that belongs to the cluster, or why it could not connect.
async fn connect_to_each(common: &Common) -> Result<Vec<(String, Result<Client, Error>)>, Failed> {
    let mut filter = ClusterFilter::new(common)?;
    let deadline = Duration::from_millis(common.timeout_ms);
    let connect = |address: String| {
        let builder = client().endpoint(&address).pinned(true).short_lived(true).deadline(deadline);
        let connecting = async {
            let client = builder.connect().await?;
            Ok::<_, Error>((client.connection().await?.cluster, client))
        };
        (address, tokio::spawn(connecting))
    };
    let mut reached = Vec::new();
    let mut clients = Vec::new();
    for (address, connecting) in filter.endpoints.iter().cloned().map(connect).collect::<Vec<_>>() {
        match connecting.await {
            Ok(Ok((cluster, client))) => {
                filter.hear(&address, &cluster);
                reached.push((address, cluster, client));
            }
            Ok(Err(error)) => clients.push((address, Err(error))),
            Err(_) => {}
        }
    }
    for (address, cluster, client) in reached {
        if filter.admit(&address, &cluster)?.is_ok() {
            clients.push((address, Ok(client)));
        }
    }
    Ok(clients)
}

/// Whether the node has a store within the command's timeout. One that has just started gets it soon.
async fn gets_store(common: &Common, client: &Client) -> Result<bool, Error> {
    let mut rounds = Rounds::within(Duration::from_millis(common.timeout_ms));
    loop {
        let answer = client.call(Op::Status, None).await?;
        if !matches!(answer, Success::Status(status) if status.lacks_store()) {
            return Ok(true);
        }
        let Some(pause) = rounds.next_pause() else { return Ok(false) };
        tokio::time::sleep(pause).await;
    }
}
