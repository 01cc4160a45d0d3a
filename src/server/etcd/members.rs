//! The calls that list and change the members, and that move the leadership.

use quorate_actors::gateway::unexpected;
use quorate_actors::lifecycle::is_announced;
use quorate_core::replica::refusals::is_change_refusal;
use quorate_etcd::messages::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse,
    MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse,
    MemberUpdateRequest, MemberUpdateResponse, MoveLeaderRequest, MoveLeaderResponse,
};
use quorate_etcd::{Code, Error};
use quorate_protocol::types::{ChangeRefusal, MemberRole, NodeId};
use quorate_protocol::wire::client::{Admin, ErrorCode, Failure, MemberInfo, Success};

use super::{Api, Call};
use crate::http::force_move_member::ADDRESS_BYTES;

pub(super) async fn list(
    call: &Call,
    request: MemberListRequest,
) -> Result<MemberListResponse, Error> {
    if request.linearizable {
        call.api.send_on_without_store()?;
        call.gateway().catch_up().await?;
    }
    let members = listed(call, &call.gateway().figures().members);
    // Never answer with an empty list: kubeadm also asks a new member, and assumes that an unlisted
    // learner was promoted.
    if members.is_empty() {
        return Err(Error::new(Code::Unavailable, "quorate: this member has not joined yet"));
    }
    Ok(MemberListResponse { header: Some(call.header(0)), members })
}

/// Adds a member that has no vote until it has caught up, so the quorum stays as it is.
pub(super) async fn add(
    call: &Call,
    request: MemberAddRequest,
) -> Result<MemberAddResponse, Error> {
    call.client.may_operate("add_member").await?;
    let peer = unused_address(call, &request.peer_urls, None).await?;
    // Concurrent calls for one address choose the same id, and the leader accepts only the first.
    let id = free_id(call);
    let admin = Admin::AddMember { id, client: peer.clone(), peer, standby: request.is_learner };
    let members = change(call, id, admin).await?;
    let member = members.iter().find(|member| member.id == Api::member_id(id)).cloned();
    Ok(MemberAddResponse { header: Some(call.header(0)), member, members })
}

/// The lowest id that the cluster has never used. As in etcd, a repeated removal then cannot hit
/// a new member.
fn free_id(call: &Call) -> NodeId {
    let (_, members) = call.api.node_status.membership();
    let mut id = NodeId(1);
    while members.member(id).is_some() || members.removed.contains(&id) {
        id.0 += 1;
    }
    id
}

pub(super) async fn remove(
    call: &Call,
    request: MemberRemoveRequest,
) -> Result<MemberRemoveResponse, Error> {
    let id = Api::node_id(request.id).ok_or(Error::MEMBER_NOT_FOUND)?;
    let members = change(call, id, Admin::RemoveMember { id, force: false }).await?;
    Ok(MemberRemoveResponse { header: Some(call.header(0)), members })
}

pub(super) async fn promote(
    call: &Call,
    request: MemberPromoteRequest,
) -> Result<MemberPromoteResponse, Error> {
    let id = Api::node_id(request.id).ok_or(Error::MEMBER_NOT_FOUND)?;
    let members = change(call, id, Admin::PromoteMember { id, force: false }).await?;
    Ok(MemberPromoteResponse { header: Some(call.header(0)), members })
}

pub(super) async fn update(
    call: &Call,
    request: MemberUpdateRequest,
) -> Result<MemberUpdateResponse, Error> {
    call.client.may_operate("move_member").await?;
    let id = Api::node_id(request.id).ok_or(Error::MEMBER_NOT_FOUND)?;
    let peer = Some(unused_address(call, &request.peer_urls, Some(id)).await?);
    let is_waiting =
        call.api.node_status.members().iter().any(|it| it.id == id && !is_announced(it));
    let client = peer.clone().filter(|_| is_waiting);
    let members = change(call, id, Admin::MoveMember { id, peer, client }).await?;
    Ok(MemberUpdateResponse { header: Some(call.header(0)), members })
}

pub(super) async fn move_leader(
    call: &Call,
    request: MoveLeaderRequest,
) -> Result<MoveLeaderResponse, Error> {
    let to = Api::node_id(request.target_id).ok_or(Error::BAD_TRANSFEREE)?;
    match call.client.admin(Admin::TransferLeadership { to }).await {
        Ok(_) => Ok(MoveLeaderResponse::default()),
        Err(failure) if failure.code == ErrorCode::BadRequest => Err(Error::BAD_TRANSFEREE),
        Err(failure) => Err(explained(failure)),
    }
}

/// Whether the member receives the log without having a vote.
pub(super) fn is_learner(member: &MemberInfo) -> bool {
    [MemberRole::Learner, MemberRole::Standby].iter().any(|role| member.role == role.as_str())
}

/// Changes member `id`, and returns the members after the change.
async fn change(call: &Call, id: NodeId, admin: Admin) -> Result<Vec<Member>, Error> {
    let failure = match call.client.admin(admin).await {
        Ok(Success::Members(members)) => return Ok(listed(call, &members)),
        Ok(_) => unexpected(),
        Err(failure) => failure,
    };
    let overtaken = "quorate: another member was added at the same time: retry";
    let errors = [
        (ChangeRefusal::Exists(id), Error::new(Code::Unavailable, overtaken)),
        (ChangeRefusal::Unknown(id), Error::MEMBER_NOT_FOUND),
        (ChangeRefusal::NothingToChange(id), Error::NOT_LEARNER),
        (ChangeRefusal::NotCaughtUp(id), Error::LEARNER_NOT_READY),
        (ChangeRefusal::WouldLoseQuorum, Error::NOT_ENOUGH_STARTED),
        (ChangeRefusal::WouldCutVoter(id), Error::NOT_ENOUGH_STARTED),
        (ChangeRefusal::NoVoterLeft, Error::NOT_ENOUGH_STARTED),
    ];
    let known = errors.into_iter().find(|(why, _)| is_change_refusal(&failure, *why));
    Err(known.map_or_else(|| explained(failure), |(_, error)| error))
}

/// Keeps the leader's reason for a temporary refusal, for which etcd has no text.
fn explained(failure: Failure) -> Error {
    if failure.code == ErrorCode::Overloaded || is_change_refusal(&failure, ChangeRefusal::UnderWay)
    {
        return Error::new(Code::Unavailable, format!("quorate: {}", failure.message));
    }
    failure.into()
}

fn listed(call: &Call, members: &[MemberInfo]) -> Vec<Member> {
    let url = |is_encrypted: bool, address: &str| {
        let scheme = if is_encrypted { "https" } else { "http" };
        vec![format!("{scheme}://{address}")]
    };
    let node_status = &call.api.node_status;
    let tls = node_status.tls.as_ref();
    // If both http and https are served, each client gets the scheme that it is using.
    let encrypts_clients =
        tls.is_some_and(|tls| tls.clients.is_some() && (call.is_encrypted || !tls.also_clear));
    let (_, recorded) = node_status.membership();
    let name = |id| node_status.shared.names.of(id, &recorded).unwrap_or_else(|| format!("n{id}"));
    let member = |member: &MemberInfo| Member {
        id: Api::member_id(member.id),
        // Clients treat a member without a name as not started, and do not dial it.
        name: if is_announced(member) {
            name(member.id)
        } else {
            recorded.member(member.id).map(|it| it.name.clone()).unwrap_or_default()
        },
        peer_urls: url(tls.is_some_and(|tls| tls.peers.is_some()), &member.peer),
        // Clients connect to these URLs, so only real ones are listed.
        client_urls: if is_announced(member) {
            url(encrypts_clients, &member.client)
        } else {
            vec![]
        },
        is_learner: is_learner(member),
    };
    members.iter().map(member).collect()
}

/// The `host:port` in `urls`, which must not be in use except as the peer address of `owner`.
async fn unused_address(
    call: &Call,
    urls: &[String],
    owner: Option<NodeId>,
) -> Result<String, Error> {
    if urls.len() > 1 {
        let text = "quorate: a member has one peer address: give one URL";
        return Err(Error::new(Code::InvalidArgument, text));
    }
    let address = urls.first().and_then(|url| address_in(url)).ok_or(Error::MEMBER_BAD_URLS)?;
    call.gateway().catch_up().await?;
    let uses_it = |member: &MemberInfo| {
        is_announced(member) && member.client.eq_ignore_ascii_case(address)
            || Some(member.id) != owner && member.peer.eq_ignore_ascii_case(address)
    };
    if call.api.node_status.members().iter().any(uses_it) {
        return Err(Error::PEER_URLS_EXIST);
    }
    Ok(address.to_owned())
}

fn address_in(url: &str) -> Option<&str> {
    let address = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"))?;
    (address.len() <= ADDRESS_BYTES && quorate_net::address_of(address).is_ok()).then_some(address)
}
