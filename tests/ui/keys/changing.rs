//! Drafts, Undo and Restore.

use super::*;

pub(super) async fn edit(browser: &mut Browser, text: &str) {
    press(browser, "Edit").await;
    browser.value("document.querySelector('textarea').select()").await;
    browser.write(text).await;
}

pub(super) async fn write(browser: &mut Browser, text: &str) {
    edit(browser, text).await;
    press(browser, "Write").await;
    until_shown(browser, text).await;
}

async fn delete(browser: &mut Browser) {
    press(browser, "Delete").await;
    agree(browser, "Delete a?").await;
    until_text(browser, "This key does not exist.").await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn typed_text_survives_a_click_and_a_refusal() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    client.put("a", "1").await.unwrap();
    client.put("b", "2").await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    edit(&mut browser, "half").await;
    press(&mut browser, "b").await;
    until_shown(&mut browser, "2").await;
    // The draft remembers the value that it began with.
    client.put("a", "theirs").await.unwrap();
    press(&mut browser, "Continue editing").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "Somebody else wrote it").await;
    assert_eq!(browser.value("document.querySelector('textarea').value").await, "half");

    press(&mut browser, "New key").await;
    browser.click("textarea").await;
    browser.write("text").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "Give the key a name.").await;
    browser.write("b").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "This key exists already.").await;
    browser.write("2").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "Created b2.").await;
    for (key, value) in [("a", "theirs"), ("b", "2"), ("b2", "text")] {
        assert_eq!(client.get(key).await.unwrap().entry.unwrap().value, value);
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn undo_and_restore_never_overwrite_a_later_write() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let stored = async || client.get("a").await.unwrap().entry.map(|entry| entry.value);
    client.put("a", "first").await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    write(&mut browser, "second").await;
    delete(&mut browser).await;
    press(&mut browser, "Undo").await;
    until_shown(&mut browser, "second").await;
    // This button has taken the first one's place, so a slow double click would reach it.
    press(&mut browser, "Undo").await;
    agree(&mut browser, "Its earlier value returns.").await;
    until_shown(&mut browser, "first").await;

    // Undo is refused after a later write, even if that wrote the same value.
    write(&mut browser, "third").await;
    client.put("a", "third").await.unwrap();
    press(&mut browser, "Undo").await;
    until_text(&mut browser, "Somebody else wrote it").await;
    until_text(&mut browser, "version 4").await;
    assert_eq!(stored().await.unwrap(), "third");

    delete(&mut browser).await;
    client.put("a", "theirs").await.unwrap();
    press(&mut browser, "Undo").await;
    until_text(&mut browser, "Somebody else wrote it").await;
    client.delete("a").await.unwrap();
    press(&mut browser, "Undo").await;
    agree(&mut browser, "Undo the change of a?").await;
    until_text(&mut browser, "Somebody else deleted it").await;
    assert_eq!(stored().await, None);

    reload(&mut browser).await;
    press(&mut browser, "History").await;
    until_text(&mut browser, "The key was created then.").await;
    assert_eq!(browser.value(PAST).await, "theirs,third,third,first,second,second,first");
    client.put("a", "later").await.unwrap();
    press(&mut browser, "Restore this value").await;
    until_text(&mut browser, "Somebody else wrote it").await;
    until_shown(&mut browser, "later").await;
    press(&mut browser, "Restore this value").await;
    until_text(&mut browser, "Restored a.").await;
    assert_eq!(stored().await.unwrap(), "theirs");

    // A key that came back without its lease would never expire.
    quorate_harness::raw::http(cluster.endpoint(1), "PUT /v1/kv/a?ttl_ms=600000", b"x").unwrap();
    until_shown(&mut browser, "x").await;
    delete(&mut browser).await;
    press(&mut browser, "Undo").await;
    until_text(&mut browser, "Expires in ").await;
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

/// The browser of `tests/documents/proxy`. Each line of input is a state of health. Once the page
/// shows that state, the child writes it into the open key, and reports that.
#[tokio::test]
#[ignore = "the child process of another test"]
async fn child_that_edits_a_key_behind_a_proxy() {
    use std::io::Write;

    let mut browser = Browser::start().await;
    browser.call("Security.setIgnoreCertificateErrors", json!({"ignore": true})).await;
    browser.open(&std::env::var("PAGE").unwrap()).await;
    let next_line = || std::io::stdin().lines().next();
    while let Some(Ok(health)) = tokio::task::spawn_blocking(next_line).await.unwrap() {
        browser.until(&format!("{HEALTH} === '{health}'")).await;
        write(&mut browser, &health).await;
        // Unlike `println!`, this is not captured.
        std::io::stdout().write_all(format!("\nwrote {health}\n").as_bytes()).unwrap();
    }
}
