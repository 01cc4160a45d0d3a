//! `quorate top`: finding the client that misbehaves, and closing its connection.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use quorate_client::{Client, KeyRange};
use quorate_etcd::messages::WatchResponse;
use quorate_harness::grpc::Grpc;
use quorate_harness::json::{Gateway, b64};
use quorate_harness::raw::{Socket, http};
use quorate_harness::{Cluster, Running, TIMEOUT, split, wait_for, wait_until};
use quorate_protocol::wire::client::{Op, Watch, WatchOp, Watched};
use serde_json::{Value, json};

use crate::quorate;

/// A node remembers what a client did for at least this long, and may then forget it.
const PERIOD: Duration = Duration::from_secs(5);

/// Runs `measure`, which makes requests and fetches a report about them. If that takes longer than
/// [`PERIOD`], the report says nothing about the requests, so it is dropped unread and made again.
pub(super) async fn within_one_period<T>(mut measure: impl AsyncFnMut() -> T) -> T {
    wait_for("report within one period", TIMEOUT, async || {
        let began = Instant::now();
        let report = measure().await;
        (began.elapsed() < PERIOD).then_some(report)
    })
    .await
}

fn await_line(cluster: &Cluster, id: u64, text: &str) {
    wait_until(text, || cluster.last_lines(id, usize::MAX).contains(text));
}

fn top(cluster: &Cluster, options: &str) -> Value {
    let line = format!("top --json {options}");
    serde_json::from_str(&cluster.quorate(&split(line.trim())).success()).unwrap()
}

fn client<'a>(report: &'a Value, program: &str) -> &'a Value {
    let rows = report["clients"].as_array().unwrap().iter();
    // A program that was redirected also has a row for its closed connection.
    let rows = rows.filter(|it| it["program"] == program);
    let found = rows.max_by_key(|it| it["connections"].as_u64());
    found.unwrap_or_else(|| panic!("{program} is not in {report:#}"))
}

fn mostly(client: &Value) -> String {
    let habit = &client["mostly"];
    let star = if habit["is_prefix"] == true { "*" } else { "" };
    let key = habit["key"].as_str().unwrap_or_default();
    format!("{} {key}{star}", habit["operation"].as_str().unwrap_or_default())
}

fn name(client: &Value) -> String {
    format!("n{}/{}", client["node"], client["address"].as_str().unwrap())
}

async fn named(cluster: &Cluster, program: &str) -> Client {
    Client::builder().endpoints(cluster.endpoints()).name(program).connect().await.unwrap()
}

/// Sends one request on a connection that stays open until it is dropped.
fn request(address: &str, head: &str, headers: &str) -> TcpStream {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(socket, "{head} HTTP/1.1\r\nhost: {address}\r\ncontent-length: 0\r\n{headers}\r\n")
        .unwrap();
    assert!(socket.read(&mut [0; 4_096]).unwrap() > 0);
    socket
}

async fn watching(address: &str, program: &str, keys: &'static str, count: u64) -> Socket {
    let (mut socket, _) = Socket::with_headers(address, &[("user-agent", program)]).await;
    socket.hello(Some(0)).await.unwrap();
    for id in 1..=count {
        let watch = Watch::of(Watched::Prefix(keys.into()));
        socket.ask(id, Op::Watch(WatchOp::Begin(watch.into()))).await.unwrap();
    }
    socket
}

fn connections(address: &str) -> u64 {
    let (_, text) = http(address, "GET /metrics", b"").unwrap();
    let count = text.lines().find_map(|line| line.strip_prefix("quorate_client_connections "));
    count.unwrap().parse().unwrap()
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn each_kind_of_misbehaviour_stands_out_among_fifty_programs() {
    let cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let mut quiet = Vec::new();
    for number in 0..46 {
        quiet.push(named(&cluster, &format!("app-{number}")).await);
        quiet[number].put(format!("apps/{number}"), "").await.unwrap();
        quiet[number].put(format!("apps/{number}"), vec![b'x'; 4_000]).await.unwrap();
    }
    let _leak = watching(cluster.endpoint(leader % 3 + 1), "leaker", "config/", 120).await;
    let hot = named(&cluster, "hot").await;
    let lister = named(&cluster, "lister").await;
    let grower = named(&cluster, "grower").await;
    let mut jobs = 0;
    let findings = [
        ("hot", "get flags/checkout", "of all requests"),
        ("lister", "range apps/*", "of all bytes"),
        ("grower", "put jobs/*", "of all new keys"),
        ("leaker", "watch config/*", "100% of all watches"),
    ];
    let (report, text) = wait_for("four findings", TIMEOUT, async || {
        // Requests go out together, so that their rates do not depend on the time of a sync.
        jobs += 40;
        let puts = (jobs - 40..jobs).map(|job| grower.put(format!("jobs/{job}/state"), "new"));
        try_join_all(puts).await.unwrap();
        for _ in 0..10 {
            lister.range(KeyRange::prefix("apps/")).await.unwrap();
            try_join_all((0..40).map(|_| hot.get("flags/checkout"))).await.unwrap();
        }
        // The text comes first: what the report still has was not forgotten before it.
        let text = cluster.quorate(&["top"]).success();
        let report = top(&cluster, "");
        let are_first = findings.iter().all(|(program, _, remark)| {
            let mut first = report["clients"].as_array().unwrap().iter().take(4);
            first.any(|it| it["program"] == *program && it["remark"].to_string().contains(remark))
        });
        are_first.then_some((report, text))
    })
    .await;
    for (program, habit, _) in findings {
        assert_eq!(mostly(client(&report, program)), habit);
    }
    let mut sums = report["programs"].as_array().unwrap().iter();
    assert!(sums.all(|it| it["program"] != "leaker"), "it is reported twice: {report:#}");
    assert!((0..46).all(|it| client(&report, &format!("app-{it}"))["remark"].is_null()));
    assert_eq!(report["keys"][0]["key"], "flags/checkout");
    assert_eq!(report["keys"][0]["client"]["program"], "hot");
    assert!(report["prefixes"].as_array().unwrap().iter().any(|it| it["key"] == "jobs/"));
    let slowest = report["slowest"].as_array().unwrap();
    assert!(!slowest.is_empty() && slowest.iter().all(|it| it["request"]["operation"] != "watch"));
    assert_eq!(top(&cluster, "--sort watches")["clients"][0]["watches"], 120);
    let found = top(&cluster, "--find app-45");
    assert_eq!(found["more_clients"], 0);
    assert_eq!(client(&found, "app-45")["connections"], 1);
    assert!(found["clients"].as_array().unwrap().iter().all(|it| it["program"] == "app-45"));
    assert!(text.contains("leaker: 100% of all watches") && text.contains("BUSIEST KEY"), "{text}");
}

#[tokio::test]
async fn a_program_that_leaks_a_connection_with_each_watch_stands_out() {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let mut leaked = Vec::new();
    for number in 0..60 {
        leaked.push(watching(cluster.endpoint(number % 3 + 1), "leaker", "config/", 1).await);
    }
    let text = cluster.quorate(&["top"]).success();
    let line = text.lines().find(|line| line.starts_with("! 127.0.0.1 leaker (60 connections): "));
    assert!(line.is_some_and(|line| line.contains("100% of all watches, mostly ")), "{text}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn every_protocol_is_listed_counted_and_can_be_closed_through_another_node() {
    // A stall must not make the follower a leader.
    let cluster = Cluster::start(quorate(), 3, "[raft]\nelection_timeout_ms = 3_000\n");
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    let address = cluster.endpoint(follower);
    let at_leader = format!("--endpoints {}", cluster.endpoint(leader));
    let (report, open) = within_one_period(async || {
        let native = watching(address, "native", "a", 2).await;
        let hello = [("user-agent", "relayed"), ("quorate-hello", "session, relay")];
        // Just after an election, the follower has no tunnel yet and redirects.
        let relayed = wait_for("a tunnel", TIMEOUT, async || {
            let (mut socket, _) = Socket::with_headers(address, &hello).await;
            socket.reply(0).await.is_ok().then_some(socket)
        })
        .await;
        let plain = request(address, "GET /v1/kv/b", "user-agent: http\r\n");
        let watch = json!({"create_request": {"key": b64("c")}});
        let json = Gateway::at(address).with("user-agent", "etcd-json");
        let mut events = json.stream("/watch", &watch);
        events.next().unwrap();
        let grpc = Grpc::at(address).await.with("user-agent", "grpc");
        let streams = [grpc.watch("d").await.unwrap(), grpc.watch("d").await.unwrap()];
        wait_for("five", TIMEOUT, async || (connections(address) == 5).then_some(())).await;
        (top(&cluster, &at_leader), (native, relayed, plain, events, streams, grpc))
    })
    .await;
    let (mut native, mut relayed, mut plain, events, mut streams, _grpc) = open;
    let watches = [("native", 2), ("relayed", 0), ("http", 0), ("etcd-json", 1), ("grpc", 2)];
    for (protocol, watches) in watches {
        let found = client(&report, protocol);
        assert_eq!(found["protocol"], protocol);
        assert_eq!(found["node"], follower);
        assert_eq!(found["watches"], watches, "{found}");
        assert!(found["sent_bytes_per_s"].as_f64() > Some(0.0), "{found}");
        cluster.quorate(&split(&format!("top {at_leader} --close {}", name(found)))).success();
        let audited = format!("from 127.0.0.1: top --close {}: done", name(found));
        await_line(&cluster, leader, &audited);
    }
    wait_for("no connection", TIMEOUT, async || (connections(address) == 0).then_some(())).await;
    native.closed().await;
    relayed.closed().await;
    plain.read_to_end(&mut Vec::new()).unwrap();
    assert!(streams[0].try_next::<WatchResponse>().await.is_err());
    drop((events, streams));
    wait_until("the end of all watches", || top(&cluster, "")["total"]["watches"] == 0);

    let close = |name: &str| cluster.quorate(&["top", "--close", name]).code;
    assert_eq!(close(&name(client(&report, "grpc"))), Some(1));
    assert_eq!(close("n9/127.0.0.1:1"), Some(1));
    assert_eq!(close("n1/127.0.0.1"), Some(2));
}

#[tokio::test]
async fn a_program_with_a_connection_for_each_request_is_one_client() {
    let cluster = Cluster::start(quorate(), 1, "[runtime]\nthreads = 2\n");
    cluster.leader().await;
    let address = cluster.endpoint(1);
    let mut round = 0;
    let report = wait_for("report of ten closed connections", TIMEOUT, async || {
        round += 1;
        let began = Instant::now();
        for _ in 0..10 {
            request(address, "GET /v1/kv/polled", &format!("user-agent: cron-{round}\r\n"));
            request(address, "POST /v3/cluster/member/list", "user-agent: discovery\r\n");
        }
        wait_until("the end of all", || connections(address) == 0);
        let report = top(&cluster, "");
        let closed = || &client(&report, &format!("cron-{round}"))["closed_connections"];
        (began.elapsed() < PERIOD && closed() == 10).then_some(report)
    })
    .await;
    assert_eq!(mostly(client(&report, &format!("cron-{round}"))), "get polled");
    assert_eq!(mostly(client(&report, "discovery")), "members ");
}

#[tokio::test]
async fn leases_count_until_they_end() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let node = Gateway::at(cluster.endpoint(1)).with("user-agent", "registrar");
    let leases = || top(&cluster, "")["total"]["leases"].clone();
    let revoke = |id: &str| cluster.quorate(&["lease", "revoke", id]).success();
    let counts = within_one_period(async || {
        for id in 1..=3 {
            node.ok("/lease/grant", &json!({"ID": id, "TTL": 600}));
        }
        let granted = leases();
        revoke("2");
        let left = leases();
        revoke("1");
        revoke("3");
        [granted, left, leases()]
    })
    .await;
    assert_eq!(counts, [3, 2, 0]);
}

#[tokio::test]
async fn the_time_that_a_client_waits_for_its_share_is_shown() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nhttp_requests = 2\n");
    cluster.leader().await;
    let greedy = Grpc::at(cluster.endpoint(1)).await.with("user-agent", "greedy");
    let report = within_one_period(async || {
        try_join_all((0..12).map(|_| greedy.put("key", 1))).await.unwrap();
        top(&cluster, "--sort waiting")
    })
    .await;
    assert_eq!(report["clients"][0]["program"], "greedy");
    assert!(report["clients"][0]["waiting_ms_per_s"].as_f64() > Some(0.0), "{report}");
}

#[tokio::test]
async fn a_node_that_does_not_answer_is_named_also_without_a_quorum() {
    let mut cluster = Cluster::start(quorate(), 3, "[http]\nenabled = false\nui = false\n");
    cluster.leader().await;
    cluster.kill(2);
    cluster.pause(3);
    let text = cluster.quorate(&["top"]).success();
    assert!(text.contains("n2 does not answer") && text.contains("n3 does not answer"), "{text}");
    assert!(text.contains("quorate-top/") && !text.contains("n1 does not"), "{text}");
    assert!(top(&cluster, "")["nodes"][1]["missing"].is_string());
    assert_eq!(cluster.quorate(&["top", "--close", "n2/127.0.0.1:1"]).code, Some(64));
    cluster.resume(3);
}

#[tokio::test]
async fn a_token_with_a_prefix_sees_and_closes_only_its_own_clients() {
    let cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let dir = cluster.dir.path().to_str().unwrap().to_owned();
    let run = |line: &str| cluster.quorate(&split(&line.replace("DIR", &dir)));
    run("auth init --out DIR/root").success();
    for token in ["shop --role writer --prefix shop/", "payroll --role writer --prefix salary/"] {
        let name = token.split(' ').next().unwrap();
        run(&format!("--token-file DIR/root token create {token} --out DIR/{name}")).success();
    }
    let headers = |token: &str, program: &str| {
        let token = std::fs::read_to_string(format!("{dir}/{token}")).unwrap();
        format!("authorization: Bearer {}\r\nuser-agent: {program}\r\n", token.trim())
    };
    let address = cluster.endpoint(leader);
    let elsewhere = cluster.endpoint(leader % 3 + 1);
    let (all, own, _open) = within_one_period(async || {
        let till = request(address, "PUT /v1/kv/shop/cart", &headers("shop", "till"));
        let ledger = request(address, "PUT /v1/kv/salary/ceo", &headers("payroll", "ledger"));
        request(address, "PUT /v1/kv/salary/cfo", &headers("payroll", "ledger-job"));
        // One connection, like that of a proxy, carries requests with both tokens.
        let mut proxy = request(address, "PUT /v1/kv/salary/cto", &headers("payroll", "proxy"));
        let second = headers("shop", "proxy");
        write!(proxy, "GET /v1/kv/shop/cart HTTP/1.1\r\nhost: {address}\r\n{second}\r\n").unwrap();
        assert!(proxy.read(&mut [0; 4_096]).unwrap() > 0);
        let all = top(&cluster, &format!("--token-file {dir}/root"));
        let own = top(&cluster, &format!("--token-file {dir}/shop --endpoints {elsewhere}"));
        (all, own, [till, ledger, proxy])
    })
    .await;
    assert_eq!(client(&all, "ledger")["user"], "payroll");
    assert_eq!(mostly(client(&own, "till")), "put shop/cart");
    assert_eq!(own["is_limited"], true);
    for secret in ["salary", "payroll", "ledger", "proxy", "root"] {
        assert!(all.to_string().contains(secret) && !own.to_string().contains(secret), "{own}");
    }
    // A refused write must not reveal that its key exists.
    let own = within_one_period(async || {
        let _probe = request(address, "PUT /v1/kv/salary/ceo", &headers("shop", "probe"));
        top(&cluster, &format!("--token-file {dir}/shop"))
    })
    .await;
    assert_eq!(mostly(client(&own, "probe")), "put salary/ceo");
    assert_eq!(client(&own, "probe")["new_keys_per_s"], 0.0);
    assert_eq!(client(&all, "proxy")["user"], "shop and others");
    assert_eq!(run("top").code, Some(77));
    let close = format!("top --endpoints {address} --close {}", name(client(&all, "ledger")));
    assert_eq!(run(&format!("--token-file DIR/shop {close}")).code, Some(77));
    await_line(&cluster, leader, "\"shop\" from 127.0.0.1: top --close n");
    run(&format!("--token-file DIR/root {close}")).success();
}

#[tokio::test]
async fn names_and_keys_cannot_control_the_terminal() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let client = named(&cluster, "a\x1b[2J\u{202e}\n").await;
    let text = within_one_period(async || {
        client.put(&b"k\x1b]0;x\x07\xe2\x80\x8f\xff"[..], "").await.unwrap();
        cluster.quorate(&["top"]).success()
    })
    .await;
    assert!(text.is_ascii() && !text.contains(['\x1b', '\x07']), "{text:?}");
    assert!(text.contains(r"put k\x1b]0;x\x07\xe2\x80\x8f\xff"), "{text}");
    assert!(text.contains(r"a\x1b[2J\xe2\x80\xae\x0a"), "{text}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn in_a_terminal_it_refreshes_sorts_marks_old_figures_and_gives_the_screen_back() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let file = cluster.dir.path().join("screen");
    let mut command = Command::new("script");
    command.args(["-qfec", "\"$PROGRAM\" top --timeout-ms 600000"]).arg(&file);
    command.env("PROGRAM", quorate());
    command.env("SHELL", "/bin/sh").env("TERM", "xterm");
    command.env("QUORATE_ENDPOINTS", cluster.endpoint(1));
    let mut terminal = Running::start(command.stdin(Stdio::piped()).stdout(Stdio::null()));
    let shows = |text: &str| {
        wait_until(text, || std::fs::read_to_string(&file).is_ok_and(|it| it.contains(text)));
    };
    shows("(by share)");
    let _late = watching(cluster.endpoint(1), "latecomer", "a", 1).await;
    shows("latecomer");
    terminal.stdin.as_mut().unwrap().write_all(b"s").unwrap();
    shows("(by requests)");
    cluster.pause(1);
    shows("s old: waiting for a node's answer");
    terminal.stdin.as_mut().unwrap().write_all(b"q").unwrap();
    shows("\x1b[?1049l");
    assert!(terminal.wait().unwrap().success());
}
