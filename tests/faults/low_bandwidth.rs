//! Links on which one entry takes longer than an election timeout.

use quorate_harness::proxy::{Rules, Way};
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{ErrorCode, Get, Op, Put, Status};

use crate::quorate;

struct Narrow {
    cluster: Cluster,
    leader: u64,
    socket: Socket,
    session: u64,
}

impl Narrow {
    async fn start() -> Self {
        // Keeps the leader in place on a loaded machine.
        let config = "[raft]\nelection_timeout_ms = 1000\n";
        let cluster = Setup::new(quorate(), 3).more(config).proxies(1).start();
        cluster.settled().await;
        let leader = cluster.leader().await;
        let (socket, session) = Socket::in_session(cluster.endpoint(leader), None).await;
        Self { cluster, leader, socket, session }
    }

    fn ways(&self) -> [Way; 2] {
        [self.leader % 3 + 1, (self.leader + 1) % 3 + 1].map(|to| Way::nodes(self.leader, to))
    }

    fn limit(&self, bytes_per_second: u64) {
        for way in self.ways() {
            let rules = Rules { bytes_per_second: Some(bytes_per_second), ..Rules::default() };
            self.cluster.net().set(way, rules);
        }
    }

    async fn status(&self) -> Status {
        wait_for("a status", TIMEOUT, async || self.cluster.status(self.leader).await).await
    }

    async fn resume(&self) -> Socket {
        Socket::in_session(self.cluster.endpoint(self.leader), Some(self.session)).await.0
    }

    /// Waits until a value of this size is on its way to a follower.
    async fn wait_until_sent(&self, bytes: u64) {
        let is_sent = |way: &Way| self.cluster.net().counts(*way).bytes > bytes;
        wait_for("the append", TIMEOUT, async || self.ways().into_iter().find(is_sent)).await;
    }

    /// Checks that a value of this size has crossed each link once.
    async fn assert_sent_once(&mut self, bytes: u64) {
        // If the value was sent twice, the second copy is counted by the time this write is
        // answered.
        self.socket.ask(99, put(1)).await.unwrap();
        for way in self.ways() {
            let sent = self.cluster.net().counts(way).bytes;
            assert!(sent < 2 * bytes, "{sent} bytes");
        }
    }
}

fn put(bytes: usize) -> Op {
    Op::Put(Put { key: "large".into(), value: vec![7; bytes].into(), ..Put::default() })
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_slow_entry_causes_no_election_holds_up_no_read_and_is_sent_once() {
    let mut narrow = Narrow::start().await;
    let mut reader = narrow.resume().await;
    let before = narrow.status().await;
    narrow.limit(250_000);
    narrow.socket.send(&[(1, put(1 << 20))]).await;
    narrow.wait_until_sent(1 << 20).await;

    reader.ask(2, Op::Get(Get { key: "other".into(), ..Get::default() })).await.unwrap();
    assert_eq!(narrow.status().await.revision, before.revision, "the read waited for the write");

    narrow.socket.reply(1).await.unwrap();
    narrow.assert_sent_once(1 << 20).await;
    assert_eq!(narrow.status().await.term, before.term);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_repeated_write_gets_the_first_answer_and_no_second_entry() {
    let mut narrow = Narrow::start().await;
    let mut early = narrow.resume().await;
    narrow.limit(100_000);
    narrow.socket.send(&[(1, put(100_000))]).await;
    narrow.wait_until_sent(100_000).await;

    early.send(&[(1, put(100_000))]).await;
    let first = narrow.socket.reply(1).await.unwrap();
    assert_eq!(early.reply(1).await.unwrap(), first);

    let mut late = narrow.resume().await;
    late.send(&[(1, put(100_000))]).await;
    assert_eq!(late.reply(1).await.unwrap(), first);
    narrow.assert_sent_once(100_000).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_leader_whose_heartbeats_pass_while_its_entries_are_stuck_is_replaced() {
    let mut narrow = Narrow::start().await;
    let mut again = narrow.resume().await;
    // At this rate the proxy passes short messages, but holds a long one for eight seconds.
    narrow.limit(500);
    narrow.socket.send(&[(1, put(100_000))]).await;
    again.send(&[(1, put(100_000))]).await;
    for socket in [&mut narrow.socket, &mut again] {
        assert_eq!(socket.reply(1).await.unwrap_err().code, ErrorCode::UnknownOutcome);
    }
    wait_for("another leader", TIMEOUT, async || {
        let leader = narrow.cluster.status(narrow.leader % 3 + 1).await?.leader?;
        (leader.id.0 != narrow.leader).then_some(())
    })
    .await;
}
