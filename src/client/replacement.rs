//! The steps of replacing a member. [`Client::replace_member`] and `quorate member replace` share
//! them; the command prints between two steps how to go on after an interruption.

use std::time::Duration;

use quorate_protocol::types::{ChangeRefusal, MemberRole, addresses_collide};

use crate::members::no_member;
use crate::{Addresses, Client, Error, ErrorCode, MemberInfo, NodeId, ReplaceError};

/// A replacement that has passed the checks which would otherwise fail after the removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The member.
    pub id: NodeId,
    /// Its address for other nodes from now on.
    pub peer: String,
    /// Its address for clients from now on.
    pub client: String,
    /// Whether it is a standby, and so stays one.
    pub is_standby: bool,
    /// The learners that must vote before this voter gives up its vote.
    awaited: Vec<NodeId>,
}

impl Replacement {
    /// Plans to replace one of `members`.
    ///
    /// # Errors
    /// `not_found` if it is not a member. `bad_request` if an address is invalid or another member's.
    pub fn plan(members: &[MemberInfo], id: NodeId, at: Addresses) -> Result<Self, Error> {
        let old = members.iter().find(|member| member.id == id).ok_or_else(|| no_member(id))?;
        let peer = at.peer.unwrap_or_else(|| old.peer.clone());
        let client = at.client.unwrap_or_else(|| old.client.clone());
        for address in [&peer, &client] {
            quorate_net::address_of(address)
                .map_err(|why| refused(&format!("an address of n{id} {why}: write host:port")))?;
        }
        let others = || members.iter().filter(|member| member.id != id);
        let collides =
            |it: &&MemberInfo| addresses_collide([&peer, &client], [&it.peer, &it.client]);
        if let Some(other) = others().find(collides) {
            return Err(refused(&ChangeRefusal::AddressTaken(other.id).to_string()));
        }
        let learners = others().filter(|it| it.role == MemberRole::Learner.as_str());
        let is_voter = old.role == MemberRole::Voter.as_str();
        let awaited = learners.filter(|_| is_voter).map(|it| it.id).collect();
        Ok(Self { id, peer, client, is_standby: old.role == MemberRole::Standby.as_str(), awaited })
    }

    /// Waits until the members that were added or replaced earlier have their votes.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if one of them is still a learner after `time`.
    pub async fn await_turn(&self, client: &Client, time: Duration) -> Result<(), Error> {
        for learner in &self.awaited {
            match client.await_vote(*learner, time).await {
                // A learner that is removed meanwhile holds up nothing.
                Ok(true) | Err(Error::NotExecuted { code: ErrorCode::NotFound, .. }) => {}
                Ok(false) => {
                    return Err(refused(&format!(
                        "n{learner} is a new member that does not vote yet, and replacing n{} too \
                         would leave even fewer voters. Start n{learner} and wait until it is a \
                         voter, or remove it. --force skips this check",
                        self.id
                    )));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Adds the member again, once it is removed.
    ///
    /// # Errors
    /// See [`Client::add_member`].
    pub async fn add(&self, client: &Client) -> Result<Vec<MemberInfo>, Error> {
        match self.is_standby {
            true => client.add_standby(self.id, &self.peer, &self.client).await,
            false => client.add_member(self.id, &self.peer, &self.client).await,
        }
    }

    /// The error of a replacement whose [addition](Self::add) has failed.
    pub(crate) fn unfinished(self, error: Error) -> ReplaceError {
        let Self { peer, client, is_standby, .. } = self;
        let error = error.into();
        match is_standby {
            true => ReplaceError::AddingStandby { peer, client, error },
            false => ReplaceError::Adding { peer, client, error },
        }
    }
}

fn refused(why: &str) -> Error {
    Error::refused(ErrorCode::BadRequest, &format!("nothing was changed: {why}"))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn plan(roles: [&str; 3], id: u64) -> Replacement {
        let member = |(role, id): (&str, u64)| MemberInfo {
            id: NodeId(id),
            peer: format!("n{id}:2"),
            client: "balancer:1".to_owned(),
            role: role.to_owned(),
        };
        let members: Vec<_> = roles.into_iter().zip(1..).map(member).collect();
        Replacement::plan(&members, NodeId(id), Addresses::default()).unwrap()
    }

    #[test]
    fn only_a_voter_waits_and_only_for_learners() {
        assert_eq!(plan(["voter", "voter", "learner"], 2).awaited, [NodeId(3)]);
        assert_eq!(plan(["voter", "voter", "standby"], 2).awaited, []);
        assert_eq!(plan(["voter", "standby", "learner"], 2).awaited, []);
        assert_eq!(plan(["voter", "learner", "learner"], 2).awaited, []);
    }

    #[test]
    fn a_failed_addition_says_in_which_role_to_add_the_member() {
        let unfinished = |id| plan(["voter", "voter", "standby"], id).unfinished(refused("why"));
        assert_matches!(unfinished(2), ReplaceError::Adding { peer, .. } if peer == "n2:2");
        assert_matches!(unfinished(3), ReplaceError::AddingStandby { peer, .. } if peer == "n3:2");
    }
}
