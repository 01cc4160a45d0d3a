//! The tools for a lost admin token and for a lost quorum.

use std::process::Command;

use quorate_harness::{Cluster, run, split, wait_until};

use crate::quorate;

#[tokio::test]
async fn a_lost_admin_token_is_replaced_at_a_follower_and_no_other_token_changes() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let follower = cluster.leader().await % 3 + 1;
    let dir = cluster.dir.path().to_str().unwrap().to_owned();
    let run = |cluster: &Cluster, line: &str| cluster.quorate(&split(&line.replace("DIR", &dir)));
    run(&cluster, "auth init --out DIR/root").success();
    run(&cluster, "--token-file DIR/root token create app --role writer --out DIR/app").success();

    let recover = format!("--token-file DIR/missing auth recover --data-dir DIR/n{follower}");
    let mistaken = run(&cluster, &format!("{recover} --revoke rot"));
    assert!(
        mistaken.code == Some(1) && mistaken.err.contains("only: root, app"),
        "{}",
        mistaken.err
    );
    run(&cluster, &format!("{recover} --name new --revoke root --out DIR/new")).success();
    let tokens = run(&cluster, "--token-file DIR/new token list").success();
    assert_eq!(tokens.trim(), "app  writer  all keys\nnew  admin  all keys");
    assert_eq!(run(&cluster, "--token-file DIR/root put a 1").code, Some(77));
    run(&cluster, "--token-file DIR/app put a 1").success();
    let log = || cluster.last_lines(follower, usize::MAX);
    let is_audit = |line: &&str| {
        line.contains("audit: auth recover by system user") && line.contains(": done")
    };
    wait_until("two audit lines", || log().lines().filter(is_audit).count() == 2);
    assert!(!log().contains(std::fs::read_to_string(format!("{dir}/new")).unwrap().trim()));

    // Without an argument, the directory is that of any listed node that runs. Without a quorum, no
    // token is issued.
    assert!(run(&cluster, "auth recover").success().starts_with("qt_"));
    (1..=2).for_each(|id| cluster.kill(id));
    assert_eq!(run(&cluster, "auth recover").code_and_out(), (Some(1), String::new()));
    cluster.kill(3);
    assert_eq!(run(&cluster, "auth recover").code, Some(69));
}

#[tokio::test]
async fn recover_refuses_a_log_that_is_shorter_than_that_of_a_node_or_a_directory() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("early", "1").await.unwrap();
    cluster.settled().await;
    cluster.stop(1);
    cluster.client().await.put("late", "1").await.unwrap();
    let dir = cluster.dir.path().to_str().unwrap().to_owned();
    let recover = |cluster: &Cluster, more: &str| {
        cluster.quorate(&split(&format!("recover --out DIR/backup {more}").replace("DIR", &dir)))
    };
    let refuses = |cluster: &Cluster, more: &str, wanted: &str| {
        let (code, said) = recover(cluster, more).code_and_text();
        assert!(code == Some(1) && said.contains(wanted), "{code:?} {said}");
        assert!(!cluster.dir.path().join("backup").exists());
    };
    refuses(&cluster, "--from DIR/n1", "node 2 runs at");
    (2..=3).for_each(|id| cluster.kill(id));
    refuses(&cluster, "--from DIR/n1", "/n3 ends at");
    let moved = [2, 3].map(|id| cluster.move_aside(id).to_str().unwrap().to_owned());
    refuses(&cluster, &format!("--from DIR/n1 --compare {}", moved[0]), &moved[0]);
    refuses(&cluster, "--from DIR/n1 --token-file DIR/missing", "nodes cannot be asked");
    recover(&cluster, &format!("--from DIR/n1 --compare {} --force", moved[0])).success();
    let longest = recover(&cluster, &format!("--from {} --compare DIR/n1", moved[0]));
    assert!(
        longest.code == Some(0) && longest.err.contains("not compared with n3"),
        "{}",
        longest.err
    );
    assert!(cluster.quorate(&["backup", "show", &format!("{dir}/backup")]).out.contains("2 keys"));
}

#[tokio::test]
async fn audit_lines_escape_names_and_show_commands_as_typed() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let token = cluster.dir.path().join("token");
    let token = token.to_str().unwrap();
    cluster.quorate(&["auth", "init", "--name", "a\"\u{202e}b", "--out", token]).success();
    cluster.quorate(&split(&format!(
        "--token-file {token} member set 1 --client {}",
        cluster.endpoint(1)
    )));
    let wanted = format!(
        r#"audit: "a\"\u{{202e}}b" from 127.0.0.1: move_member 1 --client "{}""#,
        cluster.endpoint(1)
    );
    wait_until(&wanted, || cluster.last_lines(1, 100).contains(&wanted));
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn doctor_and_recover_work_on_a_read_only_disk() {
    for log in ["segments", "sled"] {
        let mut cluster = Cluster::start(quorate(), 1, &format!("log = \"{log}\"\n"));
        let client = cluster.client().await;
        client.put("large", vec![7; 100_000]).await.unwrap();
        cluster.quorate(&["snapshot"]).success();
        client.put("late", "1").await.unwrap();
        cluster.kill(1);
        let out = tempfile::tempdir().unwrap();
        let script = r#"mount --bind -o ro "$1" "$1" && ! touch "$1/n1/new" && "$0" doctor "$1/n1" &&
            "$0" recover --from "$1/n1" --out "$2/saved" && "$0" backup show "$2/saved""#;
        let mut shell = Command::new("unshare");
        shell.args(["--mount", "sh", "-c", script]).arg(quorate());
        let said =
            run(shell.arg(cluster.dir.path()).arg(out.path()).current_dir(out.path())).success();
        assert!(said.contains("nothing is wrong") && said.contains("2 keys"), "{said}");
    }
}
