//! etcd's NOSPACE alarm.
//!
//! A node has the alarm while the store is at its quota or the node's disk is short of space. That
//! alarm clears itself. An operator can also raise the alarm, to see how clients behave. Such an
//! alarm is not replicated: it holds for etcd's API on the node that was asked, until it is
//! deactivated there or the node restarts.

use std::collections::BTreeSet;

use quorate_etcd::messages::{AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
use quorate_etcd::{Code, Error};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{ErrorCode, Failure, Status};
use quorate_sync::MutexGuard;

use super::{Api, Call};

const NO_SPACE: i32 = AlarmType::NoSpace as i32;

pub(super) async fn alarm(call: &Call, request: AlarmRequest) -> Result<AlarmResponse, Error> {
    let own = call.client.status().await?;
    let members = match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Get) => list(call, &request, &own).await?,
        Ok(AlarmAction::Activate) => activate(call, &request, &own).await?,
        Ok(AlarmAction::Deactivate) => deactivate(call, &request, &own).await?,
        Err(_) => {
            let text = format!("quorate: {} is not an alarm action", request.action);
            return Err(Error::new(Code::InvalidArgument, text));
        }
    };
    let alarm = |member_id| AlarmMember { member_id, alarm: NO_SPACE };
    let alarms = members.into_iter().map(alarm).collect();
    Ok(AlarmResponse { header: Some(call.header(call.gateway().revision().await?)), alarms })
}

impl Api {
    fn raised_alarms(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.shared.raised_alarms.lock()
    }

    /// Whether the node with this status has the alarm.
    pub(super) fn has_space_alarm(&self, status: &Status) -> bool {
        let is_raised = !self.raised_alarms().is_empty() && NodeId(status.node) == self.settings.id;
        is_raised || status.lacks_space()
    }
}

/// Lists this node's alarm and the leader's, whose disk decides whether writes are accepted.
async fn list(call: &Call, request: &AlarmRequest, own: &Status) -> Result<BTreeSet<u64>, Error> {
    if ![AlarmType::None as i32, NO_SPACE].contains(&request.alarm) {
        return Ok(BTreeSet::new());
    }
    let leader = call.gateway().leader_status().await?;
    let alarmed = [own, &leader].into_iter().filter(|status| status.lacks_space());
    let mut members = call.api.raised_alarms().clone();
    members.extend(alarmed.map(|status| Api::member_id(NodeId(status.node))));
    Ok(members)
}

async fn activate(
    call: &Call,
    request: &AlarmRequest,
    own: &Status,
) -> Result<BTreeSet<u64>, Error> {
    let raise = || {
        let text = "quorate: only NOSPACE can be raised, and only for the member that receives the \
                    request";
        if !is_own_alarm(request, own) {
            return Err(Failure::new(ErrorCode::Unsupported, text));
        }
        call.api.raised_alarms().insert(request.member_id);
        Ok(true)
    };
    call.client.change_alarm("activate_alarm", raise).await?;
    Ok([request.member_id].into())
}

/// Returns the member whose alarm was cleared. The alarm of a full disk stays.
async fn deactivate(
    call: &Call,
    request: &AlarmRequest,
    own: &Status,
) -> Result<BTreeSet<u64>, Error> {
    let mut was_raised = false;
    let clear = || {
        let mut raised = call.api.raised_alarms();
        was_raised = is_own_alarm(request, own) && raised.remove(&request.member_id);
        Ok(!raised.is_empty())
    };
    call.client.change_alarm("deactivate_alarm", clear).await?;
    Ok(was_raised.then_some(request.member_id).into_iter().collect())
}

fn is_own_alarm(request: &AlarmRequest, own: &Status) -> bool {
    request.alarm == NO_SPACE && [0, Api::member_id(NodeId(own.node))].contains(&request.member_id)
}
