//! Looks for the cluster of a member that may have lost its directory.

use std::thread::sleep;
use std::time::Duration;

use quorate_core::start::MemberWithData;
use quorate_etcd::takeover::Stage;

use super::Context;
use super::server::TakeoverServer;
use crate::Error;

/// Members dial a missing one at least twice a second.
const LISTENING_TIME: Duration = Duration::from_millis(800);

/// Asks the listed members. A node that lists none waits for a call instead.
pub(super) fn member_with_data(context: &Context<'_>) -> Result<MemberWithData, Error> {
    let listed: Vec<_> =
        context.config.cluster.other_peers().map(|(_, it)| it.to_owned()).collect();
    let found = if listed.is_empty() { caller(context)? } else { etcd_among(context, &listed) };
    Ok(found.unwrap_or_default())
}

fn caller(context: &Context<'_>) -> Result<Option<MemberWithData>, Error> {
    let server = TakeoverServer::open(context, Vec::new(), Stage::Empty)?;
    sleep(LISTENING_TIME);
    Ok(server.caller().map(|from| MemberWithData::Caller(from.to_string())))
}

fn etcd_among(context: &Context<'_>, listed: &[String]) -> Option<MemberWithData> {
    let mut stages = context.peers.stages(listed).into_iter();
    let (address, _) = stages.find(|(_, it)| matches!(it, Stage::Etcd | Stage::Waiting { .. }))?;
    Some(MemberWithData::Etcd(address))
}
