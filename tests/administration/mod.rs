//! Operator mistakes and accidents, each with its exit code and error message.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Child, Command, Stdio};

use quorate_harness::{
    Cluster, Finished, Running, Setup, TIMEOUT, free_addresses, run, wait_for, wait_until,
};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::OFlags;
use rustix::process::{Pid, Signal, kill_process};

use crate::quorate;

mod advice;
mod certificates;
mod clock_skew;
mod owners;
mod panic;
mod recovery;
mod self_checks;
mod stuck_threads;
mod systemd;

#[tokio::test]
async fn a_second_process_on_a_directory_ends_with_73_and_names_the_first() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let Finished { code, err: text, .. } = cluster.quorate(&["node", "--id", "1"]);
    assert_eq!(code, Some(73), "{text}");
    assert!(text.contains(&cluster.pid(1).as_raw_nonzero().to_string()), "{text}");
    let mut deaf = Command::new(quorate());
    deaf.arg("--config").arg(&cluster.config).args(["node", "--id", "1"]).stderr(unread());
    assert_eq!(deaf.status().unwrap().code(), Some(73), "even if stderr is closed");
}

#[tokio::test]
async fn the_directory_of_another_node_or_cluster_ends_with_65() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.settled().await;
    for id in 1..=3 {
        assert_eq!(cluster.stop(id), Some(0));
    }
    let text = std::fs::read_to_string(&cluster.config).unwrap();
    let swapped = text.replace("\"n1\"", "\"x\"").replace("\"n2\"", "\"n1\"");
    std::fs::write(&cluster.config, swapped.replace("\"x\"", "\"n2\"")).unwrap();
    let Finished { code, err: said, .. } = cluster.quorate(&["node", "--id", "1"]);
    assert_eq!(code, Some(65), "{said}");
    assert!(said.contains(&format!("belongs to node 2 of cluster {:?}", cluster.name)), "{said}");
    std::fs::write(&cluster.config, text.replace(&cluster.name, "other")).unwrap();
    let Finished { code, err: said, .. } = cluster.quorate(&["node", "--id", "1"]);
    assert_eq!(code, Some(65), "{said}");
}

#[tokio::test]
async fn an_empty_disk_under_an_old_id_ends_with_65_and_does_not_vote() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    // Wait until every node has connected to every other.
    wait_for("acquaintance", TIMEOUT, async || {
        let met = |id: u64| {
            let peers = cluster.dir.path().join(format!("n{id}/peers.toml"));
            std::fs::read_to_string(peers).is_ok_and(|text| text.lines().count() == 2)
        };
        (1..=3).all(met).then_some(())
    })
    .await;
    let wiped = (1..=3).find(|id| *id != leader).unwrap();
    cluster.kill(wiped);
    std::fs::remove_dir_all(cluster.dir.path().join(format!("n{wiped}"))).unwrap();
    cluster.start_node(wiped);
    assert_eq!(cluster.wait(wiped), Some(65));
    let log = cluster.log(wiped);
    let last = log.lines().last().unwrap_or_default();
    assert!(last.contains("has a different disk"), "{last}");
    assert!(last.contains("quorate member replace"), "{last}");
}

#[tokio::test]
async fn a_log_damaged_in_its_middle_ends_with_76_and_says_where() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for number in 0..20u32 {
        client.put(format!("key/{number}"), vec![b'v'; 500]).await.unwrap();
    }
    cluster.kill(1);
    let path = cluster.dir.path().join("n1/log/00000000000000000001.wal");
    let mut bytes = std::fs::read(&path).unwrap();
    // One bit would be corrected, and a damaged mark would hide no entry.
    bytes[7_000..7_600].fill(0xff);
    std::fs::write(&path, bytes).unwrap();
    let Finished { code, err: text, .. } = cluster.quorate(&["node", "--id", "1"]);
    assert_eq!(code, Some(76), "{text}");
    assert!(text.contains("is damaged at byte"), "{text}");
    // A node whose log is missing must not start as a new node either.
    std::fs::remove_file(&path).unwrap();
    let Finished { code, err: text, .. } = cluster.quorate(&["node", "--id", "1"]);
    assert_eq!(code, Some(76), "{text}");
}

#[tokio::test]
async fn a_taken_port_and_a_wrong_file_end_with_78() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let text = std::fs::read_to_string(&cluster.config).unwrap();
    let other = cluster.dir.path().join("other.toml");
    std::fs::write(&other, text.replace("\"n1\"", "\"elsewhere\"")).unwrap();
    let Finished { code, err: said, .. } =
        run(Command::new(quorate()).arg("--config").arg(&other).args(["node", "--id", "1"]));
    assert_eq!(code, Some(78), "{said}");
    assert!(said.contains("is taken by another process"), "{said}");
    std::fs::write(&other, text.replace("data_dir", "data_dri")).unwrap();
    let Finished { code, err: said, .. } =
        run(Command::new(quorate()).arg("--config").arg(&other).args(["node", "--id", "1"]));
    assert_eq!(code, Some(78), "{said}");
    assert!(said.contains("did you mean `data_dir`?"), "{said}");
    let Finished { code, err: said, .. } = cluster.quorate(&["node", "--id", "9"]);
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains("has no node 9 (it has 1)"), "{said}");
}

#[tokio::test]
async fn a_full_disk_ends_the_node_with_74_and_loses_nothing() {
    // A file size limit simulates a full disk: the write fails, and the process must exit.
    let mut cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("key", "kept").await.unwrap();
    assert_eq!(cluster.stop(1), Some(0));
    let script = format!(
        "trap '' XFSZ; ulimit -f 18600; exec {} --config {} node --id 1",
        quorate().display(),
        cluster.config.display()
    );
    let log = std::fs::File::create(cluster.dir.path().join("limited.log")).unwrap();
    let mut child = Running::start(Command::new("sh").args(["-c", &script]).stderr(log));
    let client = cluster.client().await;
    let value = vec![b'v'; 500_000];
    let writes = async {
        for number in 0..40 {
            // The write that meets the limit may fail before the node has exited.
            _ = client.put(format!("big/{number}"), value.clone()).await;
        }
    };
    tokio::select! {
        () = writes => panic!("the limit was not met"),
        _ = wait_for("its exit", TIMEOUT, async || child.try_wait().unwrap()) => {}
    }
    assert_eq!(child.wait().unwrap().code(), Some(74));
    let log = std::fs::read_to_string(cluster.dir.path().join("limited.log")).unwrap();
    assert!(log.lines().last().is_some_and(|last| last.contains("disk error")), "{log}");
    cluster.start_node(1);
    let read = cluster.client().await.get("key").await.unwrap();
    assert_eq!(read.entry.unwrap().value, "kept");
}

/// A pipe whose reader has exited, as with `| head -1`.
fn unread() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

#[tokio::test]
async fn member_replace_finishes_though_its_output_is_closed() {
    let cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let id = (1..=3).find(|id| *id != leader).unwrap();
    wait_for("replacement", TIMEOUT, async || {
        let mut replace = Command::new(quorate());
        replace.arg("--config").arg(&cluster.config).args(["member", "replace", "--yes"]);
        let status = replace.arg(id.to_string()).stdout(unread()).stderr(unread()).status();
        // The command is refused, without effect, until every node has connected to every other.
        (status.unwrap().code() == Some(0)).then_some(())
    })
    .await;
    let members = cluster.client().await.members().await.unwrap();
    let again = members.iter().find(|member| member.id.0 == id).unwrap();
    assert_eq!((members.len(), again.role.as_str()), (3, "learner"), "{members:?}");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_cluster_outlives_one_of_its_nodes_though_its_log_is_not_read() {
    for full in [false, true] {
        let cluster = Setup::new(quorate(), 3).prepare();
        let deaf = || {
            let full = full.then(|| File::options().write(true).open("/dev/full").unwrap().into());
            full.unwrap_or_else(unread)
        };
        let mut all = Command::new(quorate());
        all.arg("--config").arg(&cluster.config).arg("cluster").stdout(Stdio::piped());
        let mut all = Running::start(all.stderr(deaf()));
        let mut lines = BufReader::new(all.stdout.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().starts_with("ready: ")));
        drop(lines);
        let leader_of = async |ids: &[u64]| {
            wait_for("a leader", TIMEOUT, async || {
                let statuses = cluster.statuses_of(ids).await;
                let leader = statuses.iter().find(|status| status.role == "leader")?;
                (statuses.len() == ids.len()).then_some(leader.node)
            })
            .await
        };
        let first = leader_of(&[1, 2, 3]).await;
        let lock = std::fs::read_to_string(cluster.data_dir(first).join("LOCK")).unwrap();
        let pid = Pid::from_raw(lock.trim().parse().unwrap()).unwrap();
        kill_process(pid, Signal::KILL).unwrap();
        let rest: Vec<u64> = (1..=3).filter(|id| *id != first).collect();
        leader_of(&rest).await;
        cluster.client().await.put("key", "value").await.unwrap();
        assert!(all.try_wait().unwrap().is_none(), "it ended with one of its nodes");
        kill_process(Pid::from_child(&all), Signal::TERM).unwrap();
        assert_eq!(all.wait().unwrap().code(), Some(0));
    }
}

#[tokio::test]
async fn nodes_keep_serving_while_the_reader_of_their_log_is_stalled() {
    for words in [&["node", "--id", "1"][..], &["cluster"]] {
        let cluster = Setup::new(quorate(), 1).prepare();
        let (reader, mut writer) = std::io::pipe().unwrap();
        let stderr = writer.try_clone().unwrap();
        // More than a pipe can hold, so the pipe stays full until its reader is closed.
        let filler = std::thread::spawn(move || writer.write_all(&vec![b'\n'; 16 << 20]));
        wait_until("full pipe", || {
            let mut asked = [PollFd::new(&stderr, PollFlags::OUT)];
            poll(&mut asked, Some(&Timespec::default())) == Ok(0)
        });
        let mut nodes = Command::new(quorate());
        nodes.arg("--config").arg(&cluster.config).args(words).stdout(Stdio::null());
        let mut nodes = Running::start(nodes.stderr(stderr));
        cluster.client().await.put("key", "value").await.unwrap();
        kill_process(Pid::from_child(&nodes), Signal::TERM).unwrap();
        assert_eq!(nodes.wait().unwrap().code(), Some(0), "{words:?}");
        drop(reader);
        assert!(filler.join().unwrap().is_err(), "the pipe was full all the time");
    }
}

#[tokio::test]
async fn a_replacement_that_was_interrupted_says_how_to_go_on() {
    let cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let id = (1..=3).find(|id| *id != leader).unwrap().to_string();
    wait_for("removal", TIMEOUT, async || {
        let code = cluster.quorate(&["member", "remove", &id, "--yes"]).code;
        (code == Some(0)).then_some(())
    })
    .await;
    let Finished { code, err: text, .. } = cluster.quorate(&["member", "replace", &id, "--yes"]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("it is already removed"), "{text}");
    let client = &cluster.addresses[&id.parse().unwrap()];
    let line = text.split("quorate member add").nth(1).unwrap_or_default();
    assert!(line.contains(&format!(" {id} --peer ")) && line.contains(client), "{text}");
}

/// Waits for a signalled process to exit.
fn ended(mut child: Child) -> Option<i32> {
    wait_until("its end", || child.try_wait().unwrap().is_some());
    child.wait().unwrap().code()
}

fn terminate(child: &Child) {
    let pid = Pid::from_raw(i32::try_from(child.id()).unwrap()).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
}

/// An exit code proves that the signal was handled. Without a handler there would be no code, and a
/// container's first process would keep running.
#[test]
fn a_node_handles_a_stop_signal_from_its_first_moment() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("config.toml");
    assert!(Command::new("mkfifo").arg(&config).status().unwrap().success());
    let mut command = Command::new(quorate());
    let node = command.arg("--config").arg(&config).args(["node", "--id", "1"]).spawn().unwrap();
    // The FIFO opens for writing once the node reads it. The node then waits for its contents.
    let mut written = File::options();
    written.write(true).custom_flags(i32::try_from(OFlags::NONBLOCK.bits()).unwrap());
    let mut held = None;
    wait_until("a reader", || {
        held = written.open(&config).ok();
        held.is_some()
    });
    terminate(&node);
    assert_eq!(ended(node), Some(0));
}

#[tokio::test]
async fn a_node_that_waits_to_join_handles_a_stop_signal() {
    let cluster = Setup::new(quorate(), 1).prepare();
    let mut command = Command::new(quorate());
    command.arg("--config").arg(&cluster.config);
    let joins = command.args(["node", "--id", "1", "--join"]).args(free_addresses(1));
    let mut node = joins.stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("retrying for up to")));
    terminate(&node);
    assert_eq!(ended(node), Some(0));
}

#[tokio::test]
async fn one_nodes_environment_cannot_bootstrap_a_separate_cluster() {
    let cluster = Setup::new(quorate(), 3).prepare();
    let start = |name: &str, value: &str| {
        let mut command = Command::new(quorate());
        command.arg("--config").arg(&cluster.config).args(["node", "--id", "1"]);
        let output = command.env(name, value).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (code, text) = start("QUORATE_NODE_PEER_ADVERTISE", "127.0.0.1:9");
    assert_eq!(code, Some(78), "{text}");
    assert!(text.contains("QUORATE_NODE_") && text.contains("127.0.0.1:9"), "{text}");
    assert!(!cluster.data_dir(1).exists(), "the directory would be of that cluster for good");
}

#[test]
fn invalid_join_and_member_addresses_are_refused() {
    let cluster = Setup::new(quorate(), 1).prepare();
    let Finished { code, err: text, .. } =
        cluster.quorate(&["node", "--id", "1", "--join", "http://a:1"]);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("\"http://a:1\""), "{text}");
    let add = ["member", "add", "2", "--peer", "http://a:1", "--client", "a:2"];
    let Finished { code, err: text, .. } = cluster.quorate(&add);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("http://a:1"), "{text}");
}

#[test]
fn config_check_prints_warnings() {
    let cluster = Setup::new(quorate(), 2).prepare();
    let Finished { code, err: text, .. } = cluster.quorate(&["config", "check"]);
    assert_eq!(code, Some(0), "{text}");
    assert!(
        text.contains("warning: ") && text.contains("2 voters survive only as many failures as 1"),
        "{text}"
    );
}
