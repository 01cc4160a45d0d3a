//! `backup save --keep` in a directory that several clusters share.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use age::pq::Identity;
use quorate_harness::{Cluster, split};
use tempfile::TempDir;

use super::quorate;

fn files(dir: &Path) -> BTreeSet<PathBuf> {
    dir.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Saves a backup, and returns its path.
fn save(cluster: &Cluster, dir: &Path, flags: &str) -> PathBuf {
    let line = format!("--timeout-ms 60000 backup save {} {flags}", dir.display());
    let printed = cluster.quorate(&split(&line)).success();
    printed.lines().find_map(|line| line.strip_prefix("saved to ")).unwrap().into()
}

/// Saves a backup of each kind, and dates them back to that year.
fn save_old(cluster: &Cluster, dir: &Path, year: u32) -> BTreeSet<PathBuf> {
    cluster.quorate(&split("--timeout-ms 60000 put key value")).success();
    let encrypted = format!("--encrypt-to {}", Identity::generate().to_public());
    let of_kind = |(flags, day): (&str, u32)| {
        let new = save(cluster, dir, &format!("--keep 36500d {flags}"));
        let time = &new.file_name().unwrap().to_str().unwrap()["20270131".len()..];
        let old = dir.join(format!("{year}010{day}{time}"));
        fs::rename(&new, &old).unwrap();
        old
    };
    ["", "--format etcd", &encrypted].into_iter().zip(1..).map(of_kind).collect()
}

#[test]
fn keep_removes_the_old_backups_of_its_own_store_only() {
    let dir = TempDir::new().unwrap();
    let dir = dir.path();
    let other = Cluster::start(quorate(), 1, "");
    let mut kept = save_old(&other, dir, 2001);
    // An earlier store with the same name and addresses.
    let mut cluster = Cluster::start(quorate(), 1, "");
    kept.extend(save_old(&cluster, dir, 2002));
    cluster.kill(1);
    cluster.wipe(1);
    cluster.start_node(1);
    let own = save_old(&cluster, dir, 2003);
    let of_operator = dir.join("20030101T000000Z-before-upgrade.backup");
    fs::copy(own.first().unwrap(), &of_operator).unwrap();
    let unreadable = dir.join("20040101T000000Z.backup");
    fs::write(&unreadable, "age-encryption.org/v1\n").unwrap();
    kept.extend([of_operator, unreadable]);

    kept.insert(save(&cluster, dir, "--keep 1d"));
    assert_eq!(files(dir), kept);
}

#[test]
fn keep_removes_no_backup_with_keys_in_favour_of_an_empty_one() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::start(quorate(), 1, "");
    let mut kept = save_old(&cluster, dir.path(), 2001);
    cluster.quorate(&split("--timeout-ms 60000 del key")).success();
    kept.insert(save(&cluster, dir.path(), "--keep 1d"));
    assert_eq!(files(dir.path()), kept);
}

#[test]
fn a_backup_does_not_replace_another_one_of_the_same_second() {
    let dir = TempDir::new().unwrap();
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.quorate(&split("--timeout-ms 60000 put key value")).success();
    let now = jiff::Timestamp::now();
    for seconds in 0..300 {
        let name =
            (now + jiff::SignedDuration::from_secs(seconds)).strftime("%Y%m%dT%H%M%SZ.backup");
        fs::write(dir.path().join(name.to_string()), "of another cluster").unwrap();
    }
    let taken = files(dir.path());
    let new = save(&cluster, dir.path(), "--keep 1d");
    assert!(!taken.contains(&new) && new.extension().unwrap() == "backup", "{new:?}");
    assert!(taken.iter().all(|file| fs::read(file).unwrap() == b"of another cluster"));
    cluster.quorate(&["backup", "verify", new.to_str().unwrap()]).success();
}
