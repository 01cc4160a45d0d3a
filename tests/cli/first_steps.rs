//! A new user's first steps with only the binary, including typical mistakes in arguments and
//! files.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use quorate_harness::{
    Cluster, Finished, TIMEOUT, free_addresses, run, run_with_input, unique_name, wait_for,
};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::quorate;

/// A command that runs in `folder`, without `QUORATE_ENDPOINTS`.
fn command(folder: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(quorate());
    command.current_dir(folder).args(words).stdin(Stdio::null());
    command.env_remove("QUORATE_ENDPOINTS");
    command
}

/// Runs a command in the cluster's directory, with `input` as its standard input.
fn feed(cluster: &Cluster, words: &[&str], input: &[u8]) -> Finished {
    let mut command = command(cluster.dir.path(), &["--config", "config.toml"]);
    command.args(words);
    run_with_input(command, input)
}

#[test]
fn the_binary_alone_says_what_it_can_do() {
    let folder = TempDir::new().unwrap();
    let Finished { code, err: said, .. } = run(command(folder.path(), &[]));
    assert!(code == Some(2) && said.contains("cluster") && said.contains("put"), "{said}");
    let Finished { code, out: page, .. } = run(command(folder.path(), &["man"]));
    assert!(code == Some(0) && page.contains(".TH quorate"), "{page}");
    for shell in ["bash", "zsh", "fish"] {
        let Finished { code, out: script, .. } =
            run(command(folder.path(), &["completions", shell]));
        assert!(code == Some(0) && script.contains("quorate"), "{shell}");
    }
    let version = run(command(folder.path(), &["version"])).out;
    assert_eq!(version, run(command(folder.path(), &["--version"])).out);
}

#[test]
fn a_configuration_is_written_once_and_what_is_printed_can_be_read_again() {
    let folder = TempDir::new().unwrap();
    let path = folder.path();
    assert_eq!(run(command(path, &["config", "init"])).code, Some(0));
    let written = std::fs::read_to_string(path.join("config.toml")).unwrap();
    std::fs::write(
        path.join("config.toml"),
        written.replace("heartbeat_ms = 100", "heartbeat_ms = 70"),
    )
    .unwrap();
    let Finished { code, err: said, .. } = run(command(path, &["config", "init"]));
    assert!(code == Some(78) && said.contains("already exists"), "{said}");
    let printed = run(command(path, &["config", "print"])).out;
    assert!(printed.contains("raft.heartbeat_ms = 70"), "{printed}");
    let other = TempDir::new().unwrap();
    std::fs::write(other.path().join("config.toml"), &printed).unwrap();
    assert_eq!(run(command(other.path(), &["config", "print"])).out, printed);
    let json = run(command(path, &["config", "print", "--json"])).out;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["raft"]["heartbeat_ms"], 70);
    assert_eq!(json["node"][2]["id"], 3);
}

#[test]
fn config_init_keeps_the_data_directories_of_nodes_that_ran_without_a_file() {
    let folder = TempDir::new().unwrap();
    std::fs::create_dir(folder.path().join("quorate-data")).unwrap();
    let Finished { code, out: printed, err: said, .. } =
        run(command(folder.path(), &["config", "print"]));
    assert!(code == Some(0) && printed.contains("quorate-data/n1\""), "{printed}{said}");
    assert_eq!(run(command(folder.path(), &["config", "init"])).code, Some(0));
    assert_eq!(run(command(folder.path(), &["config", "print"])).out, printed);
}

/// The built-in configuration has fixed ports, so the cluster gets a network of its own.
#[test]
#[ignore = "needs root and iproute2"]
fn the_built_in_cluster_is_restored_as_the_manual_says() {
    let page = include_str!("../../docs/backups/restore.md");
    let (_, section) = page.split_once("\n## Restore the built-in cluster\n").unwrap();
    let steps = section.split("```").nth(1).unwrap().strip_prefix("sh").unwrap();
    let script = format!(
        "ip link set lo up
        serve() {{ quorate cluster >&2 & until quorate status >&2; do sleep 0.2; done; }}
        stop() {{ kill $!; wait; }}
        serve; quorate put greeting hello; quorate backup save all.backup >&2
        quorate put greeting later; stop
        if quorate restore all.backup; then exit 1; fi
        ({steps}) >&2
        serve; quorate get greeting; stop"
    );
    let folder = TempDir::new().unwrap();
    let path =
        format!("{}:{}", quorate().parent().unwrap().display(), std::env::var("PATH").unwrap());
    let mut shell = Command::new("timeout");
    shell.args(["--signal=KILL", "200", "unshare", "--net", "--pid", "--fork", "--kill-child"]);
    shell.args(["sh", "-ec", &script]).current_dir(&folder).env("PATH", path);
    shell.env("QUORATE__STORAGE__MIN_FREE_BYTES", "0").env_remove("QUORATE_ENDPOINTS");
    assert_eq!(run(shell).success().trim(), "hello");
}

#[test]
fn a_restore_that_fails_leaves_no_built_in_cluster() {
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("all.backup"), "not a backup").unwrap();
    let (code, said) = run(command(folder.path(), &["restore", "all.backup"])).code_and_text();
    assert!(code != Some(0) && said.contains("built-in configuration"), "{said}");
    assert!(!folder.path().join("quorate-data").exists());
}

#[test]
fn mistakes_in_a_configuration_are_named() {
    let folder = TempDir::new().unwrap();
    let path = folder.path();
    run(command(path, &["config", "init"]));
    let file = path.join("config.toml");
    let good = std::fs::read(&file).unwrap();
    let with = |from: &str, to: &[u8]| {
        let place = good.windows(from.len()).position(|part| part == from.as_bytes()).unwrap();
        let head = &good[..place];
        let tail = &good[place + from.len()..];
        std::fs::write(&file, [head, to, tail].concat()).unwrap();
        run(command(path, &["config", "check"]))
    };
    let Finished { code, err: said, .. } = with("\"data/n1\"", b"\"~/n1\"");
    assert!(code == Some(78) && said.contains("whole path"), "{said}");
    let Finished { code, err: said, .. } = with("\"data/n1\"", b"\"\"");
    assert!(code == Some(78) && said.contains("data_dir is empty"), "{said}");
    let Finished { code, err: said, .. } = with("\"data/n2\"", b"\"./data//n1/\"");
    assert!(code == Some(78) && said.contains("twice"), "{said}");
    let Finished { code, err: said, .. } = with("demo", b"d\xfcr");
    assert!(code == Some(78) && said.contains("save the file as UTF-8"), "{said}");
    std::fs::write(&file, &good).unwrap();
    let mut command =
        command(path, &["config", "print", "--set", "http.allowed_hosts=[\"a.example\"]"]);
    let printed = run(&mut command).out;
    assert!(printed.contains("http.allowed_hosts = [\"a.example\"]"), "{printed}");
    let (code, said) = run(command.env("QUORATE_RAFT_HEARTBEAT_MS", "50")).code_and_text();
    assert!(code == Some(78) && said.contains("QUORATE__RAFT__HEARTBEAT_MS"), "{said}");
}

/// `quorate cluster`, killed with all its nodes when dropped.
struct Started(Child);

impl Drop for Started {
    fn drop(&mut self) {
        let pid = Pid::from_raw(i32::try_from(self.0.id()).unwrap()).unwrap();
        kill_process(pid, Signal::TERM).ok();
        self.0.wait().ok();
    }
}

#[tokio::test]
async fn a_cluster_begins_in_an_empty_folder_and_is_found_from_another() {
    let folder = TempDir::new().unwrap();
    run(command(folder.path(), &["config", "init"]));
    // Another cluster may be using the default ports.
    let file = folder.path().join("config.toml");
    let name = format!("name = {:?}", unique_name());
    let mut text = std::fs::read_to_string(&file).unwrap().replace("name = \"demo\"", &name);
    let mut addresses = free_addresses(6).into_iter();
    let mut clients = Vec::new();
    for id in 1..=3 {
        let client = addresses.next().unwrap();
        let peer = addresses.next().unwrap();
        text = text.replace(&format!("127.0.0.1:710{id}"), &client);
        text = text.replace(&format!("127.0.0.1:720{id}"), &peer);
        clients.push(client);
    }
    std::fs::write(&file, text).unwrap();
    let mut cluster = command(folder.path(), &["cluster"]);
    let _cluster = Started(cluster.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    let elsewhere = TempDir::new().unwrap();
    let endpoints = format!("{} {}", clients[0], clients[1..].join(","));
    let put = ["--endpoints", &endpoints, "set", "greeting", "hello"];
    wait_for("a leader", TIMEOUT, async || {
        (run(command(elsewhere.path(), &put)).code == Some(0)).then_some(())
    })
    .await;
    let get = run(command(elsewhere.path(), &["--endpoints", &endpoints, "get", "greeting"]));
    assert_eq!((get.code, get.out.as_str()), (Some(0), "hello"));
    let Finished { code, err: said, .. } = run(command(folder.path(), &["cluster"]));
    assert!(code == Some(73) && said.contains("this cluster is already running"), "{said}");
}

#[tokio::test]
async fn arguments_are_accepted_as_people_type_them() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let run = |words: &[&str]| feed(&cluster, words, b"");
    let key = "-----BEGIN KEY-----\nsecret\n-----END KEY-----\n";
    for value in ["-h db1 -p 5432", key, "--- a"] {
        assert_eq!(run(&["put", "a", value]).code, Some(0), "{value}");
        assert_eq!(run(&["get", "a"]).out, value);
    }
    let Finished { code, err: said, .. } = run(&["put", "a", "-secret"]);
    assert!(code == Some(2) && !said.contains("secret") && said.contains("--"), "{said}");
    assert_eq!(run(&["put", "a", "--", "-secret"]).code, Some(0));
    let Finished { code, err: said, .. } = run(&["put", "a"]);
    assert!(code == Some(2) && said.contains("''"), "{said}");
    assert_eq!(run(&["get", "a"]).out, "-secret", "nothing was written");
    assert_eq!(run(&["put", "a", ""]).code, Some(0));
    assert_eq!(feed(&cluster, &["put", "n"], b"5\n").code, Some(0));
    let Finished { code, err: said, .. } = run(&["incr", "n"]);
    assert!(code == Some(2) && said.contains("\"5\\n\""), "{said}");
    assert_eq!(run(&["ls", "a"]).out, "a\n");
    assert_eq!(run(&["rm", "a", "n"]).out, "2\n");
    let Finished { code, err: said, .. } = run(&["member", "promote", "n1"]);
    assert!(code == Some(2) && said.contains("node 1 is"), "{said}");
}

#[tokio::test]
async fn a_bad_record_stops_an_import_before_any_write_and_a_stream_at_that_record() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let lines = |wrong: &str| -> String {
        let line = |n: u32| match n {
            1_400 => format!("{wrong}\n"),
            _ => format!("{{\"key\": \"k{n}\", \"value\": \"v\"}}\n"),
        };
        (1..=1_500).map(line).collect()
    };
    let long = serde_json::json!({"key": "k".repeat(5_000), "value": "v"}).to_string();
    for wrong in ["{\"key\": \"k\", \"value\": 7}", "{\"key\": \"\", \"value\": \"v\"}", &long] {
        let file = cluster.dir.path().join("records");
        std::fs::write(&file, lines(wrong)).unwrap();
        let Finished { code, err: said, .. } = feed(&cluster, &["import", "records"], b"");
        assert!(code == Some(2) && said.contains("records:1400: "), "{said}");
        assert!(said.contains("Nothing was written"), "{said}");
        let said = feed(&cluster, &["import"], lines(wrong).as_bytes()).err;
        assert!(said.contains("input:1400: ") && said.contains("Nothing was written"), "{said}");
        assert_eq!(feed(&cluster, &["range", "--count"], b"").out, "0\n");
    }
    let stream = ["import", "--stream", "--format", "json"];
    let Finished { code, err: said, .. } = feed(&cluster, &stream, lines("\tv").as_bytes());
    assert!(code == Some(2) && said.contains("The 1399 records before it are written"), "{said}");
    assert_eq!(feed(&cluster, &["range", "--count"], b"").out, "1399\n");
}

#[tokio::test]
async fn a_range_of_several_pages_is_one_json_value_and_an_ambiguous_line_fails() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let lines: String = (0..2_500).map(|key| format!("k{key:04}\t{key}\n")).collect();
    assert_eq!(feed(&cluster, &["import", "-"], lines.as_bytes()).code, Some(0));
    let Finished { code, out: json, err: said, .. } = feed(&cluster, &["range", "-o", "json"], b"");
    assert_eq!((code, said.as_str()), (Some(0), ""));
    let value: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(value["entries"].as_array().unwrap().len(), 2_500);
    assert_eq!(
        (&value["more"], value["entries"][2_499]["key"].as_str()),
        (&false.into(), Some("k2499"))
    );
    let all = feed(&cluster, &["range"], b"");
    assert_eq!((all.code, all.out, all.err), (Some(0), lines, String::new()));
    assert_eq!(feed(&cluster, &["put", "k0000"], b"two\nlines").code, Some(0));
    let Finished { code, err: said, .. } = feed(&cluster, &["range"], b"");
    assert!(code == Some(2) && said.contains("-o jsonl"), "{said}");
    let refused = feed(&cluster, &["range", "--prefix", &"k".repeat(100_000), "--json"], b"");
    assert!(refused.code != Some(0) && refused.out.is_empty(), "half a value: {refused:?}");
    let none = feed(&cluster, &["range", "--prefix", "nothing", "--json"], b"").out;
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&none).unwrap()["entries"],
        serde_json::json!([])
    );
}

#[tokio::test]
async fn flags_of_other_stores_get_a_hint_to_the_equivalent_here() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    for (words, answer) in [
        (["get", "user/", "--prefix"], "quorate range --prefix"),
        (["get", "user/", "--stale"], "--consistency stale"),
        (["get", "user/", "--keys-only"], "quorate ls"),
    ] {
        let Finished { code, err: said, .. } = feed(&cluster, &words, b"");
        assert!(code == Some(2) && said.contains(answer), "{words:?}: {said}");
    }
    let Finished { code, err: said, .. } = feed(&cluster, &["range", "user/*"], b"");
    assert!(code == Some(0) && said.contains("--prefix 'user/'"), "{said}");
}
