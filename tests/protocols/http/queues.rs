//! Queues and expiry over HTTP.

use quorate_harness::wait_for;

use super::raw_client::{Answer, ask};
use super::*;

fn post(address: &str, query: &str, body: &str) -> Answer {
    ask(address, "POST", &format!("/v1/queues/mail%20s?{query}"), &[], body)
}

fn get(address: &str, path: &str) -> Value {
    ask(address, "GET", path, &[], "").json()
}

fn claim_of(item: &Value) -> String {
    format!("number={}&fence={}", item["number"], item["fence"])
}

async fn follower_of(cluster: &Cluster) -> &str {
    let leader = cluster.leader().await;
    cluster.settled().await;
    cluster.endpoint(leader % 3 + 1)
}

#[tokio::test]
async fn an_item_is_put_taken_given_back_and_acknowledged_at_a_follower() {
    let cluster = steady::start("");
    let node = follower_of(&cluster).await;
    let take = |query: &str| post(node, &format!("op=take&ttl_ms=600000{query}"), "").json();
    let long = "\"é\n".repeat(2_000);
    assert_eq!(post(node, "op=put", &long).json()["item"]["number"], 1);
    assert_eq!(post(node, "op=put&delay_ms=3600000", "later").json()["item"]["state"], "delayed");
    let first = take("")["item"].take();
    assert!(first["value"] == *long && first["attempts"] == 1);
    assert_eq!(take("&wait_ms=50")["item"], Value::Null);
    let first = claim_of(&first);
    assert_eq!(post(node, &format!("op=extend&{first}"), "").json()["ttl_ms"], 600_000);
    let counts = get(node, "/v1/queues/mail%20s");
    assert_eq!([&counts["ready"], &counts["taken"], &counts["delayed"]], [0, 1, 1]);
    assert_eq!(get(node, "/v1/queues")["queues"][0]["name"], "mail s");

    post(node, &format!("op=give_back&{first}&error=too+busy&retry_delay_ms=0"), "");
    let page = get(node, "/v1/queues/mail%20s?op=items&limit=1");
    assert!(page["items"][0]["error"] == "too busy" && page["more"] == true);
    assert!(page["items"][0]["value"] == *long);
    let second = claim_of(&take("&wait_ms=30000")["item"]);
    for op in ["acknowledge", "give_back", "extend"] {
        assert_eq!(post(node, &format!("op={op}&{first}"), "").status, 404, "{op}");
    }
    assert_eq!(post(node, &format!("op=acknowledge&{second}"), "").status, 200);
    assert_eq!(post(node, "op=remove&number=2", "").json()["item"]["state"], "removed");
    for (query, why) in [
        ("", "put, take"),
        ("op=acknowledge&number=1", "`fence`"),
        ("op=take&wait_ms=60001", "at most"),
        ("op=take&wait_ms=60000&max_attempts=0", "max_attempts"),
        ("op=put&delay=5", "`delay_ms`"),
    ] {
        let answer = post(node, query, "");
        assert!(answer.status == 400 && answer.body.contains(why), "{query}: {answer:?}");
    }
}

#[tokio::test]
async fn a_waiting_take_gets_a_later_item_and_its_retry_gets_the_same_at_once() {
    let cluster = steady::start("");
    let node = follower_of(&cluster).await.to_owned();
    let session = ask(&node, "POST", "/v1/session", &[], "").json()["session"].take();
    let send = move |node: &str, id: u64, query: &str, body: &str| {
        let path = format!("/v1/queues/jobs?{query}");
        ask(node, "POST", &path, &[("Idempotency-Key", &format!("{session}/{id}"))], body).json()
    };
    let take = "op=take&wait_ms=60000&ttl_ms=600000";
    let began = Instant::now();
    // The second is a retry that is sent while the first still waits.
    let waiters = [(); 2].map(|()| {
        let (send, node) = (send.clone(), node.clone());
        std::thread::spawn(move || send(&node, 1, take, ""))
    });
    let has_arrived = async || {
        let metrics = ask(&node, "GET", "/metrics", &[], "").body;
        metrics.contains("quorate_client_requests_total{operation=\"wait\"} 2").then_some(())
    };
    wait_for("the take", TIMEOUT, has_arrived).await;
    assert_eq!(send(&node, 2, "op=put", "x"), send(&node, 2, "op=put", "x"));
    let [taken, again] = waiters.map(|waiter| waiter.join().unwrap());
    assert_eq!(again, taken);
    assert_eq!(taken["item"]["value"], "x");
    assert_eq!(send(&node, 1, take, ""), taken);
    assert!(began.elapsed().as_secs() < 60, "the retry has waited");
    assert_eq!(get(&node, "/v1/queues/jobs")["ready"], 0);
}

#[tokio::test]
async fn a_key_shows_its_time_and_is_touched() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let send =
        |method, path: &str| ask(cluster.endpoint(1), method, &format!("/v1/kv/{path}"), &[], "");
    assert_eq!([send("GET", "a?op=ttl").status, send("POST", "a?op=touch").status], [404, 404]);
    send("POST", "a?op=increment");
    assert_eq!(send("GET", "a?op=ttl").json()["left_ms"], Value::Null);
    send("POST", "a?op=increment&ttl_ms=600000");
    assert_eq!(send("GET", "a?op=ttl").json()["ttl_ms"], 600_000);
    assert_eq!(send("POST", "a?op=touch&ttl_ms=900000&if_mod_revision=1").status, 412);
    assert_eq!(send("POST", "a?op=touch&ttl_ms=900000").status, 200);
    assert!(send("GET", "a?op=ttl").json()["left_ms"].as_u64().unwrap() > 600_000);
    assert_eq!(send("GET", "a").body, "2");
}
