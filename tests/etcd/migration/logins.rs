//! No way through a snapshot opens a store that was closed.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_harness::{Cluster, Finished, Running, run, run_with_input, split, wait_until};
use serde_json::json;

use super::etcd::Etcd;
use super::{add_users, everything, log_in, put, restored};
use crate::etcd::{Gateway, start};

fn may_read(store: &Gateway) -> bool {
    store.post("/kv/range", &everything(0)).0 == 200
}

fn as_admin(cluster: &Cluster, token: &str, line: &str) -> Finished {
    let file = cluster.dir.path().join("admin.token");
    std::fs::write(&file, token).unwrap();
    run(cluster.command(&split(line)).env("QUORATE_TOKEN_FILE", file)).trimmed()
}

/// Returns the snapshot and the warnings.
fn save(cluster: &Cluster, token: &str, name: &str) -> (PathBuf, String) {
    let file = cluster.dir.path().join(name);
    let saved = as_admin(cluster, token, &format!("backup save --format etcd {}", file.display()));
    assert_eq!(saved.code, Some(0), "{saved:?}");
    (file, saved.err)
}

fn moved(file: &Path) -> (Cluster, Gateway) {
    restored(1, &[file.to_str().unwrap(), "--planned-move"])
}

fn through_etcds_restore(file: &Path) -> (Cluster, Gateway) {
    moved(&Etcd::restored_only(file).data_dir(0).join("member/snap/db"))
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn logins_survive_etcds_restore_and_so_do_the_changes_made_in_etcd() {
    let cluster = start(1, "");
    let admin =
        cluster.quorate(&["token", "create", "admin", "--role", "admin"]).trimmed().success();
    add_users(&Gateway::at(cluster.endpoint(1)));
    let (file, _) = save(&cluster, &admin, "saved.db");
    let (_cluster, node) = through_etcds_restore(&file);
    assert!(!may_read(&node) && may_read(&node.with("Authorization", &admin)));
    put(&log_in(&node, "ann"), "k/1", "", 0);

    let etcd = Etcd::restored(&file);
    assert!(!may_read(&etcd.gateway()));
    let new = json!({"name": "ann", "password": "new"});
    log_in(&etcd.gateway(), "root").ok("/auth/user/changepw", &new);
    let (_cluster, node) = moved(&etcd.snapshot(&["--user", "root:root's word"]));
    assert!(!may_read(&node));
    node.ok("/auth/authenticate", &new);
    let old = json!({"name": "ann", "password": "ann's word"});
    assert_eq!(node.post("/auth/authenticate", &old).0, 400);

    log_in(&etcd.gateway(), "root").ok("/auth/disable", &json!({}));
    assert!(may_read(&moved(&etcd.snapshot(&[])).1));
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn tokens_survive_etcds_restore_and_the_advice_lets_root_into_etcd() {
    let cluster = start(1, "");
    let admin = cluster.quorate(&["auth", "init"]).trimmed().success();
    let (file, _) = save(&cluster, &admin, "tokens.db");
    assert!(!may_read(&Etcd::restored(&file).gateway()));
    let (back, node) = through_etcds_restore(&file);
    assert!(!may_read(&node));
    assert!(as_admin(&back, &admin, "token list").success().contains("root"));

    // etcd cannot check the first password, so the second round is advised to change it.
    for (name, password) in [("no-root.db", &*"long".repeat(20)), ("long.db", "short")] {
        let (_, said) = save(&cluster, &admin, name);
        let advice = said.lines().find(|line| line.contains("root cannot log in")).expect(&said);
        for step in advice.split('`').filter_map(|it| it.strip_prefix("etcdctl ")) {
            let mut command = Command::new("etcdctl");
            command.args(["--endpoints", cluster.endpoint(1), "--user", &format!("root:{admin}")]);
            command
                .args(split(step))
                .args((!step.contains("grant")).then_some("--interactive=false"));
            run_with_input(command, password.as_bytes()).success();
        }
    }
    let etcd = Etcd::restored(&save(&cluster, &admin, "root.db").0);
    etcd.gateway().ok("/auth/authenticate", &json!({"name": "root", "password": "short"}));
}

/// These stored files have etcd's logins off. They were saved after `auth enable` and `auth init`.
#[test]
#[ignore = "needs etcd and etcdctl"]
fn stored_snapshots_with_logins_off_stay_closed_through_etcds_restore() {
    let restore = |packed: &[u8]| {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::copy(&mut flate2::read::GzDecoder::new(packed), &mut file).unwrap();
        through_etcds_restore(file.path())
    };
    let (_cluster, node) = restore(include_bytes!("users-0.5.0.db.gz"));
    assert!(!may_read(&node) && may_read(&log_in(&node, "root")));
    assert!(!may_read(&restore(include_bytes!("tokens-0.5.0.db.gz")).1));
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn new_users_neither_replace_a_restored_token_nor_lend_it_their_rights() {
    let cluster = start(1, "");
    let admin = cluster.quorate(&["auth", "init"]).trimmed().success();
    let node = Gateway::at(cluster.endpoint(1)).with("Authorization", &admin);
    // The reader's log index must be one that the restored store reaches later.
    for _ in 0..10 {
        put(&node, "k", "", 0);
    }
    let reader = as_admin(&cluster, &admin, "token create reader --role reader").success();
    let (_cluster, node) = moved(&save(&cluster, &admin, "saved.db").0);
    let [admin, reader] = [admin, reader].map(|token| node.with("Authorization", &token));
    let names: Vec<_> = (0..40).map(|it| format!("user{it}")).chain(["root".to_owned()]).collect();
    for name in &names {
        admin.ok("/auth/user/add", &json!({"name": name, "options": {"no_password": true}}));
    }
    for name in &names {
        admin.ok("/auth/user/grant", &json!({"user": name, "role": "root"}));
    }
    admin.ok("/auth/enable", &json!({}));
    assert!(may_read(&reader));
    assert_eq!(reader.post("/kv/deleterange", &json!({"key": "aw=="})).0, 403);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_advice_of_migrate_closes_the_copy_of_a_store_with_logins() {
    let (source, copy) = (start(1, ""), start(1, ""));
    add_users(&Gateway::at(source.endpoint(1)));
    let [password, log] = ["password", "migrate.log"].map(|name| copy.dir.path().join(name));
    std::fs::write(&password, "root's word").unwrap();
    let line = format!("migrate --from {} --from-user root", source.endpoint(1));
    let mut command = copy.command(&split(&line));
    command.arg("--from-password-file").arg(password).stdout(Stdio::null());
    let _following = Running::start(command.stderr(std::fs::File::create(&log).unwrap()));
    let advice = || {
        let said = std::fs::read_to_string(&log).unwrap();
        Some(said.split_once("To prevent that: quorate ")?.1.split_once('\n')?.0.to_owned())
    };
    wait_until("advice", || advice().is_some());
    copy.quorate(&split(&advice().unwrap())).success();
    let (_, refusal) = Gateway::at(copy.endpoint(1)).post("/kv/range", &everything(0));
    assert!(refusal.to_string().contains("user name is empty"), "{refusal}");
}
