//! A client stays with its cluster, although one of its addresses leads to another.

use std::io::Write;

use quorate_client::{Builder, Security};
use quorate_harness::{Setup, run, split, unique_name, wait_for};

use super::*;

/// Two clusters with different names. The key `name` tells them apart.
async fn two_clusters() -> (Cluster, Cluster) {
    let own = Cluster::start(quorate(), 1, "");
    let staging = Cluster::start(quorate(), 1, "");
    own.client().await.put("name", "test").await.unwrap();
    staging.client().await.put("name", "staging").await.unwrap();
    (own, staging)
}

fn warning(own: &Cluster, staging: &Cluster) -> String {
    format!("is not used: the node belongs to cluster {:?}, not to {:?}", staging.name, own.name)
}

fn wrong_first(own: &Cluster, staging: &Cluster) -> Builder {
    let endpoints = [staging.endpoint(1), own.endpoint(1)];
    Client::builder().security(Security::Clear).endpoints(endpoints).deadline(TIMEOUT)
}

async fn is_untouched(staging: &Cluster) -> bool {
    staging.client().await.get("order").await.unwrap().entry.is_none()
}

#[tokio::test]
async fn a_list_whose_nodes_disagree_is_refused_on_every_kind_of_connection() {
    let (own, staging) = two_clusters().await;
    let builder = wrong_first(&own, &staging);
    let start = || builder.clone().start().unwrap();
    let errors = [
        builder.clone().connect().await.err(),
        builder.clone().short_lived(true).connect().await.err(),
        builder.clone().pinned(true).connect().await.err(),
        start().put("order", "1").await.err(),
        start().get_stale("name").await.err(),
        start().watch(Watch::of(Watched::Key("name".into()))).await.err(),
    ];
    for error in errors {
        let Some(Error::NotExecuted { code: ErrorCode::BadRequest, message, .. }) = error else {
            panic!("{error:?}");
        };
        assert!(message.contains(&staging.name) && message.contains(&own.name), "{message}");
    }
    assert!(is_untouched(&staging).await);
}

#[tokio::test]
async fn a_client_waits_for_its_cluster_and_keeps_its_session_and_its_watch() {
    let (mut own, staging) = two_clusters().await;
    let client = wrong_first(&own, &staging).cluster(&own.name).connect().await.unwrap();
    let session = async || client.connection().await.unwrap().session.unwrap().session;
    let before = session().await;
    let mut watch = client.watch(Watch::of(Watched::Key("order".into()))).await.unwrap();
    own.kill(1);
    let write = client.submit(put("order", "1"), None);
    let stale = tokio::time::timeout(Duration::from_secs(2), client.get_stale("name")).await;
    assert!(stale.is_err(), "{stale:?}");
    own.start_node(1);
    write.await.unwrap();
    assert_eq!(watch.next().await.unwrap().events[0].entry.value, "1");
    assert_eq!(session().await, before);
    assert!(is_untouched(&staging).await);
}

#[tokio::test]
async fn an_address_that_passes_to_another_cluster_is_not_followed() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    cluster.kill(1);
    cluster.wipe(1);
    let other = unique_name();
    cluster.edit_config(&cluster.name, &other);
    cluster.start_node(1);
    cluster.leader().await;
    wait_for("the reason", TIMEOUT, async || {
        let error = client.call(put("order", "1"), Some(Duration::from_secs(1))).await.unwrap_err();
        error.to_string().contains(&format!("belongs to cluster {other:?}")).then_some(())
    })
    .await;
    assert!(is_untouched(&cluster).await);
}

fn command(own: &Cluster, staging: &Cluster, line: &str) -> Command {
    let endpoints = format!("{},{}", staging.endpoint(1), own.endpoint(1));
    let mut command = Command::new(quorate());
    command.current_dir(own.dir.path()).args(["--timeout-ms", "30000", "--endpoints", &endpoints]);
    command.args(line.split(' '));
    command
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn commands_refuse_a_mixed_list_unless_the_cluster_is_named() {
    let (own, staging) = two_clusters().await;
    for (line, result) in [
        ("get name", "test"),
        ("get name --consistency stale", "test"),
        ("put order 1", ""),
        ("lock job -- true", ""),
        ("leader", own.endpoint(1)),
        ("snapshot", own.endpoint(1)),
        ("backup save all.backup", "2 keys"),
    ] {
        let refused = run(command(&own, &staging, line));
        assert_eq!(refused.code, Some(2), "{line}: {}", refused.text());
        assert!(refused.err.contains("different clusters"), "{line}: {}", refused.err);
        let named = run(command(&own, &staging, line).env("QUORATE_CLUSTER", &own.name));
        assert!(named.out.contains(result) && !named.out.contains(staging.endpoint(1)), "{line}");
        named.success();
    }
    for line in ["status", "members"] {
        assert_eq!(run(command(&own, &staging, line)).code, Some(1), "{line}");
        let named = run(command(&own, &staging, line).args(["--cluster", &own.name]));
        assert!(named.err.contains(&warning(&own, &staging)), "{line}: {}", named.err);
        named.success();
    }
    assert!(is_untouched(&staging).await);
}

#[tokio::test]
async fn commands_keep_to_the_name_in_the_configuration_that_lists_the_nodes() {
    let (own, staging) = two_clusters().await;
    let config = std::fs::read_to_string(&own.config).unwrap();
    std::fs::write(&own.config, config.replace(own.endpoint(1), staging.endpoint(1))).unwrap();
    // Each command keeps trying until its timeout, so all run at once.
    let running = ["put order 1", "export", "status", "backup save all.backup"].map(|line| {
        let mut command = own.command(&split(line));
        command.current_dir(own.dir.path());
        (line, std::thread::spawn(move || run(command)))
    });
    for (line, thread) in running {
        let finished = thread.join().unwrap();
        assert_eq!(finished.code, Some(69), "{line}: {}", finished.text());
        assert!(finished.err.contains(&warning(&own, &staging)), "{line}: {}", finished.err);
    }
    assert!(is_untouched(&staging).await);
}

#[tokio::test]
async fn a_token_error_of_another_cluster_fails_no_call() {
    let (own, staging) = two_clusters().await;
    let token = staging.dir.path().join("root.token");
    staging.quorate(&["auth", "init", "--out", token.to_str().unwrap()]).success();
    let client =
        wrong_first(&own, &staging).relay(false).cluster(&own.name).connect().await.unwrap();
    assert_eq!(client.get("name").await.unwrap().entry.unwrap().value, "test");
    let mut backup = command(&own, &staging, "backup save all.backup");
    run(backup.args(["--cluster", &own.name])).success();
}

#[tokio::test]
async fn a_learned_address_does_not_lead_to_another_cluster_of_the_same_name() {
    let other = Cluster::start(quorate(), 1, "");
    other.client().await.put("name", "other").await.unwrap();
    // As behind a port forward, the advertised address leads elsewhere from the client's machine.
    let mut own = Setup::new(quorate(), 1).named(&other.name).prepare();
    let config = std::fs::read_to_string(&own.config).unwrap();
    let advertising = format!("[[node]]\nclient_advertise = \"{}\"", other.endpoint(1));
    std::fs::write(&own.config, config.replace("[[node]]", &advertising)).unwrap();
    own.start_node(1);
    let builder = Client::builder().security(Security::Clear).endpoint(own.endpoint(1));
    let client = builder.deadline(TIMEOUT).connect().await.unwrap();
    client.put("name", "own").await.unwrap();
    assert_eq!(client.members().await.unwrap()[0].client, other.endpoint(1));
    own.kill(1);
    let lost = client.submit(put("order", "0"), Some(Duration::from_secs(3))).await;
    assert!(lost.is_err(), "{lost:?}");
    own.start_node(1);
    client.put("order", "1").await.unwrap();
    assert!(is_untouched(&other).await);
}

/// Two clusters of one name. The addresses that the second advertises lead to the first.
async fn twins() -> (Cluster, Cluster) {
    let other = Cluster::start(quorate(), 3, "");
    other.client().await.put("name", "other").await.unwrap();
    let mut own = Setup::new(quorate(), 3).named(&other.name).prepare();
    for id in own.ids() {
        let listening = format!("client = \"{}\"", own.endpoint(id));
        let advertising = format!("{listening}\nclient_advertise = \"{}\"", other.endpoint(id));
        own.edit_config(&listening, &advertising);
    }
    own.start_all();
    own.client().await.put("name", "own").await.unwrap();
    (own, other)
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_redirect_does_not_lead_to_another_cluster_of_the_same_name() {
    let (own, other) = twins().await;
    let at = |id| {
        Client::builder().security(Security::Clear).endpoint(own.endpoint(id)).deadline(TIMEOUT)
    };
    let mut clients = Vec::new();
    for id in own.ids() {
        for learns in [true, false] {
            clients.push(at(id).learn_members(learns).connect().await.unwrap());
        }
    }
    for _ in 0..2 {
        for client in &clients {
            client.put("order", "1").await.unwrap();
            assert_eq!(client.get_stale("name").await.unwrap().entry.unwrap().value, "own");
        }
        own.client().await.transfer_leadership(None).await.unwrap();
    }
    let follower = own.leader().await % 3 + 1;
    let direct = at(follower).relay(false).deadline(Duration::from_secs(3)).connect().await;
    assert!(direct.is_err_and(|error| error.to_string().contains("another store")));
    assert!(is_untouched(&other).await);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn commands_and_plain_http_stay_in_the_store_of_the_given_node() {
    let (own, other) = twins().await;
    let follower = own.endpoint(own.leader().await % 3 + 1);
    let ask = |line: &str| {
        let mut command = Command::new(quorate());
        command.current_dir(own.dir.path()).args(["--timeout-ms", "20000"]);
        run(command.args(["--endpoints", follower]).args(line.split(' ')))
    };
    ask("put order 1").success();
    for line in ["get name", "export"] {
        let out = ask(line).success();
        assert!(out.contains("own") && !out.contains("other"), "{line}: {out}");
    }
    let status = ask("status");
    assert_eq!(status.err.matches("another store").count(), 2, "{}", status.text());
    let doctor = ask("doctor");
    assert_eq!(doctor.text().matches("keep the data directories of both").count(), 2, "{doctor:?}");
    let head = format!("PUT /v1/kv/order HTTP/1.1\r\nHost: {follower}\r\nConnection: close\r\n");
    let mut stream = std::net::TcpStream::connect(follower).unwrap();
    write!(stream, "{head}Content-Length: 1\r\n\r\n2").unwrap();
    let answer = std::io::read_to_string(stream).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(is_untouched(&other).await);
}
