//! Stops each tool that changes data, runs it again, and compares the result with an undisturbed run.
//!
//! The stops are spread over the time that the undisturbed run has taken. A seed chooses the exact
//! moment, and whether the tool is killed, is interrupted, or loses its leader. `QUORATE_STOPS` sets
//! their number.

use std::fmt::Write;
use std::process::Stdio;
use std::time::{Duration, Instant};

use quorate_harness::{Cluster, Running, split, wait_until};
use quorate_raft::Random;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::etcd::Etcd;
use super::{contents, fill};
use crate::etcd::{Gateway, b64, start};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Tool {
    Import,
    Rollback,
    Restore,
    Recover,
    Migrate,
}

/// A cluster just before a tool is run.
struct Scene {
    tool: Tool,
    cluster: Cluster,
    etcd: Option<Etcd>,
    line: String,
}

fn run(cluster: &Cluster, line: &str) -> String {
    cluster.quorate(&split(&in_dir(cluster, line))).success()
}

fn in_dir(cluster: &Cluster, line: &str) -> String {
    format!("--timeout-ms 20000 {}", line.replace("DIR", cluster.dir.path().to_str().unwrap()))
}

fn write_keys(cluster: &Cluster, value: &str) {
    let mut lines = String::new();
    (0..3_000).for_each(|number| writeln!(lines, "app/{number}\t{value} {number}").unwrap());
    std::fs::write(cluster.dir.path().join("keys"), lines).unwrap();
}

impl Scene {
    fn of(tool: Tool) -> Self {
        let has_leader = [Tool::Import, Tool::Rollback, Tool::Migrate].contains(&tool);
        // The history holds only one round of changes, so a rollback evicts the revision that it
        // reads.
        let mut cluster = start(if has_leader { 3 } else { 1 }, "history_bytes = 1_000_000\n");
        write_keys(&cluster, "good");
        if ![Tool::Import, Tool::Migrate].contains(&tool) {
            run(&cluster, "import DIR/keys");
        }
        let etcd = (tool == Tool::Migrate).then(|| Etcd::start(1));
        let line = match tool {
            Tool::Import => "import DIR/keys".to_owned(),
            Tool::Rollback => {
                write_keys(&cluster, "bad");
                run(&cluster, "import DIR/keys");
                "rollback --prefix app/ --to 3001 --yes".to_owned()
            }
            Tool::Restore => {
                run(&cluster, "backup save DIR/backup");
                cluster.kill(1);
                cluster.wipe(1);
                "restore DIR/backup".to_owned()
            }
            Tool::Recover => {
                cluster.kill(1);
                "recover --from DIR/n1 --out DIR/backup".to_owned()
            }
            Tool::Migrate => copy(etcd.as_ref().unwrap(), &cluster),
        };
        Self { tool, line: in_dir(&cluster, &line), cluster, etcd }
    }

    /// Runs the tool and disturbs it after `after`. Returns whether it still exited with 0.
    async fn disturb(&mut self, after: Duration, signal: Option<Signal>) -> bool {
        let has_nodes = self.cluster.is_started(1);
        let leader = if has_nodes { Some(self.cluster.leader().await) } else { None };
        let said = self.cluster.dir.path().join("said");
        let file = || std::fs::File::options().create(true).append(true).open(&said).unwrap();
        let mut command = self.cluster.command(&split(&self.line));
        let mut tool = Running::start(command.stdout(file()).stderr(file()));
        tokio::time::sleep(after).await;
        if let (None, Some(leader)) = (signal, leader) {
            self.cluster.kill(leader);
            self.cluster.start_node(leader);
        } else {
            kill_process(Pid::from_child(&tool), signal.unwrap_or(Signal::KILL)).unwrap();
        }
        let is_done = tool.wait().unwrap().success();
        let said = std::fs::read_to_string(said).unwrap();
        if let Some(etcd) = self.etcd.as_ref().filter(|_| !is_done) {
            let alarms = etcd.gateway().ok("/maintenance/alarm", &json!({}));
            let last = said.lines().last().unwrap_or_default();
            let is_said = last.contains("alarm disarm") || last.contains("open for writes");
            assert!(alarms["alarms"].is_null() || is_said, "etcd is frozen after: {said}");
        }
        is_done
    }

    fn run_again(&self) {
        let again = self.cluster.quorate(&split(&self.line));
        // A tool that is stopped after its last step may find that nothing is left to do.
        let is_late =
            ["is not empty", "exists", "not kept"].iter().any(|it| again.err.contains(it));
        assert!(again.code == Some(0) || is_late, "{:?}: {}", self.tool, again.text());
    }

    fn result(mut self) -> String {
        match self.tool {
            Tool::Recover => return run(&self.cluster, "export --from DIR/backup"),
            Tool::Restore => self.cluster.start_node(1),
            Tool::Import | Tool::Rollback => {}
            Tool::Migrate => {
                let node = Gateway::at(self.cluster.endpoint(1));
                node.wait_until_healthy();
                node.ok("/kv/put", &json!({"key": b64("open")}));
                return contents(&node, super::revision(&node) - 20).to_string();
            }
        }
        run(&self.cluster, "export")
    }
}

/// Copies etcd, and returns the command that finishes the move.
fn copy(etcd: &Etcd, cluster: &Cluster) -> String {
    fill(&etcd.gateway());
    let line = format!("migrate --from {}", etcd.addresses[0]);
    let log = cluster.dir.path().join("following");
    let mut command = cluster.command(&split(&in_dir(cluster, &line)));
    let _following =
        Running::start(command.stdout(std::fs::File::create(&log).unwrap()).stderr(Stdio::null()));
    wait_until("a copy", || std::fs::read_to_string(&log).unwrap().contains("following etcd"));
    format!("{line} --finish")
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_tool_that_is_stopped_anywhere_and_run_again_gives_the_result_of_an_undisturbed_run() {
    let stops: u32 = std::env::var("QUORATE_STOPS").map_or(3, |count| count.parse().unwrap());
    for tool in [Tool::Import, Tool::Rollback, Tool::Restore, Tool::Recover, Tool::Migrate] {
        let scene = Scene::of(tool);
        let started = Instant::now();
        scene.cluster.quorate(&split(&scene.line)).success();
        let (time, wanted) = (started.elapsed(), scene.result());
        assert!(wanted.len() > 10_000 && !wanted.contains("bad "), "{tool:?}");
        for seed in 0..stops {
            let within = u32::try_from(Random::new(seed.into()).below(100)).unwrap();
            let after = time * (100 * seed + within) / (100 * stops);
            let signal = [None, Some(Signal::KILL), Some(Signal::INT)][seed as usize % 3];
            let mut scene = Scene::of(tool);
            if !scene.disturb(after, signal).await {
                scene.run_again();
            }
            assert!(scene.result() == wanted, "{tool:?}, seed {seed}, after {after:?}");
        }
    }
}
