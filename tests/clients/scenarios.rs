//! Runs `clients/scenarios.json`, which lists client calls, their expected results, and faults to
//! inject between them.

use std::collections::HashMap;
use std::process::Command;
use std::time::{Duration, Instant};

use quorate_harness::Cluster;
use rustix::process::{Signal, WaitId, WaitIdOptions, waitid};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::driver::{Came, Driver};
use super::{Language, QUICK, TIMEOUT, clients, secured};
use crate::quorate;

struct Stage<'a> {
    cluster: Cluster,
    /// The client under test, and a second client.
    drivers: Vec<Driver>,
    begun: HashMap<&'a str, (oneshot::Receiver<Came>, bool)>,
    /// The address of the leader that was last killed or paused.
    failed_leader: String,
    /// The tasks that resume paused nodes.
    pauses: JoinSet<()>,
}

pub(crate) fn all() -> Vec<Value> {
    let text = std::fs::read_to_string(clients().join("scenarios.json")).unwrap();
    let scenarios: Vec<Value> = serde_json::from_str(&text).unwrap();
    assert!(scenarios.len() >= 55, "{}", scenarios.len());
    scenarios
}

fn steps(scenario: &Value) -> &[Value] {
    scenario["steps"].as_array().unwrap()
}

/// Removes and returns the scenarios with a fault that begins with one of `words`.
fn take_with(scenarios: &mut Vec<Value>, words: &[&str]) -> Vec<Value> {
    let has_fault = |scenario: &mut Value| {
        let mut faults = steps(scenario).iter().filter_map(|step| step["cluster"].as_str());
        faults.any(|fault| words.iter().any(|word| fault.starts_with(word)))
    };
    scenarios.extract_if(.., has_fault).collect()
}

/// Runs all scenarios in one language.
pub(crate) async fn play(language: Language) {
    play_plain(&language).await;
    play_secure(&language).await;
}

/// Runs the scenarios without TLS and tokens. Those that mostly wait run beside the others, on
/// clusters of their own.
pub(crate) async fn play_plain(driver: &impl Fn() -> Command) {
    let mut plain = all();
    plain.retain(|scenario| scenario["secure"] != true);
    let waiting = take_with(&mut plain, &["wait", "pause client"]);
    let pausing = take_with(&mut plain, &["pause"]);
    let play = async |part: Vec<Value>| Stage::plain([driver; 2]).await.play(&part).await;
    tokio::join!(play(plain), play(waiting), play(pausing));
}

/// Runs the scenarios with TLS and tokens.
pub(crate) async fn play_secure(driver: &impl Fn() -> Command) {
    let mut secure = all();
    secure.retain(|scenario| scenario["secure"] == true);
    Stage::secure(driver()).await.play(&secure).await;
}

/// Runs the scenarios for two clients, each in its own language.
pub(crate) async fn play_mixed(languages: [Language; 2]) {
    let mut scenarios = all();
    scenarios.retain(|scenario| steps(scenario).iter().any(|step| step["other"] == true));
    Stage::plain(languages).await.play(&scenarios).await;
}

impl<'a> Stage<'a> {
    async fn plain(languages: [impl Fn() -> Command; 2]) -> Self {
        let cluster = Cluster::start(quorate(), 3, QUICK);
        cluster.leader().await;
        let drivers = languages.map(|language| Driver::start(language(), &cluster.endpoints()));
        Self::open(cluster, drivers.into(), "open").await
    }

    /// A node with TLS and tokens, and one client that is configured by its environment.
    async fn secure(mut command: Command) -> Self {
        let cluster = secured::start().await;
        command.env("QUORATE_ENDPOINTS", format!(" {}, ", cluster.endpoint(1)));
        command.env("QUORATE_CA", secured::ca(&cluster));
        command.env("QUORATE_TOKEN_FILE", secured::token_file(&cluster));
        command.env("QUORATE_CERT", "");
        let driver = Driver::start(command, &cluster.endpoints());
        Self::open(cluster, vec![driver], "open from environment").await
    }

    async fn open(cluster: Cluster, drivers: Vec<Driver>, step: &str) -> Self {
        for driver in &drivers {
            driver.does(&json!([step])).await.unwrap();
        }
        Self {
            cluster,
            drivers,
            begun: HashMap::new(),
            failed_leader: String::new(),
            pauses: JoinSet::new(),
        }
    }

    async fn play(mut self, scenarios: &'a [Value]) {
        let mut failed = Vec::new();
        let only = std::env::var("QUORATE_SCENARIO").unwrap_or_default();
        for scenario in scenarios {
            let name = scenario["name"].as_str().unwrap();
            if !name.contains(&only) {
                continue;
            }
            println!("-- {name}");
            for step in steps(scenario) {
                if let Err(why) = self.passes(step).await {
                    println!("   {name}: {step}: {why}");
                    failed.push(name);
                    break;
                }
            }
            while self.pauses.join_next().await.is_some() {}
            self.repair().await;
        }
        assert!(failed.is_empty(), "{} of {}: {failed:#?}", failed.len(), scenarios.len());
    }

    /// Runs a step. One marked `eventually` is repeated until it has the expected result.
    async fn passes(&mut self, step: &'a Value) -> Result<(), String> {
        let began = Instant::now();
        loop {
            let result = self.does(step).await;
            if result.is_ok() || step["eventually"] != true || began.elapsed() > TIMEOUT {
                return result;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Whether a log line has the failed leader's address, and enough words for a reason. On a busy
    /// machine the leader may seem distant, so that a follower relays the client and gives the reason.
    fn explains_failover(&self, log: &Came) -> bool {
        let mut lines = log.iter().filter_map(Value::as_array).flatten().filter_map(Value::as_str);
        lines.any(|line| {
            (line.contains(&self.failed_leader) && line.split(' ').count() > 4)
                || line.contains("the route to the leader has changed")
                || line.contains("the leader was lost before it answered")
        })
    }

    async fn does(&mut self, step: &'a Value) -> Result<(), String> {
        if let Some(words) = step["cluster"].as_str() {
            self.happens(words).await;
            return Ok(());
        }
        let other = usize::from(step["other"] == true);
        if let Some(tag) = step["begin"].as_str() {
            let end = self.drivers[other].begin(&step["do"]);
            self.begun.insert(tag, (end, other == 1));
            return Ok(());
        }
        let came = match step["end"].as_str() {
            Some(tag) => {
                let end = tokio::time::timeout(TIMEOUT, self.begun.remove(tag).unwrap().0);
                end.await
                    .map_err(|_| "does not end".to_owned())?
                    .map_err(|_| "the driver has ended")?
            }
            None => self.drivers[other].does(&step["do"]).await,
        };
        if step["explains failover"] == true && !self.explains_failover(&came) {
            return Err(format!("no reason for leaving {}: {came:?}", self.failed_leader));
        }
        if step["is not empty"] == true && came == Ok(json!([])) {
            return Err("it is empty".to_owned());
        }
        let wanted = match (&step["fails"], &step["gives"]) {
            (Value::String(how), _) => Err(how.clone()),
            (_, gives) => Ok(expected(gives)),
        };
        // For most steps the result does not matter.
        let is_any = step.get("gives").is_none() || step["gives"] == "*";
        let is_good = if is_any && wanted.is_ok() { came.is_ok() } else { came == wanted };
        if is_good { Ok(()) } else { Err(format!("{came:?}")) }
    }

    /// Injects a fault, given as a `quorate playground` command.
    async fn happens(&mut self, words: &str) {
        let (what, argument) = words.rsplit_once(' ').unwrap_or((words, ""));
        let time = Duration::from_millis(argument.parse().unwrap_or(0));
        match (words, what) {
            ("kill leader", _) => {
                let leader = self.cluster.leader().await;
                self.failed_leader = self.cluster.endpoint(leader).to_owned();
                self.cluster.kill(leader);
            }
            ("kill each", _) => {
                for id in self.cluster.ids() {
                    self.cluster.kill(id);
                    self.cluster.start_node(id);
                    self.cluster.settled().await;
                }
            }
            ("kill all", _) => self.cluster.ids().into_iter().for_each(|id| self.cluster.kill(id)),
            ("start", _) => self.repair().await,
            // Wait until all nodes have applied the same entries.
            ("settle", _) => drop(self.cluster.settled().await),
            (_, "pause leader") => self.pause(time, true).await,
            (_, "pause followers") => self.pause(time, false).await,
            (_, "pause client") => self.drivers[0].pause(time).await,
            (_, "issue token") => secured::issue_token(&self.cluster, argument).await,
            (_, "limit token") => secured::limit_token(&self.cluster, argument).await,
            (_, "revoke token") => secured::revoke_token(&self.cluster, argument).await,
            ("replace CA", _) => secured::replace_ca(&mut self.cluster).await,
            (_, "wait") => tokio::time::sleep(time).await,
            _ => panic!("nothing is known of \"{words}\""),
        }
    }

    /// Pauses the leader, or all followers, and resumes them after `time`.
    async fn pause(&mut self, time: Duration, leader: bool) {
        let leads = self.cluster.leader().await;
        self.failed_leader = self.cluster.endpoint(leads).to_owned();
        for id in self.cluster.ids().into_iter().filter(|id| (*id == leads) == leader) {
            let pid = self.cluster.pid(id);
            self.cluster.signal(id, Signal::STOP);
            // The threads stop only once one of them has run. Until then, the node can serve a call.
            waitid(WaitId::Pid(pid), WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT).unwrap();
            self.pauses.spawn(async move {
                tokio::time::sleep(time).await;
                rustix::process::kill_process(pid, Signal::CONT).ok();
            });
        }
    }

    async fn repair(&mut self) {
        for id in self.cluster.ids() {
            if !self.cluster.is_running(id) {
                self.cluster.start_node(id);
            }
        }
        self.cluster.leader().await;
    }
}

/// The result that a scenario expects. `{"upto": 3}` means `0,1,2,`.
fn expected(gives: &Value) -> Value {
    gives["upto"].as_u64().map_or_else(
        || gives.clone(),
        |count| (0..count).map(|number| format!("{number},")).collect::<String>().into(),
    )
}
