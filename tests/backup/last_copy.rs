//! `backup save FILE` destroys no file that may be the last copy of something.

use std::fs;

use age::pq::Identity;
use quorate_harness::{Cluster, Finished, split};
use tempfile::TempDir;

use super::{names, quorate};

fn run(cluster: &Cluster, line: &str) -> Finished {
    cluster.quorate(&split(&format!("--timeout-ms 60000 {line}")))
}

#[test]
fn a_nightly_job_keeps_one_file_until_its_store_is_emptied_or_lost() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let encrypted = format!("--encrypt-to {}", Identity::generate().to_public());
    for flags in ["", "--format etcd", &encrypted, &format!("--format etcd {encrypted}")] {
        let dir = TempDir::new().unwrap();
        let read = |name: &str| fs::read(dir.path().join(name)).unwrap();
        let save_after = |cluster: &Cluster, change: &str| {
            run(cluster, change).success();
            run(cluster, &format!("backup save {}/all {flags}", dir.path().display())).success();
            read("all")
        };
        save_after(&cluster, "put key 1");
        let with_key = save_after(&cluster, "put key 2");
        assert_eq!(names(dir.path()), ["all"], "{flags}");
        save_after(&cluster, "del key");
        save_after(&cluster, "ls");
        let of_lost_store = save_after(&cluster, "put key 3");
        cluster.kill(1);
        cluster.wipe(1);
        cluster.start_node(1);
        save_after(&cluster, "put key 4");
        assert_eq!(names(dir.path()), ["all", "all.earlier-1", "all.earlier-2"], "{flags}");
        assert!(read("all.earlier-1") == with_key && read("all.earlier-2") == of_lost_store);
    }
}

#[test]
fn what_is_no_backup_is_refused_and_what_cannot_be_compared_is_kept() {
    let cluster = Cluster::start(quorate(), 1, "");
    run(&cluster, "put key value").success();
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("all");
    let save = format!("backup save {}", file.display());
    for content in ["AGE-SECRET-KEY-1\n", "\0binary"] {
        fs::write(&file, content).unwrap();
        let (code, said) = run(&cluster, &save).code_and_text();
        assert!(code == Some(1) && said.contains("is not a backup"), "{said}");
        assert_eq!(fs::read_to_string(&file).unwrap(), content);
        assert_eq!(names(dir.path()), ["all"]);
    }
    let unlabelled = age::encrypt(&Identity::generate().to_public(), b"anything").unwrap();
    for (content, number) in [(&unlabelled[..], 1), (b"QRTE-BKP and damage", 2)] {
        fs::write(&file, content).unwrap();
        assert_eq!(run(&cluster, &format!("{save} --stale")).code, Some(1));
        run(&cluster, &save).success();
        assert_eq!(fs::read(dir.path().join(format!("all.earlier-{number}"))).unwrap(), content);
    }
}
