//! Exporting and deleting a folder.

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
    let command = browser.value("document.querySelector('.changes code').textContent").await;
    let words: Vec<_> = command.as_str().unwrap().split(' ').skip(1).chain(["--yes"]).collect();
    cluster.quorate(&words).success();
    assert_eq!(cluster.quorate(&["export"]).success(), before);
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_deletion_goes_on_across_a_failover_and_counts_each_key_once() {
    let mut browser = Browser::start().await;
    // The page must find out that its transactions are too long, and then needs many.
    let mut cluster = Cluster::start(quorate(), 3, "[limits]\ntxn_ops = 4\n");
    let client = cluster.client().await;
    put_numbered(&client, "a/", 600).await;
    let leader = cluster.leader().await;
    // The count is read from this follower, so it must have the last write.
    client.put("a/599", "last").await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/a/599", cluster.endpoint(1 + leader % 3))).await;
    until_shown(&mut browser, "last").await;
    press(&mut browser, "Delete folder").await;
    press(&mut browser, "Delete 600 keys").await;
    browser.until("document.querySelector('progress')?.value !== 0").await;
    cluster.kill(leader);
    client.put("a/000", "again").await.unwrap();
    // On a busy machine, the whole deletion takes longer than one wait allows.
    for keys in (50..600).step_by(50) {
        browser.until(&format!("!(document.querySelector('progress')?.value < {keys})")).await;
    }
    until_text(&mut browser, "Deleted 600 keys in a/.").await;
    assert_eq!(cluster.quorate(&["ls"]).success(), "a/000\n");
}
