//! Backups of running clusters, recovery from a surviving node, and restores into new clusters.

mod access;
mod archive;
mod empty_nodes;
mod encrypted;
mod identity;
mod last_copy;
mod private;
mod rotation;
mod s3;
mod streaming;

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use quorate_harness::{Cluster, Finished, Running, Setup, TIMEOUT, run, wait_for, wait_until};
use rustix::process::{Pid, Signal, kill_process};

use crate::quorate;

/// A checkpoint every thousand entries, so that a directory holds a checkpoint and later entries.
const SMALL: &str = "
[raft]
snapshot_entries = 1_000
trailing_entries = 10
";

async fn fill(cluster: &Cluster, count: u32) {
    let client = cluster.client().await;
    let writes = (0..count).map(|n| client.put(format!("key/{n}"), format!("value {n}")));
    for written in futures_util::future::join_all(writes).await {
        written.unwrap();
    }
}

async fn assert_filled(cluster: &Cluster, count: u32) -> u64 {
    let client = cluster.client().await;
    let mut revision = 0;
    for n in (0..count).step_by(7) {
        let read = client.get(format!("key/{n}")).await.unwrap();
        assert_eq!(read.entry.unwrap().value, format!("value {n}"));
        revision = read.revision;
    }
    revision
}

#[tokio::test]
async fn a_backup_is_saved_while_serving_checked_and_restored_into_a_new_cluster() {
    let cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    fill(&cluster, 500).await;
    let file = cluster.dir.path().join("all.backup");
    let name = file.to_str().unwrap();
    let Finished { code, out, err, .. } = cluster.quorate(&["backup", "save", name]);
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(out.contains("500 keys"), "{out}");
    let Finished { code, out, err, .. } = cluster.quorate(&["backup", "verify", name]);
    assert_eq!(code, Some(0), "{err}");
    assert!(out.contains("whole"), "{out}");
    let mut bytes = std::fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    let bad = cluster.dir.path().join("bad.backup");
    std::fs::write(&bad, &bytes).unwrap();
    let Finished { code, err, .. } = cluster.quorate(&["backup", "verify", bad.to_str().unwrap()]);
    assert_eq!(code, Some(76), "{err}");
    bytes.truncate(middle);
    std::fs::write(&bad, &bytes).unwrap();
    let Finished { code, err, .. } = cluster.quorate(&["backup", "verify", bad.to_str().unwrap()]);
    assert_eq!((code, err.contains("cut short")), (Some(76), true), "{err}");

    let mut new = Setup::new(quorate(), 3).prepare();
    let Finished { code, out, err, .. } = new.quorate(&["restore", name]);
    assert_eq!(code, Some(0), "{out}{err}");
    let Finished { code, err, .. } = new.quorate(&["restore", name]);
    assert_eq!((code, err.contains("is not empty")), (Some(65), true), "{err}");
    for id in 1..=3 {
        new.start_node(id);
    }
    new.leader().await;
    let revision = assert_filled(&new, 500).await;
    assert!(revision > 1_000_000, "{revision}");
    fill(&new, 10).await;
    new.settled().await;
}

#[tokio::test]
async fn a_lost_cluster_is_recovered_from_one_survivor() {
    recover_from_a_survivor(SMALL).await;
}

#[tokio::test]
async fn recover_loses_nothing_from_a_survivor_with_a_sled_log() {
    recover_from_a_survivor(&format!("log = \"sled\"\n{SMALL}")).await;
}

async fn recover_from_a_survivor(settings: &str) {
    let mut cluster = Cluster::start(quorate(), 3, settings);
    let leader = cluster.leader().await;
    fill(&cluster, 1_500).await;
    cluster.settled().await;
    for id in 1..=3 {
        cluster.kill(id);
    }
    (1..=3).filter(|id| *id != leader).for_each(|id| cluster.wipe(id));
    let survivor = cluster.dir.path().join(format!("n{leader}"));
    let Finished { code, out, err, .. } = cluster.quorate(&["doctor", survivor.to_str().unwrap()]);
    assert_eq!(code, Some(0), "{out}{err}");
    let file = cluster.dir.path().join("rescued.backup");
    let from = survivor.to_str().unwrap();
    let name = file.to_str().unwrap();
    let Finished { code, out, err, .. } =
        cluster.quorate(&["recover", "--from", from, "--out", name]);
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(out.contains("1500 keys"), "{out}");
    let mut new = Setup::new(quorate(), 1).prepare();
    assert_eq!(new.quorate(&["restore", name]).code, Some(0));
    new.start_node(1);
    new.leader().await;
    assert_filled(&new, 1_500).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn doctor_reports_problems_of_a_directory_and_of_a_cluster() {
    const COVERED: &str = "before the checkpoint";
    const UNCOVERED: &str = "after the checkpoint";
    let mut cluster = Cluster::start(quorate(), 3, SMALL);
    cluster.leader().await;
    let client = cluster.client().await;
    client.put("mark", COVERED).await.unwrap();
    fill(&cluster, 1_200).await;
    let has_checkpoint = async || cluster.status(1).await.filter(|it| it.snapshot_index > 0);
    wait_for("checkpoint", TIMEOUT, has_checkpoint).await;
    // Only a later record shows that one was synced. Damage in the last one is a torn write.
    for value in [UNCOVERED, "later", "last"] {
        client.put("mark", value).await.unwrap();
        cluster.settled().await;
    }
    wait_until("a healthy cluster", || {
        let Finished { code, out, .. } = cluster.quorate(&["doctor"]);
        // A busy machine causes warnings about slow requests.
        code == Some(0) && out.contains("nothing is wrong") != out.contains("warning: ")
    });
    let used = cluster.dir.path().join("n1");
    assert_eq!(cluster.quorate(&["doctor", used.to_str().unwrap()]).code, Some(73));
    cluster.kill(1);
    let Finished { code, out, err, .. } = cluster.quorate(&["doctor"]);
    assert_matches!(code, Some(1 | 69), "{out}{err}");
    assert!(err.contains("quorate member replace"), "{err}");
    let log = used.join("log");
    let last = std::fs::read_dir(&log).unwrap().map(|entry| entry.unwrap().path()).max().unwrap();
    for (value, expected) in [(COVERED, 0), (UNCOVERED, 76)] {
        let mut bytes = std::fs::read(&last).unwrap();
        let place = bytes.windows(value.len()).position(|it| it == value.as_bytes()).unwrap();
        // A node would correct one bit.
        bytes[place] ^= 0b11;
        std::fs::write(&last, bytes).unwrap();
        let Finished { code, out, err, .. } = cluster.quorate(&["doctor", used.to_str().unwrap()]);
        assert_eq!(code, Some(expected), "{value}: {out}{err}");
        assert!(out.contains("is damaged at byte"), "{out}");
    }
}

/// The contents of every file in a directory, except the lock file, whose holder changes.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
        } else if path.file_name() != Some("LOCK".as_ref()) {
            found.insert(path.clone(), std::fs::read(&path).unwrap());
        }
    }
    found
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn doctor_changes_nothing_and_detects_what_a_node_would_refuse() {
    for settings in [SMALL.to_owned(), format!("log = \"sled\"\n{SMALL}")] {
        let mut cluster = Cluster::start(quorate(), 1, &settings);
        fill(&cluster, 1_200).await;
        wait_for("checkpoint", TIMEOUT, async || {
            cluster.statuses().await.first().filter(|status| status.snapshot_index > 0).map(drop)
        })
        .await;
        cluster.kill(1);
        let dir = cluster.dir.path().join("n1");
        let name = dir.to_str().unwrap();
        let before = contents(&dir);
        let Finished { code, out, err, .. } = cluster.quorate(&["doctor", name]);
        assert_eq!((code, out.contains("keys as of")), (Some(0), true), "{out}{err}");
        assert!(contents(&dir) == before, "files were changed");
        let beside = std::fs::read_dir(cluster.dir.path()).unwrap().flatten();
        assert!(beside.into_iter().all(|e| !e.path().to_string_lossy().contains("looked-at")));
        std::fs::remove_dir_all(dir.join("log")).unwrap();
        assert_eq!(cluster.quorate(&["node", "--id", "1"]).code, Some(76));
        let Finished { code, out, err, .. } = cluster.quorate(&["doctor", name]);
        assert_eq!((code, err.contains("the log is empty")), (Some(76), true), "{out}{err}");
    }
}

fn cluster_id(dir: &Path) -> String {
    let identity = std::fs::read_to_string(dir.join("identity.toml")).unwrap();
    identity.lines().find(|line| line.starts_with("cluster_id")).unwrap().to_owned()
}

#[tokio::test]
async fn a_restore_that_was_interrupted_does_not_start_as_an_empty_cluster() {
    let cluster = Cluster::start(quorate(), 1, "");
    fill(&cluster, 20).await;
    let file = cluster.dir.path().join("all.backup");
    let name = file.to_str().unwrap();
    assert_eq!(cluster.quorate(&["backup", "save", name]).code, Some(0));
    let mut new = Setup::new(quorate(), 1).prepare();
    let dir = new.dir.path().join("n1");
    let unfinished = new.dir.path().join("n1.restoring");
    assert_eq!(new.quorate(&["restore", name]).code, Some(0));
    let first = cluster_id(&dir);
    assert!(!unfinished.exists());
    // An interrupted restore may also have left a temporary directory next to the target.
    std::fs::rename(&dir, &unfinished).unwrap();
    std::fs::remove_dir_all(unfinished.join("log")).unwrap();
    let Finished { code, err, .. } = new.quorate(&["node", "--id", "1"]);
    assert_eq!((code, err.contains("a restore was interrupted")), (Some(65), true), "{err}");
    let Finished { code, err, .. } = new.quorate(&["restore", name, "--revision-jump", "7"]);
    assert_eq!(code, Some(0), "{err}");
    assert_ne!(cluster_id(&dir), first, "another state is another cluster");
    new.start_node(1);
    new.leader().await;
    assert_filled(&new, 20).await;
}

/// A paused process accepts connections but never answers.
#[tokio::test]
async fn backup_and_join_skip_a_paused_node() {
    let cluster = Cluster::start(quorate(), 1, "");
    fill(&cluster, 20).await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = format!("{},{}", silent.local_addr().unwrap(), cluster.addresses[&1]);
    let file = cluster.dir.path().join("all.backup");
    let mut save = cluster.command(&["--endpoints", &endpoints, "backup", "save"]);
    let saving = std::thread::spawn(move || run(save.arg(file)));
    let other = Setup::new(quorate(), 1).prepare();
    other.edit_config("id = 1\n", "id = 2\n");
    let Finished { code, err, .. } = other.quorate(&["node", "--id", "2", "--join", &endpoints]);
    let refusal = format!("belongs to cluster {:?}", cluster.name);
    assert_eq!((code, err.contains(&refusal)), (Some(78), true), "{err}");
    let saved = saving.join().unwrap().success();
    assert!(saved.contains("20 keys"), "{saved}");
}

/// A single-node cluster with `count` keys, and an empty directory for its backups.
async fn filled_with_room(count: u32) -> (Cluster, PathBuf) {
    let cluster = Cluster::start(quorate(), 1, "");
    fill(&cluster, count).await;
    let room = cluster.dir.path().join("backups");
    std::fs::create_dir(&room).unwrap();
    (cluster, room)
}

/// Saves a backup of `count` keys. Returns the cluster and the backup's path.
async fn saved(count: u32) -> (Cluster, String) {
    let (cluster, room) = filled_with_room(count).await;
    let name = room.join("all.backup").to_str().unwrap().to_owned();
    assert_eq!(cluster.quorate(&["backup", "save", &name]).code, Some(0));
    (cluster, name)
}

fn names(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn concurrent_backups_are_complete_and_harm_no_other_file() {
    let (cluster, room) = filled_with_room(2_000).await;
    std::fs::write(room.join("daily.partial"), "mine").unwrap();
    // A node serves two backups at a time.
    let days = ["daily.mon", "daily.tue"];
    for _ in 0..5 {
        let save = |day: &&str| {
            let file = room.join(day);
            cluster.command(&["backup", "save", file.to_str().unwrap()]).spawn().unwrap()
        };
        let saves: Vec<Child> = days.iter().map(save).collect();
        for mut save in saves {
            assert_eq!(save.wait().unwrap().code(), Some(0));
        }
        for day in days {
            let file = room.join(day);
            let mode = file.metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{day}: a backup must be as private as the data");
            let verify = ["backup", "verify", file.to_str().unwrap()];
            let Finished { code, out, err, .. } = cluster.quorate(&verify);
            assert_eq!((code, out.contains("2000 keys")), (Some(0), true), "{out}{err}");
        }
    }
    assert_eq!(std::fs::read_to_string(room.join("daily.partial")).unwrap(), "mine");
    assert_eq!(names(&room), ["daily.mon", "daily.partial", "daily.tue"]);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_backup_follows_its_path_and_keeps_the_type_of_an_existing_target() {
    let (cluster, room) = filled_with_room(50).await;
    let shell = |script: &str| {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(quorate()).arg(&cluster.config).current_dir(&room);
        let output = shell.output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        (output.status.code(), text, String::from_utf8_lossy(&output.stderr).into_owned())
    };
    std::fs::create_dir(room.join("disk")).unwrap();
    shell("\"$0\" --config \"$1\" backup save disk/old");
    symlink("disk/old", room.join("to-old")).unwrap();
    symlink("disk/new", room.join("to-new")).unwrap();
    for (link, file) in [("to-old", "disk/old"), ("to-new", "disk/new")] {
        let (code, _, err) = shell(&format!("\"$0\" --config \"$1\" backup save {link}"));
        assert_eq!((code, room.join(link).is_symlink()), (Some(0), true), "{err}");
        assert!(!room.join(file).is_symlink());
        let (code, _, err) = shell(&format!("\"$0\" --config \"$1\" backup verify {file}"));
        assert_eq!(code, Some(0), "{err}");
    }
    for to in ["-", "/dev/stdout", "/dev/fd/1"] {
        let save = format!("\"$0\" --config \"$1\" backup save {to}");
        let verify = "\"$0\" --config \"$1\" backup verify -";
        let (code, out, err) = shell(&format!("{save} | {verify}"));
        assert_eq!((code, out.contains("whole")), (Some(0), true), "{to}: {out}{err}");
        assert!(err.contains("saved to"), "{to}: {err}");
        let (code, out, err) = shell(&format!("{save} > piped && {verify} < piped"));
        assert_eq!((code, out.contains("whole")), (Some(0), true), "{to}: {out}{err}");
    }
    let fifo = "mkfifo fifo && { \"$0\" --config \"$1\" backup save fifo & } && \
                \"$0\" --config \"$1\" backup verify - < fifo && wait && test -p fifo";
    let (code, out, err) = shell(fifo);
    assert_eq!((code, out.contains("whole")), (Some(0), true), "{out}{err}");
    // A backup that could not be written must fail, whatever the cause.
    let (code, _, err) = shell("\"$0\" --config \"$1\" backup save /dev/full");
    assert_eq!((code, err.contains("/dev/full")), (Some(74), true), "{err}");
    assert_eq!(names(&room), ["disk", "fifo", "piped", "to-new", "to-old"]);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_backup_that_is_not_finished_leaves_nothing_behind() {
    let (cluster, room) = filled_with_room(2_000).await;
    let file = room.join("all.backup");
    std::fs::write(&file, "the last one").unwrap();
    // A file size limit simulates a full disk.
    let script = "trap '' XFSZ; ulimit -f 8; exec \"$0\" --config \"$1\" backup save \"$2\"";
    let mut full = Command::new("sh");
    full.args(["-c", script]).arg(quorate()).arg(&cluster.config).arg(&file);
    assert_eq!(full.status().unwrap().code(), Some(74));
    assert_eq!(names(&room), ["all.backup"]);
    // An endpoint that accepts connections but never answers keeps the command waiting.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap().to_string();
    let words = ["--endpoints", &silent, "--timeout-ms", "60000", "backup", "save"];
    let words = [&words[..], &[file.to_str().unwrap()]].concat();
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        // The tests may inherit ignored signals from a shell's `&` or from `nohup`.
        let mut heeds = Command::new("env");
        heeds.arg("--default-signal").arg(quorate()).args(&words);
        let mut save = heeds.spawn().unwrap();
        wait_until("file that is begun", || names(&room).len() == 2);
        kill_process(Pid::from_child(&save), signal).unwrap();
        assert_eq!(save.wait().unwrap().signal(), Some(signal.as_raw()));
        assert_eq!(names(&room), ["all.backup"], "{signal:?}");
    }
    // Start the command as `nohup` would.
    let mut ignores = Command::new("sh");
    ignores.args(["-c", "trap '' HUP; exec \"$0\" \"$@\""]).arg(quorate()).args(&words);
    let mut save = ignores.spawn().unwrap();
    wait_until("file that is begun", || names(&room).len() == 2);
    kill_process(Pid::from_child(&save), Signal::HUP).unwrap();
    kill_process(Pid::from_child(&save), Signal::TERM).unwrap();
    assert_eq!(save.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "the last one");
}

/// Starts every node and returns how many keep running. The others must report an interrupted
/// restore.
async fn start_all(cluster: &mut Cluster) -> usize {
    for id in cluster.ids() {
        cluster.start_node(id);
    }
    let mut running = 0;
    for id in cluster.ids() {
        let ended = wait_for("node that serves or ends", TIMEOUT, async || {
            if let Some(code) = cluster.ended(id) {
                return Some(Some(code));
            }
            cluster.statuses_of(&[id]).await.pop().map(|_| None)
        });
        match ended.await {
            None => running += 1,
            Some(code) => {
                let said = cluster.last_lines(id, 1);
                assert_eq!(
                    (code, said.contains("a restore was interrupted")),
                    (65, true),
                    "{said}"
                );
            }
        }
    }
    running
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_killed_restore_is_either_complete_or_lets_no_node_start() {
    let (_source, name) = saved(50).await;
    // The restore is killed as soon as the given path exists.
    let moments = ["n1/restoring", "n3/restoring", "n1/log", "n2/state", "n3/log", "n1/restored"];
    for moment in moments {
        let mut new = Setup::new(quorate(), 3).prepare();
        let mut restore = new.command(&["restore", &name]).stdout(Stdio::null()).spawn().unwrap();
        let sign = new.dir.path().join(moment);
        // A step can be shorter than the pauses of `wait_until`.
        while !sign.exists() && restore.try_wait().unwrap().is_none() {
            std::thread::sleep(Duration::from_micros(50));
        }
        restore.kill().unwrap();
        restore.wait().unwrap();
        let running = start_all(&mut new).await;
        assert!([0, 3].contains(&running), "{moment}: {running} of 3 nodes start");
        if running == 0 {
            let Finished { code, out, err, .. } = new.quorate(&["restore", &name]);
            assert_eq!(code, Some(0), "{moment}: {out}{err}");
            assert_eq!(start_all(&mut new).await, 3, "{moment}");
        }
        new.leader().await;
        assert_filled(&new, 50).await;
    }
}

/// Stored data needs this: only some of the directories `DIR.restoring` may have got their names.
#[tokio::test]
async fn a_partial_restore_is_completed_by_running_it_again() {
    let (_source, name) = saved(20).await;
    let mut new = Setup::new(quorate(), 3).prepare();
    assert_eq!(new.quorate(&["restore", &name]).code, Some(0));
    for id in 2..=3 {
        let unfinished = new.dir.path().join(format!("n{id}.restoring"));
        std::fs::rename(new.data_dir(id), unfinished).unwrap();
    }
    new.start_node(1);
    let Finished { code, err, .. } = new.quorate(&["node", "--id", "2"]);
    assert_eq!((code, err.contains("a restore was interrupted")), (Some(65), true), "{err}");
    let Finished { code, err, .. } = new.quorate(&["restore", &name]);
    assert_eq!(code, Some(0), "{err}");
    (2..=3).for_each(|id| new.start_node(id));
    new.settled().await;
    assert_filled(&new, 20).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_restore_says_what_it_did_only_when_all_is_done() {
    let (_source, name) = saved(20).await;
    let mut new = Setup::new(quorate(), 3).prepare();
    let mut restore = new.command(&["restore", "-"]);
    restore.stdin(File::open(name).unwrap());
    restore.stdout(File::options().write(true).open("/dev/full").unwrap());
    assert_eq!(restore.status().unwrap().code(), Some(74));
    assert_eq!(start_all(&mut new).await, 3);
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn restore_works_on_a_mounted_volume_when_all_else_is_read_only() {
    let may_mount = Command::new("unshare").args(["-m", "true"]).status();
    assert!(may_mount.is_ok_and(|status| status.success()), "this test needs root, to mount");
    let (source, name) = saved(20).await;
    let new = Setup::new(quorate(), 1).more("allow_tmpfs = true\n").prepare();
    std::fs::create_dir(new.data_dir(1)).unwrap();
    // As in a container: a new file system for the data, and everything else read-only.
    let script = "set -e; cd \"$3\"
        mount --bind . . && cd \"$3\" && mount -t tmpfs volume n1 && mkdir n1/lost+found
        mount -o remount,bind,ro . && ! touch written 2>/dev/null
        \"$0\" --config \"$1\" restore \"$2\" >&2
        \"$0\" --config \"$1\" doctor n1 >&2
        exec \"$0\" --config \"$1\" node --id 1";
    let path = source.dir.path().join("volume.log");
    let log = File::create(&path).unwrap();
    let mut node = Command::new("unshare");
    node.args(["-m", "sh", "-c", script]).arg(quorate()).arg(&new.config).arg(name);
    let mut node = Running::start(node.arg(new.dir.path()).stderr(log));
    let log = || std::fs::read_to_string(&path).unwrap();
    wait_for("node on a volume", TIMEOUT, async || {
        assert!(node.try_wait().unwrap().is_none(), "{}", log());
        new.status(1).await.filter(|status| status.role == "leader").map(drop)
    })
    .await;
    assert_filled(&new, 20).await;
    kill_process(Pid::from_child(&node), Signal::TERM).unwrap();
    assert_eq!(node.wait().unwrap().code(), Some(0), "{}", log());
    assert!(log().contains("nothing is wrong with it"), "{}", log());
}
