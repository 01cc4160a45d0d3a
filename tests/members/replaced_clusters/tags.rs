//! Entity tags and login tokens are valid only in the store that gave them out.

use quorate_harness::json::{Gateway, b64};
use quorate_harness::{Cluster, wait_until};
use serde_json::json;
use ureq::http::Request;

use crate::members::replaced_clusters::{quorate, restore, save};

/// Sends a request that any node executes. Returns the status, or 0 without a response, and the tag.
fn ask(address: &str, method: &str, path: &str, condition: Option<(&str, &str)>) -> (u16, String) {
    let agent = ureq::Agent::config_builder().http_status_as_error(false).proxy(None);
    let mut request = Request::builder().method(method).uri(format!("http://{address}/v1/{path}"));
    if let Some((name, value)) = condition {
        request = request.header(name, value);
    }
    let Ok(response) = agent.build().new_agent().run(request.body("").unwrap()) else {
        return (0, String::new());
    };
    let tag = response.headers().get("ETag").map_or("", |tag| tag.to_str().unwrap());
    (response.status().as_u16(), tag.to_owned())
}

/// Starts one store after another with `replace`, and makes the same write in each.
fn tags_do_not_outlast(cluster: &mut Cluster, replace: impl Fn(&mut Cluster)) {
    let address = cluster.endpoint(1).to_owned();
    Gateway::at(&address).wait_until_healthy();
    let mut write = || {
        replace(cluster);
        cluster.start_node(1);
        Gateway::at(&address).wait_until_healthy();
        [ask(&address, "PUT", "kv/a", None).1, ask(&address, "GET", "kv", None).1]
    };
    let [old, old_page] = write();
    let [new, new_page] = write();
    let status = |method, path, name, tag: &str| ask(&address, method, path, Some((name, tag))).0;
    assert_eq!(status("GET", "kv/a", "If-None-Match", &old), 200);
    assert_eq!(status("GET", "kv", "If-None-Match", &old_page), 200);
    assert_eq!(status("PUT", "kv/a", "If-Match", &old), 412);
    assert_eq!(status("DELETE", "kv/a", "If-Match", &old), 412);
    assert_eq!(status("GET", "kv/a", "If-None-Match", &new), 304);
    assert_eq!(status("GET", "kv", "If-None-Match", &new_page), 304);
    assert_eq!(status("PUT", "kv/a", "If-Match", &new), 200);
}

#[test]
fn a_tag_is_not_valid_in_a_recreated_cluster() {
    tags_do_not_outlast(&mut Cluster::start(quorate(), 1, ""), |cluster| {
        cluster.kill(1);
        cluster.wipe(1);
    });
}

#[test]
fn a_tag_is_not_valid_in_another_restore_with_the_same_revisions() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let backup = save(&cluster, "all");
    tags_do_not_outlast(&mut cluster, |it| restore(it, &backup, &["--revision-jump", "7"]));
}

/// Without a checkpoint, a node learns its store id anew from the log.
#[tokio::test]
async fn a_tag_is_valid_at_a_node_that_has_just_restarted() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let follower = cluster.leader().await % 3 + 1;
    let address = cluster.endpoint(follower).to_owned();
    let (_, mut tag) = ask(&address, "PUT", "kv/a", None);
    for (name, expected) in [("If-Match", 200), ("If-None-Match", 412)] {
        cluster.kill(follower);
        cluster.start_node(follower);
        let mut answer = (0, String::new());
        wait_until("a response", || {
            answer = ask(&address, "PUT", "kv/a", Some((name, &tag)));
            ![0, 503].contains(&answer.0)
        });
        assert_eq!(answer.0, expected, "{name}");
        tag = answer.1;
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_login_token_outlasts_a_restart_but_not_a_restore() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let root = json!({"name": "root", "password": "word"});
    let log_in = || node.ok("/auth/authenticate", &root)["token"].as_str().unwrap().to_owned();
    let statuses = |token: &str| {
        let etcd = node.with("Authorization", token).post("/kv/put", &json!({"key": b64("a")}));
        [etcd.0, node.with("Authorization", &format!("Bearer {token}")).get("/v1/kv").0]
    };
    node.wait_until_healthy();
    node.ok("/auth/user/add", &root);
    node.ok("/auth/user/grant", &json!({"user": "root", "role": "root"}));
    node.ok("/auth/enable", &json!({}));
    let token = log_in();
    cluster.restart_all();
    node.wait_until_healthy();
    assert_eq!(statuses(&token), [200, 200]);

    let file = |name: &str| cluster.dir.path().join(name).to_str().unwrap().to_owned();
    let backup = file("all.backup");
    std::fs::write(file("root.token"), &token).unwrap();
    cluster.quorate(&["--token-file", &file("root.token"), "backup", "save", &backup]).success();
    restore(&mut cluster, &backup, &[]);
    cluster.start_node(1);
    node.wait_until_healthy();
    assert_eq!(statuses(&token), [401, 401]);
    assert_eq!(statuses(&log_in()), [200, 200]);
}
