//! Runs `clients/scenarios.json`, which lists client calls, their expected results, and faults to
//! inject between them.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use quorate_harness::Cluster;
use rustix::process::Signal;
use serde_json::Value;
use tokio::sync::oneshot;

use super::driver::{Came, Driver};
use super::{QUICK, clients};

struct Stage<'a> {
    cluster: Cluster,
    /// The client under test, and a second client in the same language.
    drivers: [Driver; 2],
    begun: HashMap<&'a str, (oneshot::Receiver<Came>, bool)>,
}

/// Runs all scenarios with drivers made by `driver`.
pub(crate) async fn play(driver: &dyn Fn(&Cluster) -> Driver) {
    let text = std::fs::read_to_string(clients().join("scenarios.json")).unwrap();
    let scenarios: Vec<Value> = serde_json::from_str(&text).unwrap();
    assert!(scenarios.len() >= 40, "{}", scenarios.len());
    let cluster = Cluster::start(Path::new(env!("CARGO_BIN_EXE_quorate")), 3, QUICK);
    cluster.leader().await;
    let drivers = [driver(&cluster), driver(&cluster)];
    let mut stage = Stage { cluster, drivers, begun: HashMap::new() };
    for driver in &mut stage.drivers {
        driver.does(&serde_json::json!(["open"])).await.unwrap();
    }
    let mut failed = Vec::new();
    let only = std::env::var("QUORATE_SCENARIO").unwrap_or_default();
    for scenario in &scenarios {
        let name = scenario["name"].as_str().unwrap();
        if !name.contains(&only) {
            continue;
        }
        println!("-- {name}");
        for step in scenario["steps"].as_array().unwrap() {
            if let Err(why) = stage.does(step).await {
                failed.push(format!("{name}: {step}: {why}"));
                break;
            }
        }
        stage.mend().await;
    }
    assert!(failed.is_empty(), "{} of {}:\n{}", failed.len(), scenarios.len(), failed.join("\n"));
}

impl<'a> Stage<'a> {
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
                let end = tokio::time::timeout(
                    Duration::from_secs(60),
                    self.begun.remove(tag).unwrap().0,
                );
                end.await
                    .map_err(|_| "does not end".to_owned())?
                    .map_err(|_| "the driver has ended")?
            }
            None => self.drivers[other].does(&step["do"]).await,
        };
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
        let (what, time) = words.rsplit_once(' ').unwrap_or((words, ""));
        let time = Duration::from_millis(time.parse().unwrap_or(0));
        match (words, what) {
            ("kill leader", _) => {
                let leader = self.cluster.leader().await;
                self.cluster.kill(leader);
            }
            ("stop leader", _) => {
                let leader = self.cluster.leader().await;
                self.cluster.stop(leader);
            }
            ("kill each", _) => {
                for id in self.cluster.ids() {
                    self.cluster.kill(id);
                    self.cluster.start_node(id);
                    self.cluster.settled().await;
                }
            }
            ("start", _) => self.mend().await,
            // Wait until all nodes have applied the same entries.
            ("settle", _) => drop(self.cluster.settled().await),
            (_, "pause leader") => self.pause(time, true).await,
            (_, "pause followers") => self.pause(time, false).await,
            (_, "pause client") => drop(self.drivers[0].pause(time).await),
            (_, "wait") => tokio::time::sleep(time).await,
            _ => panic!("nothing is known of \"{words}\""),
        }
    }

    /// Pauses the leader, or all followers, and resumes them after `time`.
    async fn pause(&mut self, time: Duration, leader: bool) {
        let leads = self.cluster.leader().await;
        for id in self.cluster.ids().into_iter().filter(|id| (*id == leads) == leader) {
            let pid = self.cluster.pid(id);
            self.cluster.signal(id, Signal::STOP);
            tokio::spawn(async move {
                tokio::time::sleep(time).await;
                rustix::process::kill_process(pid, Signal::CONT).ok();
            });
        }
    }

    async fn mend(&mut self) {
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
