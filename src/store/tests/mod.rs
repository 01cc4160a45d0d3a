//! The data directory's refusals, and the log over real files.

mod checkpoint;
mod leftovers;
pub(super) mod power;
mod sled_log;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorate_core::wal::{Identity, Options, Wal};
use quorate_protocol::types::{ClusterId, Entry, Index, NodeId, Payload, Term};
use quorate_raft::LogStore;
use tempfile::TempDir;

use super::data_dir::{DataDir, Wanted};
use super::disk::Disk;
use super::restoring::Restoring;

fn wanted(node: u64, cluster: &str) -> Wanted {
    Wanted {
        cluster_name: cluster.to_owned(),
        cluster_id: ClusterId(5),
        node: NodeId(node),
        joins: false,
    }
}

fn code(dir: &TempDir, wanted: &Wanted) -> Option<(i32, String)> {
    let error = DataDir::open(dir.path(), wanted).err()?;
    Some((error.exit_code(), error.to_string()))
}

#[test]
fn a_directory_remembers_its_identity_and_its_peers() {
    let dir = TempDir::new().unwrap();
    let mut first = DataDir::open(dir.path(), &wanted(1, "demo")).unwrap();
    assert!(!first.initialized());
    first.set_initialized().unwrap();
    first.remember(NodeId(2), Index(0), 42).unwrap();
    first.remember(NodeId(2), Index(9), 43).unwrap();
    let incarnation = first.incarnation();
    drop(first);
    let other_id = Wanted { cluster_id: ClusterId(6), ..wanted(1, "demo") };
    let again = DataDir::open(dir.path(), &other_id).unwrap();
    assert_eq!((again.cluster_id(), again.incarnation()), (ClusterId(5), incarnation));
    let known = [((NodeId(2), Index(0)), 42), ((NodeId(2), Index(9)), 43)];
    assert_eq!(again.known_disks(), known.into());
    assert!(again.initialized());
}

#[test]
fn the_bootstrap_time_is_recorded_and_belongs_to_no_folder() {
    let [dir, copy, joined] = [(); 3].map(|()| TempDir::new().unwrap());
    let before = SystemTime::now() - Duration::from_secs(1);
    let bootstrapped_at =
        DataDir::open(dir.path(), &wanted(1, "demo")).unwrap().bootstrapped_at().unwrap();
    assert!((before..=SystemTime::now()).contains(&bootstrapped_at));
    let text = std::fs::read_to_string(dir.path().join("identity.toml")).unwrap();
    let line = text.lines().find(|line| line.starts_with("founded")).unwrap();
    std::fs::write(copy.path().join("identity.toml"), text.replace(line, "founded = 7")).unwrap();
    let bootstrapped_at = DataDir::open(copy.path(), &wanted(1, "demo")).unwrap().bootstrapped_at();
    assert_eq!(bootstrapped_at, Some(UNIX_EPOCH + Duration::from_secs(7)));
    let joins = Wanted { joins: true, ..wanted(1, "demo") };
    assert_eq!(DataDir::open(joined.path(), &joins).unwrap().bootstrapped_at(), None);
}

#[test]
fn a_directory_of_another_node_or_cluster_is_refused_with_65() {
    let dir = TempDir::new().unwrap();
    drop(DataDir::open(dir.path(), &wanted(1, "demo")).unwrap());
    for other in [wanted(2, "demo"), wanted(1, "prod")] {
        let (code, text) = code(&dir, &other).unwrap();
        assert_eq!(code, 65);
        assert!(text.contains("belongs to node 1 of cluster \"demo\""), "{text}");
    }
}

#[test]
fn a_directory_in_use_is_refused_with_73_and_the_pid() {
    let dir = TempDir::new().unwrap();
    let _held = DataDir::open(dir.path(), &wanted(1, "demo")).unwrap();
    let (code, text) = code(&dir, &wanted(1, "demo")).unwrap();
    assert_eq!(code, 73);
    assert!(text.contains(&std::process::id().to_string()), "{text}");
}

#[test]
fn a_restore_keeps_its_lock_after_it_has_closed_a_filled_directory() {
    let dir = TempDir::new().unwrap();
    let restore = Restoring::begin(&[dir.path()]).unwrap();
    drop(DataDir::open_for(&restore, dir.path(), &wanted(1, "demo")).unwrap());
    assert_eq!(Restoring::begin(&[dir.path()]).unwrap_err().exit_code(), 73);
    restore.finish().unwrap();
    assert_eq!(code(&dir, &wanted(1, "demo")), None);
}

#[test]
fn a_log_without_an_identity_or_an_unreadable_identity_is_damage_76() {
    let dir = TempDir::new().unwrap();
    std::fs::create_dir(dir.path().join("log")).unwrap();
    assert_eq!(code(&dir, &wanted(1, "demo")).unwrap().0, 76);
    let dir = TempDir::new().unwrap();
    std::fs::write(dir.path().join("identity.toml"), "node = \"one\"").unwrap();
    assert_eq!(code(&dir, &wanted(1, "demo")).unwrap().0, 76);
}

#[test]
fn the_log_over_real_files_comes_back() {
    let dir = TempDir::new().unwrap();
    let identity = Identity { cluster: ClusterId(1), node: NodeId(1), incarnation: 2 };
    let options = Options { segment_bytes: 20_000, preallocate_bytes: 8_192, identity };
    let open = || Wal::open(Arc::new(Disk::new(dir.path())), options).unwrap();
    let mut all = Vec::new();
    for index in 1..=60 {
        let (mut wal, found) = open();
        assert_eq!(found.entries, all);
        let command = Payload::Command(Bytes::from(vec![7; 1_000]));
        all.push(Entry { term: Term(1), index: Index(index), payload: command });
        wal.append(&all[all.len() - 1..]).unwrap();
        wal.sync().unwrap();
    }
    let segments = std::fs::read_dir(dir.path().join("log")).unwrap().count();
    assert!(segments > 2, "{segments} segments");
    assert_eq!(open().1.entries, all);
}

#[test]
fn a_changed_digit_in_a_peers_incarnation_is_damage() {
    let dir = TempDir::new().unwrap();
    let mut data = DataDir::open(dir.path(), &wanted(1, "demo")).unwrap();
    data.remember(NodeId(2), Index(0), 1234).unwrap();
    let file = dir.path().join("peers.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text.replace("= 1234", "= 1235")).unwrap();
    drop(data);
    assert_eq!(code(&dir, &wanted(1, "demo")).unwrap().0, 76);
}

#[test]
fn a_reset_keeps_every_earlier_folder_whichever_an_operator_has_removed() {
    let cases: [(&[u32], u32); 4] = [(&[], 1), (&[1, 2], 3), (&[2], 3), (&[9, 10], 11)];
    for (kept, next) in cases {
        let dir = TempDir::new().unwrap();
        let folder = |number: u32| dir.path().join(format!("replaced-{number}"));
        kept.iter().for_each(|it| std::fs::create_dir_all(folder(*it).join("log")).unwrap());
        crate::etcd_member_file::put(dir.path()).unwrap();
        let replacing = crate::replacing::Replacing::lock(dir.path()).unwrap();
        assert_eq!(replacing.reset().unwrap(), folder(next));
        assert!(kept.iter().all(|it| folder(*it).join("log").exists()));
    }
}
