//! etcd's NOSPACE alarm.
//!
//! A node has the alarm while its disk is short of space, and it ends by itself. An operator can
//! also raise it, to see how clients behave. Such an alarm is not replicated: it holds for etcd's
//! API on the node that was asked, until it is deactivated there or the node restarts.

use std::collections::BTreeSet;

use quorate_actors::view::space::LOW_SPACE;
use quorate_core::forward::{adds_data, out_of_space};
use quorate_core::kv::WriteOp;
use quorate_core::types::NodeId;
use quorate_core::wire::client::{Failure, Status};
use quorate_etcd::messages::{AlarmAction, AlarmMember, AlarmRequest, AlarmResponse, AlarmType};
use quorate_etcd::{Code, Error};

use super::{Api, Call};

const NO_SPACE: i32 = AlarmType::NoSpace as i32;

pub(super) async fn alarm(call: &Call, request: AlarmRequest) -> Result<AlarmResponse, Error> {
    let own = call.status().await?;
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
    Ok(AlarmResponse { header: Some(call.header(call.revision().await?)), alarms })
}

impl Api {
    /// Whether the node with this status has the alarm.
    pub(super) fn has_space_alarm(&self, status: &Status) -> bool {
        let is_raised = self.is_alarm_raised() && NodeId(status.node) == self.settings.id;
        is_raised || is_short_of_space(status)
    }

    fn is_alarm_raised(&self) -> bool {
        !self.raised_alarms.borrow().is_empty()
    }

    /// Refuses a write that adds data while an operator has raised the alarm.
    pub(super) fn check_alarm(&self, op: &WriteOp) -> Result<(), Failure> {
        if self.is_alarm_raised() && adds_data(op) {
            return Err(out_of_space("an operator has raised the NOSPACE alarm"));
        }
        Ok(())
    }
}

/// Lists this node's alarm and the leader's, whose disk decides whether writes are accepted.
async fn list(call: &Call, request: &AlarmRequest, own: &Status) -> Result<BTreeSet<u64>, Error> {
    if ![AlarmType::None as i32, NO_SPACE].contains(&request.alarm) {
        return Ok(BTreeSet::new());
    }
    let leader = call.api.leader_status().await?;
    let alarmed = [own, &leader].into_iter().filter(|status| is_short_of_space(status));
    let mut members = call.api.raised_alarms.borrow().clone();
    members.extend(alarmed.map(|status| Api::member_id(NodeId(status.node))));
    Ok(members)
}

fn is_short_of_space(status: &Status) -> bool {
    status.alarms.iter().any(|alarm| alarm == LOW_SPACE)
}

async fn activate(
    call: &Call,
    request: &AlarmRequest,
    own: &Status,
) -> Result<BTreeSet<u64>, Error> {
    call.confirm_login().await?;
    call.may_operate("activate_alarm").await?;
    if !is_own_alarm(request, own) {
        let text = "quorate: only NOSPACE can be raised, and only for the member that is asked";
        return Err(Error::new(Code::Unimplemented, text));
    }
    call.api.raised_alarms.borrow_mut().insert(request.member_id);
    call.audit("activate_alarm", Ok(()));
    Ok([request.member_id].into())
}

/// Returns the member whose alarm was cleared. The alarm of a full disk stays.
async fn deactivate(
    call: &Call,
    request: &AlarmRequest,
    own: &Status,
) -> Result<BTreeSet<u64>, Error> {
    call.confirm_login().await?;
    call.may_operate("deactivate_alarm").await?;
    let was_raised = is_own_alarm(request, own)
        && call.api.raised_alarms.borrow_mut().remove(&request.member_id);
    call.audit("deactivate_alarm", Ok(()));
    Ok(was_raised.then_some(request.member_id).into_iter().collect())
}

fn is_own_alarm(request: &AlarmRequest, own: &Status) -> bool {
    request.alarm == NO_SPACE && [0, Api::member_id(NodeId(own.node))].contains(&request.member_id)
}
