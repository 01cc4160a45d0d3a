//! Watches on real processes, with restarts, clients that do not read, and thousands of
//! watchers.

use std::assert_matches;
use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use futures_util::future::join_all;
use quorate_client::{Error, EventKind, KeyRange, Watch, Watched, Watching};
use quorate_harness::load::Load;
use quorate_harness::mit_labs::length;
use quorate_harness::raw::{BlockingSocket, encoded};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for, wait_until};
use quorate_protocol::wire::client::{Hello, Op, Replies, WatchOp, decode_event};

use crate::quorate;

fn prefix(prefix: &'static str) -> Watch {
    Watch::of(Watched::Prefix(prefix.into()))
}

/// Collects the key and value of each event up to revision `last`.
async fn seen_until(watching: &mut Watching, last: u64) -> BTreeMap<u64, (String, String)> {
    let mut seen = BTreeMap::new();
    let mut before = 0;
    while before < last {
        let next = tokio::time::timeout(TIMEOUT, watching.next()).await;
        let told = next.unwrap_or_else(|_| panic!("nothing after revision {before}")).unwrap();
        assert!(told.revision > before || told.events.is_empty(), "out of order");
        before = before.max(told.revision);
        for event in told.events {
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            let entry = (text(&event.entry.key), text(&event.entry.value));
            assert!(seen.insert(told.revision, entry).is_none(), "one write, one revision");
        }
    }
    seen
}

/// Reads a watch's events up to revision `last`. Returns their revisions, or an error if the watch
/// ends first.
fn read_until(socket: &mut BlockingSocket, last: u64) -> Result<Vec<u64>, u64> {
    let mut told = Vec::new();
    while told.last() != Some(&last) {
        let frame = socket.read().unwrap();
        for reply in Replies::new(&frame).map(Result::unwrap) {
            match reply.result {
                Ok(event) if reply.event => told.push(decode_event(&event).unwrap().revision),
                Ok(_) => {}
                Err(failure) => return Err(failure.revision.expect("where to go on")),
            }
        }
    }
    Ok(told)
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_slow_watcher_gets_its_events_later_and_blocks_nobody() {
    const WRITES: u64 = 3_000;
    // Few checkpoints: each takes extra memory, at a time that depends on the load.
    let more = "history_bytes = 40_000_000\n[raft]\nsnapshot_bytes = 1_000_000_000\n\
                snapshot_entries = 1_000_000_000\n[limits]\nwatch_lag_events = 100\n";
    let cluster = Setup::new(quorate(), 1).more(more).count_heap().start();
    cluster.leader().await;
    let mut deaf = BlockingSocket::connect(&cluster.addresses[&1]).unwrap();
    let hello = Op::Hello(Hello { session: Some(0), ..Hello::default() });
    let watch = Op::Watch(WatchOp::Begin(prefix("a").into()));
    assert!(deaf.send(&encoded(&[(0, hello), (1, watch)]), TIMEOUT));
    let answered = deaf.read().unwrap();
    assert_eq!(Replies::new(&answered).next().unwrap().unwrap().id, 0);
    let client = cluster.client().await;
    let mut other = client.watch(prefix("a")).await.unwrap();
    // Each write is one revision. A watcher that reads gets them all, even while another is
    // stalled.
    let mut last = 1;
    let mut write = async |value: String| {
        for _ in 0..WRITES / 300 {
            last += 300;
            let writing = join_all((0..300).map(|_| client.put("a", value.clone())));
            let (written, seen) = tokio::join!(writing, seen_until(&mut other, last));
            assert!(written.iter().all(Result::is_ok) && seen.len() == 300);
        }
        last
    };
    // Write more than the sockets hold, so that the watcher lags, but less than the node keeps.
    let last = write("x".repeat(8_000)).await;
    let told = read_until(&mut deaf, last);
    assert_eq!(told, Ok((2..=last).collect()), "all, in order, once");
    // Now write more than the node keeps: the watcher gets the revision to resume from. The node's
    // memory stops growing once its log and history are full.
    write("y".repeat(8_000)).await;
    let full = cluster.heap(1).live;
    for _ in 0..2 {
        write("y".repeat(8_000)).await;
        // A round writes 23 MiB. Work in the background can take more than 8 MiB for a moment.
        wait_until("no more memory than before", || cluster.heap(1).live < full + (8 << 20));
    }
    let last = client.put("a", "the last one").await.unwrap().revision;
    let resume = read_until(&mut deaf, last).unwrap_err();
    assert!((WRITES + 2..=last).contains(&resume), "{resume} of {last}");
    let gone = client.watch(Watch { from_revision: 2, ..prefix("a") }).await.unwrap_err();
    assert_matches!(gone, Error::Compacted { revision, .. } if revision >= resume);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn five_thousand_watchers_get_each_write_with_bounded_memory() {
    const CONNECTIONS: usize = 40;
    const EACH: usize = 125;
    let cluster = Setup::new(quorate(), 1).count_heap().start();
    cluster.leader().await;
    let writer = cluster.client().await;
    let clients = join_all((0..CONNECTIONS).map(async |_| cluster.client().await)).await;
    let begin = clients.iter().flat_map(|client| (0..EACH).map(|_| client.watch(prefix("a"))));
    let mut watchers: Vec<Watching> =
        join_all(begin).await.into_iter().map(Result::unwrap).collect();
    let mut live = Vec::new();
    for round in 0..3 {
        let mut last = 0;
        for _ in 0..5 {
            last = writer.put("a", format!("{round}")).await.unwrap().revision;
        }
        for watching in &mut watchers {
            assert_eq!(seen_until(watching, last).await.len(), 5);
        }
        live.push(cluster.heap(1).live);
    }
    assert!(live[2] < live[0] + (4 << 20), "{live:?}");
    drop(watchers);
    wait_for("the end of all watches", TIMEOUT, async || {
        let address = &cluster.addresses[&1];
        let (_, text) = quorate_harness::raw::http(address, "GET /metrics", b"").ok()?;
        text.lines().any(|line| line == "quorate_client_watches 0").then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn quiet_watches_survive_a_rolling_restart_under_load() {
    const CLIENTS: usize = 10;
    let each = length(100, 20);
    // The history is too short to keep the revision at which the watches started.
    let mut cluster = Cluster::start(quorate(), 3, "history_bytes = 1_000_000\n");
    cluster.leader().await;
    let client = cluster.client().await;
    let clients = join_all((0..CLIENTS).map(async |_| cluster.client().await)).await;
    let begin = clients.iter().flat_map(|client| (0..each).map(|_| client.watch(prefix("quiet/"))));
    let mut watchers: Vec<Watching> =
        join_all(begin).await.into_iter().map(Result::unwrap).collect();
    let written = join_all((0..300).map(|_| client.put("busy", "x".repeat(8_000)))).await;
    assert!(written.iter().all(Result::is_ok));
    let load = Load::start(2, &cluster.endpoints()).await;
    for id in cluster.ids() {
        assert_eq!(cluster.stop(id), Some(0));
        cluster.start_node(id);
        wait_for("a node that has caught up", TIMEOUT, async || {
            let answer = quorate_harness::raw::http(cluster.endpoint(id), "GET /readyz", b"");
            answer.is_ok_and(|(code, _)| code == 200).then_some(())
        })
        .await;
    }
    let last = client.put("quiet/one", "at last").await.unwrap().revision;
    for watching in &mut watchers {
        let seen = seen_until(watching, last).await;
        assert_eq!(
            seen.into_values().collect::<Vec<_>>(),
            [("quiet/one".into(), "at last".into())]
        );
    }
    load.finish(&client).await;
}

#[tokio::test]
async fn the_command_continues_after_a_delete_too_large_to_send_with_its_values() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let client = cluster.client().await;
    for number in 10..30 {
        client.put(format!("img/{number}"), vec![b'x'; 1_000_000]).await.unwrap();
    }
    let mut command = Command::new(quorate());
    command.arg("--config").arg(&cluster.config).args(["watch", "--prefix", "img/", "-o", "jsonl"]);
    command.args(["--until-revision", "23"]).stdin(Stdio::null()).stdout(Stdio::piped());
    let child = command.spawn().unwrap();
    wait_for("the watch", TIMEOUT, async || {
        let answer = quorate_harness::raw::http(cluster.endpoint(1), "GET /metrics", b"");
        answer.ok()?.1.lines().any(|line| line == "quorate_client_watches 1").then_some(())
    })
    .await;
    let removed = client.delete_range(KeyRange::prefix("img/")).await.unwrap();
    assert_eq!((removed.deleted, removed.revision), (20, 22));
    client.put("img/new", "1").await.unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success());
    let gone = (10..30).map(|number| {
        format!("{{\"key\":\"img/{number}\",\"kind\":\"delete\",\"revision\":22}}\n")
    });
    let new = "{\"key\":\"img/new\",\"kind\":\"put\",\"previous\":null,\"revision\":23,\"value\":\"1\"}\n";
    let expected = gone.chain([new.to_owned()]).collect::<String>();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
}

#[tokio::test]
async fn the_command_prints_events_runs_commands_and_ends_where_it_should() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let client = cluster.client().await;
    client.put("config/limit", "10").await.unwrap();
    client.put("config/limit", "11").await.unwrap();
    client.delete("config/limit").await.unwrap();
    let last = client.put("other", "").await.unwrap().revision.to_string();
    let watch = |words: &[&str]| {
        let mut command = Command::new(quorate());
        command.arg("--config").arg(&cluster.config).args(["watch", "--from", "1"]);
        command.args(["--until-revision", &last]).args(words).stdin(Stdio::null());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(
        watch(&["--prefix", "config/", "-o", "jsonl"]),
        "{\"key\":\"config/limit\",\"kind\":\"put\",\"previous\":null,\"revision\":2,\"value\":\"10\"}\n\
         {\"key\":\"config/limit\",\"kind\":\"put\",\"previous\":\"10\",\"revision\":3,\"value\":\"11\"}\n\
         {\"key\":\"config/limit\",\"kind\":\"delete\",\"previous\":\"11\",\"revision\":4}\n"
    );
    assert_eq!(
        watch(&["config/limit"]),
        "2\tput\tconfig/limit\t10\n3\tput\tconfig/limit\t11\n4\tdelete\tconfig/limit\n"
    );
    let command = "echo $QUORATE_EVENT $QUORATE_KEY $QUORATE_REVISION \"$QUORATE_VALUE\" $(cat)";
    assert_eq!(
        watch(&["--prefix", "", "--exec", command]),
        "put config/limit 2 10 10\nput config/limit 3 11 11\ndelete config/limit 4 \nput other 5 \n"
    );
    let mut watching = client.watch(prefix("config/")).await.unwrap();
    client.put("config/limit", "12").await.unwrap();
    assert_eq!(watching.next().await.unwrap().events[0].kind, EventKind::Put);
}
