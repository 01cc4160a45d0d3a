//! Nodes behind proxies and load balancers, and how refusals are reported to clients and in the
//! log.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use quorate_client::Client;
use quorate_harness::raw::{Socket, http};
use quorate_harness::{Cluster, TIMEOUT, wait_for};

use super::{agent, header, json, quorate, steady};

/// Runs a command that must fail, and returns its standard error.
fn complaint(endpoints: &str, words: &[&str]) -> String {
    let mut command = Command::new(quorate());
    command.args(["--endpoints", endpoints, "--timeout-ms", "5000"]).args(words);
    let output = command.output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Waits until the log contains `text`, and returns how often it occurs.
async fn logged(cluster: &Cluster, id: u64, text: &str) -> usize {
    let count = || cluster.last_lines(id, usize::MAX).matches(text).count();
    wait_for(text, TIMEOUT, async || Some(count()).filter(|count| *count > 0)).await
}

#[tokio::test]
async fn a_balancer_finds_the_leader_under_its_own_host_name_and_the_page_below_any_path() {
    let cluster = Cluster::start(quorate(), 3, "[http]\nallowed_hosts = ['listed']\n");
    cluster.leader().await;
    let get = |id, path| agent(0).get(format!("http://{}{path}", cluster.endpoint(id)));
    let named =
        |id, path| Some(get(id, path).header("host", "pool").call().ok()?.status().as_u16());
    wait_for("one leader among ready nodes", TIMEOUT, async || {
        let leader = cluster.leader().await;
        let wanted = |id| [Some(200), Some(if id == leader { 200 } else { 503 })];
        (1..=3).all(|id| [named(id, "/readyz"), named(id, "/leaderz")] == wanted(id)).then_some(())
    })
    .await;
    let page = get(1, "/ui").header("host", "listed").call().unwrap();
    assert_eq!(header(&page, "location"), "ui/");
}

#[tokio::test]
async fn an_idle_connection_stays_open_unless_it_is_over_the_limit() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nconnections = 1\n");
    logged(&cluster, 1, "serves clients").await;
    let ask = || {
        let mut stream = TcpStream::connect(cluster.endpoint(1)).unwrap();
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: pool\r\n\r\n").unwrap();
        assert!(BufReader::new(&stream).lines().any(|line| line.unwrap() == "ok"));
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    };
    let kept = ask();
    assert_eq!(ask().peek(&mut [0]).unwrap(), 0);
    // Longer than the 5 s after which the web server closes connections by default.
    kept.set_read_timeout(Some(Duration::from_secs(6))).unwrap();
    assert_eq!(kept.peek(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[tokio::test]
async fn commands_show_why_a_node_refuses_and_the_log_says_it_once() {
    let cluster = Cluster::start(quorate(), 1, "[http]\nenabled = false\n");
    cluster.leader().await;
    // The resolver reads this as 127.0.0.1 without a look-up; to the node it is an unlisted name.
    let unlisted = cluster.endpoint(1).replace("127.0.0.1", "0x7f000001");
    // A command may keep trying until its timeout, so they run side by side.
    std::thread::scope(|scope| {
        let unlisted = &unlisted;
        for words in [&["get", "a"][..], &["export"], &["backup", "save", "-"]] {
            scope.spawn(move || {
                let said = complaint(unlisted, words);
                assert!(said.contains("http.allowed_hosts") && !said.contains("token"), "{said}");
            });
        }
    });
    assert_eq!(logged(&cluster, 1, "http.allowed_hosts").await, 1);
    let (_, said) = http(cluster.endpoint(1), "GET /v1/kv/a", b"").unwrap();
    assert!(said.contains("http.enabled"), "{said}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_at_its_limit_of_connections_is_named_though_followers_answer() {
    let cluster = steady::start("[limits]\nconnections_per_address = 1\n");
    let leader = cluster.leader().await;
    let connect = async || Socket::connect(cluster.endpoint(leader)).await.ok();
    let _held = wait_for("the only connection", TIMEOUT, connect).await;
    let builder = Client::builder().endpoints(cluster.endpoints()).relay(false);
    let refused = builder.deadline(Duration::from_secs(5)).connect().await;
    let said = refused.unwrap_err().to_string();
    assert!(said.contains("limits.connections_per_address"), "{said}");
    assert_eq!(logged(&cluster, leader, "limits.connections_per_address").await, 1);
    // Other clients write through a follower instead.
    cluster.quorate(&["put", "a", "1"]).success();
}

#[tokio::test]
async fn sessions_over_http_leave_room_for_other_programs_and_can_be_ended() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nsessions = 20\n");
    cluster.leader().await;
    let address = cluster.endpoint(1);
    let open = || json(agent(0).post(format!("http://{address}/v1/session")).send_empty().unwrap());
    let sessions: Vec<u64> = (0..25).filter_map(|_| open()["session"].as_u64()).collect();
    assert_eq!(sessions.len(), 18);
    assert!(open()["message"].as_str().unwrap().contains("DELETE /v1/session/"));
    let client = cluster.client().await;
    client.put("a", "1").await.unwrap();
    let end =
        |session: &str| http(address, &format!("DELETE /v1/session/{session}"), b"").unwrap().0;
    for session in [sessions[0], sessions[0], sessions[1]] {
        assert_eq!(end(&session.to_string()), 200);
    }
    assert_eq!(end("first"), 400);
    assert!(open()["session"].is_u64());
    let put = agent(0).put(format!("http://{address}/v1/kv/a"));
    let put = put.header("idempotency-key", format!("{}/1", sessions[0]));
    assert_eq!(put.send("2").unwrap().status(), 410);
}

/// Starts a proxy that drops all headers, so that no websocket can be opened through it.
fn proxy_without_websockets(node: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let forward = move |mut client: TcpStream| -> std::io::Result<u64> {
        let lines = BufReader::new(&client).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let Some(request) = head.first() else { return Ok(0) };
        let mut server = TcpStream::connect(&node)?;
        write!(server, "{request}\r\nHost: {node}\r\nConnection: close\r\n\r\n")?;
        std::io::copy(&mut server, &mut client)
    };
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            drop(forward(client));
        }
    });
    address
}

#[tokio::test]
async fn export_works_through_a_proxy_without_websockets() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let file = cluster.dir.path().join("keys.tsv");
    let records: Vec<String> = (0..1001).map(|number| format!("key {number}\tvalue\n")).collect();
    std::fs::write(&file, records.concat()).unwrap();
    cluster.quorate(&["import", file.to_str().unwrap()]).success();
    let proxy = proxy_without_websockets(cluster.endpoint(1).to_owned());
    let mut command = Command::new(quorate());
    command.args(["--endpoints", &proxy, "--timeout-ms", "5000", "export"]);
    let exported = quorate_harness::run(command).success();
    assert_eq!(exported.lines().count(), records.len());
    assert_eq!(exported, cluster.quorate(&["export"]).success());
}
