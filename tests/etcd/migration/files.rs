//! Restoring from etcd's files, and restoring a node's snapshots into etcd.

use std::process::Command;

use bytes::Bytes;
use quorate_etcd::file::EtcdFile;
use quorate_harness::{Setup, TIMEOUT, free_addresses, run, run_with_input, wait_for, wait_until};
use quorate_raft::Random;
use serde_json::json;

use super::etcd::Etcd;
use super::{add_users, assert_same, contents, everything, fill, log_in, put, restored, revision};
use crate::etcd::{Gateway, b64, quorate, start};

#[test]
#[ignore = "needs etcd and etcdctl"]
fn flags_that_name_no_other_member_do_not_restore_one_of_several_etcd_members() {
    let etcd = Etcd::start(2);
    etcd.snapshot(&[]);
    let dir = etcd.dir.path();
    let quorate = |line: &str| run(Command::new(quorate()).current_dir(dir).args(line.split(' ')));
    let peer = format!("http://{}", free_addresses(1)[0]);
    let flags = format!(
        "etcd --print-config --listen-client-urls=http://{} --listen-peer-urls={peer} \
         --initial-advertise-peer-urls={peer}",
        etcd.addresses[0]
    );
    for list in ["", &format!(" --initial-cluster=default={peer}")] {
        std::fs::write(dir.join("config.toml"), quorate(&format!("{flags}{list}")).success())
            .unwrap();
        let refused = quorate("restore snapshot.db --after-loss");
        assert!(refused.code == Some(78) && refused.err.contains("n2 at 127."), "{refused:?}");
    }
    quorate("restore snapshot.db --after-loss --single-node").success();
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn a_snapshot_goes_there_and_back_with_its_revisions_leases_and_users() {
    let etcd = Etcd::start(1);
    let compacted = fill(&etcd.gateway());
    add_users(&etcd.gateway());
    let original = contents(&log_in(&etcd.gateway(), "root"), compacted);
    let file = etcd.snapshot(&["--user", "root:root's word"]);
    let (mut cluster, node) = restored(3, &[file.to_str().unwrap(), "--planned-move"]);

    assert_eq!(node.post("/kv/range", &everything(0)).0, 400);
    let wrong = json!({"name": "root", "password": "ann's word"});
    assert_eq!(node.post("/auth/authenticate", &wrong).0, 400);
    let root = log_in(&node, "root");
    assert_same(&original, &contents(&root, compacted));
    assert!(root.post("/kv/range", &everything(compacted - 1)).1.to_string().contains("compacted"));
    cluster.restart_all();
    node.wait_until_healthy();
    assert_same(&original, &contents(&log_in(&node, "root"), compacted));

    let login = json!({"name": "root", "password": "root's word"});
    let token = cluster.dir.path().join("root.token");
    std::fs::write(&token, node.ok("/auth/authenticate", &login)["token"].as_str().unwrap())
        .unwrap();
    let back = cluster.dir.path().join("back.db");
    let [back_name, token] = [&back, &token].map(|path| path.to_str().unwrap());
    let saved =
        cluster.quorate(&["backup", "save", "--format=etcd", back_name, "--token-file", token]);
    assert!(!saved.err.contains("passwords") && !saved.err.contains("open to"), "{}", saved.err);
    let again = Etcd::restored(&back);
    assert_ne!(again.gateway().post("/kv/range", &everything(0)).0, 200);
    assert_same(&original, &contents(&log_in(&again.gateway(), "root"), compacted));
    for store in [node, again.gateway()] {
        let ann = log_in(&store, "ann");
        assert_eq!(put(&ann, "k/new", "", 0), original["revision"].as_u64().unwrap() + 1);
        assert_eq!(ann.post("/kv/put", &json!({"key": b64("other")})).0, 403);
    }

    // The data that Quorate added to the snapshot is still in etcd's file, but is out of date.
    let later = again.snapshot(&["--user", "root:root's word"]);
    let (cluster, node) = restored(1, &[later.to_str().unwrap(), "--planned-move"]);
    assert_eq!(revision(&log_in(&node, "root")), original["revision"].as_u64().unwrap() + 1);

    // A password that is set in Quorate works in etcd too.
    log_in(&node, "root").ok("/auth/user/changepw", &login);
    let new = node.ok("/auth/authenticate", &login)["token"].take();
    std::fs::write(token, new.as_str().unwrap()).unwrap();
    std::fs::remove_file(back_name).unwrap();
    let words = ["backup", "save", "--format=etcd", back_name, "--token-file", token];
    let said = cluster.quorate(&words).err;
    assert!(!said.contains("passwords") && !said.contains("cannot log in"), "{said}");
    let last = Etcd::restored(&back);
    assert_ne!(last.gateway().post("/kv/range", &everything(0)).0, 200);
    revision(&log_in(&last.gateway(), "root"));
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn a_restore_of_etcds_file_needs_a_choice_and_room_before_it_writes() {
    let mut etcd = Etcd::start(1);
    fill(&etcd.gateway());
    let last = revision(&etcd.gateway());
    let file = etcd.snapshot(&[]);
    let name = file.to_str().unwrap();
    let db = etcd.data_dir(0).join("member/snap/db");
    let whole = std::fs::read(&file).unwrap();
    let refusal = |args: &[&str], input: &[u8]| {
        let cluster = Setup::new(quorate(), 1).prepare();
        let finished = run_with_input(cluster.command(&[&["restore"], args].concat()), input);
        assert!(finished.code != Some(0) && !cluster.data_dir(1).exists(), "{args:?}");
        finished.err
    };
    assert!(refusal(&[name], b"").contains("add --planned-move"));
    assert!(refusal(&[db.to_str().unwrap(), "--planned-move"], b"").contains("a running etcd"));
    for setting in ["limits.value_bytes", "storage.quota_bytes"] {
        let text = refusal(&[name, "--after-loss", "--set", &format!("{setting}=900000")], b"");
        assert!(text.contains(&format!("raise {setting}")), "{text}");
    }
    assert!(refusal(&["-", "--after-loss"], &whole[..whole.len() / 2]).contains("cut short"));
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 1;
    assert!(refusal(&["-", "--after-loss"], &changed).contains("checksum is wrong"));

    let (cluster, node) = restored(1, &[name, "--after-loss"]);
    assert!(revision(&node) > 1 << 50);
    let shown = cluster.quorate(&["backup", "verify", name]).success();
    assert!(shown.contains(&format!("revision {last}")) && shown.contains("whole"), "{shown}");
    let back = cluster.dir.path().join("back.db");
    cluster.quorate(&["backup", "save", "--format=etcd", back.to_str().unwrap()]).success();
    assert_eq!(revision(&Etcd::restored(&back).gateway()), revision(&node));
    etcd.kill(0);
    assert_eq!(revision(&restored(1, &[db.to_str().unwrap(), "--planned-move"]).1), last);
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn no_damage_to_a_file_of_etcd_makes_the_reader_panic_or_loop() {
    let etcd = Etcd::start(1);
    fill(&etcd.gateway());
    add_users(&etcd.gateway());
    let mut whole = std::fs::read(etcd.snapshot(&["--user", "root:root's word"])).unwrap();
    whole.truncate(whole.len() - 32);
    let read = |bytes: Vec<u8>| {
        let file = EtcdFile::open(Bytes::from(bytes), |_| ())?;
        file.outline(&file.scan(u64::MAX, 1 << 20, |_| ())?, |_| ()).map(drop)
    };
    read(whole.clone()).unwrap();
    let pages = whole.chunks(4_096).enumerate().filter(|(page, it)| it[..8] == page.to_le_bytes());
    let pages: Vec<usize> = pages.map(|(page, _)| page * 4_096).collect();
    let mut random = Random::new(52);
    let mut below = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
    let refused = (0..1_000).filter(|_| {
        let mut bytes = whole.clone();
        for _ in 0..3 {
            let within = [32, 256, 4_096][below(3)];
            bytes[pages[below(pages.len())] + below(within)] = [0, 1, 2, 0x7f, 0xff][below(5)];
        }
        read(bytes).is_err()
    });
    assert!(refused.count() > 100);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_snapshot_in_etcds_format_keeps_what_only_quorate_has() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let compacted = fill(&node);
    cluster.quorate(&["put", "brief", "x", "--ttl", "500500ms"]).success();
    let original = contents(&node, compacted);
    let admin = cluster.quorate(&["auth", "init"]).trimmed().success();
    let token = cluster.dir.path().join("admin.token");
    std::fs::write(&token, &admin).unwrap();
    let file = cluster.dir.path().join("snapshot.db");
    let [file, token] = [&file, &token].map(|path| path.to_str().unwrap());
    let saved = cluster.quorate(&["backup", "save", "--format=etcd", file, "--token-file", token]);
    assert!(
        saved.code == Some(0) && saved.err.contains("cannot store the tokens"),
        "{}",
        saved.err
    );

    let (_moved, node) = restored(1, &[file, "--planned-move"]);
    assert_ne!(node.post("/kv/range", &everything(0)).0, 200);
    assert_same(&original, &contents(&node.with("Authorization", &admin), compacted));
    let (_after_a_loss, node) = restored(1, &[file, "--without-tokens"]);
    wait_until("a raised revision", || revision(&node) > 1 << 50);
}

#[test]
fn nodes_that_were_restored_with_different_histories_are_not_one_cluster() {
    let cluster = start(1, "");
    fill(&Gateway::at(cluster.endpoint(1)));
    let file = cluster.dir.path().join("snapshot.db");
    let file = file.to_str().unwrap();
    cluster.quorate(&["backup", "save", "--format=etcd", file]).success();
    let mut moved = Setup::new(quorate(), 2).prepare();
    for (id, bytes) in [(1, 2_000_000), (2, 4_000_000)] {
        let setting = format!("storage.history_bytes={bytes}");
        let restore =
            ["restore", file, "--planned-move", "--set", &setting, "--id", &id.to_string()];
        moved.quorate(&restore).success();
        moved.start_node(id);
    }
    wait_until("two clusters", || moved.quorate(&["status"]).code == Some(1));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn nodes_restored_with_different_histories_refuse_each_other_and_equal_ones_do_not() {
    let source = start(1, "");
    let node = Gateway::at(source.endpoint(1));
    let last = ["1", "2", "3"].map(|value| put(&node, "k", value, 0))[2];
    let save = |name: &str| {
        let file = source.dir.path().join(name).to_str().unwrap().to_owned();
        source.quorate(&["backup", "save", "--format=etcd", &file]).success();
        // Imitate a file from an etcd member's directory: no checksum, and no bucket named
        // `quorate`.
        let mut bytes = std::fs::read(&file).unwrap();
        bytes.truncate(bytes.len() - 32);
        let bucket = bytes.windows(7).rposition(|name| name == b"quorate").unwrap();
        bytes[bucket + 6] = b'f';
        std::fs::write(&file, bytes).unwrap();
        file
    };
    let before = save("before.db");
    node.ok("/kv/compaction", &json!({"revision": last}));
    let after = save("after.db");
    let mut cluster = Setup::new(quorate(), 3).prepare();
    for (id, file) in [(1, &before), (2, &before), (3, &after)] {
        cluster.quorate(&["restore", file, "--planned-move", "--id", &id.to_string()]).success();
        cluster.start_node(id);
    }
    for restarts in [false, true] {
        if restarts {
            cluster.quorate(&["snapshot"]);
            cluster.restart_all();
        }
        let text = "restored from different states";
        wait_until(text, || cluster.quorate(&["doctor"]).text().contains(text));
        wait_until(text, || cluster.last_lines(3, 100).contains("the history is not"));
        let node = Gateway::at(cluster.endpoint(1));
        cluster.leader_of(&[1, 2]).await;
        put(&node, "k", "4", 0);
        let status = wait_for("a status", TIMEOUT, async || cluster.status(3).await).await;
        assert_eq!(status.revision, last);
    }
}
