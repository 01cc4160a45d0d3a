//! Conflicts in the editor, on a phone's screen, and writing after the page's node has died.

use super::changing::edit;
use super::editing::{replace, stored};
use super::*;

const PHONE: Look = Look { width: 375, height: 560, dark: true };
const WARNING: &str = "document.querySelector('.clash:not([hidden])')";

/// Waits until all of an element is within the window.
async fn until_on_screen(browser: &mut Browser, element: &str) {
    let is_within = "(({ top, bottom, height }) => height && top > -1 && bottom < innerHeight + 1)";
    browser.until(&format!("{is_within}({element}.getBoundingClientRect())")).await;
}

async fn until_warned(browser: &mut Browser, text: &str) {
    let is_idle = button("Write");
    browser.until(&format!("{WARNING}.innerText.includes({}) && {is_idle}", json!(text))).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_conflict_stays_until_its_own_button_settles_it() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    client.put("a", r#"{"a":1,"b":2}"#).await.unwrap();
    client.put("b", "other").await.unwrap();
    browser.look(PHONE).await;
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    press(&mut browser, "Edit").await;
    replace(&mut browser, "1", "10").await;
    let theirs = r#"{"a":1,"b":20}"#;
    client.put("a", theirs).await.unwrap();
    for _ in 0..2 {
        press(&mut browser, "Write").await;
        until_warned(&mut browser, "a: Somebody else wrote it").await;
        until_on_screen(&mut browser, WARNING).await;
    }
    replace(&mut browser, "10,", "10").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "a comma is missing").await;
    replace(&mut browser, "10", "10,").await;
    press(&mut browser, "Write").await;
    until_warned(&mut browser, "Keep their changes too").await;
    assert_eq!(stored(&client, "a").await, theirs);

    // The answer comes while another key is open, and the draft keeps the conflict.
    client.put("a", r#"{"a":3,"b":20}"#).await.unwrap();
    cluster.pause(1);
    press(&mut browser, "Write").await;
    press(&mut browser, "b").await;
    cluster.resume(1);
    browser.until("document.getElementById('told').innerText.startsWith('a: Somebody')").await;
    assert_eq!(browser.value("document.querySelector('.changes').innerText").await, "");
    press(&mut browser, "Continue editing").await;
    until_warned(&mut browser, "cannot be combined: you both changed line 2.").await;

    // Only the value that was shown may be overwritten.
    client.put("a", r#"{"a":4}"#).await.unwrap();
    press(&mut browser, "Overwrite their value").await;
    agree(&mut browser, "Overwrite a?").await;
    until_text(&mut browser, r#""a": 4"#).await;
    press(&mut browser, "Overwrite their value").await;
    agree(&mut browser, "Overwrite a?").await;
    until_text(&mut browser, "version 5").await;
    until_on_screen(&mut browser, &button("Undo")).await;
    assert_eq!(stored(&client, "a").await, r#"{"a":10,"b":2}"#);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn an_edit_outlives_an_ended_lease_an_undo_and_a_deletion() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    cluster.leader().await;
    let lease = cluster.quorate(&["lease", "grant", "1h"]).trimmed().success();
    cluster.quorate(&["put", "a", "leased", "--lease", &lease]).success();
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    edit(&mut browser, "first").await;
    cluster.quorate(&["lease", "revoke", &lease]).success();
    press(&mut browser, "Write").await;
    until_warned(&mut browser, "a: Its lease ended").await;
    press(&mut browser, "Create it again").await;
    agree(&mut browser, "Create a again?").await;
    until_shown(&mut browser, "first").await;

    edit(&mut browser, "second").await;
    press(&mut browser, "Undo").await;
    agree(&mut browser, "That deletes it.").await;
    until_text(&mut browser, "Undid").await;
    press(&mut browser, "Write").await;
    until_shown(&mut browser, "second").await;

    edit(&mut browser, "third").await;
    client.delete("a").await.unwrap();
    press(&mut browser, "Write").await;
    until_warned(&mut browser, "a: Somebody else deleted it").await;
    assert!(client.get("a").await.unwrap().entry.is_none());
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_phone_on_localhost_writes_after_its_leader_has_died_and_can_follow_the_replay() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("a", "before").await.unwrap();
    let leader = cluster.leader().await;
    let (_, port) = cluster.endpoint(leader).rsplit_once(':').unwrap();
    browser.look(PHONE).await;
    browser.open(&format!("http://localhost:{port}/ui/#keys/a")).await;
    edit(&mut browser, "after").await;
    cluster.kill(leader);
    cluster.leader().await;
    press(&mut browser, "Write").await;
    until_shown(&mut browser, "after").await;

    browser.value("location.hash = '#film'").await;
    until_on_screen(&mut browser, &button("Continue")).await;
    browser.value("location.hash = '#events'").await;
    browser.until("document.querySelector('.eventlog time')").await;
    assert_eq!(browser.value(accessibility::PALE_TEXT).await, json!([]));
}
