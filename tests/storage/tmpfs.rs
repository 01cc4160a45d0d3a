//! A data directory in memory is refused, except in a trial or on request.

use std::path::Path;
use std::process::Stdio;

use quorate_harness::{Cluster, Running, Setup, split, wait_until};
use quorate_node::{Config, ErrorKind, Node};
use tempfile::TempDir;

use crate::quorate;

fn assert_refused(cluster: &Cluster, line: &str, directory: &Path) {
    let (code, said) = cluster.quorate(&split(line)).code_and_text();
    let cause = format!("{} is in memory", directory.display());
    assert!(code == Some(78) && said.contains(&cause), "{line}: {said}");
    assert!(said.contains("storage.allow_tmpfs = true"), "{line}: {said}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_directory_in_memory_serves_only_a_trial_or_on_request_and_doctor_names_it() {
    let memory = TempDir::new_in("/dev/shm").unwrap();
    let directory = memory.path().join("new/n1");
    let mut cluster = Setup::new(quorate(), 1).prepare();
    cluster.edit_config("\"n1\"", &format!("\"{}\"", directory.display()));
    let backup = cluster.dir.path().join("saved.backup").display().to_string();
    for line in ["node --id 1", "config check", &format!("restore {backup}")] {
        assert_refused(&cluster, line, &directory);
    }
    assert_eq!(memory.path().read_dir().unwrap().count(), 0);

    // The harness starts a trial.
    cluster.start_node(1);
    cluster.client().await.put("key", "kept").await.unwrap();
    cluster.kill(1);
    assert_refused(&cluster, "node --id 1", &directory);
    let recover = format!("recover --from {} --out {backup}", directory.display());
    cluster.quorate(&split(&recover)).success();

    cluster.edit_config("[storage]", "[storage]\nallow_tmpfs = true");
    cluster.quorate(&["config", "check"]).success();
    let _node = Running::start(cluster.command(&split("node --id 1")).stderr(Stdio::null()));
    wait_until("the key", || cluster.quorate(&["get", "key"]).out.contains("kept"));
    let said = cluster.quorate(&["doctor"]).text();
    assert!(said.contains("warning: n1: the data directory is in memory"), "{said}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn an_embedded_node_refuses_a_directory_in_memory() {
    let memory = TempDir::new_in("/dev/shm").unwrap();
    let config = Config::alone(memory.path());
    let error = Node::start(config.clone()).await.unwrap_err();
    assert!(
        error.kind() == ErrorKind::Config && error.to_string().contains("in memory"),
        "{error}"
    );
    assert_eq!(memory.path().read_dir().unwrap().count(), 0);
    Node::start(config.set("storage.allow_tmpfs", true)).await.unwrap().stop().await;
}
