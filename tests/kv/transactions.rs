//! Multi-key operations on real processes: the commands, and a bank whose total stays constant
//! while leaders are killed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_client::{Client, Consistency, Error, KeyRange, KeyValue, Range, Txn};
use quorate_harness::{Cluster, TIMEOUT, run_with_input, split, wait_for};
use serde_json::Value;

use crate::quorate;

#[tokio::test]
async fn ranges_are_printed_counted_and_removed() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nrange_page_entries = 2");
    cluster.leader().await;
    let ended = |words: &str| run_with_input(cluster.command(&split(words)), b"").code_and_out();
    for key in ["a/1", "a/2", "a/3", "b"] {
        ended(&format!("put {key} v{key}"));
    }
    // The range spans several pages.
    let all = "a/1\tva/1\na/2\tva/2\na/3\tva/3\n";
    assert_eq!(ended("range --prefix a/"), (Some(0), all.to_owned()));
    assert_eq!(ended("range --keys --reverse"), (Some(0), "b\na/3\na/2\na/1\n".to_owned()));
    assert_eq!(ended("range --keys a/2 b --limit 5"), (Some(0), "a/2\na/3\n".to_owned()));
    assert_eq!(ended("range --keys --limit 3 a"), (Some(0), "a/1\na/2\na/3\n".to_owned()));
    assert_eq!(ended("range --count"), (Some(0), "4\n".to_owned()));
    assert_eq!(ended("range --prefix nothing"), (Some(0), String::new()));
    let (_, page) = ended("range --limit 3 --json");
    let page: Value = serde_json::from_str(&page).unwrap();
    assert_eq!((&page["more"], &page["entries"][2]["value"]), (&true.into(), &"va/3".into()));
    // There is no terminal to ask for confirmation.
    let refused = run_with_input(cluster.command(&split("del --prefix a/")), b"");
    assert_eq!(refused.code_and_out(), (Some(2), String::new()));
    let text = refused.err;
    assert!(text.contains("remove 3 keys that begin with \"a/\"?"), "{text}");
    assert_eq!(ended("del --prefix a/ --yes"), (Some(0), "3\n".to_owned()));
    assert_eq!(ended("del --prefix a/ --yes"), (Some(1), "0\n".to_owned()));
    assert_eq!(ended("range --keys"), (Some(0), "b\n".to_owned()));
}

#[tokio::test]
async fn a_transaction_is_read_from_a_file_and_says_which_branch_it_took() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let lock = "version(lock) = 0\n\nput lock me\nincr locks\n\nget lock\n";
    assert_eq!(
        run_with_input(cluster.command(&split("txn")), lock.as_bytes()).code_and_out(),
        (Some(0), "OK\n1\n".to_owned())
    );
    let lost = run_with_input(cluster.command(&split("txn -")), lock.as_bytes());
    assert_eq!(lost.code_and_out(), (Some(1), "me\n".to_owned()));
    assert!(lost.err.contains("a condition did not hold"));
    let json = r#"{"success": [{"put": {"key": "a", "value": "1"}}, {"range": {"prefix": "a"}}]}"#;
    let (code, done) =
        run_with_input(cluster.command(&split("txn --json")), json.as_bytes()).code_and_out();
    let done: Value = serde_json::from_str(&done).unwrap();
    assert_eq!((code, &done["revision"]), (Some(0), &3.into()));
    assert_eq!(done["results"][1]["entries"][0]["value"], "1");
    let pay = |text: &[u8]| run_with_input(cluster.command(&split("txn")), text).code_and_out();
    assert_eq!(pay(b"value(locks) > 05\n\nincr locks -5\n"), (Some(1), String::new()));
    assert_eq!(pay(b"value(locks) < 05\n\nincr locks 5\n"), (Some(0), "6\n".to_owned()));
    assert_eq!(pay(b"value(lock) > 5\n\nnothing\n\ndel a\n"), (Some(2), String::new()));
    // The transaction writes nothing, and the error names the failing step.
    let fails = run_with_input(cluster.command(&split("txn")), b"\nput a 2\nincr lock\n");
    assert_eq!(fails.code_and_out(), (Some(2), String::new()));
    assert!(fails.err.contains("success[1]: "));
    assert_eq!(
        run_with_input(cluster.command(&split("get a")), b"").code_and_out(),
        (Some(0), "1".to_owned())
    );
}

#[tokio::test]
async fn a_transaction_with_a_misspelt_field_does_nothing() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    for key in ["a", "b", "c"] {
        run_with_input(cluster.command(&split(&format!("put {key} 1"))), b"");
    }
    for (text, place, meant) in [
        ("{\"success\": [\n{\"delete_range\": {\"start\": \"a\",\n\"ende\": \"b\"}}]}", 3, "end"),
        (
            "{\"success\": [{\"delet_range\": {\"start\": \"a\", \"end\": \"b\"}}]}",
            1,
            "delete_range",
        ),
        ("\n\ndel --perfix a", 3, "--prefix"),
    ] {
        let refused = run_with_input(cluster.command(&split("txn")), text.as_bytes());
        let said = refused.err;
        assert_eq!(refused.code, Some(2), "{said}");
        assert!(said.contains(&format!("line {place}: ")), "{said}");
        assert!(said.contains(&format!("did you mean \"{meant}\"?")), "{said}");
    }
    assert_eq!(
        run_with_input(cluster.command(&split("range --count")), b"").code_and_out(),
        (Some(0), "3\n".to_owned())
    );
    // Empty input suggests that the program producing it failed, so it must not count as success.
    assert_eq!(
        run_with_input(cluster.command(&split("txn")), b"\n").code_and_out(),
        (Some(2), String::new())
    );
}

const ACCOUNTS: u64 = 5;
const TOTAL: i64 = 500;

fn account(number: u64) -> String {
    format!("bank/{}", number % ACCOUNTS)
}

fn balance(entry: &KeyValue) -> i64 {
    std::str::from_utf8(&entry.value).unwrap().parse().unwrap()
}

/// Transfers money until stopped. Returns the number of transfers.
async fn teller(client: Client, seed: u64, stop: &AtomicBool) -> u64 {
    let mut moved = 0;
    let mut turn = seed;
    while !stop.load(Ordering::SeqCst) {
        turn += 1;
        let from = account(turn);
        let to = account(turn * 3 + 1 + seed);
        let Ok(read) = client.get(from.clone()).await else { continue };
        let entry = read.entry.unwrap();
        if from == to || balance(&entry) < 7 {
            continue;
        }
        let transfer = Txn::new()
            .if_mod_revision(from.clone(), entry.mod_revision)
            .increment(from, -7)
            .increment(to, 7);
        match client.transaction(transfer).await {
            Ok(done) => moved += u64::from(done.succeeded),
            Err(Error::Unknown { .. } | Error::Unreachable { .. }) => {}
            Err(error) => panic!("{error}"),
        }
    }
    moved
}

/// Checks the total until stopped. Returns the number of checks.
async fn auditor(client: Client, consistency: Consistency, stop: &AtomicBool) -> u64 {
    let mut seen = 0;
    let mut last = 0;
    while !stop.load(Ordering::SeqCst) {
        tokio::time::sleep(Duration::from_millis(5)).await;
        let range = Range { consistency, ..Range::of(KeyRange::prefix("bank/")) };
        let Ok(found) = client.page(range).await else { continue };
        if found.entries.is_empty() && consistency == Consistency::Stale {
            continue;
        }
        let balances: Vec<i64> = found.entries.iter().map(balance).collect();
        assert_eq!(balances.iter().sum::<i64>(), TOTAL, "{balances:?}");
        assert!(balances.iter().all(|balance| *balance >= 0), "{balances:?}");
        assert!(consistency == Consistency::Stale || found.revision >= last, "back in time");
        seen += 1;
        last = found.revision;
    }
    seen
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn no_money_is_made_or_lost_while_leaders_are_killed() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let endpoints = cluster.endpoints();
    let connect = async |stale: bool| {
        let builder = Client::builder().endpoints(endpoints.clone()).sessionless(stale);
        builder.deadline(TIMEOUT).connect().await.unwrap()
    };
    let open = (0..ACCOUNTS).fold(Txn::new().if_absent(account(0)), |open, number| {
        open.put(account(number), (TOTAL / 5).to_string())
    });
    assert!(connect(false).await.transaction(open).await.unwrap().succeeded);
    let stop = AtomicBool::new(false);
    let killer = async {
        for _ in 0..3 {
            let leader = cluster.leader().await;
            let before = cluster.status(leader).await.map_or(0, |status| status.revision);
            wait_for("transfers", TIMEOUT, async || {
                (cluster.status(leader).await?.revision > before + 200).then_some(())
            })
            .await;
            cluster.kill(leader);
            cluster.leader().await;
            cluster.start_node(leader);
        }
        stop.store(true, Ordering::SeqCst);
    };
    let (_, one, other, looked, stale) = tokio::join!(
        killer,
        teller(connect(false).await, 1, &stop),
        teller(connect(false).await, 2, &stop),
        auditor(connect(false).await, Consistency::Linearizable, &stop),
        auditor(connect(true).await, Consistency::Stale, &stop),
    );
    assert!(one + other > 20 && looked > 20 && stale > 20, "{one} {other} {looked} {stale}");
    cluster.settled().await;
}
