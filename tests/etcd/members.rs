//! The cluster calls.

use quorate_harness::{Cluster, wait_until};
use serde_json::{Value, json};

use crate::etcd::{Gateway, b64, quorate, steady};

/// The row of node `id` in a response with members.
fn row(response: &Value, id: u64) -> Value {
    let mut members = response["members"].as_array().unwrap().iter();
    members.find(|member| member["name"] == format!("n{id}")).cloned().unwrap_or_default()
}

pub(crate) fn member(node: &Gateway, id: u64) -> Value {
    row(&node.ok("/cluster/member/list", &json!({})), id)
}

#[track_caller]
pub(crate) fn assert_refused(node: &Gateway, path: &str, request: &Value, words: &str) {
    let (status, body) = node.post(path, request);
    assert!(status >= 400 && body.to_string().contains(words), "{path} {request}: {status} {body}");
}

#[tokio::test]
async fn a_follower_lists_members_moves_the_leadership_and_removes_the_leader() {
    let cluster = steady::start("");
    let asked = cluster.leader().await % 3 + 1;
    let target = asked % 3 + 1;
    let node = Gateway::at(cluster.endpoint(asked));
    let list = node.ok("/cluster/member/list", &json!({"linearizable": true}));
    let (peer, client) = cluster.addresses_of(asked);
    let own = json!({
        "ID": list["header"]["member_id"], "name": format!("n{asked}"),
        "peerURLs": [format!("http://{peer}")], "clientURLs": [format!("http://{client}")],
    });
    assert_eq!(row(&list, asked), own);
    let cluster_id: u64 = list["header"]["cluster_id"].as_str().unwrap().parse().unwrap();
    assert_eq!(format!("{cluster_id:x}").len(), 16);
    let id = &row(&list, target)["ID"];
    let transfer = "/maintenance/transfer-leadership";
    assert_refused(&node, transfer, &json!({}), "bad leader transferee");
    wait_until("a transfer", || node.post(transfer, &json!({"targetID": id})).0 == 200);
    wait_until("the new leader", || node.ok("/maintenance/status", &json!({}))["leader"] == *id);
    node.wait_until_healthy();
    let left = node.ok("/cluster/member/remove", &json!({"ID": id}));
    assert_eq!(left["members"].as_array().unwrap().len(), 2);
    assert_eq!(member(&node, target), Value::Null);
    node.ok("/kv/put", &json!({"key": b64("a")}));
    assert_refused(&node, "/cluster/member/remove", &json!({"ID": id}), "member not found");
}

#[tokio::test]
async fn a_follower_answers_the_call_that_removes_it() {
    let cluster = steady::start("");
    let asked = cluster.leader().await % 3 + 1;
    let node = Gateway::at(cluster.endpoint(asked));
    let left = node.ok("/cluster/member/remove", &json!({"ID": member(&node, asked)["ID"]}));
    assert_eq!(row(&left, asked), Value::Null);
}

#[test]
fn a_learner_stays_one_through_an_update_and_is_promoted_once_it_has_the_log() {
    let mut cluster = Cluster::start_one_of(quorate(), 3, "");
    let node = Gateway::at(cluster.endpoint(1));
    node.wait_until_healthy();
    let (peer, client) = cluster.addresses_of(2);
    let (unused, _) = cluster.addresses_of(3);
    cluster
        .quorate(&["member", "add", "2", "--standby", "--peer", &unused, "--client", &client])
        .success();
    let id = member(&node, 2)["ID"].clone();
    let urls = json!([format!("http://{peer}")]);
    let moved = row(&node.ok("/cluster/member/update", &json!({"ID": id, "peerURLs": urls})), 2);
    assert_eq!(moved["peerURLs"], urls);
    assert_eq!(moved["isLearner"], true);
    let promote = "/cluster/member/promote";
    let learner = json!({"ID": id});
    assert_refused(&node, promote, &learner, "in sync with leader");
    assert_refused(
        &node,
        "/maintenance/transfer-leadership",
        &json!({"targetID": id}),
        "bad leader",
    );
    cluster.start_node(2);
    let other = Gateway::at(&client);
    other.wait_until_healthy();
    let is_learner = || other.ok("/maintenance/status", &json!({}))["isLearner"] == true;
    assert!(is_learner());
    wait_until("a promotion", || other.post(promote, &learner).0 == 200);
    assert!(!is_learner());
    assert_refused(&node, promote, &learner, "can only promote a learner member\"");
}

#[test]
fn an_added_member_costs_no_quorum_and_announces_its_client_address_when_it_joins() {
    let mut cluster = Cluster::start_one_of(quorate(), 3, "");
    let node = Gateway::at(cluster.endpoint(1));
    node.wait_until_healthy();
    let add = "/cluster/member/add";
    let unused = json!({"peerURLs": [format!("http://{}", cluster.addresses_of(2).0)]});
    let removed = node.ok(add, &unused)["member"].clone();
    assert_refused(&node, add, &unused, "Peer URLs already exists");
    node.ok("/cluster/member/remove", &removed);
    let added = node.ok(add, &unused)["member"].clone();
    assert_ne!(added["ID"], removed["ID"]);
    assert_eq!(
        added,
        json!({"ID": added["ID"], "peerURLs": unused["peerURLs"], "isLearner": true})
    );
    node.ok("/kv/put", &json!({"key": b64("a")}));
    let (peer, client) = cluster.addresses_of(3);
    let urls = json!([format!("http://{peer}")]);
    node.ok("/cluster/member/update", &json!({"ID": added["ID"], "peerURLs": urls}));
    cluster.start_node(3);
    let voter = json!({
        "ID": added["ID"], "name": "n3", "peerURLs": urls,
        "clientURLs": [format!("http://{client}")],
    });
    wait_until("a voter with a client address", || member(&node, 3) == voter);
    let other = Gateway::at(&client);
    assert_eq!(other.ok("/kv/range", &json!({"key": b64("a")}))["count"], "1");
    let learner = json!({"peerURLs": unused["peerURLs"], "isLearner": true});
    wait_until("the end of the promotion", || other.post(add, &learner).0 == 200);
    assert!(cluster.quorate(&["members"]).success().contains("standby"));
}

#[test]
fn a_wrong_change_of_members_is_refused_with_its_cause() {
    let cluster = Cluster::start_one_of(quorate(), 2, "");
    let node = Gateway::at(cluster.endpoint(1));
    node.wait_until_healthy();
    let own = member(&node, 1);
    let free = format!("http://{}", cluster.addresses_of(2).0);
    for (call, urls, words) in [
        ("add", own["peerURLs"].clone(), "Peer URLs already exists"),
        ("add", json!([]), "URLs are invalid"),
        ("update", json!([format!("{free}/path")]), "URLs are invalid"),
        ("update", json!(["http://127.0.0.1:0"]), "URLs are invalid"),
        ("update", json!([free, free]), "one URL"),
        ("update", own["clientURLs"].clone(), "Peer URLs already exists"),
        ("remove", json!([]), "not enough started members"),
    ] {
        let request = json!({"ID": own["ID"], "peerURLs": urls});
        assert_refused(&node, &format!("/cluster/member/{call}"), &request, words);
    }
    for call in ["remove", "promote", "update"] {
        let request = json!({"ID": 1, "peerURLs": [free]});
        assert_refused(&node, &format!("/cluster/member/{call}"), &request, "member not found");
    }
    assert_eq!(member(&node, 1), own);
}
