//! Changes a cluster's members and its leader. With tokens, these calls need the role `operator`.

use std::time::Duration;

use quorate_protocol::wire::client::{Admin, Op};
use tokio::time::Instant;

use crate::replacement::Replacement;
use crate::runtime::sleep;
use crate::wait_limits::PAUSE;
use crate::{Client, Error, ErrorCode, Leader, MemberInfo, NodeId, results};

/// How often to look whether a new leader has been elected.
const ELECTION_PAUSE: Duration = Duration::from_millis(20);

/// Whether the leader refuses a change of members that would stop the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safety {
    /// It refuses unless a quorum of the new voters is reachable and up to date.
    Checked,
    /// It makes the change even if voters seem unreachable, as with `--force`.
    Forced,
}

/// New addresses of a member. The default keeps both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// The `host:port` that other nodes connect to.
    pub peer: Option<String>,
    /// The `host:port` that clients connect to.
    pub client: Option<String>,
}

/// The step at which [`Client::replace_member`] failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplaceError {
    /// A check failed, or the removal of the old member.
    #[error(transparent)]
    Removing(Error),
    /// The old member is removed. Call [`Client::add_member`] to finish.
    #[error(
        "the member is removed, and {}not added again (peer {peer}, client {client}): {error}",
        if error.is_certain() { "" } else { "perhaps " }
    )]
    Adding {
        /// The new member's address for other nodes.
        peer: String,
        /// The new member's address for clients.
        client: String,
        /// Why adding it failed.
        error: Box<Error>,
    },
    /// The old member was a standby, and is removed. Call [`Client::add_standby`] to finish.
    #[error(
        "the standby is removed, and {}not added again (peer {peer}, client {client}): {error}",
        if error.is_certain() { "" } else { "perhaps " }
    )]
    AddingStandby {
        /// The new standby's address for other nodes.
        peer: String,
        /// The new standby's address for clients.
        client: String,
        /// Why adding it failed.
        error: Box<Error>,
    },
}

/// The leader after [`Client::transfer_leadership`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transferred {
    /// The new leader. Rarely, another voter than the chosen one wins the election.
    pub leader: Leader,
    /// Its term.
    pub term: u64,
}

/// Members and leadership. Each change returns the members afterwards.
///
/// Unlike writes, these calls have no record in the session. So after [`Error::Unknown`], look at
/// [`members`](Self::members) instead of resolving it. Any other error means that the change was not
/// made. The leader refuses a change with `bad_request` while another is under way.
impl Client {
    /// Adds a node, which becomes a voter once it has caught up. Start it afterwards, with an empty
    /// data directory and `cluster.join`. Other nodes reach it at `peer`, and clients at `client`.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if the id is taken, or an address is invalid or another
    /// member's.
    pub async fn add_member(
        &self,
        id: NodeId,
        peer: impl Into<String>,
        client: impl Into<String>,
    ) -> Result<Vec<MemberInfo>, Error> {
        let peer = peer.into();
        self.change(Admin::AddMember { id, peer, client: client.into(), standby: false }).await
    }

    /// Like [`add_member`](Self::add_member), but the node gets no vote until it is promoted.
    ///
    /// # Errors
    /// See [`add_member`](Self::add_member).
    pub async fn add_standby(
        &self,
        id: NodeId,
        peer: impl Into<String>,
        client: impl Into<String>,
    ) -> Result<Vec<MemberInfo>, Error> {
        let peer = peer.into();
        self.change(Admin::AddMember { id, peer, client: client.into(), standby: true }).await
    }

    /// Gives a standby a vote.
    ///
    /// # Errors
    /// See [`Client::call`] and [`Safety`].
    pub async fn promote_member(
        &self,
        id: NodeId,
        safety: Safety,
    ) -> Result<Vec<MemberInfo>, Error> {
        self.change(Admin::PromoteMember { id, force: safety == Safety::Forced }).await
    }

    /// Removes a member, which may be the leader. Its node ends when it learns of that.
    ///
    /// # Errors
    /// See [`Client::call`] and [`Safety`].
    pub async fn remove_member(
        &self,
        id: NodeId,
        safety: Safety,
    ) -> Result<Vec<MemberInfo>, Error> {
        self.change(Admin::RemoveMember { id, force: safety == Safety::Forced }).await
    }

    /// Records new addresses for a member that keeps its data.
    ///
    /// # Errors
    /// See [`add_member`](Self::add_member). Also `bad_request` if the member does not advertise
    /// the new peer address, and either leads or is needed for a quorum.
    pub async fn move_member(&self, id: NodeId, to: Addresses) -> Result<Vec<MemberInfo>, Error> {
        self.change(Admin::MoveMember { id, peer: to.peer, client: to.client }).await
    }

    /// Removes a member that has lost its data, and adds it again under the same id. Start it
    /// afterwards as after [`add_member`](Self::add_member). A standby stays a standby.
    ///
    /// With [`Safety::Checked`], a voter is replaced only once no other member is a learner. This
    /// waits for that until the client's deadline, and then fails with `bad_request`.
    ///
    /// # Errors
    /// The error says which of the two steps failed. `not_found` if there is no such member.
    pub async fn replace_member(
        &self,
        id: NodeId,
        at: Addresses,
        safety: Safety,
    ) -> Result<Vec<MemberInfo>, ReplaceError> {
        let members = self.members().await.map_err(ReplaceError::Removing)?;
        let plan = Replacement::plan(&members, id, at).map_err(ReplaceError::Removing)?;
        if safety == Safety::Checked {
            plan.await_turn(self, self.deadline()).await.map_err(ReplaceError::Removing)?;
        }
        self.remove_member(id, safety).await.map_err(ReplaceError::Removing)?;
        plan.add(self).await.map_err(|error| plan.unfinished(error))
    }

    /// Waits until a new member has caught up and votes, so that the next change can begin.
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if it is not a member, and `timeout` after `time`.
    pub async fn await_voter(&self, id: NodeId, time: Duration) -> Result<(), Error> {
        if self.await_vote(id, time).await? {
            return Ok(());
        }
        let text = format!(
            "n{id} has not caught up within {} s: is it running with cluster.join, and can the \
             leader reach its peer address?",
            time.as_secs()
        );
        Err(Error::refused(ErrorCode::Timeout, &text))
    }

    /// Whether the member votes within `time`.
    pub(crate) async fn await_vote(&self, id: NodeId, time: Duration) -> Result<bool, Error> {
        let began = Instant::now();
        let mut end_of_change = None;
        loop {
            let members = self.members().await?;
            match members.iter().find(|member| member.id == id) {
                Some(member) if member.role == "voter" => {
                    // The change has two log entries, and the first already lists the member as a
                    // voter.
                    let status = self.status().await?;
                    if status.outgoing.is_empty()
                        && status.commit_index >= *end_of_change.get_or_insert(status.last_index)
                    {
                        return Ok(true);
                    }
                }
                // A node that is still joining knows no members.
                None if !members.is_empty() => return Err(no_member(id)),
                Some(_) | None => {}
            }
            if began.elapsed() >= time {
                return Ok(false);
            }
            sleep(PAUSE).await;
        }
    }

    /// Makes another voter the leader, and waits for its election. With `None`, the leader chooses
    /// the most up-to-date voter.
    ///
    /// # Errors
    /// See [`Client::call`]. The leader refuses if `to` is not a voter. The outcome is unknown if
    /// no successor is seen to take over in time.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<Transferred, Error> {
        let old_term = self.status().await?.term;
        let transfer = Admin::TransferLeadership { to: to.unwrap_or(NodeId(0)) };
        self.call(Op::Admin(transfer), None).await?;
        // The transfer was executed, so no later error may say that nothing was done.
        self.await_successor(old_term, to).await.ok_or_else(|| {
            let reason = "the leader has handed over, and no new leader answers".to_owned();
            Error::Unknown { session: 0, id: 0, reason }
        })
    }

    async fn await_successor(&self, old_term: u64, to: Option<NodeId>) -> Option<Transferred> {
        let began = Instant::now();
        loop {
            let status = self.status().await.ok()?;
            let is_late = began.elapsed() >= self.deadline();
            match status.leader {
                Some(leader) if status.term > old_term || Some(leader.id) == to || is_late => {
                    return Some(Transferred { leader, term: status.term });
                }
                None if is_late => return None,
                Some(_) | None => sleep(ELECTION_PAUSE).await,
            }
        }
    }

    async fn change(&self, admin: Admin) -> Result<Vec<MemberInfo>, Error> {
        self.call(Op::Admin(admin), None).await.map(results::members)
    }
}

pub(crate) fn no_member(id: NodeId) -> Error {
    Error::refused(ErrorCode::NotFound, &format!("n{id} is not a member"))
}
