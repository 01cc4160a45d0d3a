//! What a node, `doctor` and `recover` do with a damaged data directory, and who can read one.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Cluster, TIMEOUT, run, split, wait_for};

mod checkpoint;
mod every_file;
mod fixture;
mod log;
#[cfg(target_os = "linux")]
mod memory;
mod random_bits;
mod running_nodes;

use fixture::{IN_CHECKPOINT, KEYS, Stopped, files, keys, stop};

/// Flips a bit in the first occurrence of `text` in a file. Returns whether there is one.
fn spoil(file: &Path, text: &str) -> bool {
    let mut bytes = std::fs::read(file).unwrap();
    let place = bytes.windows(text.len()).position(|it| it == text.as_bytes());
    place.inspect(|place| bytes[*place] ^= 1);
    std::fs::write(file, bytes).unwrap();
    place.is_some()
}

/// Flips a bit of `text` in each file of a folder that has it.
fn spoil_all(folder: &Path, text: &str) {
    files(folder).into_keys().for_each(|name| _ = spoil(&folder.join(name), text));
}

#[tokio::test]
async fn a_log_without_its_newest_segment_is_refused_and_recover_says_what_is_missing() {
    let mut stopped = Stopped::new(1, "segments").await;
    std::fs::remove_file(stopped.segments().pop().unwrap()).unwrap();
    let before = files(&stopped.dir);
    assert_eq!(stopped.doctor().code, Some(76));
    stopped.cluster.start_node(1);
    assert_eq!(stopped.cluster.exit_code(1, TIMEOUT).await, 76);
    let log = stopped.cluster.last_lines(1, 3);
    assert!(log.contains("which had been synced"), "{log}");

    let advice = log.split('`').find(|it| it.starts_with("quorate recover")).unwrap();
    let advice = advice.replace("FILE", &stopped.backup());
    let (code, said) = stopped.cluster.quorate(&split(&advice)[1..]).code_and_text();
    let saved = stopped.restored_keys().await;
    assert!((IN_CHECKPOINT..KEYS).contains(&saved.len()), "{saved:?}");
    let missing = format!("the writes after revision {} are missing", saved.len() + 2);
    assert!(code == Some(76) && said.contains(&missing), "{said}");
    assert_eq!(files(&stopped.dir), before);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_start_keeps_every_byte_of_a_damaged_checkpoint_until_only_one_bit_is_wrong() {
    let mut stopped = Stopped::new(1, "segments").await;
    let whole = std::fs::read(stopped.dir.join("state/db")).unwrap();
    (0..2).for_each(|_| assert!(spoil(&stopped.dir.join("state/db"), "<041>")));
    let before = files(&stopped.dir.join("state"));
    for _ in 0..2 {
        stopped.cluster.start_node(1);
        let status = wait_for("a status", TIMEOUT, async || stopped.cluster.status(1).await).await;
        assert_eq!(status.alarms, ["lacks_state"]);
        stopped.cluster.kill(1);
        assert_eq!(files(&stopped.dir.join("state.damaged-1")), before);
        assert!(!stopped.dir.join("state.damaged-2").exists());
    }
    let aside = stopped.dir.join("state.damaged-1/db");
    std::fs::write(&aside, whole).unwrap();
    assert!(spoil(&aside, "<041>"));
    stopped.recover().success();
    assert_eq!(stopped.restored_keys().await.len(), KEYS);
    stopped.cluster.start_node(1);
    assert_eq!(keys(&stopped.cluster).await.len(), KEYS);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn recover_uses_the_older_checkpoint_if_the_newer_changes_cannot_be_read() {
    let stopped = Stopped::new(1, "segments").await;
    (0..2).for_each(|_| assert!(spoil(&stopped.dir.join("state/db"), "<041>")));
    let (code, said) = stopped.recover().code_and_text();
    assert!(code == Some(76) && said.contains("after revision 32 are missing"), "{said}");
    assert_eq!(stopped.restored_keys().await, Vec::from_iter(0..30));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn recover_saves_all_but_the_lost_value_despite_a_damaged_log_and_identity() {
    let stopped = Stopped::new(1, "segments").await;
    (0..2).for_each(|_| spoil_all(&stopped.dir.join("state/values"), "<004>"));
    (0..2).for_each(|_| spoil_all(&stopped.dir.join("log"), "<059>"));
    std::fs::write(stopped.dir.join("identity.toml"), [0xff; 100]).unwrap();
    let (code, said) = stopped.recover().code_and_text();
    assert!(code == Some(76) && said.contains("the value of \"key/4\" is lost"), "{said}");
    assert_eq!(stopped.restored_keys().await, Vec::from_iter((0..KEYS).filter(|it| *it != 4)));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_without_its_identity_and_log_does_not_start_empty() {
    let mut stopped = Stopped::new(1, "segments").await;
    let identity = stopped.dir.join("identity.toml");
    let text = std::fs::read_to_string(&identity).unwrap();
    std::fs::write(&identity, text.replace("node = 1", "node = 3")).unwrap();
    assert!(stopped.recover().err.contains("If identity.toml is wrong, move it away"));
    std::fs::remove_file(identity).unwrap();
    assert!(stopped.recover().success().contains(&format!("{KEYS} keys")));
    std::fs::remove_dir_all(stopped.dir.join("log")).unwrap();
    assert!(stopped.recover().out.contains(&format!("{IN_CHECKPOINT} keys")));
    std::fs::remove_dir_all(stopped.dir.join("state")).unwrap();
    let before = files(&stopped.dir);
    stopped.cluster.start_node(1);
    assert_eq!(stopped.cluster.exit_code(1, TIMEOUT).await, 76);
    assert_eq!(files(&stopped.dir), before);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn recover_refuses_a_whole_directory_if_a_damaged_one_has_more() {
    let stopped = Stopped::new(1, "segments").await;
    std::fs::remove_dir_all(stopped.dir.join("log")).unwrap();
    let words = ["recover", "--from", stopped.older.to_str().unwrap(), "--out", &stopped.backup()];
    let (code, said) = stopped.cluster.quorate(&words).code_and_text();
    assert!(code == Some(1) && said.contains("/n1 ends at"), "{said}");
}

/// No file shows that a whole directory is an older copy, so the others elect a leader.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_that_is_asked_to_drop_committed_entries_stops_and_keeps_them() {
    let mut stopped = Stopped::new(3, "segments").await;
    let backup = stopped.backup();
    let cluster = &mut stopped.cluster;
    cluster.put_back(1, &stopped.older);
    cluster.start_node(3);
    let term = wait_for("a status", TIMEOUT, async || cluster.status(3).await).await.term;
    // A leader of the same term would write entries that look like those of node 3.
    loop {
        stop(cluster);
        (1..=2).for_each(|id| cluster.start_node(id));
        if cluster.status(cluster.leader().await).await.is_some_and(|it| it.term > term) {
            break;
        }
    }
    cluster.start_node(3);
    assert_eq!(cluster.exit_code(3, TIMEOUT).await, 65);
    let log = cluster.last_lines(3, 10);
    assert!(
        log.contains("conflicts with the entries committed") && !log.contains("panic"),
        "{log}"
    );
    let advice = log.lines().find_map(|line| line.split_once("that data: quorate ")).unwrap().1;
    let advice = advice.replace("DATA_DIR", cluster.data_dir(3).to_str().unwrap());
    cluster.quorate(&split(&advice.replace("FILE", &backup))).success();
    assert_eq!(stopped.restored_keys().await.len(), KEYS);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn files_with_data_are_private_and_become_so_in_an_existing_directory() {
    let mut stopped = Stopped::new(1, "sled").await;
    let open_files = |cluster: &Cluster| {
        let dir = cluster.data_dir(1);
        let has_data =
            |name: &Path| ["log", "state", "events"].iter().any(|it| name.starts_with(it));
        let is_open =
            |name: &Path| dir.join(name).metadata().unwrap().permissions().mode() & 0o77 > 0;
        let names = files(&dir).into_keys().chain(["log".into(), "state".into()]);
        names.filter(|name| has_data(name) && is_open(name)).collect::<Vec<_>>()
    };
    assert_eq!(open_files(&stopped.cluster), Vec::<PathBuf>::new());
    run(Command::new("chmod").args(["-R", "a+rX"]).arg(&stopped.dir)).success();
    assert!(stopped.doctor().success().contains("not private"));
    stopped.cluster.start_node(1);
    assert_eq!(keys(&stopped.cluster).await.len(), KEYS);
    stopped.cluster.kill(1);
    assert_eq!(open_files(&stopped.cluster), Vec::<PathBuf>::new());
    assert!(stopped.doctor().success().contains("nothing is wrong"));
}
