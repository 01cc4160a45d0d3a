//! Nodes that come, go, or lose their disk.

use std::time::Duration;

use quorate_client::Client;
use quorate_core::types::NodeId;
use quorate_core::wire::client::{Admin, Op};

use super::play::Play;
use crate::cli::args::MAX_NODES;
use crate::cli::output::Failed;

/// A change waits for two commits, and perhaps for an election.
const PATIENCE: Duration = Duration::from_secs(10);

impl Play {
    /// Asks the leader; says why it does not.
    async fn ask(&self, admin: Admin) -> Result<(), String> {
        let client = Client::builder().endpoints(self.stage.clients()).sessionless(true);
        let asked = async {
            let client = client.connect().await?;
            client.call(Op::Admin(admin), Some(PATIENCE)).await
        };
        match tokio::time::timeout(PATIENCE, asked).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("no leader took it within 10 s".to_owned()),
        }
    }

    /// One more node, which learns and then votes.
    pub(super) async fn add(&mut self) -> Result<(), Failed> {
        let Some(id) = self.stage.next_id() else {
            self.tell(format!("there were {MAX_NODES} nodes, and a number is never used twice"));
            return Ok(());
        };
        match self.admit(id).await? {
            Ok(()) => self.tell(format!("n{id} joins: it learns all there is, and then votes")),
            Err(why) => self.tell(format!("no node is added: {why}")),
        }
        Ok(())
    }

    /// A member with an empty disk.
    async fn admit(&mut self, id: u64) -> Result<Result<(), String>, Failed> {
        let Some((client, peer)) = self.stage.addresses(id) else { return Ok(Ok(())) };
        let admin = Admin::AddMember { id: NodeId(id), peer, client, standby: false };
        if let Err(why) = self.ask(admin).await {
            return Ok(Err(why));
        }
        self.stage.add(id)?;
        self.stage.start(id)?;
        Ok(Ok(()))
    }

    /// One node less.
    pub(super) async fn remove(&mut self, id: u64) -> Result<(), Failed> {
        if let Err(why) = self.ask(Admin::RemoveMember { id: NodeId(id), force: false }).await {
            self.tell(format!("n{id} stays: {why}"));
            return Ok(());
        }
        self.stage.kill(id).await;
        self.stage.remove(id)?;
        self.tell(format!("n{id} is no member any more"));
        Ok(())
    }

    /// A node loses its disk: nobody may count on what it has promised, so it comes back as a new member.
    pub(super) async fn wipe(&mut self, id: u64) -> Result<(), Failed> {
        self.stage.kill(id).await;
        if let Err(why) = self.ask(Admin::RemoveMember { id: NodeId(id), force: false }).await {
            self.tell(format!("n{id} is killed, and keeps its disk: {why}"));
            return Ok(());
        }
        match self.admit(id).await? {
            Ok(()) => self.tell(format!("n{id} has lost its disk, and joins as a new member")),
            Err(why) => {
                self.stage.remove(id)?;
                self.tell(format!("n{id} has lost its disk, and is not taken back: {why}"));
            }
        }
        Ok(())
    }
}
