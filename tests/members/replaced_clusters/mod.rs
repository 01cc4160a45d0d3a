//! Sessions, watches and revisions of one cluster must not be valid in a cluster that replaces it,
//! whether that cluster is new or restored from a backup.

use std::assert_matches;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_client::{Client, Error, Watch, Watched};
use quorate_harness::json::Gateway;
use quorate_harness::ops::put;
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, TIMEOUT};
use quorate_protocol::wire::client::ErrorCode;

use crate::quorate;

mod revisions;
mod tags;
mod wrong_addresses;

/// Saves a backup, and returns its path.
fn save(cluster: &Cluster, name: &str) -> String {
    Gateway::at(cluster.endpoint(1)).wait_until_healthy();
    let file = format!("{}/{name}.backup", cluster.dir.path().display());
    cluster.quorate(&["backup", "save", &file]).success();
    file
}

/// Loses all nodes and their disks, and restores the backup. Starts no node.
fn restore(cluster: &mut Cluster, backup: &str, options: &[&str]) {
    for id in cluster.ids() {
        cluster.kill(id);
        cluster.wipe(id);
    }
    cluster.quorate(&[&["restore", backup], options].concat()).success();
}

#[tokio::test]
async fn sessions_and_watches_are_not_valid_in_a_recreated_cluster() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    go_on_in_another_store(&mut cluster, |cluster| {
        cluster.kill(1);
        cluster.wipe(1);
    })
    .await;
}

#[tokio::test]
async fn sessions_and_watches_are_not_valid_in_a_restored_cluster() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("kept", "value").await.unwrap();
    let backup = save(&cluster, "all");
    go_on_in_another_store(&mut cluster, |cluster| restore(cluster, &backup, &[])).await;
}

/// Sends an HTTP session request. Returns the status and body.
fn over_http(url: &str, key: Option<String>) -> (u16, serde_json::Value) {
    let agent: ureq::Agent =
        ureq::Agent::config_builder().http_status_as_error(false).build().into();
    let answer = match key {
        Some(key) => agent.put(url).header("Idempotency-Key", key).send("http"),
        None => agent.post(url).send_empty(),
    };
    let mut answer = answer.unwrap();
    let body = answer.body_mut().read_to_string().unwrap();
    (answer.status().as_u16(), serde_json::from_str(&body).unwrap())
}

/// Opens sessions and watches of each kind, replaces the cluster, opens other sessions there, and
/// then lets the first clients continue.
async fn go_on_in_another_store(cluster: &mut Cluster, replace: impl FnOnce(&mut Cluster)) {
    let address = cluster.endpoint(1).to_owned();
    let url = |path: &str| format!("http://{address}/v1/{path}");
    cluster.leader().await;
    // Three sessions (raw protocol, HTTP, client library) and two watches.
    let (mut bare, session) = Socket::in_session(&address, None).await;
    bare.ask(1, put("job/bare", "1")).await.unwrap();
    let opened = over_http(&url("session"), None).1["session"].as_u64().unwrap();
    assert_eq!(over_http(&url("kv/job%2Fhttp"), Some(format!("{opened}/1"))).0, 200);
    let program = cluster.client().await;
    program.put("job/program", "1").await.unwrap();
    let mut watching = program.watch(Watch::of(Watched::Prefix("job/".into()))).await.unwrap();
    let mut command = Command::new(quorate());
    command.args(["--endpoints", &address, "watch", "--prefix", "job/"]);
    let mut shell = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // Wait until both watches get an event, which proves that they have started.
    let mut lines = std::io::BufReader::new(shell.stdout.take().unwrap());
    let told = tokio::task::spawn_blocking(move || {
        let mut line = String::new();
        std::io::BufRead::read_line(&mut lines, &mut line).unwrap();
        (line, lines)
    });
    while !told.is_finished() {
        program.put("job/told", "1").await.unwrap();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    // Keep the reader open, or the command would exit on its next output.
    let (line, _reader) = told.await.unwrap();
    assert!(line.contains("job/told"), "{line}");
    assert_eq!(watching.next().await.unwrap().events.len(), 1);

    replace(cluster);
    cluster.start_node(1);
    cluster.leader().await;
    let other = Client::builder().endpoint(&address).connect().await.unwrap();
    for number in 0..9 {
        let (mut socket, _) = Socket::in_session(&address, None).await;
        let requests: Vec<_> =
            (1..9).map(|id| (id, put(&format!("other/{number}"), "2"))).collect();
        socket.send(&requests).await;
        assert!(socket.reply(8).await.is_ok());
        over_http(&url("session"), None);
    }

    let mut again = Socket::connect(&address).await.unwrap();
    assert_eq!(again.hello(Some(session)).await.unwrap_err().code, ErrorCode::SessionExpired);
    assert_ne!(again.hello(None).await.unwrap(), session);
    assert!(again.ask(2, put("job/bare", "2")).await.is_ok());
    let (status, body) = over_http(&url("kv/job%2Fhttp"), Some(format!("{opened}/2")));
    assert_eq!((status, &body["code"]), (410, &"session_expired".into()), "{body}");
    program.put("job/program", "2").await.unwrap();
    for (key, value) in [("job/bare", Some("2")), ("job/program", Some("2"))] {
        let entry = other.get(key).await.unwrap().entry;
        let found = entry.map(|entry| String::from_utf8(entry.value.to_vec()).unwrap());
        assert_eq!(found.as_deref(), value, "{key}");
    }
    let ended = loop {
        match tokio::time::timeout(TIMEOUT, watching.next()).await.unwrap() {
            Ok(events) => assert!(events.events.iter().all(|it| it.entry.key == "job/told")),
            Err(error) => break error,
        }
    };
    // Until a restored store has its own number, the watch ends because of missing history instead.
    let says_why = |text: &str| text.contains("another store") || text.contains("no longer has");
    assert_matches!(&ended, Error::Compacted { message, .. } if says_why(message));
    let ended = tokio::task::spawn_blocking(move || shell.wait_with_output().unwrap());
    let ended = tokio::time::timeout(TIMEOUT, ended).await.unwrap().unwrap();
    let err = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert_eq!((ended.status.code(), says_why(&err)), (Some(1), true), "{err}");
}
