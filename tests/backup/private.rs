//! What commands write is private, also where the file or folder was open to everybody.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use quorate_harness::{Cluster, Running, Setup, run, split, wait_until};

use super::archive::Archive;
use crate::quorate;

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

fn open_file(path: &Path) -> File {
    let file = File::create(path).unwrap();
    file.set_permissions(PermissionsExt::from_mode(0o644)).unwrap();
    file
}

/// Only on Linux is `/dev/stdout` a link to the redirected file.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn an_output_that_existed_or_was_redirected_becomes_private() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.quorate(&["put", "key", "secret"]).success();
    let path = cluster.dir.path().join("out");
    for line in [
        "backup save FILE",
        "backup save --format etcd FILE",
        "backup save -",
        "backup save /dev/stdout",
        "backup save --format etcd -",
        "export",
    ] {
        let file = open_file(&path);
        let mut command = cluster.command(&split(&line.replace("FILE", path.to_str().unwrap())));
        if !line.contains("FILE") {
            command.stdout(file);
        }
        run(command).success();
        assert_eq!(mode(&path), 0o600, "{line}");
    }
}

#[tokio::test]
async fn archives_and_plans_are_private_in_folders_that_existed() {
    let cluster = Cluster::start(quorate(), 1, "");
    let archive = Archive::beside(&cluster);
    let plans = cluster.dir.path().join("state/quorate");
    let folders = [Path::new(&archive.place), &plans];
    for folder in folders {
        fs::create_dir_all(folder).unwrap();
        fs::set_permissions(folder, PermissionsExt::from_mode(0o755)).unwrap();
    }
    let follower = archive.follow(&cluster, "");
    archive.await_put(&cluster, "one").await;
    drop(follower);
    cluster.quorate(&["put", "p/key", "secret"]).success();
    cluster.quorate(&split("rollback --prefix p/ --to 2 --force --yes")).success();
    let any_bit = split("-perm -40 -o -perm -20 -o -perm -10 -o -perm -4 -o -perm -2 -o -perm -1");
    let open = run(Command::new("find").args(folders).args(any_bit)).trimmed().success();
    assert_eq!(open, archive.place, "only the user's own folder keeps its mode");
}

#[test]
fn a_log_with_audit_lines_is_closed_to_other_users() {
    let cluster = Setup::new(quorate(), 1).prepare();
    let path = cluster.dir.path().join("audit.log");
    let _node = Running::start(cluster.command(&split("node --id 1")).stderr(open_file(&path)));
    wait_until("a start", || fs::read_to_string(&path).unwrap().contains("serves clients"));
    assert_eq!(mode(&path), 0o640);
}
