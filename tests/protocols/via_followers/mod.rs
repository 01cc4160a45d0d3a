//! Followers that serve clients in the leader's place. Plain websockets show what a node answers,
//! without the retries of a client.

use std::assert_matches;
use std::time::Duration;

use futures_util::StreamExt;
use quorate_harness::json::Gateway;
use quorate_harness::proxy::{Delay, Way};
use quorate_harness::raw::{BlockingSocket, Socket, encoded};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    AccessOp, Admin, Append, Consistency, ErrorCode, Failure, Get, Grant, Hello, LeaseOp, Mode, Op,
    Put, Relay, Resolved, Role, Success, Token,
};

use crate::{STEADY, quorate};

mod node_choice;
mod own_results;
mod single_commands;
mod stale_reads;

struct Three {
    cluster: Cluster,
    leader: u64,
    follower: u64,
    third: u64,
}

impl Three {
    async fn start() -> Self {
        Self::with_raft_settings("").await
    }

    async fn with_raft_settings(settings: &str) -> Self {
        let config = format!("{STEADY}{settings}");
        let cluster = Setup::new(quorate(), 3).more(&config).proxies(1).start();
        let leader = cluster.leader().await;
        Self { cluster, leader, follower: leader % 3 + 1, third: (leader + 1) % 3 + 1 }
    }

    async fn greet(&self, session: Option<u64>, relay: Relay) -> Result<(Socket, u64), Failure> {
        let mut socket = Socket::connect(self.cluster.endpoint(self.follower)).await.unwrap();
        match socket.ask(0, hello(session, relay)).await? {
            Success::Hello(welcome) => Ok((socket, welcome.session)),
            other => panic!("{other:?}"),
        }
    }

    async fn served(&self, session: Option<u64>, relay: Relay) -> (Socket, u64) {
        wait_for("a welcome", TIMEOUT, async || self.greet(session, relay).await.ok()).await
    }

    /// Delays the link between follower and leader, and waits until both have measured that.
    async fn move_apart(&self) {
        let way = Way::nodes(self.follower, self.leader);
        let net = self.cluster.net();
        net.change(way, |rules| rules.delay = Delay::Fixed(Duration::from_millis(60)));
        for node in [self.follower, self.leader] {
            wait_for("a long round trip", TIMEOUT, async || {
                self.cluster
                    .status(node)
                    .await?
                    .round_trips
                    .into_iter()
                    .find(|it| it.micros >= 60_000)
            })
            .await;
        }
    }

    /// Holds the followers' acknowledgements, so that the leader commits nothing.
    fn hold_acknowledgements(&self) {
        for from in [self.follower, self.third] {
            self.hold(Way::nodes(from, self.leader), "AppendEntriesReply");
        }
    }

    fn hold(&self, way: Way, kind: &str) {
        self.cluster.net().change(way, |rules| rules.hold = [kind.to_owned()].into());
    }
}

fn hello(session: Option<u64>, relay: Relay) -> Op {
    Op::Hello(Hello { session, relay: Some(relay), ..Hello::default() })
}

fn append(text: &str) -> Op {
    Op::Append(Append { key: "log".into(), value: text.to_owned().into() })
}

async fn read(socket: &mut Socket, id: u64, consistency: Consistency) -> String {
    let get = Op::Get(Get { key: "log".into(), consistency, ..Get::default() });
    match socket.ask(id, get).await.unwrap() {
        Success::Get { entry: Some(entry), .. } => String::from_utf8_lossy(&entry.value).into(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_client_is_relayed_while_the_leader_is_far_and_redirected_once_it_is_close() {
    let three = Three::start().await;
    three.move_apart().await;
    let (mut socket, session) = three.served(None, Relay::Near).await;
    socket.ask(1, append("a")).await.unwrap();

    let mut old = Socket::connect(three.cluster.endpoint(three.follower)).await.unwrap();
    assert_eq!(old.hello(None).await.unwrap_err().code, ErrorCode::NotLeader);

    three.cluster.net().heal();
    assert_eq!(socket.closed().await.unwrap().0, 1012);
    for (session, relay) in [(0, Relay::Near), (session, Relay::Unreachable(NodeId(three.third)))] {
        let failure = three.greet(Some(session), relay).await.unwrap_err();
        assert_eq!(failure.code, ErrorCode::NotLeader);
        assert_eq!(failure.leader.unwrap().id.0, three.leader);
    }
}

#[tokio::test]
async fn the_client_stays_at_a_follower_and_writes_exactly_once_across_a_failover() {
    let mut three = Three::start().await;
    three.served(None, Relay::Always).await;
    let builder = quorate_client::Client::builder().relay(true).deadline(TIMEOUT);
    let endpoint = three.cluster.endpoint(three.follower).to_owned();
    let client = builder.endpoints([endpoint]).connect().await.unwrap();
    client.append("log", "a").await.unwrap();
    assert_eq!(client.connection().await.unwrap().node, Some(NodeId(three.follower)));

    let appends: Vec<_> = ["b", "c", "d"].iter().map(|text| client.append("log", *text)).collect();
    three.cluster.kill(three.leader);
    futures_util::future::try_join_all(appends).await.unwrap();
    let (mut socket, _) = three.served(None, Relay::Always).await;
    assert_eq!(read(&mut socket, 1, Consistency::Linearizable).await, "abcd");
}

#[tokio::test]
async fn every_kind_of_request_works_through_a_follower() {
    let three = Three::start().await;
    let (mut socket, session) = three.served(None, Relay::Unreachable(NodeId(three.leader))).await;
    let first = socket.ask(1, append("a")).await.unwrap();
    assert_eq!(read(&mut socket, 2, Consistency::Stale).await, "a");
    assert_eq!(read(&mut socket, 3, Consistency::Linearizable).await, "a");
    assert_eq!(socket.ask(4, Op::Ping).await, Ok(Success::Empty));
    for (id, expected) in [(1, Resolved::Executed(Ok(first))), (2, Resolved::NotExecuted)] {
        let resolved = socket.ask(4 + id, Op::Resolve { session, id }).await;
        assert_eq!(resolved, Ok(Success::Resolved(Box::new(expected))));
    }

    let granted = socket.ask(7, Op::Lease(LeaseOp::Grant { lease: 9, ttl_ms: 60_000 })).await;
    assert_eq!(socket.ask(8, Op::Lease(LeaseOp::KeepAlive(9))).await, Ok(granted.unwrap()));
    socket.ask(9, Op::Lease(LeaseOp::Revoke(9))).await.unwrap();
    let ended = socket.ask(10, Op::Lease(LeaseOp::KeepAlive(9))).await;
    assert_eq!(ended.unwrap_err().code, ErrorCode::NotFound);

    let status = socket.ask(11, Op::Status).await.unwrap();
    assert_matches!(status, Success::Status(status) if status.node == three.leader);
    let transfer = Admin::TransferLeadership { to: NodeId(three.third) };
    assert_eq!(socket.ask(12, Op::Admin(transfer)).await, Ok(Success::Empty));
    assert_eq!(socket.closed().await.unwrap().0, 1012);

    let (mut socket, _) = three.served(Some(session), Relay::Always).await;
    socket.ask(13, Op::Bye).await.unwrap();
    let closed = three.greet(Some(session), Relay::Always).await;
    assert_eq!(closed.unwrap_err().code, ErrorCode::SessionExpired);
}

#[tokio::test]
async fn a_write_whose_leader_dies_is_unknown_and_its_retry_is_executed_once() {
    let mut three = Three::start().await;
    let (mut socket, session) = three.served(None, Relay::Always).await;
    three.hold_acknowledgements();
    three.hold(Way::nodes(three.leader, three.follower), "AppendEntries");
    socket.send(&[(1, append("a")), (2, append("b"))]).await;
    let keepalive = socket.inner.next().await.unwrap().unwrap();
    assert!(keepalive.is_binary() && keepalive.is_empty(), "{keepalive:?}");

    three.cluster.kill(three.leader);
    assert_eq!(socket.reply(1).await.unwrap_err().code, ErrorCode::UnknownOutcome);
    assert_eq!(socket.closed().await.unwrap().0, 1012);
    three.cluster.net().heal();
    let (mut socket, _) = three.served(Some(session), Relay::Always).await;
    socket.send(&[(1, append("a")), (2, append("b"))]).await;
    socket.reply(2).await.unwrap();
    assert_eq!(read(&mut socket, 3, Consistency::Linearizable).await, "ab");
}

#[tokio::test]
async fn a_follower_answers_a_write_before_the_leader_knows_that_it_is_committed() {
    let three = Three::start().await;
    three.move_apart().await;
    let (mut socket, _) = three.served(None, Relay::Always).await;
    three.hold_acknowledgements();
    let (_, index) = socket.ask(1, append("a")).await.unwrap().place().unwrap();
    assert_eq!(read(&mut socket, 2, Consistency::Stale).await, "a");
    assert!(
        wait_for("a status", TIMEOUT, async || three.cluster.status(three.leader).await)
            .await
            .commit_index
            < index
    );
}

#[tokio::test]
async fn a_write_that_the_leader_refuses_holds_up_the_later_ones_of_its_connection_only() {
    let three = Three::with_raft_settings("uncommitted_bytes = 4194304\n").await;
    let (mut socket, _) = three.served(None, Relay::Always).await;
    let (mut other, _) = three.served(None, Relay::Always).await;
    three.hold_acknowledgements();
    let large = Put { key: "large".into(), value: vec![0; 1 << 20].into(), ..Put::default() };
    for id in 1..=4 {
        socket.send(&[(id, Op::Put(large.clone()))]).await;
    }
    assert_eq!(socket.ask(5, append("b")).await.unwrap_err().code, ErrorCode::Overloaded);
    three.cluster.net().heal();
    wait_for("room in the log", TIMEOUT, async || other.ask(9, append("a")).await.ok()).await;

    let held_up = socket.ask(6, append("c")).await.unwrap_err();
    assert!(held_up.message.contains("id below"), "{held_up}");
    socket.send(&[(5, append("b")), (6, append("c"))]).await;
    socket.reply(6).await.unwrap();
    assert_eq!(read(&mut socket, 7, Consistency::Linearizable).await, "abc");
}

#[tokio::test]
async fn a_lagging_follower_does_not_permit_an_operator_request_by_outdated_rights() {
    let three = Three::start().await;
    let (mut socket, _) = three.served(None, Relay::Always).await;
    three.hold(Way::nodes(three.leader, three.follower), "AppendEntries");
    let mut direct = Socket::connect(three.cluster.endpoint(three.leader)).await.unwrap();
    direct.hello(None).await.unwrap();
    let grant = Grant { role: Role::Admin, prefixes: vec![] };
    let token = Token { name: "root".to_owned(), grant, ends_at: 0 };
    direct.ask(1, Op::Access(AccessOp::Create { token, hash: [1; 32] })).await.unwrap();
    direct.ask(2, Op::Access(AccessOp::Set(Mode::Require))).await.unwrap();

    socket.send(&[(1, Op::Admin(Admin::Snapshot))]).await;
    socket.ask(2, Op::Members).await.unwrap();
    three.cluster.net().heal();
    assert_eq!(socket.reply(1).await.unwrap_err().code, ErrorCode::Unauthenticated);
}

#[tokio::test]
async fn a_node_shows_life_while_a_request_is_still_arriving() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let mut socket = BlockingSocket::connect(cluster.endpoint(1)).unwrap();
    assert!(socket.send(&encoded(&[(0, hello(Some(0), Relay::Near))]), TIMEOUT));
    assert!(!socket.read().unwrap().is_empty(), "the welcome");
    socket.begin(100_000, TIMEOUT).unwrap();
    assert!(socket.read().unwrap().is_empty());
}
