//! Executes the playground's commands.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_protocol::wire::client::Status;
use quorate_server::ui::PlaygroundReply;

use super::checker::Checker;
use super::cluster::Cluster;
use super::commands::{Action, HELP, Target};
use super::{Console, Summary};
use crate::http::agent_with;
use crate::{Cause, Error};

/// How long the nodes may take to elect their first leader.
const READY_TIME: Duration = Duration::from_secs(30);
/// How long a command that needs a leader waits for an election to end.
const ELECTION_TIME: Duration = Duration::from_secs(5);
/// How long a node may take to report its status.
pub(super) const ANSWER_TIME: Duration = Duration::from_millis(500);

/// A running playground.
pub(super) struct Playground<'a> {
    pub(super) cluster: Cluster,
    pub(super) checker: Arc<Checker>,
    pub(super) console: &'a dyn Console,
    /// The lines printed since the last reply was taken.
    output: RefCell<Vec<String>>,
    /// Whether one of those lines reports a failure.
    failed: Cell<bool>,
}

impl<'a> Playground<'a> {
    /// Starts the nodes. Returns the first leader and how long it took to elect.
    pub(super) async fn begin(
        console: &dyn Console,
        cluster: &mut Cluster,
    ) -> Result<(u64, Duration), Error> {
        let began = Instant::now();
        for id in cluster.ids() {
            cluster.start(id)?;
        }
        loop {
            if let Some(leader) = console.ask_nodes(cluster.clients(), ANSWER_TIME).await.leader {
                return Ok((leader, began.elapsed()));
            }
            if let Some((id, why)) = cluster.ended().pop() {
                let text = format!("node {id} did not start: {why}");
                return Err(Error::new(Cause::NodeExited, text));
            }
            if began.elapsed() > READY_TIME {
                let text = format!("no leader after {} s", READY_TIME.as_secs());
                return Err(Error::new(Cause::NoLeader, text));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Starts the checking clients and the status line, for a cluster that has a leader.
    pub(super) fn of(console: &'a dyn Console, cluster: Cluster) -> Self {
        let checker = Checker::begin(&cluster.clients());

        let line = Arc::clone(&checker);
        console.show_status(Box::new(move || line.line()));
        Self { cluster, checker, console, output: RefCell::default(), failed: Cell::new(false) }
    }

    /// Prints a line above the status line, and adds it to the reply.
    pub(super) fn print(&self, line: impl std::fmt::Display) {
        let line = line.to_string();
        self.console.print(&line);
        self.output.borrow_mut().push(line);
    }

    /// Prints why a command had no effect, and marks its reply as failed.
    pub(super) fn fail(&self, why: impl std::fmt::Display) {
        self.failed.set(true);
        self.print(why);
    }

    /// Reports the nodes that have exited by themselves.
    pub(super) fn report_exits(&mut self) {
        for (id, why) in self.cluster.ended() {
            self.print(format!("n{id} has exited by itself: {why}"));
        }
    }

    /// Returns and resets the output and the result of the commands since the last call.
    pub(super) fn take_reply(&self) -> PlaygroundReply {
        PlaygroundReply::new(self.output.take().join("\n"), !self.failed.take())
    }

    /// Executes an action and prints its result.
    ///
    /// # Errors
    /// If a file cannot be written or a process cannot be started.
    pub(super) async fn act(&mut self, action: Action) -> Result<(), Error> {
        match action {
            Action::Heal => {
                self.cluster.heal()?;
                self.print("all network and disk faults are repaired");
            }
            Action::Load(rate) => {
                self.checker.set_rate(rate);
                self.print(format!("{rate} writes a second"));
            }
            Action::StartAll => {
                for id in self.cluster.ids() {
                    if self.cluster.start(id)? {
                        self.print(format!("n{id} is started"));
                    }
                }
            }
            Action::Cost => self.print(match self.checker.take_cost() {
                Some(gap) => format!("that cost {} ms without a write", gap.as_millis()),
                None => "that cost nothing".to_owned(),
            }),
            Action::Cut { from, to, both } => self.cut(from, to, both).await,
            Action::Add => self.add().await?,
            Action::Status => self.status().await,
            Action::Replay => self.replay().await,
            Action::Help => self.print(HELP),
            Action::Wait(_) | Action::Quit => {}
            Action::To(target, action) => {
                if let Some(id) = self.find(target).await {
                    self.act_on(id, action).await?;
                }
            }
        }
        Ok(())
    }

    async fn act_on(&mut self, id: u64, action: super::commands::NodeAction) -> Result<(), Error> {
        use super::commands::NodeAction;
        match action {
            NodeAction::Kill => {
                if self.cluster.kill(id).await {
                    self.print(format!("n{id} is killed"));
                } else {
                    self.fail(format!("n{id} is not running"));
                }
            }
            NodeAction::Start => {
                if self.cluster.start(id)? {
                    self.print(format!("n{id} is started"));
                } else {
                    self.fail(format!("n{id} is already running"));
                }
            }
            NodeAction::Restart => {
                let word = if self.cluster.kill(id).await {
                    "is killed, and started again"
                } else {
                    "is started"
                };
                self.cluster.start(id)?;
                self.print(format!("n{id} {word}"));
            }
            NodeAction::Pause(time) => {
                if self.cluster.pause(id, time) {
                    self.print(format!("n{id} is paused for {time:?}"));
                } else {
                    self.fail(format!("n{id} is not running"));
                }
            }
            NodeAction::Isolate => {
                for other in self.cluster.others(id) {
                    self.cut_link(id, other, true);
                }
                self.print(format!("traffic is blocked between n{id} and the others"));
            }
            NodeAction::Slow(time) => {
                self.cluster.delay(id, time);
                self.print(format!("messages from n{id} are delayed by {time:?}"));
            }
            NodeAction::Disk(fault) => {
                self.cluster.set_disk_fault(id, fault.word())?;
                self.print(format!("n{id}'s disk {}", fault.description()));
            }
            NodeAction::Wipe => self.wipe(id).await?,
            NodeAction::Remove => self.remove(id).await?,
        }
        Ok(())
    }

    async fn cut(&self, from: Target, to: Target, both: bool) {
        if let (Some(from), Some(to)) = (self.find(from).await, self.find(to).await) {
            if from == to {
                return self.fail("a node cannot be cut off from itself");
            }
            self.cut_link(from, to, both);
            self.print(if both {
                format!("traffic is blocked between n{from} and n{to}")
            } else {
                format!("traffic is blocked from n{from} to n{to}")
            });
        }
    }

    fn cut_link(&self, from: u64, to: u64, both: bool) {
        self.cluster.cut(from, to);
        if both {
            self.cluster.cut(to, from);
        }
    }

    /// Resolves a target to a node id. Prints an error if there is no such node.
    async fn find(&self, target: Target) -> Option<u64> {
        let ids = self.cluster.ids();
        match target {
            Target::Node(id) if ids.contains(&id) => Some(id),
            Target::Node(id) => {
                let names: Vec<String> = ids.iter().map(|id| format!("n{id}")).collect();
                self.fail(format!("there is no n{id}, only {}", names.join(", ")));
                None
            }
            Target::Leader => {
                let found = self.await_leader().await;
                if found.is_none() {
                    self.fail("no node leads now");
                }
                found
            }
        }
    }

    async fn await_leader(&self) -> Option<u64> {
        let began = Instant::now();
        while began.elapsed() < ELECTION_TIME {
            let answers = self.console.ask_nodes(self.cluster.clients(), ANSWER_TIME).await;
            if let Some(leader) = answers.leader {
                return Some(leader);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        None
    }

    async fn status(&self) {
        let answers = self.console.ask_nodes(self.cluster.clients(), ANSWER_TIME).await;
        for (id, (address, status)) in self.cluster.ids().into_iter().zip(answers.nodes) {
            let state = status.map_or_else(
                || "does not answer".to_owned(),
                |status| {
                    let Status { role, term, commit_index, .. } = *status;
                    format!("{role}, term {term}, commit {commit_index}")
                },
            );
            self.print(format!("n{id}  {address}  {state}"));
        }
        self.print(self.checker.line());
    }

    /// Prints the last failover, from the first node that answers.
    async fn replay(&self) {
        // A failover that is under way is the one that the user wants to see.
        self.await_leader().await;
        for address in self.cluster.clients() {
            let asking = move || {
                let agent = agent_with(None, false);
                let mut answer = agent.get(format!("http://{address}/ui/film")).call().ok()?;
                let text = answer.body_mut().read_to_string().ok()?;
                serde_json::from_str::<serde_json::Value>(&text).ok()
            };
            let Ok(Some(film)) = tokio::task::spawn_blocking(asking).await else { continue };
            for step in film["steps"].as_array().into_iter().flatten() {
                let at = Duration::from_micros(step["at"].as_u64().unwrap_or(0));
                let text = step["text"].as_str().unwrap_or_default();
                self.print(format!("{:>8.1} ms  {text}", at.as_secs_f64() * 1_000.0));
            }
            return;
        }
        self.fail("no node has a failover to replay");
    }

    /// Stops the clients and nodes, and returns the result of the checks.
    pub(super) async fn end(mut self) -> Result<Summary, Error> {
        self.checker.stop().await;
        // The final check needs a majority. If this fails, the unread keys are reported below.
        let _ = self.cluster.restore();
        let unread = self.checker.check_all(&self.cluster.clients()).await;
        self.console.clear_status();
        self.cluster.clear().await?;
        let mut lines = Vec::new();
        if unread > 0 {
            lines.push(format!("the final check is incomplete: {unread} keys could not be read"));
        }
        lines.push(self.checker.line());
        if self.checker.holds() {
            return Ok(Summary { lines, outcome: Ok(()) });
        }
        let text = "the cluster broke a promise: please report it";
        Ok(Summary { lines, outcome: Err(Error::new(Cause::Inconsistent, text)) })
    }
}
