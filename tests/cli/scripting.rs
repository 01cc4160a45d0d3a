//! The command line as scripts see it: output, exit codes, binary data, and an import that runs
//! through failovers.

use std::ffi::OsStr;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_harness::{Cluster, Setup, TIMEOUT, free_addresses, run, wait_for};
use quorate_protocol::wire::client::Status;
use serde_json::Value;

use crate::quorate;

fn with_config(config: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(quorate());
    command.arg("--config").arg(config).args(words).stdin(Stdio::null());
    command
}

#[tokio::test]
async fn each_verb_prints_its_result_and_sets_its_code() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let put = cluster.quorate(&["put", "config/limit", "10", "--json"]);
    assert_eq!(put.code, Some(0), "{}", put.err);
    let put: Value = serde_json::from_slice(&put.raw_out).unwrap();
    assert_eq!(put["revision"], 2);
    let get = cluster.quorate(&["get", "config/limit"]);
    assert_eq!((get.code, get.out.as_str()), (Some(0), "10"));
    let get = cluster.quorate(&["get", "config/limit", "-o", "json"]);
    let get: Value = serde_json::from_slice(&get.raw_out).unwrap();
    assert_eq!(
        (&get["key"], &get["value"], &get["version"]),
        (&"config/limit".into(), &"10".into(), &1.into())
    );
    let missing = cluster.quorate(&["get", "nothing"]);
    assert_eq!(missing.code, Some(1));
    assert_eq!(missing.err, "quorate: no key \"nothing\" (revision 2)\n");
    assert_eq!(cluster.quorate(&["get", "--exists", "nothing"]).code, Some(1));
    assert_eq!(cluster.quorate(&["append", "config/limit", "0"]).out, "3\n");
    assert_eq!(cluster.quorate(&["incr", "config/limit", "-99"]).out, "1\n");
    let lost = cluster.quorate(&["cas", "config/limit", "--expect", "9", "11"]);
    assert_eq!(lost.code, Some(1));
    assert!(
        lost.err.contains("not swapped: config/limit is \"1\" (mod_revision 4)"),
        "{}",
        lost.err
    );
    assert_eq!(cluster.quorate(&["cas", "config/limit", "--expect", "1", "11"]).code, Some(0));
    let number = cluster.quorate(&["put", "word", "abc"]);
    assert_eq!(number.code, Some(0));
    let wrong = cluster.quorate(&["incr", "word", "--json"]);
    assert_eq!(wrong.code, Some(2));
    let wrong: Value = serde_json::from_str(&wrong.err).unwrap();
    assert_eq!(wrong["error"]["code"], "bad_request");
    assert_eq!(cluster.quorate(&["del", "word", "config/limit"]).out, "2\n");
    assert_eq!(cluster.quorate(&["del", "word"]).code, Some(1));
}

#[tokio::test]
async fn a_counter_expires_counted_from_its_creation() {
    let cluster = Cluster::start(quorate(), 1, "");
    let store = cluster.client().await.store();
    assert_eq!(cluster.quorate(&["incr", "n", "5", "--ttl", "1s"]).out, "5\n");
    let starts_again =
        async || (cluster.quorate(&["incr", "n", "--ttl", "1h"]).out == "1\n").then_some(());
    wait_for("a new counter", TIMEOUT, starts_again).await;
    assert_ne!(store.get("n").await.unwrap().unwrap().lease, 0);
    let short = cluster.quorate(&["incr", "n", "--ttl", "5ms"]);
    assert_eq!(short.code, Some(2));
    assert!(!short.err.contains("current value"), "{}", short.err);
}

#[tokio::test]
async fn a_swap_gives_its_time_to_live_only_if_it_succeeds() {
    let cluster = Cluster::start(quorate(), 1, "");
    let store = cluster.client().await.store();
    let cas = |words: &[&str]| cluster.quorate(&[&["cas", "seat"], words].concat());
    assert_eq!(cas(&["ann", "--expect-absent"]).code, Some(0));
    let late = cas(&["bob", "--expect-absent", "--ttl", "1s"]);
    assert!(late.code == Some(1) && late.err.contains("seat is \"ann\""), "{}", late.err);
    assert_eq!(store.get("seat").await.unwrap().unwrap().lease, 0);
    assert_eq!(cas(&["--delete", "--expect", "ann", "--ttl", "1s"]).code, Some(2));
    assert_eq!(cas(&["bob", "--expect", "ann", "--ttl", "1s"]).code, Some(0));
    let is_gone = async || store.get("seat").await.unwrap().is_none().then_some(());
    wait_for("the key's expiry", TIMEOUT, is_gone).await;
}

#[tokio::test]
async fn binary_keys_and_values_survive_a_round_trip() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let bytes: Vec<u8> = (0..=255).collect();
    let mut put = cluster.command(&["put", r"\x00\xff", "--escaped"]);
    let mut put = put.stdin(Stdio::piped()).spawn().unwrap();
    put.stdin.take().unwrap().write_all(&bytes).unwrap();
    assert!(put.wait().unwrap().success());
    let get = cluster.quorate(&["get", "--escaped", r"\x00\xff"]);
    assert_eq!(get.raw_out, bytes);
    let get = cluster.quorate(&["get", "--escaped", r"\x00\xff", "--json"]);
    let get: Value = serde_json::from_slice(&get.raw_out).unwrap();
    assert_eq!(get["key_base64"], "AP8=");
    assert!(get.get("value").is_none() && get.get("value_base64").is_some());
}

#[tokio::test]
async fn wrong_usage_exits_with_2_and_an_unreachable_cluster_with_69() {
    let cluster = Setup::new(quorate(), 1).prepare();
    let wrong = cluster.quorate(&["pot", "a", "b"]);
    assert_eq!(wrong.code, Some(2));
    assert_eq!(wrong.err.lines().count(), 2, "{}", wrong.err);
    assert!(wrong.err.contains("put"), "{}", wrong.err);
    let away = cluster.quorate(&[
        "--endpoints",
        cluster.endpoint(1),
        "--timeout-ms",
        "300",
        "put",
        "a",
        "b",
    ]);
    assert_eq!(away.code, Some(69), "{}", away.err);
    assert!(away.err.contains("Nothing was done"), "{}", away.err);
    let status = cluster.quorate(&["--endpoints", cluster.endpoint(1), "status"]);
    assert_eq!(status.code, Some(69));
}

/// Outputs that cannot be written: a full disk and a closed pipe.
fn deaf() -> [Stdio; 2] {
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    [full.into(), writer.into()]
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn exit_codes_do_not_depend_on_a_readable_stderr() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let unused = free_addresses(1).remove(0);
    let away = ["--endpoints", &unused, "--timeout-ms", "100", "put", "a", "b"];
    let cases: [(&[&str], i32); 5] = [
        (&["get", "nothing"], 1),
        (&["get", "nothing", "--json"], 1),
        (&["pot"], 2),
        (&away, 69),
        (&["--set", "raft.heartbeat_ms=1", "config", "check"], 78),
    ];
    for (words, expected) in cases {
        for stderr in deaf() {
            let status = cluster.command(words).stderr(stderr).status().unwrap();
            assert_eq!(status.code(), Some(expected), "{words:?}");
        }
        let mut closed = Command::new("sh");
        closed.args(["-c", "exec \"$0\" \"$@\" 2>&-"]).arg(quorate());
        closed.arg("--config").arg(&cluster.config).args(words);
        assert_eq!(closed.status().unwrap().code(), Some(expected), "{words:?}");
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_failed_output_exits_with_74_and_a_closed_pipe_keeps_the_exit_code() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let file = cluster.dir.path().join("records.tsv");
    std::fs::write(&file, "a\t1\nb\t2\n").unwrap();
    let file = file.to_str().unwrap();
    assert_eq!(cluster.quorate(&["import", file]).code, Some(0));
    cluster.quorate(&["put", "a", "other"]);
    // A command that finds a problem must still fail if its reader stops early.
    for (words, unread) in [
        (&["get", "b"][..], 0),
        (&["range"], 0),
        (&["export"], 0),
        (&["status", "--watch"], 0),
        (&["verify", file], 1),
    ] {
        let [full, left] = deaf();
        let output = run(cluster.command(words).stdout(full));
        assert_eq!(output.code, Some(74), "{words:?}: {}", output.err);
        assert!(output.err.contains("standard output"), "{}", output.err);
        let output = run(cluster.command(words).stdout(left));
        assert_eq!(output.code, Some(unread), "{words:?}: {}", output.err);
    }
}

/// Records like a Linux package catalogue: names, and descriptions of all lengths, some not ASCII.
fn catalogue(records: usize) -> String {
    let mut text = String::new();
    for number in 0..records {
        let words = "a package that does what packages do, ü, ".repeat(number % 40);
        let value = format!("Package: p{number}\nDescription: {words}");
        let line = serde_json::json!({"key": format!("pkg/p{number:06}"), "value": value});
        text.push_str(&line.to_string());
        text.push('\n');
    }
    text
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_import_through_two_killed_leaders_is_complete_and_exactly_once() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let file = cluster.dir.path().join("catalogue.jsonl");
    let records = catalogue(6_000);
    std::fs::write(&file, &records).unwrap();
    let file = file.to_str().unwrap().to_owned();
    // The records come through a pipe, so that the import cannot end before the second kill.
    let mut import = cluster.command(&["import", "-", "--json", "--stream", "--format=json"]);
    let mut import = import.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut pipe = import.stdin.take().unwrap();
    for (count, line) in (1_u64..).zip(records.split_inclusive('\n')) {
        pipe.write_all(line.as_bytes()).unwrap();
        if count % 2_900 == 0 {
            let is_writing = |it: &Status| it.role == "leader" && it.revision > count - 2_500;
            let writer = async || cluster.statuses().await.into_iter().find(is_writing);
            let leader = wait_for("progress", TIMEOUT, writer).await.node;
            cluster.kill(leader);
            cluster.leader().await;
            cluster.start_node(leader);
        }
    }
    drop(pipe);
    let output = import.wait_with_output().unwrap();
    assert!(output.status.success());
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(summary["records"], 6_000);
    let verify = cluster.quorate(&["verify", &file, "--exactly-once", "--json"]);
    assert_eq!(verify.code, Some(0), "{}{}", verify.out, verify.err);
    let (_, hash) = cluster.settled().await;
    assert!(!hash.is_empty());
    let export = cluster.quorate(&["export", "pkg/"]);
    assert_eq!(export.out.lines().count(), 6_000);
    let copy = cluster.dir.path().join("copy.jsonl");
    std::fs::write(&copy, &export.raw_out).unwrap();
    let again = cluster.quorate(&["verify", copy.to_str().unwrap()]);
    assert_eq!(again.code, Some(0), "{}", again.err);
}

/// Records that overwrite fifteen keys in turn, with a long value and then a short one.
fn pages(lines: usize) -> String {
    let value = |line: usize| {
        format!("{line} {}", "x".repeat(if line.is_multiple_of(2) { 40_000 } else { 0 }))
    };
    (0..lines).map(|line| format!("page{}\t{}\n", line / 2 % 15, value(line))).collect()
}

/// The leader has room for one long value and refuses the next, but would have room for the short
/// value that follows.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_last_line_of_a_key_wins_however_often_writes_are_refused() {
    let mut cluster = Cluster::start(quorate(), 3, "[raft]\nuncommitted_bytes = 65_536\n");
    let file = cluster.dir.path().join("pages.tsv");
    let file = file.to_str().unwrap();
    std::fs::write(file, pages(60)).unwrap();
    for round in 0..4 {
        let leader = cluster.leader().await;
        let import = cluster.command(&["import", file]).stdout(Stdio::null()).spawn();
        let killed = round % 2 == 1;
        if killed {
            wait_for("progress", TIMEOUT, async || {
                (cluster.status(leader).await?.revision > round * 60 + 6).then_some(())
            })
            .await;
            cluster.kill(leader);
        }
        assert!(import.unwrap().wait().unwrap().success());
        let verify = cluster.quorate(&["verify", file]);
        assert_eq!(verify.code, Some(0), "round {round}: {}", verify.err);
        if killed {
            cluster.start_node(leader);
        }
    }
}

#[tokio::test]
async fn a_stream_from_a_slow_pipe_writes_what_has_come() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let mut import = cluster.command(&["import", "--stream", "--plain"]);
    let mut import = import.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut pipe = import.stdin.take().unwrap();
    for line in ["a\t1\n", "a\t2\nb\t3\n"] {
        pipe.write_all(line.as_bytes()).unwrap();
        let value = &line[line.len() - 2..line.len() - 1];
        let key = &line[line.len() - 4..line.len() - 3];
        wait_for("the line is written", TIMEOUT, async || {
            (cluster.quorate(&["get", key]).out == value).then_some(())
        })
        .await;
    }
    // Records before an invalid line are written, and the error names that line.
    pipe.write_all(b"c\t4\nnothing\nd\t5\n").unwrap();
    drop(pipe);
    assert_eq!(import.wait().unwrap().code(), Some(2));
    assert_eq!(cluster.quorate(&["get", "c"]).out, "4");
    assert_eq!(cluster.quorate(&["get", "d"]).code, Some(1));
}

#[tokio::test]
async fn verify_finds_what_is_missing_different_or_written_twice() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let file = cluster.dir.path().join("records.tsv");
    std::fs::write(&file, "a\t1\nb\t2\nc\t3\n").unwrap();
    let file = file.to_str().unwrap();
    assert_eq!(cluster.quorate(&["import", file]).code, Some(0));
    assert_eq!(cluster.quorate(&["verify", file, "--exactly-once"]).code, Some(0));
    cluster.quorate(&["put", "a", "other"]);
    cluster.quorate(&["del", "b"]);
    cluster.quorate(&["put", "c", "3"]);
    let verify = cluster.quorate(&["verify", file, "--exactly-once"]);
    assert_eq!(verify.code, Some(1));
    let text = verify.err;
    assert!(text.contains("1 missing, 1 different, 2 written more or less often"), "{text}");
}

#[tokio::test]
async fn a_missing_named_configuration_exits_with_78_for_every_command() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let missing = cluster.dir.path().join("production.tmol");
    let away = cluster.dir.path().join("away.toml");
    std::os::unix::fs::symlink(&missing, &away).unwrap();
    for words in [
        "get a",
        "put a b",
        "del --prefix a --yes",
        "range",
        "status",
        "members",
        "doctor",
        "backup save x.backup",
        "export",
        "watch a",
        "config check",
        "config explain raft.heartbeat_ms",
    ] {
        for file in [&missing, &away] {
            let output = run(with_config(file, &words.split(' ').collect::<Vec<_>>()));
            let text = output.err;
            let name = file.to_str().unwrap();
            assert_eq!(output.code, Some(78), "{words}: {text}");
            assert!(text.contains(name), "{words}: {text}");
        }
    }
    // With `--endpoints`, no configuration is needed.
    let words = ["--endpoints", cluster.endpoint(1), "put", "a", "b"];
    let put = run(with_config(&missing, &words));
    assert_eq!(put.code, Some(0), "{}", put.err);
}

#[tokio::test]
async fn endpoints_are_trimmed_and_a_wrong_one_is_named_at_once() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let here = cluster.endpoint(1);
    let written = format!(" {here} , {here},");
    for words in [&["put", "a", "b"][..], &["status"], &["export"]] {
        let words = [&["--endpoints", &written], words].concat();
        let output = cluster.quorate(&words);
        assert_eq!(output.code, Some(0), "{words:?}: {}", output.err);
        assert_eq!(output.out.matches(here).count(), usize::from(words[2] == "status"));
    }
    for wrong in ["ftp://127.0.0.1:1", "127.0.0.1", "", " , ", "127.0.0.1:1,db:"] {
        for words in [&["get", "a"][..], &["status"], &["export"], &["backup", "save", "x"]] {
            let started = std::time::Instant::now();
            let mut command = cluster.command(words);
            command.args(["--timeout-ms", "120000"]).env("QUORATE_ENDPOINTS", wrong);
            let output = run(command);
            let text = output.err;
            assert_eq!(output.code, Some(2), "{wrong} {words:?}: {text}");
            let named = wrong.rsplit(',').next().unwrap().trim();
            assert!(text.contains(named) && text.contains("HOST:PORT"), "{wrong}: {text}");
            assert!(started.elapsed() < TIMEOUT, "{wrong}: it was tried");
        }
    }
}

#[tokio::test]
async fn unrelated_environment_variables_do_not_disturb_a_command() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let backup = cluster.dir.path().join("all.backup");
    for words in
        [&["put", "a", "b"][..], &["export"], &["backup", "save", backup.to_str().unwrap()]]
    {
        let mut command = cluster.command(words);
        for name in ["http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY", "ALL_PROXY"] {
            command.env(name, "http://127.0.0.1:1");
        }
        command.env("LESSCHARSET", OsStr::from_bytes(b"\xff\xfe")).env("QUORATE_VALUE", "x");
        let output = run(command.env(OsStr::from_bytes(b"\xff"), "x"));
        assert_eq!(output.code, Some(0), "{words:?}: {}", output.err);
    }
    let ours = OsStr::from_bytes(b"1\xff");
    let mut command = cluster.command(&["get", "a"]);
    let output = run(command.env("QUORATE__RAFT__HEARTBEAT_MS", ours));
    assert_eq!(output.code, Some(78));
    assert!(output.err.contains("QUORATE__RAFT__HEARTBEAT_MS"), "{}", output.err);
}

#[tokio::test]
async fn a_watch_can_run_quorate_with_any_value() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let value = cluster.dir.path().join("value");
    std::fs::write(&value, b"\x80\xff\n").unwrap();
    let put = cluster.quorate(&["put", "from", "--file", value.to_str().unwrap()]);
    assert_eq!(put.code, Some(0), "{}", put.err);
    let copy =
        format!("{} --config {} put to --file -", quorate().display(), cluster.config.display());
    let words = ["watch", "from", "--from", "2", "--until-revision", "2", "--exec", &copy];
    let watch = cluster.quorate(&words);
    assert_eq!(watch.code, Some(0), "{}", watch.err);
    assert_eq!(cluster.quorate(&["get", "to"]).raw_out, b"\x80\xff\n");
}

#[tokio::test]
async fn values_are_what_was_written() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let ended = |words: &[&str]| {
        let output = cluster.quorate(words);
        (output.code, output.text())
    };
    assert_eq!(ended(&["put", "temperature", "-5"]).0, Some(0));
    assert_eq!(ended(&["cas", "temperature", "--expect", "-5", "-6.5"]).0, Some(0));
    assert_eq!(ended(&["get", "temperature"]).1, "-6.5");
    assert_eq!(ended(&["put", "user", r"\x40alice", "--escaped"]).0, Some(0));
    assert_eq!(ended(&["get", "user"]).1, "@alice");
    // An unknown flag is not taken as a value.
    assert_eq!(ended(&["put", "user", "--previos"]).0, Some(2));
}

#[tokio::test]
async fn a_record_with_a_field_that_is_not_known_is_refused_by_its_line() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let file = cluster.dir.path().join("records.jsonl");
    std::fs::write(&file, "{\"key\":\"a\",\"value\":\"1\",\"valeu\":\"2\"}\n").unwrap();
    let import = cluster.quorate(&["import", file.to_str().unwrap()]);
    assert_eq!(import.code, Some(2), "{}", import.err);
    let text = import.err;
    assert!(text.contains(":1: ") && text.contains("did you mean \"value\"?"), "{text}");
    // The output of other commands can be imported.
    cluster.quorate(&["put", "a", "1"]);
    let range = cluster.quorate(&["range", "-o", "jsonl"]);
    std::fs::write(&file, range.raw_out).unwrap();
    assert_eq!(cluster.quorate(&["import", file.to_str().unwrap()]).code, Some(0));
}

/// The settings are compiled into the binary, however it was built.
#[test]
#[cfg(feature = "jemalloc")]
fn the_allocator_has_its_settings_without_any_variable() {
    let mut command = Command::new(quorate());
    let output = run(command.arg("--version").env("_RJEM_MALLOC_CONF", "stats_print:true"));
    let said = output.err;
    for setting in
        ["narenas: 2\n", "tcache_max: 8192\n", "dirty_decay_ms: 1000 ", "muzzy_decay_ms: 0 "]
    {
        assert!(said.contains(setting), "no {setting}in {said}");
    }
}
