//! A follower changes only its own archive, and a restored cluster expects that archive to go on.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use quorate_harness::{Cluster, Setup, run, split, wait_until};

use super::archive::{Archive, await_status, started};
use crate::quorate;

/// Every file and folder below a folder.
fn names(dir: &Path) -> BTreeSet<PathBuf> {
    let own = fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    own.flat_map(|path| names(&path).into_iter().chain([path])).collect()
}

fn await_doctor(cluster: &Cluster, code: i32, text: &str) {
    wait_until(text, || {
        let (found, said) = cluster.quorate(&["doctor"]).code_and_text();
        found == Some(code) && said.contains(text)
    });
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_archive_that_appears_at_the_destination_stays_untouched_until_it_is_chosen() {
    let (other, theirs, follower) = started(1, "").await;
    drop(follower);
    // Clusters often keep the default name.
    let cluster = Setup::new(quorate(), 1).named(&other.name).start();
    let ours = Archive::beside(&cluster);
    let follower = ours.follow(&cluster, "--keep 2s");
    ours.await_put(&cluster, "first").await;
    let unmounted = format!("{}.unmounted", ours.place);
    let before = names(Path::new(&theirs.place));
    let mount_theirs = || {
        fs::rename(&ours.place, &unmounted).unwrap();
        await_doctor(&cluster, 1, "mount its disk again");
        fs::rename(&theirs.place, &ours.place).unwrap();
    };
    mount_theirs();
    cluster.quorate(&split("put during 1")).success();
    await_doctor(&cluster, 1, "another archive has taken the place");
    let refused = run(ours.command(&cluster, "backup follow DEST --new-line"));
    assert!(refused.code == Some(78) && refused.err.contains("backup forget"), "{refused:?}");
    fs::rename(&ours.place, &theirs.place).unwrap();
    fs::rename(&unmounted, &ours.place).unwrap();
    assert_eq!(names(Path::new(&theirs.place)), before);
    ours.await_put(&cluster, "mounted again").await;
    await_doctor(&cluster, 0, "nothing is wrong");

    mount_theirs();
    drop(follower);
    wait_until("a forgotten archive", || {
        cluster.quorate(&split("backup forget")).success();
        !cluster.quorate(&["status"]).out.contains("archive")
    });
    let _follower = ours.follow(&cluster, "--new-line");
    wait_until("a second line", || ours.spans(&cluster).len() == 2);
    await_doctor(&cluster, 0, "nothing is wrong");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn after_each_kind_of_restore_the_alarm_lasts_until_the_archive_goes_on() {
    let (mut cluster, archive, mut follower) = started(1, "").await;
    let file = cluster.dir.path().join("all.backup").display().to_string();
    for kind in ["archive", "file", "recover", "planned move"] {
        await_status(&cluster, "has revision", true);
        wait_until("saved notes", || cluster.data_dir(1).join("last-heard").exists());
        cluster.quorate(&["backup", "save", &file]).success();
        drop(follower);
        cluster.kill(1);
        let old = cluster.move_aside(1).display().to_string();
        if kind == "recover" {
            cluster.quorate(&["recover", "--from", &old, "--out", &file]).success();
        }
        let source = if kind == "archive" { "DEST" } else { &file };
        let is_planned = kind == "planned move";
        let options = if is_planned { "--planned-move" } else { "" };
        let restored = run(archive.command(&cluster, &format!("restore {source} {options}")));
        assert!(restored.err.contains(&format!("to go on in {}", archive.place)), "{restored:?}");
        cluster.start_node(1);
        cluster.leader().await;
        let (_, doctor) = cluster.quorate(&["doctor"]).code_and_text();
        assert!(doctor.contains(&archive.place), "{kind}: {doctor}");
        // The first base may not know how soon its archiver wants the alarm, so that takes a minute.
        if kind != "archive" {
            await_doctor(&cluster, 1, "silent since the restore");
        }
        let verified = run(archive.command(&cluster, "backup verify DEST")).success();
        assert!(verified.contains("It has no write of the last"), "{verified}");
        follower = archive.follow(&cluster, if is_planned { "--new-line" } else { "" });
        wait_until(kind, || {
            cluster.quorate(&["put", "restored", kind]).success();
            run(archive.command(&cluster, "export --from DEST"))
                .out
                .contains(&format!("\"{kind}\""))
        });
        await_doctor(&cluster, 0, "nothing is wrong");
    }
}

#[tokio::test]
async fn a_refused_follower_raises_the_alarm_at_once_until_the_cluster_forgets_it() {
    let (_other, archive, _follower) = started(1, "").await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let refused = run(archive.command(&cluster, "backup follow DEST --within 10m"));
    assert!(refused.code == Some(78) && refused.err.contains("backup forget"), "{refused:?}");
    await_doctor(&cluster, 1, "it belongs to the cluster");
    cluster.quorate(&split("backup forget")).success();
    await_doctor(&cluster, 0, "nothing is wrong");
}
