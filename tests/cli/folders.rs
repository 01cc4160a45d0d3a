//! `ls --delimiter` lists one level of keys.

use bytes::Bytes;
use quorate_client::Client;
use quorate_harness::Cluster;
use serde_json::json;

use super::history_and_rollback::{json, run};
use crate::quorate;

async fn put_all(client: &Client, keys: impl Iterator<Item = String>) {
    let puts = keys.map(|key| client.put(key, "1").into_future());
    futures_util::future::try_join_all(puts).await.unwrap();
}

#[tokio::test]
async fn each_folder_is_listed_once_in_every_format() {
    // With such short pages, every kind of row comes last in one of them.
    let cluster = Cluster::start(quorate(), 1, "[limits]\nrange_page_entries = 2\n");
    let client = cluster.client().await;
    let keys =
        ["a", "a/", "a/1", "a/b/1", "a/b/2", "a/b/3", "a/b0", "a0", "c::d::e", "c::f", "z/1"];
    put_all(&client, keys.into_iter().map(String::from)).await;
    for key in [&b"y\xff1"[..], b"y\xff2", b"y\xff3", b"\xff1", b"\xff2", b"\xff3"] {
        client.put(Bytes::from_static(key), "1").await.unwrap();
    }
    for (arguments, rows) in [
        ("--delimiter / --limit 4", "a a/ a0 c::d::e"),
        ("a --delimiter /", "a a/ a0"),
        ("--prefix a/ --delimiter /", "a/ a/1 a/b/ a/b0"),
        ("c:: --delimiter ::", "c::d:: c::f"),
        ("nothing --delimiter /", ""),
    ] {
        let listed = run(&cluster, &format!("ls {arguments}")).success();
        assert_eq!(listed.lines().collect::<Vec<_>>().join(" "), rows, "{arguments}");
    }
    // No key can follow these folders: the first within its prefix, the second at all.
    for (prefix, folder) in [("y", "ef8="), ("", "/w==")] {
        let arguments = ["ls", prefix, "--escaped", "--delimiter", r"\xff", "-o", "jsonl"];
        let listed = cluster.quorate(&arguments).success();
        let last = format!(r#"{{"folder":true,"key_base64":"{folder}"}}"#);
        assert_eq!(listed.lines().last(), Some(&*last));
    }
    let cut = json(&cluster, "ls a --delimiter / --limit 2");
    assert_eq!(cut["entries"][0], json(&cluster, "ls a --limit 1")["entries"][0]);
    assert_eq!(cut["entries"][1], json!({"key": "a/", "folder": true}));
    assert_eq!(cut["more"], true);
    assert_eq!(json(&cluster, "ls a/b/ --delimiter / --limit 3")["more"], false);
    assert!(run(&cluster, "ls a --delimiter / -o table").success().contains("FOLDER"));
    assert_eq!(cluster.quorate(&["ls", "--delimiter", ""]).code, Some(2));
}

#[tokio::test]
async fn a_level_is_of_one_revision_or_fails_for_lack_of_a_history() {
    for storage in ["", "history_bytes = 0\n"] {
        let settings = format!("{storage}[limits]\nrange_page_entries = 2\n");
        let cluster = Cluster::start(quorate(), 1, &settings);
        let client = cluster.client().await;
        put_all(&client, (0..100).map(|number| format!("m{number}/key"))).await;
        let base = client.put("a", "1").await.unwrap().revision;
        // Each further revision adds a folder, and the listing reaches those last.
        let writer = tokio::spawn(async move {
            for number in 0..2_000 {
                client.put(format!("z{number}/key"), "1").await.unwrap();
            }
        });
        let list = move || run(&cluster, "ls --delimiter / --json --quiet");
        let listed = tokio::task::spawn_blocking(list).await.unwrap();
        writer.abort();
        if !storage.is_empty() && listed.code == Some(1) {
            assert!(listed.out.is_empty() && listed.err.contains("compacted"), "{listed:?}");
            continue;
        }
        let listed: serde_json::Value = serde_json::from_str(&listed.success()).unwrap();
        let added = listed["revision"].as_u64().unwrap() - base;
        let is_exact = listed["entries"].as_array().unwrap().len() as u64 == 101 + added;
        assert!(is_exact, "{storage}{listed}");
    }
}
