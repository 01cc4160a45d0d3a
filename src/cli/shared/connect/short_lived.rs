//! Clients for commands that make a few requests and end. Between distant hosts, most of such a
//! command's time goes into connecting and leaving.

use quorate_client::Client;
use quorate_protocol::wire::client::Consistency;

use super::builder;
use crate::cli::args::Common;
use crate::cli::shared::output::Failed;

/// Connects with a session, so that writes can be retried.
pub(crate) async fn with_session(common: &Common) -> Result<Client, Failed> {
    Ok(builder(common)?.short_lived(true).connect().await?)
}

pub(crate) async fn sessionless(common: &Common) -> Result<Client, Failed> {
    Ok(builder(common)?.sessionless(true).short_lived(true).connect().await?)
}

/// A client for reads. For stale reads, it does not wait for a connection to the leader.
pub(crate) async fn reader(common: &Common, consistency: Consistency) -> Result<Client, Failed> {
    if consistency == Consistency::Stale {
        return Ok(builder(common)?.sessionless(true).start()?);
    }
    sessionless(common).await
}

/// Ends the session, so that the cluster need not wait for it to expire.
pub(crate) async fn leave(client: Client) {
    let _ = client.close().await;
}
