//! A grant or a revocation holds at once, also at a follower that has not applied it yet.

use quorate_harness::proxy::{Rules, Way};
use quorate_harness::{Cluster, wait_until};
use serde_json::{Value, json};

use crate::etcd::chunks::Chunks;
use crate::etcd::rights_table::{FOR_ANYBODY, first_message, prepare, send, table};
use crate::etcd::users::{enable, key, log_in, user};
use crate::etcd::{Gateway, b64, steady};

/// Three nodes with the users `root`, `ann` and `bob`, who has the role `root`.
struct Lagging {
    cluster: Cluster,
    leader: u64,
    follower: u64,
    /// A client of `root` at the leader.
    root: Gateway,
}

impl Lagging {
    /// Returns the cluster and the login of `name`. The follower gets no entries from now on.
    async fn start(name: &str) -> (Self, String) {
        let cluster = steady::with_proxies();
        let leader = cluster.leader().await;
        let follower = leader % 3 + 1;
        let node = Gateway::at(&cluster.addresses[&leader]);
        prepare(&node);
        let root = enable(&node);
        root.ok("/auth/user/add", &user("bob"));
        root.ok("/auth/user/grant", &json!({"user": "bob", "role": "root"}));
        let token = log_in(&Gateway::at(&cluster.addresses[&follower]), name);
        let hold = Rules { hold: ["AppendEntries".to_owned()].into(), ..Rules::default() };
        cluster.net().set(Way::nodes(leader, follower), hold);
        (Self { cluster, leader, follower, root }, token)
    }

    fn address(&self) -> &str {
        &self.cluster.addresses[&self.follower]
    }

    /// Sends the calls to the follower, lets it catch up, and returns each call with its answer.
    fn answers(&self, token: &str, calls: Vec<(&str, Value)>) -> Vec<(String, String)> {
        let start = |(path, request): (&str, Value)| {
            (format!("{path} {request}"), send(self.address(), Some(token), path, &request))
        };
        let sent: Vec<_> = calls.into_iter().map(start).collect();
        // Give the follower time to answer any call that it would answer without catching up.
        let way = Way::nodes(self.follower, self.leader);
        let beats = || self.cluster.net().counts(way).of("HeartbeatReply");
        let goal = beats() + 5;
        wait_until("five more heartbeats", || beats() >= goal);
        self.cluster.net().heal();
        sent.into_iter().map(|(call, socket)| (call, first_message(socket))).collect()
    }
}

/// Whether a node answers this call from its own state, which predates the revocation.
fn is_local(path: &str, request: &Value) -> bool {
    let text = request.to_string();
    let local = ["/watch", "/maintenance/hash", "/maintenance/defragment"];
    local.contains(&path)
        || FOR_ANYBODY.contains(&path)
        || (path == "/maintenance/alarm" && request["action"].is_null())
        || (text.contains("serializable") && !text.contains("request_put"))
}

async fn a_revoked_login_does_nothing(revocation: &str) {
    let (lagging, token) = Lagging::start("bob").await;
    lagging.root.ok(revocation, &user("bob"));
    let before = lagging.root.ok("/kv/range", &key("secret"));
    let bob = Gateway::at(lagging.address()).with("Authorization", &token);
    let (status, _) = bob.post("/kv/range", &json!({"key": b64("secret"), "serializable": true}));
    assert_eq!(status, 200, "the follower must not know of the revocation yet");

    let mut calls: Vec<_> = table().into_iter().map(|(path, request, _)| (path, request)).collect();
    calls.retain(|(path, request)| !is_local(path, request));
    calls.push(("/maintenance/alarm", json!({"action": "ACTIVATE", "alarm": "NOSPACE"})));
    let mut served = lagging.answers(&token, calls);
    served.retain(|(_, answer)| !answer.contains("\"error\""));
    assert!(served.is_empty(), "{served:#?}");
    let after = lagging.root.ok("/kv/range", &key("secret"));
    assert_eq!(after["header"]["revision"], before["header"]["revision"]);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_deleted_user_does_nothing_at_a_lagging_follower() {
    a_revoked_login_does_nothing("/auth/user/delete").await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_login_with_an_old_password_does_nothing_at_a_lagging_follower() {
    a_revoked_login_does_nothing("/auth/user/changepw").await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_watch_at_a_lagging_follower_shows_nothing_that_follows_the_revocation() {
    let (lagging, token) = Lagging::start("ann").await;
    let open = || Chunks::open(lagging.address(), "/watch", &format!("Authorization: {token}\r\n"));
    let mut earlier = open();
    earlier.create("app/a", json!({}));
    lagging.root.ok("/auth/user/delete", &user("ann"));
    lagging.root.ok("/kv/put", &key("app/a"));
    let mut later = open();
    later.create("app/a", json!({}));
    lagging.cluster.net().heal();
    for mut watch in [earlier, later] {
        let ended = "quorate: the login of this stream has ended: log in again";
        assert_eq!(watch.error()["message"], ended);
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_right_that_was_just_granted_holds_for_every_call_at_a_lagging_follower() {
    let (lagging, token) = Lagging::start("ann").await;
    lagging.root.ok("/auth/user/grant", &json!({"user": "ann", "role": "root"}));
    // Leave out `/auth/disable`: after it, the other calls would need no rights.
    let rows = table().into_iter().filter(|(path, ..)| *path != "/auth/disable");
    let mut denied = lagging.answers(&token, rows.map(|row| (row.0, row.1)).collect());
    denied.retain(|(_, answer)| answer.is_empty() || answer.contains("permission denied"));
    assert!(denied.is_empty(), "{denied:#?}");
}
