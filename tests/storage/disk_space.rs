//! Fills a small file system under a node. Writes are refused with a clear error before it is full,
//! reads and restarts keep working, and writes resume when space is freed.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use futures_util::future::try_join_all;
use quorate_client::{Client, Error};
use quorate_harness::ops::put_bytes;
use quorate_harness::raw::{Socket, http};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for, wait_until};
use quorate_protocol::wire::client::{ErrorCode, LOW_SPACE, Op, Status};

use crate::quorate;

const MIB: u64 = 1 << 20;

/// A small file system in memory, mounted where a node keeps its data.
struct Small(PathBuf);

impl Small {
    fn mount(at: &Path, bytes: u64) -> Self {
        std::fs::create_dir(at).unwrap();
        let size = format!("size={bytes},nr_inodes=300,mode=700");
        let mut mount = Command::new("mount");
        let done = mount.args(["-t", "tmpfs", "-o", &size, "small"]).arg(at).status();
        assert!(done.is_ok_and(|status| status.success()), "this test needs root, to mount");
        Self(at.to_owned())
    }

    fn free(&self) -> u64 {
        let disk = rustix::fs::statvfs(&self.0).unwrap();
        disk.f_bavail * disk.f_frsize
    }

    /// Fills the file system until only `leave` bytes are free.
    fn fill(&self, leave: u64) {
        let path = self.0.join("filler");
        let mut file = File::options().create(true).append(true).open(path).unwrap();
        loop {
            let Some(more) = self.free().checked_sub(leave).filter(|more| *more > 0) else {
                return;
            };
            let piece = usize::try_from(more.min(MIB)).unwrap();
            if file.write_all(&vec![1; piece]).is_err() {
                return;
            }
        }
    }

    /// Creates empty files until only `leave` inodes are free.
    fn use_inodes(&self, leave: u64) {
        let folder = self.0.join("junk");
        std::fs::create_dir_all(&folder).unwrap();
        while rustix::fs::statvfs(&self.0).unwrap().f_favail > leave {
            drop(tempfile::NamedTempFile::new_in(&folder).map(tempfile::NamedTempFile::keep));
        }
    }

    fn free_inodes(&self) {
        std::fs::remove_dir_all(self.0.join("junk")).unwrap();
    }

    fn empty(&self) {
        std::fs::remove_file(self.0.join("filler")).unwrap();
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        let ended = Command::new("umount").arg("--lazy").arg(&self.0).status();
        assert!(ended.is_ok_and(|status| status.success()), "{} stays mounted", self.0.display());
    }
}

/// Returns a single-node cluster and the small disk that it uses.
fn one_on_a_small_disk(bytes: u64, more: &str) -> (Cluster, Small) {
    let mut cluster = Setup::new(quorate(), 1).more(more).prepare();
    let small = Small::mount(&cluster.data_dir(1), bytes);
    cluster.start_node(1);
    (cluster, small)
}

/// The error message if the write is refused, or `None` if it succeeds.
async fn refused(client: &Client, op: Op) -> Option<String> {
    // The client repeats a refused write until its deadline, which must outlast a stall.
    match client.call(op, Some(Duration::from_secs(4))).await {
        Ok(_) => None,
        Err(Error::NotExecuted { code: ErrorCode::Overloaded, message, .. }) => Some(message),
        Err(other) => panic!("{other}"),
    }
}

async fn until_writes_are_taken(client: &Client) {
    wait_for("a write that is taken", TIMEOUT, async || {
        refused(client, put_bytes("after", 10)).await.is_none().then_some(())
    })
    .await;
}

async fn status_of_first(cluster: &Cluster) -> Status {
    wait_for("a status", TIMEOUT, async || cluster.status(1).await).await
}

fn lines_with(cluster: &Cluster, words: &str) -> usize {
    let log = cluster.log(1);
    log.lines().filter(|line| line.contains(words)).count()
}

/// Makes sure that node 1, which has the small disk, is not the leader.
async fn lead_elsewhere(cluster: &Cluster) {
    if cluster.leader().await == 1 {
        let (code, said) = cluster.quorate(&["leader", "transfer"]).code_and_text();
        assert_eq!(code, Some(0), "{said}");
    }
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_full_disk_refuses_writes_and_serves_reads_and_a_restart_works_on_it() {
    // The limit is above the reserve of 16 MiB, so that freeing the reserve lets no write in.
    let more = format!("min_free_bytes = {}\nsled_cache_bytes = {MIB}\n", 24 * MIB);
    let (mut cluster, small) = one_on_a_small_disk(124 * MIB, &more);
    // Another program has a part of the disk, and frees it at the end.
    std::fs::write(small.0.join("filler"), vec![1; 48 << 20]).unwrap();
    let client = cluster.client().await;
    client.put("key", "before").await.unwrap();

    // The node fills its own disk. It must refuse writes while the accepted ones still fit. No
    // value is replaced, because a start frees the files of such values, which lets writes in.
    let mut written = 0;
    let sentence = loop {
        match refused(&client, put_bytes(format!("big/{written}"), 50_000)).await {
            None => written += 50_000,
            Some(sentence) => break sentence,
        }
        assert!(written < 64 * MIB, "it takes more than there is space for");
    };
    assert!(sentence.contains("storage.min_free_bytes"), "{sentence}");
    assert!(written > 10 * MIB, "refused after {written} bytes already");
    assert!(cluster.is_running(1));
    println!("refused after {} MiB of 76, keeping 24 free and 16 set aside", written / MIB);

    // A checkpoint that is under way has been promised its room.
    let database = cluster.data_dir(1).join("state/db");
    wait_until("the end of the checkpoints", || {
        let written = database.metadata().unwrap().modified().unwrap();
        written.elapsed().is_ok_and(|quiet| quiet.as_secs() >= 3)
    });
    // Another program fills the rest of the disk. Reads and restarts still work.
    small.fill(0);
    // If an early alarm has ended, the node accepts writes until its next measurement.
    let is_low = async || cluster.status(1).await?.alarms.into_iter().find(|it| it == LOW_SPACE);
    wait_for("the alarm", TIMEOUT, is_low).await;
    assert_eq!(client.get("key").await.unwrap().entry.unwrap().value, "before");
    let address = &cluster.addresses[&1];
    let (status, body) = http(address, "PUT /v1/kv/key", b"no").unwrap();
    assert!(status == 503 && body.contains("overloaded"), "{status} {body}");
    assert_eq!(http(address, "GET /v1/kv/key", b"").unwrap(), (200, "before".to_owned()));
    // The log's file grows 8 MiB ahead of its data. The node counts that as used, so it may have
    // raised the alarm early, and cleared it at the next measurement.
    let early_alarms = lines_with(&cluster, "writes are accepted");
    for graceful in [false, true] {
        if graceful {
            assert_eq!(cluster.stop(1), Some(0));
        } else {
            cluster.kill(1);
        }
        cluster.start_node(1);
        cluster.leader().await;
        let reader = cluster.client().await;
        assert_eq!(reader.get("key").await.unwrap().entry.unwrap().value, "before");
        assert!(refused(&reader, put_bytes("key", 5)).await.is_some());
    }

    // The problem is logged once per start, not per refusal, and `status` and `doctor` show it.
    let (code, said) = cluster.quorate(&["status"]).code_and_text();
    assert!(code == Some(0) && said.contains("less than storage.min_free_bytes"), "{said}");
    let (code, said) = cluster.quorate(&["doctor"]).code_and_text();
    assert!(code == Some(1) && said.contains("quorate leader transfer"), "{said}");
    let (code, said) = cluster.quorate(&["put", "key", "no"]).code_and_text();
    assert!(code == Some(75) && said.contains("storage.min_free_bytes"), "{code:?} {said}");
    assert_eq!(
        lines_with(&cluster, "storage.min_free_bytes is"),
        early_alarms + 3,
        "{}",
        cluster.last_lines(1, 40)
    );

    small.empty();
    until_writes_are_taken(&client).await;
    assert_eq!(client.get("key").await.unwrap().entry.unwrap().value, "before");
    wait_until("the alarm's end", || {
        lines_with(&cluster, "writes are accepted") == early_alarms + 1
    });
    assert_eq!(lines_with(&cluster, "frees its reserve"), 1);
    assert_eq!(status_of_first(&cluster).await.alarms, Vec::<String>::new());
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_checkpoint_that_does_not_fit_waits_and_the_log_is_trimmed_once_it_does() {
    // The bytes of a thousand writes cause a checkpoint. A limit on entries would also limit time.
    let more = format!(
        "min_free_bytes = {MIB}\nsled_cache_bytes = {MIB}\nsegment_bytes = {MIB}\n\
         [raft]\nsnapshot_entries = 1_000_000_000\nsnapshot_bytes = 10_200_000\ntrailing_entries = 0\n"
    );
    let (cluster, small) = one_on_a_small_disk(80 * MIB, &more);
    let client = cluster.client().await;
    let write = async |numbers: std::ops::Range<u32>| {
        for number in numbers {
            client.put(format!("key/{number}"), vec![b'v'; 10_000]).await.unwrap();
        }
    };
    // Stop just before the first checkpoint. It needs 10 MB plus 8 MB for sled, more than will be
    // free.
    write(0..950).await;
    small.fill(12 * MIB);
    write(950..1_050).await;
    wait_for("a checkpoint that is put off", TIMEOUT, async || {
        (lines_with(&cluster, "checkpoint: postponed") == 1).then_some(())
    })
    .await;
    let status = status_of_first(&cluster).await;
    assert_eq!((status.snapshot_index, status.first_index), (0, 1));
    assert!(status.alarms.is_empty(), "there is enough for writes");
    write(1_050..1_100).await;
    small.empty();
    wait_for("the checkpoint", TIMEOUT, async || {
        let status = cluster.status(1).await?;
        (status.snapshot_index >= 1_000 && status.first_index > 1).then_some(())
    })
    .await;
    assert_eq!(client.get("key/7").await.unwrap().entry.unwrap().value.len(), 10_000);
}

/// Follows `docs/incidents/space.md`, where nothing but the store's own keys can be deleted.
#[tokio::test]
#[ignore = "needs root, to mount"]
async fn deleting_keys_lets_a_postponed_checkpoint_fit_and_writes_resume() {
    for restarts in [false, true] {
        let more = format!(
            "min_free_bytes = {}\nsled_cache_bytes = {MIB}\nsegment_bytes = {MIB}\n\
             [raft]\nsnapshot_entries = 1_000_000_000\ntrailing_entries = 0\n",
            32 * MIB
        );
        let (mut cluster, small) = one_on_a_small_disk(120 * MIB, &more);
        let client = cluster.client().await;
        for number in 0..200 {
            client.put(format!("key/{number}"), vec![b'v'; 100_000]).await.unwrap();
        }
        // A checkpoint must leave half of the limit, and needs 8 MiB besides the 19 MiB of keys.
        small.fill(31 * MIB);
        wait_for("the alarm", TIMEOUT, async || {
            cluster.status(1).await.filter(|it| it.has_alarm(LOW_SPACE))
        })
        .await;
        let assert_no_room = |cluster: &Cluster| {
            let (code, said) = cluster.quorate(&["snapshot"]).code_and_text();
            assert!(
                code == Some(69) && said.contains("disk space for a checkpoint"),
                "{code:?} {said}"
            );
        };
        assert_no_room(&cluster);
        if restarts {
            cluster.restart_all();
            cluster.leader().await;
            assert_no_room(&cluster);
        }

        cluster.quorate(&["del", "--prefix", "key/", "--yes"]).success();
        let revision = cluster.client().await.get("key/0").await.unwrap().revision;
        cluster.quorate(&["compact", &revision.to_string()]).success();
        // The history shrinks a moment after the compaction.
        wait_until("a checkpoint", || cluster.quorate(&["snapshot"]).code == Some(0));
        until_writes_are_taken(&cluster.client().await).await;
        cluster.restart_all();
        cluster.leader().await;
        wait_for("one key", TIMEOUT, async || cluster.status(1).await.filter(|it| it.keys == 1))
            .await;
    }
}

/// On the smallest disk all data is in the log's active segment. On the largest a checkpoint has
/// moved it to files of values.
#[tokio::test]
#[ignore = "needs root, to mount"]
async fn deleting_all_keys_on_a_full_disk_lets_writes_resume_with_the_default_settings() {
    for disk_mib in [296, 310, 330, 390] {
        let more = format!("min_free_bytes = {}\n", 256 * MIB);
        let (mut cluster, _small) = one_on_a_small_disk(disk_mib * MIB, &more);
        let client = cluster.client().await;
        let mut number = 0;
        while refused(&client, put_bytes(format!("key/{number}"), 100_000)).await.is_none() {
            number += 1;
        }
        assert!(number > 100, "refused after {number} writes already");

        cluster.quorate(&["del", "--prefix", "key/", "--yes"]).success();
        compact_all(&cluster, &client).await;
        until_writes_are_taken(&client).await;
        cluster.restart_all();
        cluster.leader().await;
        wait_for("one key", TIMEOUT, async || cluster.status(1).await.filter(|it| it.keys == 1))
            .await;
    }
}

/// On a low disk the history holds deleted values in memory, and a checkpoint must write them.
#[tokio::test]
#[ignore = "needs root, to mount"]
async fn deleting_large_values_on_a_low_disk_starts_no_checkpoint_that_fills_it() {
    let more = format!("min_free_bytes = {}\n", 32 * MIB);
    let (cluster, _small) = one_on_a_small_disk(120 * MIB, &more);
    let client = cluster.client().await;
    begin_to_keep_values_in_files(&cluster, &client).await;
    let mut number = 0;
    while refused(&client, put_bytes(format!("key/{number}"), 900_000)).await.is_none() {
        number += 1;
    }
    for number in 0..number {
        client.delete(format!("key/{number}")).await.unwrap();
    }

    let (code, said) = cluster.quorate(&["snapshot"]).code_and_text();
    assert!(code == Some(0) || said.contains("disk space for a checkpoint"), "{code:?} {said}");
    client.delete("small").await.unwrap();
    compact_all(&cluster, &client).await;
    until_writes_are_taken(&client).await;
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn deleted_values_that_move_to_files_do_not_fill_the_disk() {
    let more = format!("min_free_bytes = {}\n", 32 * MIB);
    let (cluster, small) = one_on_a_small_disk(200 * MIB, &more);
    let client = cluster.client().await;
    begin_to_keep_values_in_files(&cluster, &client).await;
    for number in 0..48 {
        client.put(format!("key/{number}"), vec![b'v'; 900_000]).await.unwrap();
    }
    small.fill(38 * MIB);
    let has_measured = async || cluster.status(1).await.filter(|it| it.free_bytes <= 38 * MIB);
    wait_for("a measurement", TIMEOUT, has_measured).await;

    cluster.quorate(&["del", "--prefix", "key/", "--yes"]).success();
    client.delete("small").await.unwrap();
    // A checkpoint may take half of the limit.
    assert!(small.free() >= 16 * MIB, "{} MiB are free", small.free() / MIB);
    compact_all(&cluster, &client).await;
    until_writes_are_taken(&client).await;
}

/// A store does so once it has had much history.
async fn begin_to_keep_values_in_files(cluster: &Cluster, client: &Client) {
    for _ in 0..22 {
        client.put("early", vec![b'v'; 900_000]).await.unwrap();
    }
    client.delete("early").await.unwrap();
    for _ in 0..2 {
        client.put("small", "1").await.unwrap();
        compact_all(cluster, client).await;
        wait_until("a checkpoint", || cluster.quorate(&["snapshot"]).code == Some(0));
    }
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn an_emptied_store_gives_back_its_files_with_less_than_half_of_the_limit_free() {
    let more = format!("min_free_bytes = {}\n", 64 * MIB);
    let (cluster, small) = one_on_a_small_disk(300 * MIB, &more);
    let client = cluster.client().await;
    for number in 0..100 {
        client.put(format!("key/{number}"), vec![b'v'; 900_000]).await.unwrap();
    }
    wait_until("a checkpoint", || cluster.quorate(&["snapshot"]).code == Some(0));
    small.fill(24 * MIB);

    cluster.quorate(&["del", "--prefix", "key/", "--yes"]).success();
    compact_all(&cluster, &client).await;
    until_writes_are_taken(&client).await;
}

async fn compact_all(cluster: &Cluster, client: &Client) {
    let revision = client.get("small").await.unwrap().revision;
    cluster.quorate(&["compact", &revision.to_string()]).success();
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_node_whose_disk_stays_low_gives_back_its_log_and_then_makes_no_more_checkpoints() {
    let more = format!("min_free_bytes = {}\n", 256 * MIB);
    let (cluster, small) = one_on_a_small_disk(400 * MIB, &more);
    let client = cluster.client().await;
    for number in 0..200 {
        client.put(format!("key/{number}"), vec![b'v'; 100_000]).await.unwrap();
    }
    small.fill(220 * MIB);
    let has_short_log = async || cluster.status(1).await.filter(|it| it.log_bytes <= MIB);
    wait_for("a short log", TIMEOUT, has_short_log).await;
    let checkpoints_after_a_while = async || {
        tokio::time::sleep(Duration::from_secs(3)).await;
        let (_, metrics) = http(cluster.endpoint(1), "GET /metrics", b"").unwrap();
        let is_count = |line: &&str| line.starts_with("quorate_checkpoints_total");
        metrics.lines().find(is_count).unwrap().to_owned()
    };
    assert_eq!(checkpoints_after_a_while().await, checkpoints_after_a_while().await);
    assert!(status_of_first(&cluster).await.has_alarm(LOW_SPACE));
}

/// A follower stores its leader's entries even when low on space. Only the leader's free space
/// decides whether writes are accepted.
#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_follower_low_on_space_keeps_replicating_and_refuses_writes_as_leader() {
    let mut cluster =
        Setup::new(quorate(), 3).more("min_free_bytes = 0\n[raft]\nstep_aside = false\n").prepare();
    let place = cluster.data_dir(1);
    let small = Small::mount(&place, 48 * MIB);
    cluster.edit_config("min_free_bytes = 0", &format!("min_free_bytes = {}", 16 * MIB));
    small.fill(12 * MIB);
    for id in 1..=3 {
        cluster.start_node(id);
    }
    // Writes succeed under any leader that has space.
    lead_elsewhere(&cluster).await;
    let client = cluster.client().await;
    client.put("key", vec![b'v'; 100_000]).await.unwrap();
    cluster.settled().await;
    assert_eq!(status_of_first(&cluster).await.alarms, ["low_space"]);

    let (code, said) = cluster.quorate(&["leader", "transfer", "--to", "1"]).code_and_text();
    assert_eq!(code, Some(0), "{said}");
    // A change of leader may close the old connection under a write, whose outcome is then unknown.
    cluster.settled().await;
    let client = cluster.client().await;
    assert!(refused(&client, put_bytes("key", 5)).await.is_some());
    assert!(client.get("key").await.unwrap().entry.is_some());
    small.empty();
    until_writes_are_taken(&client).await;
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn appends_to_long_values_need_little_memory_at_a_follower_whose_disk_has_no_room_for_them() {
    let more = format!("min_free_bytes = {}\n", 16 * MIB);
    let mut cluster = Setup::new(quorate(), 3).more(&more).count_heap().prepare();
    let small = Small::mount(&cluster.data_dir(1), 96 * MIB);
    for id in 1..=3 {
        cluster.start_node(id);
    }
    lead_elsewhere(&cluster).await;
    let client = cluster.client().await;
    begin_to_keep_values_in_files(&cluster, &client).await;
    let first = client.put("journal", vec![b'-'; 900_000]).await.unwrap().revision;
    cluster.settled().await;
    let has_measured = async || {
        // The node may still be deleting the files of earlier values.
        small.fill(2 * MIB);
        cluster.status(1).await.filter(|it| it.free_bytes <= 2 * MIB)
    };
    wait_for("a measurement", TIMEOUT, has_measured).await;

    let before = cluster.try_heap(1, true).map(|_| cluster.heap(1)).unwrap();
    try_join_all((0..1_000).map(|_| client.append("journal", "+"))).await.unwrap();
    cluster.settled().await;
    cluster.assert_heap_grew_less(1, before, 20);
    cluster.kill(1);
    cluster.start_node(1);
    cluster.settled().await;
    assert!(cluster.heap(1).peak < 100 << 20, "{:?}", cluster.heap(1));
    let revision = (first + 400).to_string();
    let get = ["get", "journal", "--consistency", "stale", "--revision", &revision];
    let old = cluster.quorate(&[&["--endpoints", cluster.endpoint(1)], &get[..]].concat());
    assert!(old.success().trim_end() == "-".repeat(900_000) + &"+".repeat(400));
}

/// A follower with a completely full disk cannot store entries, so it exits and the others
/// continue. It can restart on the full disk, and catches up once there is space.
#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_follower_whose_disk_is_full_ends_with_74_and_comes_back() {
    let more = format!("min_free_bytes = {MIB}\nsled_cache_bytes = {MIB}\n");
    let mut cluster = Setup::new(quorate(), 3).more(&more).prepare();
    let small = Small::mount(&cluster.data_dir(1), 64 * MIB);
    for id in 1..=3 {
        cluster.start_node(id);
    }
    lead_elsewhere(&cluster).await;
    let client = cluster.client().await;
    client.put("key", "before").await.unwrap();
    cluster.settled().await;
    small.fill(0);
    let mut written = 0;
    while cluster.is_running(1) {
        client.put(format!("big/{}", written % 4), vec![b'v'; 100_000]).await.unwrap();
        written += 1;
        assert!(written < 1_000, "the node keeps storing on a full disk");
    }
    assert_eq!(cluster.exit_code(1, TIMEOUT).await, 74);
    println!("the follower ended after {written} writes of 100 KB");
    client.put("key", "meanwhile").await.unwrap();

    // The node starts by using its reserved space.
    cluster.start_node(1);
    cluster.settled().await;
    assert_eq!(lines_with(&cluster, "frees its reserve"), 1);
    small.empty();
    client.put("key", "after").await.unwrap();
    cluster.settled().await;
    let is_well = async || cluster.status(1).await.filter(|status| status.alarms.is_empty());
    wait_for("the alarm's end", TIMEOUT, is_well).await;
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_snapshot_that_arrives_quickly_is_refused_before_it_fills_the_disk() {
    let more = format!(
        "min_free_bytes = {MIB}\nsegment_bytes = {MIB}\n[raft]\ntrailing_entries = 0\ncatch_up_bytes = 0\n"
    );
    let mut cluster = Setup::new(quorate(), 3).more(&more).prepare();
    let small = Small::mount(&cluster.data_dir(1), 32 * MIB);
    for id in 1..=3 {
        cluster.start_node(id);
    }
    lead_elsewhere(&cluster).await;
    cluster.settled().await;
    cluster.kill(1);
    let client = cluster.client().await;
    // So much history makes the store keep its values in files, and the log larger than the state.
    for number in 0..200 {
        client.put(format!("key/{}", number % 60), vec![b'v'; 900_000]).await.unwrap();
    }
    client.put("small", "1").await.unwrap();
    compact_all(&cluster, &client).await;
    for id in [2, 3] {
        let has_trimmed = async || cluster.status(id).await.filter(|it| it.first_index > 50);
        wait_for("a trimmed log", TIMEOUT, has_trimmed).await;
    }

    // The values must leave 16 MiB for the checkpoint, give or take a piece of the snapshot.
    small.fill(18 * MIB);
    cluster.start_node(1);
    wait_until("a refusal", || {
        let is_refused = lines_with(&cluster, "snapshot: refused") > 0;
        assert!(small.free() >= 12 * MIB, "{} MiB are free", small.free() / MIB);
        is_refused
    });
}

/// Whether such a start succeeds depends on the room that is left in the log's newest file.
#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_start_without_any_space_loses_nothing() {
    // The bytes of a thousand writes cause a checkpoint. A limit on entries would also limit time.
    let more = format!(
        "min_free_bytes = 0\nsled_cache_bytes = {MIB}\nsegment_bytes = {MIB}\n\
         [raft]\nsnapshot_entries = 1_000_000_000\nsnapshot_bytes = 1_120_000\ntrailing_entries = 0\n"
    );
    let (mut cluster, small) = one_on_a_small_disk(80 * MIB, &more);
    for round in 1..4 {
        let client = cluster.client().await;
        for number in 0..1_100 {
            client.put(format!("key/{}", number % 10), vec![b'v'; 1_000]).await.unwrap();
        }
        wait_for("a trimmed log", TIMEOUT, async || {
            cluster.status(1).await.filter(|status| status.first_index > round * 1_000).map(drop)
        })
        .await;
        cluster.kill(1);
        // An earlier start has used up the reserve, and other programs have filled the disk again.
        drop(std::fs::remove_file(cluster.data_dir(1).join("reserve")));
        small.fill(0);
        let starts = lines_with(&cluster, "serves clients at");
        cluster.start_node(1);
        wait_until("the start or its end", || {
            !cluster.is_running(1) || lines_with(&cluster, "serves clients at") > starts
        });
        if cluster.is_running(1) {
            cluster.kill(1);
        } else {
            assert_eq!(cluster.exit_code(1, TIMEOUT).await, 74);
        }
        small.empty();
        cluster.start_node(1);
        let client = cluster.client().await;
        for key in 0..10 {
            let entry = client.get(format!("key/{key}")).await.unwrap().entry.unwrap();
            assert_eq!(entry.version, round * 110);
        }
    }
}

async fn until_inodes_are_reserved(cluster: &Cluster) {
    let folder = cluster.data_dir(1).join("reserve-inodes");
    let is_whole = || std::fs::read_dir(&folder).is_ok_and(|files| files.count() == 16);
    wait_for("the reserve", TIMEOUT, async || is_whole().then_some(())).await;
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_disk_without_inodes_refuses_writes_and_says_so_and_a_restart_works_on_it() {
    let (mut cluster, small) = one_on_a_small_disk(256 * MIB, &format!("min_free_bytes = {MIB}\n"));
    let client = cluster.client().await;
    client.put("key", "before").await.unwrap();
    small.use_inodes(20);
    let sentence =
        wait_for("a refusal", TIMEOUT, async || refused(&client, put_bytes("a", 1)).await).await;
    assert!(sentence.contains("inodes left") && !sentence.contains("MiB"), "{sentence}");
    assert_eq!(status_of_first(&cluster).await.alarms, ["low_space"]);
    for (command, expected) in [("status", 0), ("doctor", 1)] {
        let (code, said) = cluster.quorate(&[command]).code_and_text();
        assert!(code == Some(expected) && said.contains("inodes left"), "{said}");
        assert!(!said.contains("min_free_bytes"), "{said}");
    }
    let (_, metrics) = http(cluster.endpoint(1), "GET /metrics", b"").unwrap();
    assert!(metrics.contains("\nquorate_disk_min_free_inodes 30\n"), "{metrics}");
    let is_logged = async || (lines_with(&cluster, "inodes left") == 1).then_some(());
    wait_for("a line in the log", TIMEOUT, is_logged).await;
    small.free_inodes();
    until_writes_are_taken(&client).await;
    until_inodes_are_reserved(&cluster).await;

    // A running node fills its reserve again after each shortage.
    let mut reserve = std::fs::read_dir(cluster.data_dir(1).join("reserve-inodes")).unwrap();
    std::fs::remove_file(reserve.next().unwrap().unwrap().path()).unwrap();
    small.use_inodes(10);
    let is_seen = async || {
        let (_, metrics) = http(cluster.endpoint(1), "GET /metrics", b"").unwrap();
        let mut lines = metrics.lines();
        let free = lines.find_map(|line| line.strip_prefix("quorate_disk_free_inodes "))?;
        free.parse::<u64>().ok().filter(|free| *free < 16)
    };
    wait_for("the shortage in the metrics", TIMEOUT, is_seen).await;
    small.free_inodes();
    until_inodes_are_reserved(&cluster).await;

    for _ in 0..2 {
        cluster.kill(1);
        small.use_inodes(0);
        cluster.start_node(1);
        let reader = cluster.client().await;
        assert_eq!(reader.get("key").await.unwrap().entry.unwrap().value, "before");
    }
    small.free_inodes();
    until_writes_are_taken(&client).await;
    until_inodes_are_reserved(&cluster).await;
}

#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_leader_without_inodes_steps_aside_and_follows_until_its_reserve_is_used_up() {
    let more = format!("min_free_bytes = {MIB}\nsegment_bytes = {MIB}\n");
    let mut cluster = Setup::new(quorate(), 3).more(&more).prepare();
    let small = Small::mount(&cluster.data_dir(1), 256 * MIB);
    (1..=3).for_each(|id| cluster.start_node(id));
    cluster.settled().await;
    if cluster.leader().await != 1 {
        cluster.quorate(&["leader", "transfer", "--to", "1"]).success();
    }
    until_inodes_are_reserved(&cluster).await;
    small.use_inodes(0);
    wait_for("another leader", TIMEOUT, async || (cluster.leader().await != 1).then_some(())).await;
    let client = cluster.client().await;
    for megabytes in 0.. {
        client.put("big", vec![b'v'; 1_000_000]).await.unwrap();
        if megabytes == 5 {
            cluster.settled().await;
            assert!(cluster.is_running(1) && lines_with(&cluster, "gets a reserved one") > 1);
        }
        if !cluster.is_running(1) {
            break;
        }
        assert!(megabytes < 100, "the node keeps creating files");
    }
    assert_eq!(cluster.exit_code(1, TIMEOUT).await, 74);
    assert_eq!(lines_with(&cluster, "the file system has no free inodes"), 1);
    small.free_inodes();
    cluster.start_node(1);
    cluster.settled().await;
}

/// A write is refused for lack of space. Once there is space again, a later write arrives before
/// the retry of the refused one.
#[tokio::test]
#[ignore = "needs root, to mount"]
async fn a_write_that_is_out_of_space_is_never_executed_once_another_has_passed_it() {
    let (cluster, small) =
        one_on_a_small_disk(64 * MIB, &format!("min_free_bytes = {}\n", 8 * MIB));
    cluster.leader().await;
    let (mut socket, session) = Socket::in_session(cluster.endpoint(1), None).await;
    small.fill(4 * MIB);
    let has_alarm = async || Some(!cluster.status(1).await?.alarms.is_empty());
    wait_for("the alarm", TIMEOUT, async || has_alarm().await.filter(|has| *has)).await;
    assert!(socket.ask(1, put_bytes("a", 1)).await.unwrap_err().is_out_of_space());
    // Sessions can still be resumed and opened, because readers need them.
    for session in [Some(session), None] {
        Socket::in_session(cluster.endpoint(1), session).await;
    }

    small.empty();
    wait_for("its end", TIMEOUT, async || has_alarm().await.filter(|has| !has)).await;
    socket.ask(2, put_bytes("a", 2)).await.unwrap();
    assert!(socket.ask(1, put_bytes("a", 1)).await.is_err());
    assert_eq!(cluster.client().await.get("a").await.unwrap().entry.unwrap().value, "vv");
}
