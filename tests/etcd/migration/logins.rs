//! No snapshot and no copy opens a store that was closed.

use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Cluster, Finished, Running, Setup, run, run_with_input, split, wait_until};
use serde_json::json;

use super::etcd::Etcd;
use super::{add_users, everything, log_in, put, restored};
use crate::etcd::{Gateway, quorate, start};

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

/// The words between the backticks of an advice.
fn quoted(advice: &str) -> Vec<&str> {
    advice.split('`').skip(1).step_by(2).collect()
}

fn follow(copy: &Cluster, line: &str) -> Running {
    let log = copy.dir.path().join("migrate.log");
    let mut command = copy.command(&split(line));
    command.current_dir(copy.dir.path()).stdout(std::fs::File::create(&log).unwrap());
    let following = Running::start(&mut command);
    wait_until("a copy", || std::fs::read_to_string(&log).unwrap().contains("following etcd"));
    following
}

#[test]
fn migrate_copies_a_store_with_logins_only_once_its_advice_has_closed_the_target() {
    let (source, copy) = (start(1, ""), start(1, ""));
    let node = Gateway::at(copy.endpoint(1));
    put(&Gateway::at(source.endpoint(1)), "secret", "", 0);
    add_users(&Gateway::at(source.endpoint(1)));
    std::fs::write(copy.dir.path().join("password"), "root's word").unwrap();
    let in_dir = |line: &str| run(copy.command(&split(line)).current_dir(copy.dir.path()));
    let from = source.endpoint(1);
    let line = format!("migrate --from {from} --from-user root --from-password-file password");
    let refused = in_dir(&line);
    assert!(refused.code == Some(1) && refused.err.contains("asks for a login"), "{refused:?}");
    assert!(node.ok("/kv/range", &everything(0))["kvs"].is_null());

    let [close, flag] = quoted(&refused.err)[..] else { panic!("{refused:?}") };
    in_dir(close.strip_prefix("quorate ").unwrap()).success();
    let _following = follow(&copy, &format!("{line} {flag}"));
    assert!(!may_read(&node));
    in_dir(&format!("{line} {flag} --finish --no-freeze")).success();
    assert!(!may_read(&node) && may_read(&log_in(&node, "root")));
}

#[test]
fn migrate_copies_into_a_cluster_that_requires_tokens_from_its_first_start() {
    let source = start(1, "");
    put(&Gateway::at(source.endpoint(1)), "k/1", "", 0);
    add_users(&Gateway::at(source.endpoint(1)));
    let mut copy = Setup::new(quorate(), 1).prepare();
    let config = std::fs::read_to_string(&copy.config).unwrap();
    let closed = config.replace("[cluster]\n", "[cluster]\nfirst_token_file = 'admin.token'\n");
    std::fs::write(&copy.config, closed).unwrap();
    let token = start(1, "").quorate(&["auth", "init"]).success();
    std::fs::write(copy.dir.path().join("admin.token"), token).unwrap();
    std::fs::write(copy.dir.path().join("password"), "root's word").unwrap();
    copy.start_all();
    wait_until("the first token", || copy.quorate(&["token", "list"]).code == Some(0));
    let from = source.endpoint(1);
    let line = format!("migrate --from {from} --from-user root --from-password-file password");
    let _following = follow(&copy, &line);
    let node = Gateway::at(copy.endpoint(1));
    assert!(!may_read(&node));
    let mut finish = copy.command(&split(&format!("{line} --finish --no-freeze")));
    run(finish.current_dir(copy.dir.path())).success();
    assert!(!may_read(&node));
    put(&log_in(&node, "ann"), "k/2", "", 0);
}

#[test]
fn migrate_does_not_resume_an_open_copy_of_a_store_that_has_turned_logins_on() {
    let (source, copy) = (start(1, ""), start(1, ""));
    let line = format!("migrate --from {}", source.endpoint(1));
    put(&Gateway::at(source.endpoint(1)), "public", "", 0);
    drop(follow(&copy, &line));
    add_users(&Gateway::at(source.endpoint(1)));
    let refused = copy.quorate(&[&split(&line)[..], &["--from-user", "root:root's word"]].concat());
    assert!(refused.err.contains("asks for a login"), "{refused:?}");
}

#[test]
fn migrate_copies_a_store_with_client_certificates_only_into_a_closed_target() {
    let with_tls = |settings: &str| {
        let mut cluster = Setup::new(quorate(), 1).more(&format!("[tls]\n{settings}")).prepare();
        for line in ["certs init", "certs node 1", "certs client mover"] {
            cluster.quorate(&split(line)).success();
        }
        cluster.start_all();
        wait_until("a leader", || cluster.quorate(&["status"]).code == Some(0));
        cluster
    };
    let closed = "mode = \"require\"\nclient_certificates = true\n";
    let source = with_tls(closed);
    source.quorate(&["put", "secret", "1"]).success();
    let (from, certs) = (source.endpoint(1), source.dir.path().join("certs"));
    let certs = certs.display();
    let line = format!(
        "migrate --from {from} --from-ca {certs}/ca.pem --from-cert {certs}/client-mover.pem"
    );
    for open in [start(1, ""), with_tls("mode = \"require\"\n")] {
        let refused = open.quorate(&split(&line));
        assert!(refused.err.contains("asks for a client certificate"), "{refused:?}");
        assert_eq!(open.quorate(&["export"]).success(), "");
    }
    let copy = with_tls(closed);
    let _following = follow(&copy, &line);
    assert_eq!(copy.quorate(&["get", "secret"]).trimmed().success(), "1");
}
