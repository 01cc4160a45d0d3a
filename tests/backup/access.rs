//! Who may use a cluster that was restored from an archive.

use quorate_harness::{Cluster, Setup, run, split, wait_until};
use serde_json::{Value, json};

use super::archive::Archive;
use super::quorate;

#[tokio::test]
async fn a_restore_to_an_earlier_moment_keeps_later_revocations_and_lists_the_tokens() {
    let old = Cluster::start(quorate(), 1, "");
    old.leader().await;
    let dir = old.dir.path().display().to_string();
    let archive = Archive::beside(&old);
    let in_cluster = |cluster: &Cluster, line: &str| {
        run(archive.command(cluster, &line.replace("DIR", &dir))).trimmed()
    };
    let admin = |line: &str| in_cluster(&old, &format!("--token-file DIR/root {line}")).success();
    let put = |value: &str| {
        let answer: Value = serde_json::from_str(&admin(&format!("--json put k {value}"))).unwrap();
        let revision = answer["revision"].as_u64().unwrap();
        archive.await_revision(&old, revision);
        revision
    };
    in_cluster(&old, "token create root --role admin --out DIR/root").success();
    for name in ["kept", "leaked"] {
        admin(&format!("token create {name} --role reader --out DIR/{name}"));
    }
    let follower = archive.follow(&old, &format!("--token-file {dir}/root"));
    let moment = put("good");
    put("bad");
    admin("token revoke leaked");
    admin("auth mode require");
    put("worse");
    drop(follower);

    let restore = format!("restore DEST --to {moment}");
    let mut new = Setup::new(quorate(), 3).prepare();
    let said = in_cluster(&new, &format!("{restore} --id 1")).success();
    let lines = ["every client needs a token", "come back: kept, root\n", "left out: leaked\n"];
    assert!(lines.iter().all(|line| said.contains(line)), "{said}");
    for id in [2, 3] {
        let json = in_cluster(&new, &format!("--json {restore} --id {id}")).success();
        let json: Value = serde_json::from_str(&json).unwrap();
        assert!(said.contains(json["cluster_id"].as_str().unwrap()), "{json}");
        assert_eq!(json["access"]["tokens"], json!(["kept", "root"]));
        assert_eq!(json["access"]["admits"], "credentials");
    }
    new.start_all();
    let get = |token: &str| in_cluster(&new, &format!("--token-file DIR/{token} get k"));
    wait_until("the restored key", || get("kept").out == "good");
    assert_eq!(get("leaked").code, Some(77));
    assert_eq!(new.quorate(&split("get k")).code, Some(77));

    for (settings, admits) in [("", "own_machine"), ("--set cluster.open=true", "anybody")] {
        let bare = Setup::new(quorate(), 1).prepare();
        let json = in_cluster(&bare, &format!("{settings} --json {restore} --without-tokens"));
        let json: Value = serde_json::from_str(&json.success()).unwrap();
        assert_eq!(json["access"]["admits"], admits);
        assert_eq!(json["access"]["tokens"], json!([]));
    }
}
