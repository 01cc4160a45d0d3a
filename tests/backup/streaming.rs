//! Backups pass through the commands in pieces, and are still verified before anything is kept.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use bytes::Bytes;
use quorate_harness::{Setup, heap, run, run_with_input};
use quorate_protocol::types::{ClusterId, Entry, Payload, Term};
use quorate_state::kv::backup::Writer;
use quorate_state::kv::{self, StateMachine, WriteOp};

use super::{names, quorate};

fn backup_of(keys: usize, value_bytes: usize) -> Vec<u8> {
    let mut state = StateMachine::new();
    for number in 0..keys {
        let key = Bytes::from(format!("key/{number:016}"));
        let value = Bytes::from(vec![b'v'; value_bytes]);
        let op = WriteOp::Put { key, value, return_previous: false, lease: 0 };
        let command = kv::Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 20, op };
        let payload = Payload::Command(command.encode());
        state.apply(&Entry { term: Term(1), index: state.applied().next(), payload });
    }
    Writer::new(state, "test", ClusterId(1), "0.8.0").collect::<Vec<_>>().concat()
}

/// Starts a server that answers one request with `backup`, and returns its address.
fn serve_once(backup: Vec<u8>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept()?;
        BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", backup.len())?;
        stream.write_all(&backup)
    });
    address
}

/// The command that saves to `target` from one server for each of `backups`.
fn save(backups: &[&[u8]], target: impl AsRef<Path>) -> Command {
    let endpoints: Vec<_> = backups.iter().map(|backup| serve_once(backup.to_vec())).collect();
    let mut command = Command::new(quorate());
    command.args(["--endpoints", &endpoints.join(","), "backup", "save"]).arg(target.as_ref());
    command
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn no_command_holds_a_backup_in_memory_and_a_node_holds_it_once() {
    const MIB: usize = 128;
    let backup = backup_of(MIB * 32, 32 << 10);
    let mut cluster = Setup::new(quorate(), 1).named("test").count_heap().prepare();
    let file = cluster.dir.path().join("all.backup");
    let peaks = [
        heap::peak_of(&save(&[&backup], &file), Stdio::null()),
        heap::peak_of(&save(&[&backup], "-"), Stdio::null()),
        heap::peak_of(cluster.command(&["backup", "verify"]).arg(&file), Stdio::null()),
        heap::peak_of(&cluster.command(&["restore", "-"]), File::open(&file).unwrap()),
    ];
    assert!(peaks.iter().all(|peak| *peak < MIB << 20), "{peaks:?}");
    cluster.start_node(1);
    cluster.leader().await;
    let last = cluster.client().await.get(format!("key/{:016}", MIB * 32 - 1)).await.unwrap();
    assert_eq!(last.entry.unwrap().value.len(), 32 << 10);
    let peak = cluster.heap(1).peak >> 20;
    assert!(peak < 2 * MIB, "{peak} MiB");
}

#[test]
fn a_download_that_breaks_off_leaves_no_byte_in_a_file_or_a_pipe() {
    let dir = tempfile::tempdir().unwrap();
    let broken = &backup_of(100, 10_000)[..900_000];
    let whole = backup_of(40, 10_000);
    let file = dir.path().join("all.backup");
    assert!(run(save(&[broken], &file)).err.contains("did not arrive whole"));
    assert!(names(dir.path()).is_empty());
    run(save(&[broken, &whole], &file)).success();
    assert!(std::fs::read(&file).unwrap() == whole);
    let failed = save(&[broken], "-").output().unwrap();
    assert!(!failed.status.success() && failed.stdout.is_empty());
    assert!(save(&[broken, &whole], "-").output().unwrap().stdout == whole);
}

#[test]
fn a_pipe_gets_its_backup_when_the_temporary_directory_is_missing_or_full() {
    let dir = tempfile::tempdir().unwrap();
    let whole = backup_of(100, 10_000);
    let missing = save(&[&whole], "-").env("TMPDIR", dir.path().join("missing")).output();
    assert!(missing.unwrap().stdout == whole);
    // A file size limit simulates a full disk.
    let mut full = Command::new("sh");
    full.args(["-c", "trap '' XFSZ; ulimit -f 700; exec \"$0\" \"$@\""]).arg(quorate());
    full.args(save(&[&whole], "-").get_args()).env("TMPDIR", dir.path());
    assert!(full.output().unwrap().stdout == whole);
    assert!(names(dir.path()).is_empty());
}

#[test]
fn damage_in_the_last_byte_is_found_before_a_restore_creates_anything() {
    let cluster = Setup::new(quorate(), 3).prepare();
    let mut backup = backup_of(100, 10_000);
    *backup.last_mut().unwrap() ^= 1;
    let file = cluster.dir.path().join("bad.backup");
    std::fs::write(&file, &backup).unwrap();
    let before = names(cluster.dir.path());
    assert_eq!(cluster.quorate(&["restore", file.to_str().unwrap()]).code, Some(76));
    assert_eq!(run_with_input(cluster.command(&["restore", "-"]), &backup).code, Some(76));
    assert_eq!(names(cluster.dir.path()), before);
}
