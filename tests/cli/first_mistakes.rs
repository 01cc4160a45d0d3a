//! A new user's mistakes, each with the next step that its answer must name.

use std::path::Path;
use std::process::{Command, Stdio};

use quorate_harness::raw::http;
use quorate_harness::{Cluster, Finished, Setup, run};
use tempfile::TempDir;

use crate::quorate;

/// Command lines that cannot be parsed. A unit test parses each command that these hints advise.
const WRONG_USAGE: &[(&str, &str)] = &[
    ("start", "quorate cluster"),
    ("agent -dev", "quorate cluster"),
    ("stop", "Ctrl-C"),
    ("init", "quorate config init"),
    ("node 1", "quorate node --id ID"),
    ("node --port 8000", "quorate config init"),
    ("cluster my.toml", "--config FILE"),
    ("config check my.toml", "--config FILE"),
    ("backup all.db", "quorate backup save FILE"),
    ("cluster status", "quorate status"),
    ("--id 1 node", "goes after the command"),
    ("PUT a b", "lower case: quorate put"),
    ("'get a'", "without quotes"),
    ("get", "quorate get --help"),
    ("get a b", "quorate range --prefix"),
    ("put a -param", "quorate put KEY -- -VALUE"),
    ("put a b --tll 5s", "did you mean --ttl?"),
    ("endpoint health", "quorate status"),
    ("del --prefix ''", "quorate del --all"),
    ("del a/ --prefix", "quorate del --prefix PREFIX"),
    ("--json -w json watch a --rev=3", "--from REVISION"),
    ("ls --recursive /", "listed anyway"),
    ("snapshot restore file", "quorate restore FILE"),
    ("lease timetolive 1", "quorate lease show"),
    ("--user root:word get a", "--token-file FILE"),
    ("-p 7101 get a", "--endpoints HOST:PORT"),
    ("KEYS '*'", "quorate ls"),
    ("set a b EX 60", "--ttl 60s"),
    ("kv get a", "leave out kv"),
    ("get -recurse a/", "quorate range --prefix"),
    ("rm -rf a/", "quorate del --prefix"),
    ("range -prefix=a", "two dashes: --prefix"),
];

/// Runs `quorate ARGUMENTS` through a shell.
fn typed(folder: &Path, arguments: &str) -> Finished {
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("exec \"$0\" {arguments}")).arg(quorate());
    shell.env_remove("QUORATE_ENDPOINTS").env_remove("ETCDCTL_ENDPOINTS");
    run(shell.current_dir(folder).stdin(Stdio::null()))
}

#[track_caller]
fn assert_hint(folder: &Path, arguments: &str, code: i32, hint: &str) -> Finished {
    let answer = typed(folder, arguments);
    assert!(answer.code == Some(code) && answer.err.contains(hint), "{arguments}: {}", answer.err);
    answer
}

#[test]
fn wrong_usage_is_answered_with_the_problem_and_the_next_step() {
    let folder = TempDir::new().unwrap();
    for (arguments, hint) in WRONG_USAGE {
        let answer = assert_hint(folder.path(), arguments, 2, hint);
        assert!(answer.out.is_empty() && answer.err.lines().count() == 2, "{}", answer.text());
    }
    assert_hint(folder.path(), "-h localhost -p 7101 ping", 0, "--endpoints HOST:PORT");
    assert_eq!(typed(folder.path(), "get --help").err, "");
}

#[test]
fn a_command_that_reaches_no_node_says_what_to_start_or_to_check() {
    let cluster = Setup::new(quorate(), 1).prepare();
    let named = format!("--endpoints {} get a", cluster.endpoint(1));
    for (arguments, code, hint) in [
        ("get a", 69, "`quorate cluster`"),
        ("status", 69, "`quorate cluster`"),
        ("backup save all.backup", 69, "--stale"),
        ("leader", 69, "`quorate doctor`"),
        ("--config new.toml node --id 1", 78, "`quorate config init`"),
        ("put a=b", 2, "space between the key and the value"),
        (&named, 69, "has their client addresses"),
        ("--endpoints 7101 get a", 2, "no host, such as 127.0.0.1"),
        ("--endpoints tcp://127.0.0.1:1 get a", 2, "has a scheme"),
        ("--endpoints http://127.0.0.1:1/ui/ get a", 2, "has a path"),
    ] {
        assert_hint(cluster.dir.path(), &format!("--timeout-ms 100 {arguments}"), code, hint);
    }
}

#[test]
fn a_misplaced_setting_is_sent_to_its_section() {
    let folder = TempDir::new().unwrap();
    for (lines, hint) in [
        ("heartbeat_ms = 50", "move it to [raft]"),
        ("heartbeat = 50", "`heartbeat_ms` in [raft]?"),
        ("[[node]]\nheartbeat_ms = 50", "move it to [raft]"),
        ("[storage]\ndata_dir = 'a'", "move it to [[node]]"),
        ("[[node]]\nport = 7101", "client = \"host:port\""),
        ("[[node]]\nclient = 7101", "\"host:port\", in quotes"),
    ] {
        std::fs::write(folder.path().join("config.toml"), format!("[cluster]\n{lines}\n")).unwrap();
        assert_hint(folder.path(), "config check", 78, hint);
    }
    std::fs::write(folder.path().join("config.toml"), "[node]\nid = 1\n[node]\nid = 2\n").unwrap();
    let answer = assert_hint(folder.path(), "config check", 78, "use two brackets");
    assert!(!answer.err.contains("duplicate"), "{}", answer.err);
}

#[tokio::test]
async fn a_mistake_at_a_running_node_gets_advice_that_works() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let folder = cluster.dir.path();
    let patient = |arguments: &str| format!("--timeout-ms 60000 {arguments}");
    cluster.quorate(&["put", "a/1", "x"]).success();
    cluster.quorate(&["put", "b", "y"]).success();
    // The mistake, its exit code and output; the advice, what completes it, and its output.
    for (mistake, code, out, advice, rest, result) in [
        ("range a/", 0, "a/1\tx\nb\ty\n", "range --prefix 'a/'", "", "a/1\tx\n"),
        ("get a/", 1, "", "range --prefix 'a/'", "", "a/1\tx\n"),
        ("ls 'a*'", 0, "", "ls --prefix 'a'", "", "a/1\n"),
        ("export all.json", 0, "", "export > FILE", "", ""),
        ("ls /", 0, "", "ls", "", "a/1\nb\n"),
        ("watch a/ --until-revision 1", 0, "", "watch --prefix 'a/'", "--until-revision 1", ""),
        ("del 'a/*'", 1, "0\n", "del --prefix 'a/'", "--yes", "1\n"),
    ] {
        let hint = format!("quorate {advice}\n");
        assert_eq!(assert_hint(folder, &patient(mistake), code, &hint).out, out);
        let advised = typed(folder, &patient(&format!("{advice} {rest}")));
        assert!(!advised.err.contains("For a"), "{}", advised.err);
        assert_eq!(advised.success(), result);
    }
    assert_hint(folder, &patient("del '*.tmp'"), 1, "--prefix PREFIX");
    assert!(!typed(folder, &patient("range a/ --quiet")).err.contains("--prefix"));
    assert_hint(folder, &patient("lock n --ttl 1h -- 'echo hi'"), 74, "-- sh -c 'COMMAND'");
    assert_eq!(typed(folder, &patient("lock m --ttl 1h -- sh -c 'echo hi'")).success(), "hi\n");
    assert_hint(folder, &patient("member remove 9"), 2, "n9 is not a member");
    let recover = format!("recover --from '{}' --out all.backup", cluster.data_dir(1).display());
    assert_hint(folder, &recover, 73, "quorate backup save FILE --stale");
    // The advised export has left a file of that name.
    std::fs::remove_file(folder.join("FILE")).unwrap();
    typed(folder, &patient("backup save FILE --stale")).success();
    assert_hint(folder, "restore FILE --single-node", 65, "move the directory aside");

    let get = |path: &str| http(cluster.endpoint(1), &format!("GET {path}"), b"").unwrap();
    for path in ["/", "/v2/keys/b", "/b", "/status"] {
        let (status, body) = get(path);
        let named = ["/ui/", "/v1/kv/KEY", "/v1/session"].map(|path| body.contains(path));
        assert_eq!((status, named), (404, [true; 3]), "{body}");
    }
    for path in ["/ui/", "/v1/kv/b", "/v1/status"] {
        assert_eq!(get(path).0, 200, "{path}");
    }
    let (status, body) = get("/v1/kv/a?recurse");
    assert!(status == 400 && body.contains("/v1/kv?prefix="), "{body}");
    assert_eq!(get("/v1/kv?prefix=a").0, 200);
}
