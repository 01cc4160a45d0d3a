//! Adds, removes and wipes playground nodes.

use std::time::Duration;

use quorate_client::{Client, Error as ClientError};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Admin, Op};

use super::execute::{ANSWER_TIME, Playground};
use crate::Error;
use crate::playground::MAX_NODES;

/// A change waits for two commits, and perhaps for an election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

impl Playground<'_> {
    /// Sends a membership change to the leader.
    async fn ask(&self, admin: Admin) -> Result<(), ClientError> {
        let client = Client::builder().endpoints(self.cluster.clients()).sessionless(true);
        client.start()?.call(Op::Admin(admin), Some(CHANGE_TIMEOUT)).await.map(drop)
    }

    /// Adds a node, which catches up as a learner and then gets a vote.
    pub(super) async fn add(&mut self) -> Result<(), Error> {
        let Some(id) = self.cluster.next_id() else {
            self.fail(format!(
                "all {MAX_NODES} node ids have been used, and an id is never used twice"
            ));
            return Ok(());
        };
        match self.admit(id).await? {
            Ok(()) => self.print(format!("n{id} joins: it catches up, and then gets a vote")),
            Err(why) if why.is_certain() => self.fail(format!("no node was added: {why}")),
            Err(why) => self.fail(format!("n{id} may have been added, but is not started: {why}")),
        }
        Ok(())
    }

    /// Adds a member and starts it with an empty disk. The inner error is the cluster's refusal.
    async fn admit(&mut self, id: u64) -> Result<Result<(), ClientError>, Error> {
        let Some((client, peer)) = self.cluster.addresses(id) else { return Ok(Ok(())) };
        let admin = Admin::AddMember { id: NodeId(id), peer, client, standby: false };
        if let Err(why) = self.ask(admin).await {
            return Ok(Err(why));
        }
        self.cluster.add(id)?;
        self.cluster.start(id)?;
        Ok(Ok(()))
    }

    /// Ends a node's membership, unless somebody else has done so, as with `quorate member remove`.
    async fn expel(&self, id: u64) -> Result<(), ClientError> {
        let removal = self.ask(Admin::RemoveMember { id: NodeId(id), force: false }).await;
        if removal.as_ref().is_err_and(ClientError::is_certain) && self.has_left(id).await {
            return Ok(());
        }
        removal
    }

    /// Whether the leader's list of members lacks a node.
    async fn has_left(&self, id: u64) -> bool {
        let answers = self.console.ask_nodes(self.cluster.clients(), ANSWER_TIME).await;
        let mut statuses = answers.nodes.into_iter().filter_map(|(_, status)| status);
        let leader = statuses.find(|status| Some(status.node) == answers.leader);
        leader.is_some_and(|status| status.members.iter().all(|member| member.id != NodeId(id)))
    }

    /// Removes a node from the cluster and kills it.
    pub(super) async fn remove(&mut self, id: u64) -> Result<(), Error> {
        if let Err(why) = self.expel(id).await {
            let fate = if why.is_certain() { "stays" } else { "may or may not be removed" };
            self.fail(format!("n{id} {fate}: {why}"));
            return Ok(());
        }
        self.cluster.kill(id).await;
        self.cluster.remove(id)?;
        self.print(format!("n{id} is no longer a member"));
        Ok(())
    }

    /// Erases a node's disk. Its votes and log are lost, so it must rejoin as a new member.
    pub(super) async fn wipe(&mut self, id: u64) -> Result<(), Error> {
        self.cluster.kill(id).await;
        if let Err(why) = self.expel(id).await {
            self.fail(format!("n{id} was killed, but its disk was not erased: {why}"));
            return Ok(());
        }
        match self.admit(id).await? {
            Ok(()) => self.print(format!("n{id} has lost its disk, and joins as a new member")),
            Err(why) => {
                self.cluster.remove(id)?;
                self.fail(format!("n{id} has lost its disk, and could not rejoin: {why}"));
            }
        }
        Ok(())
    }
}
