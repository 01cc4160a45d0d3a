//! Commands whose only endpoint is a proxy or a load balancer.

use quorate_harness::{Setup, TIMEOUT, wait_for};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// Starts a balancer that takes the nodes in turn, and serves them only below `path`.
async fn balancer(nodes: Vec<String>, path: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let forward = async move |mut client: TcpStream, node: String| {
        let mut line = Vec::new();
        while !line.ends_with(b"\r\n") {
            line.push(client.read_u8().await.ok()?);
        }
        let line = String::from_utf8(line).ok()?;
        let (method, rest) = line.split_once(&format!(" {path}/"))?;
        // Only a connection's first path is rewritten, so there must be no second request.
        let close = if rest.starts_with("v1/session") { "" } else { "Connection: close\r\n" };
        let mut node = TcpStream::connect(node).await.ok()?;
        node.write_all(format!("{method} /{rest}{close}").as_bytes()).await.ok()?;
        copy_bidirectional(&mut client, &mut node).await.ok()
    };
    tokio::spawn(async move {
        for node in nodes.into_iter().cycle() {
            let Ok((client, _)) = listener.accept().await else { return };
            tokio::spawn(async move { forward(client, node).await });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_proxy_may_serve_the_nodes_below_a_path() {
    let shell = Shell::new();
    let proxy = balancer(shell.cluster.endpoints(), "/stores/one").await;
    // Without its path, the proxy closes the connection.
    shell
        .refused(&format!("quorate --endpoints http://{proxy} --timeout-ms 300 export"), "no node");
    let quorate = format!("quorate --endpoints http://{proxy}/stores/one/");
    shell.ok(&format!("{quorate} put there 'it is'; {quorate} backup save all.backup"));
    assert!(shell.ok(&format!("{quorate} export")).contains("it is"));
    assert!(shell.ok(&format!("{quorate} status")).contains(&format!("{proxy}/stores/one")));
}

#[test]
fn an_https_endpoint_without_a_ca_is_checked_against_those_of_the_system() {
    let mut cluster = Setup::new(quorate(), 1).more("[tls]\nmode = \"require\"").prepare();
    cluster.quorate(&["certs", "init"]).success();
    cluster.quorate(&["certs", "node", "1"]).success();
    cluster.start_node(1);
    let ca = cluster.dir.path().join("certs/ca.pem");
    let shell = Shell { cluster, folder: tempfile::tempdir().unwrap() };
    let command = "quorate --endpoints https://$NODE";
    let trusting = format!("SSL_CERT_FILE={} {command} --timeout-ms 60000", ca.display());
    shell.ok(&format!("{trusting} put a 1; {trusting} export"));
    shell.ok("mkdir other; cd other; quorate config init; quorate certs init");
    let other = format!("SSL_CERT_FILE=other/certs/ca.pem {command} --timeout-ms 3000 get a");
    shell.refused(&other, "--ca");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn status_lists_each_node_once_if_only_a_balancer_reaches_them() {
    let mut cluster = Setup::new(quorate(), 3).prepare();
    // These accept connections and never answer, like addresses behind a firewall.
    let mut silent = Vec::new();
    for address in cluster.endpoints() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = format!("client = \"{address}\"");
        let advertised = listener.local_addr().unwrap();
        cluster.edit_config(&client, &format!("{client}\nclient_advertise = \"{advertised}\""));
        silent.push(listener);
    }
    cluster.start_all();
    let proxy = balancer(cluster.endpoints(), "").await;
    wait_for("a report of each node", TIMEOUT, async || {
        let mut command = Command::new(quorate());
        let output = command.args(["--endpoints", &proxy, "--json", "status"]).output().unwrap();
        let status: Value = serde_json::from_slice(&output.stdout).ok()?;
        let nodes = status["nodes"].as_array()?.iter().map(|it| it["status"]["node"].as_u64());
        nodes.eq([1, 2, 3].map(Some)).then_some(())
    })
    .await;
}
