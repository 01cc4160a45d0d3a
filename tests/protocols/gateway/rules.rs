//! The table's rows: for each rule, the situations in which it is tried and the right answers.

use std::time::Duration;

use quorate_harness::json::b64;
use quorate_harness::{proxy, wait_until};
use serde_json::{Value, json};

use crate::members::bootstrap::end_first_start;
use crate::protocols::gateway::client::Request::{
    Delete, DeleteInTransaction, DeleteRange, NextEvent, Operate, Put, PutInTransaction,
    PutLongerKey, Read, ReadInTransaction, RecentRead, RenewLease, RevokeLease, StaleRead, Watch,
};
use crate::protocols::gateway::client::{Answer, MAX_AGE_MS, Request};
use crate::protocols::gateway::columns::{At, Column};
use crate::protocols::gateway::fixture::{Stage, VALUE_BYTES, holding, prepare};
use crate::protocols::gateway::{Rule, Way};

/// Tries a rule on a cluster of its own.
pub(crate) fn wrong_cells(rule: Rule) -> Vec<String> {
    let stage = match rule {
        Rule::Rights => rights(),
        Rule::Level => level(),
        Rule::Size => size(),
        Rule::Space => space(),
    };
    stage.wrong
}

/// The requests whose right is checked when they arrive.
const NEW: [Request; 5] = [Read, ReadInTransaction, Put(1), RenewLease, Watch];
/// The requests that a revocation must stop. A lagging follower may still open a watch.
const LATER: [Request; 5] = [Read, ReadInTransaction, Put(1), RenewLease, NextEvent];
const WRITES: [Request; 7] = [
    Put(1),
    PutInTransaction(1),
    Delete,
    DeleteRange,
    DeleteInTransaction,
    RevokeLease,
    RenewLease,
];

fn served(_: Column, request: Request) -> Answer {
    if matches!(request, Read | ReadInTransaction | RecentRead) {
        Answer::New
    } else {
        Answer::Done
    }
}

fn only_with_users(column: Column) -> Option<&'static str> {
    (!column.has_users()).then_some("it accepts no user but root, whose role is fixed")
}

fn rights() -> Stage {
    let mut stage = Stage::start();
    let mut scene = stage.scene("tokens were just turned on", &[Put(1)]);
    // With any token here, the clients wait for their own before they connect.
    stage.admin = Some("qt_ignored".to_owned());
    stage.lag(&mut scene);
    let admin = stage.cluster.quorate(&["auth", "init"]).trimmed().success();
    std::fs::write(stage.cluster.dir.path().join("admin.token"), &admin).unwrap();
    scene.show(&admin);
    stage.admin = Some(admin);
    stage.play(scene, served);

    // Test grants first: after many wrong tokens, a node delays requests with unknown tokens.
    let mut scene = stage.scene("a token was just created", &NEW);
    stage.lag(&mut scene);
    let token = create_token(&stage, "app");
    scene.show(&token);
    stage.outdate(&mut scene);
    stage.play(scene, served);

    let mut scene = stage.scene("an operator's token was just created", &[Operate]);
    stage.lag(&mut scene);
    let operator = token_command(&stage, &["create", "ops", "--role", "operator"]);
    scene.show(&operator);
    stage.play(scene, served);

    let mut scene = stage.scene("an operator's token was just revoked", &[Operate]);
    scene.show(&operator);
    stage.lag(&mut scene);
    token_command(&stage, &["revoke", "ops"]);
    stage.play(scene, |_, _| Answer::Denied);

    let mut scene = stage.scene("an admin has only some keys", &[Operate]);
    scene.show(&token_command(&stage, &["create", "team", "--role", "admin", "--prefix", "app/"]));
    stage.lag(&mut scene);
    stage.play(scene, |_, _| Answer::Denied);

    let mut scene = stage.scene("a token lacks the right", &[&NEW[..], &[Operate]].concat());
    scene.show(&create_token(&stage, "other"));
    stage.lag(&mut scene);
    stage.play(scene, |_, _| Answer::Denied);

    user_rights(&mut stage);
    let revoke = |stage: &Stage| drop(token_command(stage, &["revoke", "app"]));
    revoked(&mut stage, "a token was just revoked", &token, |_| None, revoke);
    // At the leader, four revocations each ended a JSON and a gRPC watch, and two of them also
    // ended a native watch.
    let log = || stage.cluster.log(stage.leader);
    wait_until("ten ended watches", || log().matches("ended: rights").count() == 10);
    stage
}

fn user_rights(stage: &mut Stage) {
    let admin = stage.at_leader();
    let user = |name| json!({"name": name, "password": "correct horse"});
    let role = json!({"user": "ann", "name": "ann", "role": "keys"});
    let keys = json!({"permType": "READWRITE", "key": b64("app/"), "range_end": b64("app0")});
    let auth = |path: &str, request: &Value| admin.ok(&format!("/auth/{path}"), request);
    auth("user/add", &user("root"));
    auth("user/grant", &json!({"user": "root", "role": "root"}));
    auth("user/add", &user("ann"));
    auth("role/add", &json!({"name": "keys"}));
    auth("role/grant", &json!({"name": "keys", "perm": keys}));
    auth("enable", &json!({}));
    let [root, ann] = ["root", "ann"]
        .map(|name| auth("authenticate", &user(name))["token"].as_str().unwrap().to_owned());

    let mut scene = stage.scene_unless("a user lacks the right", &NEW, only_with_users);
    scene.show(&ann);
    stage.lag(&mut scene);
    stage.play(scene, |_, _| Answer::Denied);

    let mut scene = stage.scene_unless("a role was just granted", &NEW, only_with_users);
    scene.show(&ann);
    stage.lag(&mut scene);
    auth("user/grant", &role);
    stage.outdate(&mut scene);
    stage.play(scene, served);

    let revoke = |_: &Stage| drop(auth("user/revoke", &role));
    revoked(stage, "a role was just revoked", &ann, only_with_users, revoke);
    auth("user/grant", &role);
    let delete = |_: &Stage| drop(auth("user/delete", &user("ann")));
    revoked(stage, "a user was just deleted", &ann, only_with_users, delete);
    let change = |_: &Stage| drop(auth("user/changepw", &user("root")));
    revoked(stage, "root's password was just changed", &root, |_| None, change);
}

fn revoked(
    stage: &mut Stage,
    title: &'static str,
    token: &str,
    obstacle: fn(Column) -> Option<&'static str>,
    revoke: impl Fn(&Stage),
) {
    let mut scene = stage.scene_unless(title, &LATER, obstacle);
    scene.show(token);
    stage.lag(&mut scene);
    revoke(stage);
    stage.outdate(&mut scene);
    stage.play(scene, |_, _| Answer::Denied);
}

/// Creates a writer's token for the keys in `NAME/`.
fn create_token(stage: &Stage, name: &str) -> String {
    token_command(stage, &["create", name, "--role", "writer", "--prefix", &format!("{name}/")])
}

fn token_command(stage: &Stage, words: &[&str]) -> String {
    let file = stage.cluster.dir.path().join("admin.token");
    let leader = &stage.cluster.addresses[&stage.leader];
    let options = ["--endpoints", leader, "--token-file", file.to_str().unwrap(), "token"];
    stage.cluster.quorate(&[&options, words].concat()).trimmed().success()
}

/// Node 3 meets the others, but is gone before the first election. They must assume that it runs
/// 0.9.0, which holds back none of the writes that it can read.
fn level() -> Stage {
    let mut cluster = prepare(3_000);
    for (from, to) in [(1, 2), (2, 3), (3, 1)] {
        let way = proxy::Way::nodes(from, to);
        [way, way.back()].into_iter().for_each(|way| cluster.net().set(way, holding("PreVote")));
    }
    (1..=3).for_each(|id| cluster.start_node(id));
    for id in [1, 2] {
        let peers = || std::fs::read_to_string(cluster.data_dir(id).join("peers.toml"));
        wait_until("known members", || peers().is_ok_and(|peers| peers.contains("3 =")));
    }
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.net().heal();
    (1..=2).for_each(|id| end_first_start(&cluster.data_dir(id)));
    (1..=2).for_each(|id| cluster.start_node(id));
    let mut stage = Stage::of(cluster);
    let mut scene = stage.scene("a member may run 0.9.0", &WRITES);
    stage.lag(&mut scene);
    stage.play(scene, served);
    stage
}

fn size() -> Stage {
    let mut stage = Stage::start();
    let puts = |bytes| [Put(bytes), PutInTransaction(bytes)];
    let mut scene = stage.scene("key and value are at the limit", &puts(VALUE_BYTES));
    stage.lag(&mut scene);
    stage.play(scene, served);

    let requests = [&puts(VALUE_BYTES + 1)[..], &[PutLongerKey]].concat();
    let mut scene = stage.scene("key or value is a byte too long", &requests);
    stage.lag(&mut scene);
    stage.play(scene, |_, _| Answer::TooLarge);
    stage
}

fn space() -> Stage {
    let mut stage = Stage::start();
    let low = stage.follower;
    stage.cluster.kill(low);
    stage.cluster.edit_config("min_free_bytes = 0", "min_free_bytes = 1_000_000_000_000_000");
    stage.cluster.start_node(low);
    let status = || stage.admin_at(low).send("GET", "/v1/status", "");
    wait_until("an alarm", || status().is_ok_and(|(_, status)| status["alarms"][0] == "low_space"));

    let mut scene = stage.scene("only the follower is short of space", &WRITES);
    stage.lag(&mut scene);
    stage.play(scene, served);

    let mut scene = stage.scene("only the leader is short of space", &WRITES);
    stage.cluster.quorate(&["leader", "transfer", "--to", &low.to_string()]).success();
    stage.follower = std::mem::replace(&mut stage.leader, low);
    // For its first election timeout, a leader asks for retries, because another may take over.
    let put = || stage.admin_at(low).send("POST", "/v3/kv/put", r#"{"key": "YQ=="}"#).unwrap().1;
    wait_until("a final refusal", || put().to_string().contains("database space exceeded"));
    stage.lag(&mut scene);
    stage.play(scene, |_, request| match request {
        Put(_) | PutInTransaction(_) => Answer::NoSpace,
        _ => Answer::Done,
    });
    stage
}

pub(crate) fn read_route() -> Stage {
    // In the last scene, the leader must step down before a read times out.
    let mut stage = Stage::with_election_timeout(2_000);
    let exceed_max_age = || std::thread::sleep(Duration::from_millis(MAX_AGE_MS + 1));
    let local = |column: Column| if column.at == At::Leader { Answer::New } else { Answer::Old };

    let mut scene = stage.scene("the follower lags", &[Read, ReadInTransaction, RecentRead]);
    stage.lag(&mut scene);
    stage.outdate(&mut scene);
    exceed_max_age();
    stage.play(scene, served);

    let mut scene = stage.scene("the follower lags", &[StaleRead]);
    stage.lag(&mut scene);
    stage.outdate(&mut scene);
    stage.play_at_once(scene, |column, _| local(column));

    let obstacle =
        |column: Column| (column.way == Way::Tunnel).then_some("a tunnel ends with its leader");
    let mut scene = stage.scene_unless("no quorum", &[StaleRead, RecentRead], obstacle);
    stage.lag(&mut scene);
    stage.outdate(&mut scene);
    stage.cluster.net().split(&[1], &[2, 3]);
    stage.cluster.net().split(&[2], &[3]);
    exceed_max_age();
    stage.play_at_once(
        scene,
        |column, request| {
            if request == StaleRead { local(column) } else { Answer::NotLeader }
        },
    );
    stage
}

/// [`Stage::play`] checks that a put is executed once, and is redirected only in the columns that
/// should redirect.
pub(crate) fn write_route() -> Stage {
    let mut stage = Stage::start();
    let mut scene = stage.scene("the follower lags", &WRITES);
    stage.lag(&mut scene);
    stage.outdate(&mut scene);
    stage.play(scene, served);
    stage
}
