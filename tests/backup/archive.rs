//! `backup follow` into a directory, and the commands that read its archive.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use quorate_harness::load::Load;
use quorate_harness::{Cluster, Running, Setup, run, split, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{assert_filled, fill, quorate};

/// Small segments and frequent checkpoints, so that the log is trimmed soon.
const SHORT_LOG: &str = "segment_bytes = 1_048_576
[raft]
snapshot_entries = 1_000
snapshot_bytes = 1_048_576
trailing_entries = 0
";

/// A destination, and what commands need to reach it.
pub(super) struct Archive {
    pub(super) place: String,
    pub(super) env: Vec<(&'static str, String)>,
    pub(super) log: PathBuf,
}

impl Archive {
    pub(super) fn beside(cluster: &Cluster) -> Self {
        let place = cluster.dir.path().join("archive").to_str().unwrap().to_owned();
        Self { place, env: vec![], log: cluster.dir.path().join("follow.log") }
    }

    /// A command in which `DEST` stands for the archive.
    pub(super) fn command(&self, cluster: &Cluster, line: &str) -> Command {
        let mut command = cluster.command(&split(&line.replace("DEST", &self.place)));
        command.envs(self.env.iter().cloned());
        command
    }

    pub(super) fn follow(&self, cluster: &Cluster, more: &str) -> Running {
        let log = File::options().create(true).append(true).open(&self.log).unwrap();
        let line = format!("backup follow DEST --within 300ms {more}");
        Running::start(self.command(cluster, &line).stderr(log))
    }

    pub(super) fn said(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    pub(super) fn spans(&self, cluster: &Cluster) -> Vec<Value> {
        let shown = run(self.command(cluster, "--output json backup show DEST"));
        let shown: Value = serde_json::from_str(&shown.out).unwrap_or_default();
        shown["spans"].as_array().cloned().unwrap_or_default()
    }

    /// Writes a key, and waits until the archive has it. Returns its revision.
    pub(super) async fn await_put(&self, cluster: &Cluster, value: &str) -> u64 {
        let revision = cluster.client().await.put("last", value.to_owned()).await.unwrap().revision;
        self.await_revision(cluster, revision);
        revision
    }

    pub(super) fn await_revision(&self, cluster: &Cluster, revision: u64) {
        let began = std::time::Instant::now();
        while self
            .spans(cluster)
            .last()
            .is_none_or(|it| it["to"]["revision"].as_u64() < Some(revision))
        {
            assert!(began.elapsed() < Duration::from_secs(90), "{}", self.said());
            std::thread::sleep(Duration::from_millis(150));
        }
    }

    pub(super) fn assert_equal_keys(&self, cluster: &Cluster, more: &str) {
        let archived = run(self.command(cluster, &format!("export --from DEST {more}"))).success();
        assert!(archived == cluster.quorate(&["export"]).success(), "{archived}");
    }

    fn files(&self, kind: &str) -> Vec<PathBuf> {
        let lines = std::fs::read_dir(&self.place).unwrap().map(|it| it.unwrap().path());
        let files = lines.filter_map(|line| std::fs::read_dir(line).ok()).flatten();
        let mut files: Vec<_> = files.map(|it| it.unwrap().path()).collect();
        files.retain(|file| file.extension().is_some_and(|it| it == kind));
        files.sort();
        files
    }
}

pub(super) async fn started(size: u64, more: &str) -> (Cluster, Archive, Running) {
    let cluster = Cluster::start(quorate(), size, more);
    cluster.leader().await;
    let archive = Archive::beside(&cluster);
    let follower = archive.follow(&cluster, "");
    archive.await_put(&cluster, "first").await;
    (cluster, archive, follower)
}

pub(super) fn await_status(cluster: &Cluster, text: &str, is_wanted: bool) {
    wait_until(text, || cluster.quorate(&["status"]).out.contains(text) == is_wanted);
}

/// Writes several segments of the log, and has the node trim them.
async fn write_much(cluster: &Cluster) {
    let client = cluster.client().await;
    for _ in 0..60 {
        client.put("large", vec![7; 100_000]).await.unwrap();
    }
    cluster.quorate(&["snapshot"]).success();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_archive_outlives_failovers_and_killed_followers_and_restores_a_lost_site() {
    let (mut cluster, archive, mut follower) = started(3, "").await;
    let mut second = archive.follow(&cluster, "");
    fill(&cluster, 300).await;
    let load = Load::start_light(3, &cluster.endpoints()).await;
    for _ in 0..2 {
        let leader = cluster.leader().await;
        cluster.kill(leader);
        load.next_ack().await;
        drop(follower);
        follower = archive.follow(&cluster, "");
        cluster.start_node(leader);
        archive.await_put(&cluster, "between").await;
    }
    load.finish(&cluster.client().await).await;
    archive.await_put(&cluster, "last").await;
    kill_process(Pid::from_child(&second), Signal::TERM).unwrap();
    assert!(second.wait().unwrap().success(), "{}", archive.said());
    assert_eq!(archive.spans(&cluster).len(), 1);
    assert!(run(archive.command(&cluster, "backup verify DEST")).success().contains("whole"));
    let before = cluster.quorate(&["export"]).success();
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    cluster.ids().into_iter().for_each(|id| cluster.wipe(id));
    run(archive.command(&cluster, "restore DEST")).success();
    cluster.start_all();
    cluster.leader().await;
    assert_filled(&cluster, 300).await;
    assert_eq!(cluster.quorate(&["export"]).success(), before);
    // `backup follow` is still running, and starts a new timeline in the archive for the restored
    // cluster.
    archive.await_put(&cluster, "restored").await;
    assert_eq!(archive.spans(&cluster)[1]["line"], 2);
    archive.assert_equal_keys(&cluster, "");
}

#[tokio::test]
async fn a_past_moment_has_its_keys_leases_and_quotas_and_undoes_a_mistake() {
    let (cluster, archive, _follower) = started(1, "").await;
    let lease = cluster.quorate(&["lease", "grant", "1h"]).success();
    cluster.quorate(&["put", "app/held", "x", "--lease", lease.trim()]).success();
    let revision = cluster.client().await.put("app/a", "good").await.unwrap().revision;
    cluster.quorate(&split("quota set app/ 1000000")).success();
    // A time may leave out the writes of the tenth of a second before it.
    tokio::time::sleep(Duration::from_millis(110)).await;
    let time = jiff::Timestamp::now();
    let then = ["export", "get app/a --meta", "lease list", "quota list"];
    let show = |cluster: &Cluster| then.map(|line| cluster.quorate(&split(line)).success());
    let before = show(&cluster);
    cluster.quorate(&split("del --prefix app/ --yes")).success();
    archive.await_put(&cluster, "after").await;
    for to in [revision.to_string(), time.to_string()] {
        let mut new = Setup::new(quorate(), 1).prepare();
        run(archive.command(&new, &format!("restore DEST --to {to} --planned-move"))).success();
        new.start_node(1);
        new.leader().await;
        let [keys, meta, leases, quotas] = show(&new);
        assert_eq!(crate::cli::timeless(&keys), crate::cli::timeless(&before[0]), "{to}");
        assert_eq!([&meta, &quotas], [&before[1], &before[3]], "{to}");
        assert!(leases.contains(lease.trim()), "{leases}");
    }
    let early = run(archive.command(&cluster, "export --from DEST --to -1h"));
    assert!(early.code == Some(1) && early.err.contains("nearest moment"), "{}", early.err);
    let line = format!("rollback --prefix app/ --from DEST --to {time} --yes");
    run(archive.command(&cluster, &line)).success();
    assert_eq!(cluster.quorate(&split("get app/a")).success().trim(), "good");
}

#[tokio::test]
async fn a_start_without_keep_leaves_the_archives_reach_as_it_was() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let archive = Archive::beside(&cluster);
    for (more, keep_ms) in
        [("--keep 30d", 30 * 86_400_000_u64), ("", 30 * 86_400_000), ("--keep 1s", 1_000)]
    {
        let _follower = archive.follow(&cluster, more);
        archive.await_put(&cluster, more).await;
        let manifest = std::fs::read(format!("{}/archive.json", archive.place)).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&manifest).unwrap()["keep_ms"], keep_ms);
    }
    let _follower = archive.follow(&cluster, "");
    let last = archive.await_put(&cluster, "last").await;
    wait_until("the removal of older moments", || {
        archive.spans(&cluster).first().is_some_and(|it| it["from"]["revision"] == last)
    });
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn nodes_keep_the_log_for_a_stopped_follower_and_raise_an_alarm_also_after_a_restart() {
    let (mut cluster, archive, follower) = started(1, SHORT_LOG).await;
    await_status(&cluster, "has revision", true);
    drop(follower);
    write_much(&cluster).await;
    await_status(&cluster, "its archiver is silent", true);
    assert_eq!(cluster.stop(1), Some(0));
    cluster.start_node(1);
    await_status(&cluster, "its archiver is silent", true);
    write_much(&cluster).await;
    let follower = archive.follow(&cluster, "");
    archive.await_put(&cluster, "back").await;
    assert_eq!(archive.spans(&cluster).len(), 1, "{}", archive.said());
    await_status(&cluster, "lags", false);
    drop(follower);
    await_status(&cluster, "lags", true);
    cluster.quorate(&["backup", "forget"]).success();
    await_status(&cluster, "archive", false);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_long_time_without_the_destination_is_an_alarm_and_then_a_gap_with_a_new_base() {
    let (cluster, archive, follower) =
        started(1, &format!("{SHORT_LOG}catch_up_bytes = 0\n")).await;
    let away = format!("{}.away", archive.place);
    std::fs::rename(&archive.place, &away).unwrap();
    cluster.quorate(&["put", "unsaved", "1"]).success();
    await_status(&cluster, "mount its disk again", true);
    kill_process(Pid::from_child(&follower), Signal::STOP).unwrap();
    write_much(&cluster).await;
    let lost = cluster.client().await.put("lost", "1").await.unwrap().revision;
    write_much(&cluster).await;
    std::fs::rename(away, &archive.place).unwrap();
    kill_process(Pid::from_child(&follower), Signal::CONT).unwrap();
    archive.await_put(&cluster, "back").await;
    let verified = run(archive.command(&cluster, "backup verify DEST")).success();
    assert!(verified.contains("then a gap: the cluster no longer had"), "{verified}");
    let refused = run(archive.command(&cluster, &format!("export --from DEST --to {lost}")));
    assert!(refused.err.contains("nearest moments"), "{}", refused.err);
    archive.assert_equal_keys(&cluster, "");
    await_status(&cluster, "lags", false);
}

#[tokio::test]
async fn a_missing_log_or_base_is_noticed_and_the_follower_writes_a_new_base() {
    let (cluster, archive, follower) = started(1, "").await;
    let before = archive.await_put(&cluster, "one").await;
    let kept = archive.files("log");
    archive.await_put(&cluster, "two").await;
    let lost = archive.files("log").into_iter().filter(|file| !kept.contains(file));
    let lost: Vec<PathBuf> = lost.collect();
    archive.await_put(&cluster, "three").await;
    drop(follower);
    lost.iter().for_each(|file| std::fs::remove_file(file).unwrap());
    for line in ["backup show DEST", "backup verify DEST", "export --from DEST"] {
        let refused = run(archive.command(&cluster, line));
        assert!(refused.code != Some(0) && refused.err.contains("are missing"), "{}", refused.err);
    }
    let old = run(archive.command(&cluster, &format!("export --from DEST --to {before}")));
    assert!(old.success().contains("one"));
    let _follower = archive.follow(&cluster, "");
    archive.await_put(&cluster, "four").await;
    wait_until("a recorded gap", || !archive.files("gap").is_empty());
    assert!(run(archive.command(&cluster, "backup verify DEST")).success().contains("were lost"));
    archive.files("base").iter().for_each(|file| std::fs::remove_file(file).unwrap());
    archive.await_put(&cluster, "five").await;
    archive.assert_equal_keys(&cluster, "");
}

#[tokio::test]
async fn another_cluster_or_an_emptied_one_cannot_take_an_archive_over() {
    let (mut cluster, archive, mut follower) = started(1, "").await;
    cluster.kill(1);
    cluster.wipe(1);
    cluster.start_node(1);
    cluster.leader().await;
    wait_until("a refusal", || archive.said().contains("--new-line"));
    assert!(follower.try_wait().unwrap().is_none());
    await_status(&cluster, "nothing was written to the archive", true);
    drop(follower);
    let other = Cluster::start(quorate(), 1, "");
    other.leader().await;
    let foreign = format!("belongs to the cluster {}", cluster.name);
    for (cluster, why) in [(&cluster, "--new-line"), (&other, foreign.as_str())] {
        let refused = run(archive.command(cluster, "backup follow DEST"));
        assert!(refused.code == Some(78) && refused.err.contains(why), "{}", refused.err);
    }
    assert!(run(archive.command(&cluster, "export --from DEST")).success().contains("first"));
    let _follower = archive.follow(&cluster, "--new-line");
    wait_until("a second line", || archive.spans(&cluster).len() == 2);
}

#[tokio::test]
async fn an_earlier_warning_does_not_hide_why_the_follower_has_stopped_archiving() {
    let mut cluster = Setup::new(quorate(), 1).prepare();
    let archive = Archive::beside(&cluster);
    let _follower = archive.follow(&cluster, "");
    wait_until("warning about the missing node", || archive.said().contains("keeps trying"));
    cluster.start_node(1);
    archive.await_put(&cluster, "first").await;
    cluster.kill(1);
    cluster.wipe(1);
    cluster.start_node(1);
    cluster.leader().await;
    wait_until("refusal of the emptied node", || archive.said().contains("--new-line"));
}

#[tokio::test]
async fn disks_that_were_put_back_begin_a_new_timeline_although_their_log_has_grown_again() {
    let (mut cluster, archive, follower) = started(1, "").await;
    cluster.kill(1);
    let copy = cluster.copy_aside(1);
    cluster.start_node(1);
    archive.await_put(&cluster, "undone").await;
    drop(follower);
    cluster.kill(1);
    cluster.put_back(1, &copy);
    cluster.start_node(1);
    fill(&cluster, 200).await;
    let _follower = archive.follow(&cluster, "");
    archive.await_put(&cluster, "instead").await;
    assert_eq!(archive.spans(&cluster)[1]["line"], 2, "{}", archive.said());
    run(archive.command(&cluster, "backup verify DEST")).success();
    archive.assert_equal_keys(&cluster, "");
}

#[tokio::test]
async fn old_files_are_removed_and_the_kept_time_stays_covered() {
    let (cluster, archive, follower) = started(1, "").await;
    drop(follower);
    let first = archive.files("base").remove(0);
    let follower = archive.follow(&cluster, "--keep 2s");
    let began = std::time::Instant::now();
    let mut revision = 0;
    while first.exists() {
        revision = archive.await_put(&cluster, "again").await;
        assert!(began.elapsed() < Duration::from_secs(60), "{}", archive.said());
    }
    // A new base may be ahead of the archived log. It forms a second span until the log catches up.
    wait_until("log that has the last write", || {
        let spans = archive.spans(&cluster);
        spans.first().is_some_and(|it| it["to"]["revision"].as_u64() >= Some(revision))
    });
    drop(follower);
    let span = &archive.spans(&cluster)[0];
    assert!(span["to"]["revision"].as_u64() >= Some(revision) && span["gap"].is_null(), "{span}");
    let kept_since = jiff::Timestamp::now().as_millisecond() - 2_000;
    assert!(span["from"]["time_ms"].as_i64().unwrap() <= kept_since, "{span}");
    run(archive.command(&cluster, "backup verify DEST")).success();
}

#[tokio::test]
async fn after_an_abandoned_restore_a_timeline_must_be_named_until_a_new_one_begins() {
    let (mut cluster, archive, follower) = started(1, "").await;
    cluster.kill(1);
    let aside = cluster.move_aside(1);
    run(archive.command(&cluster, "restore DEST")).success();
    cluster.start_node(1);
    archive.await_put(&cluster, "abandoned").await;
    cluster.kill(1);
    cluster.put_back(1, &aside);
    cluster.start_node(1);
    cluster.client().await.put("last", "production").await.unwrap();
    let export = |more| run(archive.command(&cluster, &format!("export --from DEST {more}")));
    wait_until("the write in line 1", || export("--line 1").out.contains("production"));
    let refused = export("");
    assert!(
        refused.code == Some(1) && refused.err.contains("--line: timeline 1"),
        "{}",
        refused.err
    );
    assert!(export("--line 2").success().contains("abandoned"));
    drop(follower);
    let _follower = archive.follow(&cluster, "--new-line");
    wait_until("a third line", || export("").out.contains("production"));
}

#[tokio::test]
async fn a_copy_has_its_own_alarm_and_an_unmounted_archive_is_not_begun_anew_unasked() {
    let (cluster, archive, follower) = started(1, "").await;
    await_status(&cluster, "has revision", true);
    drop(follower);
    let copy = Archive { place: format!("{}.copy", archive.place), ..Archive::beside(&cluster) };
    std::fs::rename(&archive.place, &copy.place).unwrap();
    let _second = copy.follow(&cluster, "");
    await_status(&cluster, &copy.place, true);
    await_status(&cluster, &format!("{} lags", archive.place), true);
    let follower = archive.follow(&cluster, "");
    await_status(&cluster, "mount its disk again", true);
    assert!(!std::fs::exists(&archive.place).unwrap());
    drop(follower);
    let _follower = archive.follow(&cluster, "--new-line");
    archive.await_put(&cluster, "anew").await;
    await_status(&cluster, "lags", false);
}

#[tokio::test]
async fn a_running_follower_replaces_a_base_that_is_changed_in_place() {
    let (cluster, archive, _follower) = started(1, "").await;
    await_status(&cluster, "has revision 2", true);
    let base = archive.files("base").remove(0);
    let mut bytes = std::fs::read(&base).unwrap();
    bytes.reverse();
    std::fs::write(&base, bytes).unwrap();
    wait_until("a new base", || archive.files("base").len() > 1);
    archive.assert_equal_keys(&cluster, "");
}
