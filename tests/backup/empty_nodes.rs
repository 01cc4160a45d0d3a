//! Commands beside nodes that have no store, or that ask for a retry. The last copy of the data is
//! saved, and then kept.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, chown};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, io, thread};

use quorate_core::wal::Keep;
use quorate_harness::{Cluster, Finished, Running, TIMEOUT, run, split, wait_for, wait_until};
use quorate_protocol::types::{Entry, HardState, Index, NodeId, Payload, Term};
use quorate_store::data_dir::DataDir;
use quorate_store::log_engines;
use quorate_store::startup_check::StartupExaminer;
use serde_json::json;

use super::archive::Archive;
use super::quorate;
use crate::members::bootstrap::start_without_waiting;

/// An HTTP status and a body.
type Answer = (u16, Vec<u8>);

/// Starts a server that gives the `answer` for a request's path, and passes the other connections
/// on to `node`. Returns its address.
fn front(node: &str, answer: impl Fn(&str) -> Option<Answer> + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let node = node.to_owned();
    let serve = move |mut stream: TcpStream| {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let path = head.first().and_then(|line| line.split([' ', '?']).nth(1)).unwrap_or_default();
        let Some((status, body)) = answer(path) else { return pass_on(stream, &head, &node) };
        let length = body.len();
        write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {length}\r\n")?;
        stream.write_all(b"Connection: close\r\n\r\n")?;
        stream.write_all(&body)
    };
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(serve(stream))));
    address
}

fn pass_on(client: TcpStream, head: &[String], node: &str) -> io::Result<()> {
    let mut node = TcpStream::connect(node)?;
    write!(node, "{}\r\n\r\n", head.join("\r\n"))?;
    for (mut from, mut to) in [(client.try_clone()?, node.try_clone()?), (node, client)] {
        thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
    }
    Ok(())
}

/// A command in the cluster's folder, which waits long enough on a busy machine.
fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = cluster.command(&split(&format!("--timeout-ms 60000 {line}")));
    command.current_dir(cluster.dir.path());
    command
}

fn typed(cluster: &Cluster, line: &str) -> Finished {
    run(command(cluster, line))
}

async fn with_a_key(size: u64) -> Cluster {
    let cluster = Cluster::start(quorate(), size, "");
    cluster.client().await.put("only", "copy").await.unwrap();
    cluster.settled().await;
    cluster
}

/// Makes empty nodes join, as in docs/deploying.md.
fn set_join(cluster: &Cluster) {
    cluster.edit_config("[cluster]\n", &format!("[cluster]\njoin = {:?}\n", cluster.endpoints()));
}

/// Checks the commands that would believe an empty node at the first of the `endpoints`.
async fn assert_passed_over(cluster: &Cluster, endpoints: &[String], healthy: u64) {
    let at = format!("--endpoints {}", endpoints.join(","));
    let events = typed(cluster, &format!("{at} events")).out;
    assert!(events.contains(&format!("n{healthy} has started")), "{events}");
    let top = typed(cluster, &format!("{at} top --json")).success();
    assert!(top.contains(&format!("\"node\":{healthy}")), "{top}");
    let saved = typed(cluster, &format!("{at} backup save all.backup")).success();
    assert!(saved.contains("1 keys"), "{saved}");
    let archive = Archive::beside(cluster);
    let _archiver = archive.follow(cluster, &at);
    archive.await_put(cluster, "archived").await;
}

#[tokio::test]
async fn commands_and_the_archiver_pass_over_a_node_that_has_lost_its_disk() {
    let mut cluster = with_a_key(3).await;
    set_join(&cluster);
    cluster.kill(1);
    cluster.wipe(1);
    cluster.start_node(1);
    wait_until("the empty node", || TcpStream::connect(cluster.endpoint(1)).is_ok());
    cluster.leader_of(&[2, 3]).await;
    assert_passed_over(&cluster, &cluster.endpoints(), 2).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_only_copy_is_saved_from_memory_whatever_the_emptied_nodes_do() {
    for joins in [true, false] {
        let mut cluster = with_a_key(3).await;
        if joins {
            set_join(&cluster);
        }
        // Node 3 is paused, so that without `join` the two others form a store of their own.
        cluster.pause(3);
        for id in [1, 2] {
            cluster.kill(id);
            cluster.wipe(id);
        }
        fs::remove_dir_all(cluster.data_dir(3)).unwrap();
        if joins {
            cluster.resume(3);
            [1, 2].into_iter().for_each(|id| cluster.start_node(id));
        } else {
            [1, 2].into_iter().for_each(|id| start_without_waiting(&mut cluster, id));
            // A leader alone is not enough: the store comes with its first commit.
            let have_store = async || {
                let statuses = cluster.statuses_of(&[1, 2]).await;
                (statuses.iter().filter(|it| !it.lacks_store()).count() == 2).then_some(())
            };
            wait_for("a second store", TIMEOUT, have_store).await;
            cluster.resume(3);
        }
        wait_until("all reports", || {
            let status = cluster.quorate(&["status", "--json"]).out;
            status.contains("directory_lost") && !status.contains("\"error\"")
        });
        typed(&cluster, "backup save --stale rescued.backup").success();
        cluster.kill(3);
        let file = cluster.dir.path().join("rescued.backup");
        let again = cluster.quorate(&["backup", "save", "--stale", file.to_str().unwrap()]);
        assert_eq!(again.code, Some(if joins { 69 } else { 1 }), "{}", again.text());
        assert!(typed(&cluster, "export --from rescued.backup").success().contains("only"));
    }
}

#[tokio::test]
async fn a_backup_of_a_new_and_empty_store_does_not_destroy_a_better_one() {
    let mut cluster = with_a_key(1).await;
    let client = cluster.client().await;
    client.put("later", "write").await.unwrap();
    typed(&cluster, "backup save rescued.backup").success();
    let file = cluster.dir.path().join("rescued.backup");
    let rescued = fs::read(&file).unwrap();
    cluster.kill(1);
    cluster.wipe(1);
    cluster.start_node(1);
    cluster.leader().await;
    let assert_refused = |cluster: &Cluster, line: &str| {
        let (code, said) = typed(cluster, &format!("{line} rescued.backup")).code_and_text();
        assert!(code == Some(1) && said.contains("choose another name"), "{line}: {said}");
        assert!(fs::read(&file).unwrap() == rescued, "{line}");
    };
    assert_refused(&cluster, "backup save --stale");
    for (line, name) in [("backup save", "own.backup"), ("backup save --format etcd", "own.db")] {
        fs::write(file.with_file_name(name), &rescued).unwrap();
        typed(&cluster, &format!("{line} {name}")).success();
        assert!(fs::read(file.with_file_name(format!("{name}.earlier-1"))).unwrap() == rescued);
    }
    typed(&cluster, "put new key").success();
    assert_refused(&cluster, "backup save --stale");
    cluster.stop(1);
    assert_refused(&cluster, "recover --from n1 --out");
    typed(&cluster, "recover --force --from n1 --out rescued.backup").success();
}

#[tokio::test]
async fn every_command_retries_a_refusal_that_asks_for_that() {
    let cluster = with_a_key(1).await;
    for (line, refused) in [
        ("backup save all.backup", "/v1/backup"),
        ("backup save --stale all.backup", "/v1/backup"),
        ("top --once", "/v1/top"),
        ("events", "/v1/events"),
        ("history only --times", "/v1/changes"),
    ] {
        let refusals = AtomicUsize::new(0);
        let busy = front(cluster.endpoint(1), move |path| {
            // Each request gets a connection of its own, so that this server sees it.
            let status = json!({"cluster": "any", "node": 1, "applied_index": 9}).to_string();
            match path {
                "/v1/status" if !refused.contains("backup") => Some((200, status.into())),
                _ => (path == refused && refusals.fetch_add(1, Ordering::Relaxed) < 3)
                    .then(|| (503, Vec::new())),
            }
        });
        typed(&cluster, &format!("--endpoints {busy} {line}")).success();
    }
    let busy = front(cluster.endpoint(1), |_| Some((503, Vec::new())));
    let line = format!("--timeout-ms 200 --endpoints {busy} backup save -");
    assert_eq!(cluster.quorate(&split(&line)).code, Some(69));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_backup_waits_for_a_node_that_is_busy_with_other_backups() {
    let cluster = with_a_key(1).await;
    let client = cluster.client().await;
    for number in 0..24 {
        client.put(format!("large/{number}"), vec![7; 1 << 20]).await.unwrap();
    }
    let begin_download = || {
        let mut stream = TcpStream::connect(cluster.endpoint(1)).unwrap();
        write!(stream, "GET /v1/backup HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        let first = BufReader::new(&stream).lines().next().unwrap().unwrap();
        first.contains("200").then_some(stream)
    };
    let unread: Vec<_> = std::iter::from_fn(begin_download).take(20).collect();
    assert!(unread.len() < 20, "the node refuses no download");
    let mut saving = ["backup save own.backup", "backup save --format etcd etcd.backup"]
        .map(|line| Running::start(command(&cluster, line).stdout(Stdio::null())));
    let release = async move {
        tokio::time::sleep(Duration::from_secs(1)).await;
        drop(unread);
    };
    let file = cluster.dir.path().join("client.backup");
    let (saved, ()) = tokio::join!(client.save_backup(file), release);
    assert_eq!(saved.unwrap().keys, 25);
    assert!(saving.iter_mut().all(|it| it.wait().unwrap().success()));
}

#[tokio::test]
async fn recover_never_advises_stopping_a_node_that_may_have_the_last_copy() {
    let mut cluster = with_a_key(3).await;
    cluster.stop(3);
    typed(&cluster, "auth init --out root.token").success();
    let recover = |cluster: &Cluster, more: &str, advice: &str| {
        let line = format!("{more} recover --from n3 --out n3.backup");
        wait_until(advice, || {
            let (code, said) = typed(cluster, &line).code_and_text();
            assert!(code == Some(1) && !said.contains("Stop all"), "{said}");
            said.contains(advice)
        });
    };
    recover(&cluster, "", "Leave those nodes running");
    fs::remove_dir_all(cluster.data_dir(1)).unwrap();
    recover(&cluster, "--token-file root.token", "Stop no node");
}

/// Leaves the stopped node 1 as if it had lost its disk, and had then won an election with the vote
/// of another such node, but committed nothing.
async fn empty_and_elect(cluster: &mut Cluster) {
    cluster.wipe(1);
    cluster.start_node(1);
    let has_begun = async || cluster.status(1).await.filter(|it| it.last_index == 1);
    wait_for("a new log", TIMEOUT, has_begun).await;
    cluster.stop(1);
    let data = DataDir::look(&cluster.data_dir(1)).unwrap();
    let options = StartupExaminer::offline(&data).options;
    let (mut log, _) = log_engines::open(data.path(), "segments", options, Keep::ALL).unwrap();
    let term = Term(1_000);
    log.save_hard_state(HardState { term, vote: Some(NodeId(1)) }).unwrap();
    log.append(&[Entry { term, index: Index(2), payload: Payload::Noop }]).unwrap();
    log.sync().unwrap();
}

#[tokio::test]
async fn recover_prefers_the_data_to_the_later_term_of_an_emptied_node() {
    let mut cluster = with_a_key(3).await;
    [3, 2, 1].into_iter().for_each(|id| assert_eq!(cluster.stop(id), Some(0)));
    cluster.wipe(2);
    empty_and_elect(&mut cluster).await;
    let recover = |cluster: &Cluster, id: u64, file: &str| {
        typed(cluster, &format!("recover --from n{id} --out {file}.backup")).code_and_text()
    };
    let from_emptied = recover(&cluster, 1, "empty");
    let beside_directory = recover(&cluster, 3, "first");
    cluster.start_node(1);
    let status = wait_for("a status", TIMEOUT, async || cluster.status(1).await).await;
    assert!(status.lacks_store() && status.last_term == Some(1_000), "{status:?}");
    let all = [from_emptied, beside_directory, recover(&cluster, 3, "second")];
    assert_eq!(all.each_ref().map(|(code, _)| *code), [1, 0, 0].map(Some), "{all:#?}");
    assert!(all[0].1.contains("n3 ends at"), "{all:#?}");
    assert!(typed(&cluster, "export --from second.backup").success().contains("only"));
}

#[tokio::test]
async fn no_backup_of_a_restored_store_destroys_one_of_the_original_store() {
    let mut cluster = with_a_key(1).await;
    typed(&cluster, "backup save nightly.backup").success();
    let folder = cluster.dir.path().to_owned();
    let read = |name: &str| fs::read(folder.join(name)).ok();
    let original = read("nightly.backup");
    cluster.kill(1);
    cluster.wipe(1);
    typed(&cluster, "restore nightly.backup").success();
    cluster.start_node(1);
    typed(&cluster, "put new key").success();
    let assert_refused = |cluster: &Cluster, line: &str| {
        let (code, said) = typed(cluster, &format!("{line} nightly.backup")).code_and_text();
        assert!(code == Some(1) && said.contains("of another store"), "{line}: {said}");
        assert!(read("nightly.backup") == original, "{line}");
    };
    assert_refused(&cluster, "backup save --stale");
    cluster.stop(1);
    assert_refused(&cluster, "recover --from n1 --out");
    cluster.start_node(1);
    cluster.leader().await;

    let saved = typed(&cluster, "backup save nightly.backup");
    assert!(saved.err.contains("nightly.backup.earlier-1"), "{}", saved.text());
    assert!(saved.success().contains("2 keys"));
    assert!(read("nightly.backup.earlier-1") == original);
    // The store's own backups replace each other, whatever has made them.
    for line in ["backup save --format etcd", "backup save", "backup save --stale"] {
        typed(&cluster, &format!("{line} nightly.backup")).success();
    }
    cluster.stop(1);
    typed(&cluster, "recover --from n1 --out nightly.backup").success();
    assert!(read("nightly.backup.earlier-2").is_none());
}

#[tokio::test]
async fn a_stopped_standby_is_named_by_a_stale_backup_and_stays_one_through_every_kind_of_restore()
{
    let mut cluster = Cluster::start_one_of(quorate(), 2, "");
    let (peer, client) = cluster.addresses_of(2);
    // The archive's full backup is older than the standby.
    let archive = Archive::beside(&cluster);
    let archiver = archive.follow(&cluster, "");
    archive.await_put(&cluster, "before").await;
    typed(&cluster, &format!("member add 2 --standby --peer {peer} --client {client}")).success();
    archive.await_put(&cluster, "after").await;
    drop(archiver);
    let said = typed(&cluster, "backup save --stale all.backup").text();
    assert!(
        said.contains(&format!("n2 at {client} does not answer, so it was not compared")),
        "{said}"
    );
    assert!(!said.contains("n1 at"), "{said}");
    cluster.kill(1);
    typed(&cluster, "recover --from n1 --out recovered.backup --force").success();
    let nodes = [1, 2].map(|id| {
        let (peer, client) = cluster.addresses_of(id);
        format!("[[node]]\nid = {id}\npeer = '{peer}'\nclient = '{client}'\ndata_dir = 'n{id}'\n")
    });
    fs::write(&cluster.config, format!("[cluster]\nname = 'new'\n{}", nodes.concat())).unwrap();
    for source in ["all.backup", "recovered.backup", &archive.place] {
        cluster.wipe(1);
        let said = typed(&cluster, &format!("restore --id 1 {source}")).success();
        assert!(said.contains(&format!("n2 at {peer} (standby)\n")), "{source}: {said}");
    }
    // The voter is a quorum without the standby, and the standby follows it.
    cluster.start_node(1);
    typed(&cluster, "put written alone").success();
    typed(&cluster, &format!("restore --id 2 {}", archive.place)).success();
    cluster.start_node(2);
    cluster.settled().await;
    assert_eq!(cluster.status(2).await.unwrap().members[1].role, "standby");
}

#[tokio::test]
async fn a_rotated_backup_belongs_to_the_owner_of_its_directory() {
    let cluster = with_a_key(1).await;
    let folder = cluster.dir.path().join("backups");
    fs::create_dir(&folder).unwrap();
    // Only root can give the directory away. For any other user, it stays that user's.
    drop(chown(&folder, Some(65_534), Some(65_534)));
    typed(&cluster, "backup save backups --keep 1d").success();
    let owners = folder.read_dir().unwrap().map(|it| it.unwrap().metadata().unwrap().uid());
    assert_eq!(owners.collect::<Vec<_>>(), [folder.metadata().unwrap().uid()]);
}
