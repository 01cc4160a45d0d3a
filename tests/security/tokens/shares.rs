//! A tenant that leaks a resource stops neither another tenant nor the operator.

use futures_util::future::join_all;
use quorate_client::Security;
use quorate_etcd::messages::PutResponse;
use quorate_harness::grpc::{Grpc, PUT, entry};
use quorate_protocol::wire::client::{Failure, Hello, WatchOp};
use quorate_state::kv::LEASE_BYTES;

use super::*;

/// No session expires.
const LASTING: &str = "[session]\nttl_ms = 3600000\n";

/// A cluster with the tenants `leaky` and `calm`, and their secrets.
struct Tenants {
    guarded: Guarded,
    leaky: String,
    calm: String,
}

impl Tenants {
    async fn start(size: u64, more: &str) -> Self {
        let guarded = Guarded::start(size, &format!("{more}\n{LASTING}")).await;
        let [leaky, calm] = ["leaky", "calm"]
            .map(|it| guarded.create(&[it, "--role", "writer", "--partial-prefix", it]));
        Self { guarded, leaky, calm }
    }

    fn address(&self) -> &str {
        self.guarded.cluster.endpoint(1)
    }

    async fn grpc(&self, secret: &str) -> Grpc {
        Grpc::at(self.address()).await.with("token", secret)
    }

    /// The other tenant can connect and write, by each protocol.
    async fn calm_writes(&self) {
        let client = self.guarded.client(&self.calm).await;
        client.put("calm", "").await.unwrap();
        client.close().await.unwrap();
        assert_eq!(self.guarded.http(1, "PUT /v1/kv/calm", Some(&self.calm)).await.0, 200);
        self.grpc(&self.calm).await.put("calm", 0).await.unwrap();
    }

    async fn alarm(&self) -> Option<String> {
        let statuses = self.guarded.cluster.statuses().await;
        statuses.into_iter().find_map(|mut it| it.causes.remove("greedy_client"))
    }

    /// Asks only the leader. A former leader keeps its alarm for up to a second, and may drop it
    /// before the new leader raises its own.
    async fn await_alarm(&self, words: &str) {
        let names = |it: &String| it.contains("\"leaky\" has") && it.contains(words);
        let raised = async || {
            let statuses = self.guarded.cluster.statuses().await;
            let mut leader = statuses.into_iter().find(|it| it.role == "leader")?;
            leader.causes.remove("greedy_client").filter(names)
        };
        wait_for(words, TIMEOUT, raised).await;
        let doctor = self.guarded.as_root(&["doctor"]);
        assert!(doctor.code == Some(1) && doctor.err.contains("\"leaky\""), "{}", doctor.text());
    }

    /// Follows the alarm's advice.
    async fn repair(&self) {
        for words in [&["status"][..], &["top", "--once"], &["del", "calm"]] {
            self.guarded.as_root(words).success();
        }
        self.guarded.as_root(&["token", "revoke", "leaky"]).success();
        wait_for("no alarm", TIMEOUT, async || self.alarm().await.is_none().then_some(())).await;
    }
}

async fn hello(address: &str, secret: &str, session: Option<u64>) -> Result<Socket, Failure> {
    let mut socket = Socket::connect(address).await.unwrap();
    let hello = Hello { token: Some(secret.to_owned()), session, ..Hello::default() };
    socket.ask(0, Op::Hello(hello)).await.map(|_| socket)
}

/// Returns the connection, unless the node has refused or closed it.
async fn try_put(node: Grpc, key: &str) -> Option<Grpc> {
    node.try_start(PUT, &entry(key, 0)).ok()?.try_next::<PutResponse>().await.ok().map(|_| node)
}

/// Keeps what `take` gives until it fails, which must be at about seven eighths of `limit`.
async fn leak<T, E>(limit: usize, mut take: impl AsyncFnMut() -> Result<T, E>) -> (Vec<T>, E) {
    let mut kept = Vec::new();
    loop {
        match take().await {
            Ok(one) => kept.push(one),
            Err(refusal) => {
                assert!(kept.len() > limit / 4 * 3, "only {} of {limit}", kept.len());
                return (kept, refusal);
            }
        }
        assert!(kept.len() <= limit / 8 * 7, "the token exceeds its share");
    }
}

#[tokio::test]
async fn leaked_sessions_lock_nobody_out_and_end_with_their_token() {
    let tenants = Tenants::start(1, "[limits]\nsessions = 80").await;
    let burst = join_all((0..100).map(|_| hello(tenants.address(), &tenants.leaky, None))).await;
    // The sessions of the earlier commands may still be ending.
    assert!((60..=71).contains(&burst.into_iter().flatten().count()));
    tenants.calm_writes().await;
    let (_, answer) = tenants.guarded.http(1, "POST /v1/session", Some(&tenants.calm)).await;
    assert!(answer.contains("session_ttl_ms"), "{answer}");
    tenants.await_alarm("of 80 sessions").await;
    tenants.repair().await;
    let freed = async || tenants.guarded.cluster.status(1).await.filter(|it| it.sessions < 10);
    wait_for("the end of the sessions", TIMEOUT, freed).await;
}

#[tokio::test]
async fn an_operator_can_delete_when_clients_without_tokens_have_used_everything_up() {
    for limit in ["sessions", "connections", "connections_per_address"] {
        let more = format!("{LASTING}[limits]\n{limit} = 8\n");
        let cluster = Cluster::start(quorate(), 1, &more);
        let client = cluster.client().await;
        client.put("key", "").await.unwrap();
        let mut kept = Vec::new();
        let fill = async || {
            let mut socket = Socket::connect(cluster.endpoint(1)).await.ok()?;
            socket.hello(None).await.ok()?;
            kept.push(socket);
            (kept.len() == 7).then_some(())
        };
        wait_for(limit, TIMEOUT, fill).await;
        for words in [&["del", "key"][..], &["du"], &["top", "--once"], &["token", "list"]] {
            run(command(&cluster, words)).success();
        }
        assert!(client.get("key").await.unwrap().entry.is_none());
    }
}

#[tokio::test]
async fn leaked_websockets_leave_room_at_their_address() {
    let tenants = Tenants::start(1, "[limits]\nconnections_per_address = 80").await;
    let (_kept, why) =
        leak(80, async || hello(tenants.address(), &tenants.leaky, Some(0)).await).await;
    assert!(why.message.contains("share (limits.connections_per_address)"), "{why}");
    tenants.calm_writes().await;
    tenants.await_alarm("websockets").await;
    tenants.repair().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn leaked_connections_leave_room_also_if_they_show_no_token() {
    let tenants = Tenants::start(1, "[limits]\nconnections = 160").await;
    let connect = async || try_put(tenants.grpc(&tenants.leaky).await, "leaky").await.ok_or(());
    let _kept = leak(160, connect).await;
    tenants.calm_writes().await;
    tenants.await_alarm("of 160 connections").await;
    // Leaked clients dial again after they were closed, and make no call.
    let mut silent = Vec::new();
    let dial = async || Grpc::try_connect(tenants.address(), &Security::Clear).await.ok();
    for _ in 0..30 {
        silent.push(dial().await);
    }
    let put = async || try_put(dial().await?.with("token", &tenants.calm), "calm").await;
    wait_for("a write by a new connection", TIMEOUT, put).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn leaked_connections_to_the_status_page_end_with_their_token() {
    let tenants = Tenants::start(1, "[limits]\nconnections = 160").await;
    let head = "GET /v1/status HTTP/1.1\r\nhost: localhost\r\nauthorization: bearer";
    let poll = async || {
        let mut socket = TcpStream::connect(tenants.address()).await.unwrap();
        socket.write_all(format!("{head} {}\r\n\r\n", tenants.leaky).as_bytes()).await.unwrap();
        let mut start = [0; 12];
        let is_answered = socket.read_exact(&mut start).await.is_ok();
        (is_answered && start.ends_with(b"200")).then_some(socket).ok_or(())
    };
    let _kept = leak(160, poll).await;
    tenants.calm_writes().await;
    tenants.repair().await;
    let is_free = async || {
        let root = std::fs::read_to_string(&tenants.guarded.root).unwrap();
        let root = root.trim().trim_start_matches('\u{feff}');
        let (_, metrics) = tenants.guarded.http(1, "GET /metrics", Some(root)).await;
        metrics.contains("{limit=\"limits.connections\"} 0.0").then_some(())
    };
    wait_for("the end of the connections", TIMEOUT, is_free).await;
}

#[tokio::test]
async fn leaked_watches_and_streams_leave_room() {
    let tenants = Tenants::start(1, "[limits]\nwatches = 40").await;
    let node = tenants.grpc(&tenants.leaky).await;
    let (_kept, (_, why)) = leak(40, async || node.watch("leaky").await).await;
    assert!(why.contains("35 streams, which is its whole share"), "{why}");
    let mut socket = hello(tenants.address(), &tenants.leaky, Some(0)).await.unwrap();
    let watch = Op::Watch(WatchOp::Begin(Watch::of(Watched::Key("leaky".into())).into()));
    let why = socket.ask(1, watch).await.unwrap_err();
    assert!(why.message.contains("35 watches"), "{why}");
    tenants.grpc(&tenants.calm).await.watch("calm").await.unwrap();
    tenants.calm_writes().await;
    tenants.await_alarm("35 of 40 watches").await;
    tenants.repair().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn leaked_leases_do_not_fill_the_store() {
    let tenants = Tenants::start(1, "quota_bytes = 200000").await;
    let grant = || Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms: 3_600_000 });
    let leaky = tenants.guarded.client(&tenants.leaky).await;
    let refusal = loop {
        let granted = join_all((0..20).map(|_| leaky.call(grant(), None))).await;
        if let Some(error) = granted.into_iter().find_map(Result::err) {
            break error.to_string();
        }
    };
    assert!(refusal.contains("leases take its whole share"), "{refusal}");
    tenants.guarded.client(&tenants.calm).await.call(grant(), None).await.unwrap();
    tenants.calm_writes().await;
    tenants.await_alarm("quorate lease revoke --owner").await;
    tenants.guarded.as_root(&["token", "revoke", "leaky"]).success();
    let by_number = async || tenants.alarm().await.filter(|it| it.contains("the revoked"));
    let alarm = wait_for("the token's number", TIMEOUT, by_number).await;
    let number = alarm.split('"').nth(1).unwrap();
    tenants.guarded.as_root(&["lease", "revoke", "--owner", number, "--yes"]).success();
    assert_eq!(tenants.guarded.cluster.status(1).await.unwrap().size_parts["leases"], LEASE_BYTES);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_growing_value_gets_only_its_share_of_the_reserve_from_any_leader() {
    let mut tenants = Tenants::start(3, "quota_bytes = 640000").await;
    let leaky = tenants.guarded.client(&tenants.leaky).await;
    let calm = tenants.guarded.client(&tenants.calm).await;
    leaky.put("leaky", "").await.unwrap();
    calm.put("calm", vec![0; 700_000]).await.unwrap();
    let mut length = 0;
    for round in 1..=4 {
        let refusal = loop {
            match leaky.put("leaky", vec![0; length + 2_000]).await {
                Ok(_) => length += 2_000,
                Err(error) => break error.to_string(),
            }
        };
        assert!(refusal.contains("out of space"), "{refusal}");
        assert_eq!(length, 34_000, "of a reserve of 40,000 bytes, in round {round}");
        calm.put("calm", vec![0; 700_000 + 60 * round]).await.unwrap();
        if round == 3 {
            tenants.guarded.cluster.restart_all();
        } else {
            tenants.guarded.as_root(&["snapshot"]).success();
            tenants.guarded.as_root(&["leader", "transfer"]);
        }
        tenants.guarded.cluster.leader().await;
    }
    tenants.await_alarm("reserve").await;
    tenants.repair().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_alarm_names_the_tenant_that_shortens_the_history() {
    let tenants = Tenants::start(1, "history_bytes = 200000").await;
    tenants.calm_writes().await;
    let leaky = tenants.guarded.client(&tenants.leaky).await;
    for _ in 0..100 {
        leaky.put("leaky", vec![0; 4_000]).await.unwrap();
    }
    tenants.await_alarm("100 % of the history").await;
}

#[tokio::test]
async fn the_alarm_names_a_leak_beside_a_larger_tenant() {
    let tenants = Tenants::start(1, "[limits]\nsessions = 80").await;
    for (secret, count) in [(&tenants.calm, 40), (&tenants.leaky, 32)] {
        for _ in 0..count {
            wait_for("a session", TIMEOUT, async || {
                hello(tenants.address(), secret, None).await.ok()
            })
            .await;
        }
    }
    tenants.await_alarm("\"calm\" has 40").await;
}
