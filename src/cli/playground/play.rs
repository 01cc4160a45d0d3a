//! What somebody says is done here.

use std::cell::RefCell;
use std::io::IsTerminal;
use std::sync::Arc;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use quorate_core::wire::client::Status;
use quorate_proxy::{Delay, Place, Way};

use super::proof::Proof;
use super::stage::Stage;
use super::words::{Deed, HELP, Who};
use crate::cli::connect::http_get;
use crate::cli::output::{Failed, exit, print_line};
use crate::cli::status::{ask_all, leader};

/// How long the nodes may take to elect their first leader.
const READY_TIME: Duration = Duration::from_secs(30);
/// How long a node may take to say how it is.
const ANSWER_TIME: Duration = Duration::from_millis(500);

/// A playground that runs.
pub(super) struct Play {
    pub(super) stage: Stage,
    pub(super) proof: Arc<Proof>,
    bar: ProgressBar,
    /// What was told since it was last taken.
    told: RefCell<Vec<String>>,
}

impl Play {
    /// Starts the nodes and the clients.
    pub(super) async fn begin(stage: &mut Stage) -> Result<(u64, Duration), Failed> {
        let began = Instant::now();
        for id in stage.ids() {
            stage.start(id)?;
        }
        loop {
            if let Some(status) = leader(&ask_all(&stage.clients(), ANSWER_TIME).await) {
                return Ok((status.node, began.elapsed()));
            }
            if let Some((id, why)) = stage.ended().pop() {
                let text = format!("node {id} did not start: {why}");
                return Err(Failed::new(exit::INTERNAL, "node", text));
            }
            if began.elapsed() > READY_TIME {
                let text = format!("no leader after {} s", READY_TIME.as_secs());
                return Err(Failed::new(exit::UNREACHABLE, "playground", text));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// A playground whose nodes have a leader.
    pub(super) fn of(stage: Stage) -> Self {
        let proof = Proof::begin(&stage.clients());
        let bar = ProgressBar::new_spinner();
        bar.set_style(
            ProgressStyle::with_template("{msg}")
                .unwrap_or_else(|_| ProgressStyle::default_spinner()),
        );
        let line = Arc::clone(&proof);
        let shown = bar.clone();
        tokio::spawn(async move {
            while !shown.is_finished() {
                shown.set_message(line.line());
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
        });
        Self { stage, proof, bar, told: RefCell::default() }
    }

    /// A line above the one that is always true.
    pub(super) fn tell(&self, line: impl std::fmt::Display) {
        let line = line.to_string();
        if std::io::stderr().is_terminal() {
            self.bar.println(&line);
        } else {
            let _ = print_line(&line);
        }
        self.told.borrow_mut().push(line);
    }

    /// Tells of nodes that have ended by themselves.
    pub(super) fn look_after_nodes(&mut self) {
        for (id, why) in self.stage.ended() {
            self.tell(format!("n{id} has ended by itself: {why}"));
        }
    }

    /// What was told since this was asked last.
    pub(super) fn take_told(&self) -> String {
        std::mem::take(&mut *self.told.borrow_mut()).join("\n")
    }

    /// Does it, and tells what came of it.
    ///
    /// # Errors
    /// When this machine has no more files or processes to give.
    pub(super) async fn act(&mut self, deed: Deed) -> Result<(), Failed> {
        match deed {
            Deed::Heal => {
                self.stage.net.heal();
                for id in self.stage.ids() {
                    self.stage.spoil_disk(id, None)?;
                }
                self.tell("nothing is cut, slow or spoilt any more");
            }
            Deed::Load(rate) => {
                self.proof.set_rate(rate);
                self.tell(format!("{rate} writes a second"));
            }
            Deed::StartAll => {
                for id in self.stage.ids() {
                    if self.stage.start(id)? {
                        self.tell(format!("n{id} is started"));
                    }
                }
            }
            Deed::Cost => self.tell(match self.proof.take_outage() {
                Some(gap) => format!("that cost {} ms without a write", gap.as_millis()),
                None => "that cost nothing".to_owned(),
            }),
            Deed::Cut { from, to, both } => self.cut(from, to, both).await,
            Deed::Add => self.add().await?,
            Deed::Status => self.status().await,
            Deed::Replay => self.replay().await,
            Deed::Help => self.tell(HELP),
            Deed::Wait(_) | Deed::Quit => {}
            Deed::To(who, harm) => {
                if let Some(id) = self.find(who).await {
                    self.act_on(id, harm).await?;
                }
            }
        }
        Ok(())
    }

    async fn act_on(&mut self, id: u64, harm: super::words::Harm) -> Result<(), Failed> {
        use super::words::Harm;
        match harm {
            Harm::Kill => {
                let ran = self.stage.kill(id).await;
                self.tell(format!("n{id} {}", if ran { "is killed" } else { "does not run" }));
            }
            Harm::Start => {
                let word = if self.stage.start(id)? { "is started" } else { "runs already" };
                self.tell(format!("n{id} {word}"));
            }
            Harm::Restart => {
                let word = if self.stage.kill(id).await {
                    "is killed, and started again"
                } else {
                    "is started"
                };
                self.stage.start(id)?;
                self.tell(format!("n{id} {word}"));
            }
            Harm::Pause(time) => {
                let word = if self.stage.pause(id, time) {
                    format!("stands still for {time:?}")
                } else {
                    "does not run".to_owned()
                };
                self.tell(format!("n{id} {word}"));
            }
            Harm::Isolate => {
                for other in self.others(id) {
                    self.cut_ways(id, other, true);
                }
                self.tell(format!("nothing goes between n{id} and the others"));
            }
            Harm::Slow(time) => {
                for other in self.others(id) {
                    let way = Way::new(Place::Node(id), Place::Node(other));
                    self.stage.net.change(way, |rules| rules.delay = Delay::Fixed(time));
                }
                self.tell(format!("what n{id} says to the others takes {time:?}"));
            }
            Harm::Disk(trouble) => {
                self.stage.spoil_disk(id, trouble.word())?;
                self.tell(format!("n{id}'s disk {}", trouble.told()));
            }
            Harm::Wipe => self.wipe(id).await?,
            Harm::Remove => self.remove(id).await?,
        }
        Ok(())
    }

    fn others(&self, id: u64) -> Vec<u64> {
        self.stage.ids().into_iter().filter(|other| *other != id).collect()
    }

    async fn cut(&self, from: Who, to: Who, both: bool) {
        if let (Some(from), Some(to)) = (self.find(from).await, self.find(to).await) {
            if from == to {
                return self.tell("a node is not cut off from itself");
            }
            self.cut_ways(from, to, both);
            self.tell(if both {
                format!("nothing goes between n{from} and n{to}")
            } else {
                format!("nothing goes from n{from} to n{to}")
            });
        }
    }

    fn cut_ways(&self, from: u64, to: u64, both: bool) {
        self.stage.net.change(Way::nodes(from, to), |rules| rules.cut = true);
        if both {
            self.stage.net.change(Way::nodes(to, from), |rules| rules.cut = true);
        }
    }

    /// The number of a node; says so where there is none.
    async fn find(&self, who: Who) -> Option<u64> {
        let ids = self.stage.ids();
        match who {
            Who::Node(id) if ids.contains(&id) => Some(id),
            Who::Node(id) => {
                let names: Vec<String> = ids.iter().map(|id| format!("n{id}")).collect();
                self.tell(format!("there is no n{id}, only {}", names.join(", ")));
                None
            }
            Who::Leader => {
                let answers = ask_all(&self.stage.clients(), ANSWER_TIME).await;
                let found = leader(&answers).map(|status| status.node);
                if found.is_none() {
                    self.tell("no node leads now");
                }
                found
            }
        }
    }

    async fn status(&self) {
        let answers = ask_all(&self.stage.clients(), ANSWER_TIME).await;
        for (id, answer) in self.stage.ids().into_iter().zip(answers) {
            let state = answer.status.map_or_else(
                |_| "does not answer".to_owned(),
                |status| {
                    let Status { role, term, commit_index, .. } = *status;
                    format!("{role}, term {term}, commit {commit_index}")
                },
            );
            self.tell(format!("n{id}  {}  {state}", answer.address));
        }
        self.tell(self.proof.line());
    }

    /// The last failover, as some node tells it.
    async fn replay(&self) {
        for address in self.stage.clients() {
            let asking = move || {
                let mut answer = http_get(&address, "/ui/film").call().ok()?;
                let text = answer.body_mut().read_to_string().ok()?;
                serde_json::from_str::<serde_json::Value>(&text).ok()
            };
            let Ok(Some(film)) = tokio::task::spawn_blocking(asking).await else { continue };
            for step in film["steps"].as_array().into_iter().flatten() {
                let at = Duration::from_micros(step["at"].as_u64().unwrap_or(0));
                let text = step["text"].as_str().unwrap_or_default();
                self.tell(format!("{:>8.1} ms  {text}", at.as_secs_f64() * 1_000.0));
            }
            return;
        }
        self.tell("no node has anything to tell");
    }

    /// Ends everything, and says what was proven.
    pub(super) async fn end(self) -> Result<(), Failed> {
        self.proof.end().await;
        self.bar.finish_and_clear();
        self.stage.clear().await?;
        print_line(self.proof.line())?;
        if self.proof.holds() {
            return Ok(());
        }
        let text = "the cluster broke a promise: please report it";
        Err(Failed::new(exit::INTERNAL, "playground", text))
    }
}
