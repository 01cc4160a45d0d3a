//! What the page explains: folders' sizes, locks, who changed a key and when, and stored formats.

use bytes::Bytes;
use serde_json::json;

use super::keys::{button, press, until_shown, until_text};
use super::*;

/// The lines that say when a change was made, without their times, which must be Tokyo's.
const STAMPS: &str = "[...document.querySelectorAll('.stamp')]\
     .map((it) => it.textContent.replace(/on .*:\\d\\d GMT\\+9/, 'then')).join(' ')";
/// The cells of the first lock, without its lease and with all times as `T`.
const LOCK: &str = "[...document.querySelector('.locks tbody tr').children].toSpliced(4, 1)\
     .map((it) => it.textContent.replace(/(about )?\\d+\\ss$/, 'T')).join('|')";
const FACTS: &str = "[...document.querySelectorAll('.facts dd')].map((it) => it.innerText).join()";
const VISIBLE_VALUES: &str = "[...document.querySelectorAll('.keypane :is(pre, .row, .codebox)')].filter((it) => it.checkVisibility())\
     .filter((it) => it.textContent.includes('hunter')).length";
const HEX_SCROLLS: &str =
    "((it) => it.scrollWidth > it.clientWidth)(document.querySelector('pre.hex'))";
/// How many separate lines the curve of writes has.
const STRETCHES: &str =
    "document.querySelector('.sparks figure').querySelectorAll('.curve').length";

const POD: &[u8] = b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x0d\x0a\x0b\x0a\x03web\x1a\x04shop";
const SECRET: &str = r#"{"kind":"Secret","apiVersion":"v1","data":"hunter2"}"#;

async fn until_equal(browser: &mut Browser, expression: &str, text: &str) {
    browser.until(&format!("{expression} === {}", json!(text))).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn each_folder_shows_what_it_holds() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for key in [&b"a/1"[..], b"a/\xff +/1", b"a/\xff +/2", b"a/\xff +/b/1"] {
        client.put(Bytes::from_static(key), "x".repeat(10_240)).await.unwrap();
    }
    browser.open(&format!("http://{}/ui/#keys", cluster.endpoint(1))).await;
    for (folder, size) in [
        ("▸ a/", "4 keys · 40 KiB · history "),
        ("▸ \\xff\\x20+/", "3 keys · 30 KiB · history "),
        ("▸ b/", "1 key · 10 KiB · history "),
    ] {
        let note = format!("getComputedStyle({}, '::after').content", button(folder));
        browser.until(&format!("{note}.includes('{size}')")).await;
        press(&mut browser, folder).await;
    }
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_lock_is_listed_with_its_holder_and_waiters() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let held = client.lock("<b>job").holder("<i>first").acquire().await.unwrap();
    let second = cluster.client().await.lock("<b>job").holder("second");
    browser.open(&format!("http://{}/ui/#held", cluster.endpoint(1))).await;
    let (next, ()) = tokio::join!(second.acquire(), async {
        until_equal(&mut browser, LOCK, "<b>job|lock|<i>first|T|second, for T").await;
        held.release().await.unwrap();
    });
    let next = next.unwrap();
    until_equal(&mut browser, LOCK, "<b>job|lock|second|T|–").await;
    until_text(&mut browser, &format!("{:016x}", next.lease().number())).await;
    browser.look(Look { width: 390, height: 844, dark: false }).await;
    assert_eq!(browser.value(FAULTS).await, "");
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn changes_show_their_author_and_their_time_in_the_browsers_zone() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "1").await.unwrap();
    let secret = cluster.quorate(&["auth", "init"]).trimmed().success();
    cluster.show(&secret);
    let client = cluster.client().await;
    client.put("a", "2").await.unwrap();
    browser.call("Emulation.setTimezoneOverride", json!({"timezoneId": "Asia/Tokyo"})).await;
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    browser.until("document.getElementById('ask').open").await;
    browser.click("#token").await;
    browser.write(&secret).await;
    browser.press("Enter").await;
    until_equal(&mut browser, STAMPS, "Written then by root.").await;
    client.delete("a").await.unwrap();
    until_equal(&mut browser, STAMPS, "Deleted then by root.").await;
    press(&mut browser, "History").await;
    let all = "Deleted then by root. Written then by root. Written then without a token.";
    until_equal(&mut browser, STAMPS, all).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn values_are_readable_and_a_secret_stays_hidden() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    client.put("json", r#"{"a":1}"#).await.unwrap();
    client.put("pod", Bytes::from_static(POD)).await.unwrap();
    client.put("secret", SECRET).await.unwrap();
    browser.look(Look { width: 390, height: 844, dark: true }).await;
    browser.open(&format!("http://{}/ui/#keys/json", cluster.endpoint(1))).await;
    until_shown(&mut browser, "{\n  \"a\": 1\n}").await;
    press(&mut browser, "pod").await;
    until_equal(&mut browser, FACTS, "Pod,v1,shop,web").await;
    assert_eq!(browser.value(HEX_SCROLLS).await, true);
    assert_eq!(browser.value(FAULTS).await, "");

    press(&mut browser, "secret").await;
    until_equal(&mut browser, FACTS, "Secret,v1").await;
    assert_eq!(browser.value(VISIBLE_VALUES).await, 0);
    browser.click(".secret summary").await;
    browser.until(&format!("{VISIBLE_VALUES} === 1")).await;
    press(&mut browser, "Edit").await;
    client.put("secret", SECRET.replace("hunter2", "hunter3")).await.unwrap();
    press(&mut browser, "Write").await;
    until_text(&mut browser, "Somebody else wrote it").await;
    assert_eq!(browser.value(VISIBLE_VALUES).await, 0);
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_curve_has_a_gap_for_the_time_without_a_leader() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 2, "");
    cluster.leader().await;
    browser.open(&format!("http://{}/ui/", cluster.endpoint(1))).await;
    browser.until(&format!("{STRETCHES} > 0")).await;
    cluster.kill(2);
    let numbers = "[...document.querySelectorAll('.sparks b')].map((it) => it.innerText).join('')";
    until_equal(&mut browser, numbers, "––––").await;
    cluster.start_node(2);
    browser.until(&format!("{STRETCHES} > 1")).await;
}
