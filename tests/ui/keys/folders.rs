//! Exporting and deleting a folder.

use quorate_harness::wait_until;

use super::*;

async fn put_numbered(client: &Client, folder: &str, count: usize) {
    let puts = (0..count).map(|at| client.put(format!("{folder}{at:03}"), "1").into_future());
    futures_util::future::try_join_all(puts).await.unwrap();
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn an_export_is_that_of_the_command_at_one_revision_and_can_be_imported() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "[limits]\nrange_page_entries = 5\n");
    let client = cluster.client().await;
    put_numbered(&client, "a/", 100).await;
    client.put("a0", "outside").await.unwrap();
    client.put(Bytes::from_static(b"a/\xff"), Bytes::from_static(b"\xfe\0")).await.unwrap();
    client.put("a/\"é\n", "\u{feff}\0\u{8}\u{1b}\u{7f}\u{2028}\r\n\\/🔑").await.unwrap();
    client.put("a/", "").await.unwrap();
    let writer = tokio::spawn(async move {
        for number in 0..10_000 {
            client.put("a/z", number.to_string()).await.unwrap();
        }
    });
    browser.open(&format!("http://{}/ui/#keys/a/", cluster.endpoint(1))).await;
    browser.until(&button("000")).await;
    let file = download(&mut browser, &cluster, "Export folder").await;
    writer.abort();
    let exported = std::fs::read_to_string(&file).unwrap();
    let revision = file.file_stem().unwrap().to_str().unwrap().strip_prefix("a-").unwrap();
    assert_eq!(exported, cluster.quorate(&["export", "a/", "--revision", revision]).success());
    let empty = Cluster::start(quorate(), 1, "");
    empty.leader().await;
    empty.quorate(&["import", file.to_str().unwrap()]).success();
    assert_eq!(empty.quorate(&["export"]).success(), exported);
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn only_the_counted_keys_are_deleted_and_the_named_command_brings_them_back() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    put_numbered(&client, "a/b/", 300).await;
    client.put("a0", "outside").await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/a/", cluster.endpoint(1))).await;
    press(&mut browser, "Delete folder").await;
    until_text(&mut browser, "hold 300 keys").await;
    assert_eq!(browser.value("document.activeElement.textContent").await, "Cancel");
    client.put("a/b/007", "changed").await.unwrap();
    client.put("a/b/100+", "added").await.unwrap();
    let before = cluster.quorate(&["export"]).success();
    press(&mut browser, "Delete 300 keys").await;
    until_text(&mut browser, "Deleted 299 of 300 keys in a/. 2 keys left: added or changed").await;
    assert_eq!(cluster.quorate(&["ls"]).success(), "a/b/007\na/b/100+\na0\n");
    let line = "delete the prefix \"a/\": removed 299 keys";
    wait_until("the event", || cluster.quorate(&["events"]).out.contains(line));
    wait_until("the audit line", || cluster.last_lines(1, usize::MAX).contains(line));
    // The command stays through the user's next change.
    press(&mut browser, "▸ b/").await;
    press(&mut browser, "007").await;
    press(&mut browser, "Edit").await;
    browser.value("document.querySelector('textarea').value = 'edited'").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "Wrote a/b/007").await;
    run_offered_command(&mut browser, &cluster).await;
    assert_eq!(cluster.quorate(&["export"]).success(), before.replace("changed", "edited"));
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

async fn run_offered_command(browser: &mut Browser, cluster: &Cluster) {
    let command = browser.value("document.querySelector('.changes code').textContent").await;
    let words: Vec<_> = command.as_str().unwrap().split(' ').skip(1).chain(["--yes"]).collect();
    cluster.quorate(&words).success();
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_deletion_goes_on_across_a_failover_and_takes_one_revision() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, "[limits]\ntxn_ops = 4\n");
    let client = cluster.client().await;
    put_numbered(&client, "a/", 600).await;
    let leader = cluster.leader().await;
    let before = client.put("b", "outside").await.unwrap().revision;
    browser.open(&format!("http://{}/ui/#keys/a/", cluster.endpoint(1 + leader % 3))).await;
    press(&mut browser, "Delete folder").await;
    until_text(&mut browser, "hold 600 keys").await;
    cluster.kill(leader);
    press(&mut browser, "Delete 600 keys").await;
    until_text(&mut browser, "Deleted 600 keys in a/.").await;
    assert_eq!(cluster.quorate(&["ls"]).success(), "b\n");
    assert_eq!(client.get("b").await.unwrap().revision, before + 1);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_deletion_with_an_unknown_outcome_offers_the_command_too() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    put_numbered(&cluster.client().await, "a/", 20).await;
    let before = cluster.quorate(&["export"]).success();
    browser.open(&format!("http://{}/ui/#keys/a/", cluster.endpoint(1))).await;
    // If its connection closes, a browser either fails the request, or silently sends it again.
    for instead in ["Promise.reject(new TypeError())", "send(url, request)"] {
        reload(&mut browser).await;
        press(&mut browser, "Delete folder").await;
        until_text(&mut browser, "hold 20 keys").await;
        let lose_answers = format!(
            "((send) => void (window.fetch = (url, request) => send(url, request).then(\
             (answer) => request.method === 'DELETE' ? {instead} : answer)))(fetch)"
        );
        browser.value(&lose_answers).await;
        press(&mut browser, "Delete 20 keys").await;
        until_text(&mut browser, "The outcome is unknown. The 20 keys in a/ may have been").await;
        assert_eq!(cluster.quorate(&["ls"]).success(), "");
        run_offered_command(&mut browser, &cluster).await;
        assert_eq!(cluster.quorate(&["export"]).success(), before);
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_deletion_that_cannot_be_undone_says_so_beforehand() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "history_bytes = 10_000\nhistory_ms = 0\n");
    put_numbered(&cluster.client().await, "a/", 100).await;
    browser.open(&format!("http://{}/ui/#keys/a/", cluster.endpoint(1))).await;
    press(&mut browser, "Delete folder").await;
    until_text(&mut browser, "This cannot be undone: the keys do not fit in the history").await;
    press(&mut browser, "Delete 100 keys for good").await;
    until_text(&mut browser, "Deleted 100 keys in a/. That cannot be undone.").await;
    assert_eq!(browser.value("document.querySelector('.changes code')").await, json!(null));
    assert_eq!(cluster.quorate(&["ls"]).success(), "");
}
