//! The key editor shows any key or value as plain text, and never loses a concurrent write.

use std::path::PathBuf;

use bytes::Bytes;
use quorate_client::Client;
use serde_json::json;

use super::*;

mod browsing;
mod changing;
mod conflicts;
mod editing;
mod folders;

/// An expression for the value that the page shows.
const SHOWN: &str = "document.querySelector('.keypane pre')?.textContent";
/// The values in the history, newest first, if each has one line.
const PAST: &str = "[...document.querySelectorAll('.history :is(pre, ins, .same > :last-child)')]\
     .map((it) => it.textContent).join()";

#[tokio::test]
#[ignore = "needs Chromium"]
async fn keys_and_values_are_text_whatever_they_hold() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let hostile = [
        "<img src=x onerror=\"document.title='run'\">",
        "</script><script>document.title='run'</script>",
        "'; rm -rf / #",
        "${alert(1)} {{7*7}}",
        "javascript:alert(1)",
        "a b+c%20d?e=f&g#h",
        "..%2f..",
        "\u{202e}gpj.exe",
        "tab\there",
        "ключ 鍵 🔑",
    ];
    for key in hostile {
        client.put(key, key).await.unwrap();
    }
    client
        .put(Bytes::from_static(b"\xff\x00bytes"), Bytes::from_static(b"\x01\xfe"))
        .await
        .unwrap();
    browser.open(&format!("http://{}/ui/#keys", cluster.endpoint(1))).await;
    browser.until("document.querySelectorAll('.keylist button').length > 5").await;
    browser.click("main .tools button").await; // As a list
    browser.until("document.querySelectorAll('.keylist button').length === 11").await;
    let as_value = |key: &str| key.replace('\u{202e}', "U+202E");
    let as_name = |key: &str| as_value(key).replace('\t', "\\t");
    for key in hostile {
        press(&mut browser, &as_name(key)).await;
        until_shown(&mut browser, &as_value(key)).await;
    }
    press(&mut browser, "\\xff\\x00bytes").await;
    browser.until(&format!("{SHOWN}?.includes('01 fe')")).await;
    browser.picture("hostile-keys").await;
    let markup = browser.value("document.querySelectorAll('main img, main script').length").await;
    assert_eq!(
        (markup, browser.value("document.title").await),
        (0.into(), format!("{} – Quorate", cluster.name).into())
    );
    // Editing each key must write to exactly that key.
    for key in hostile {
        press(&mut browser, &as_name(key)).await;
        press(&mut browser, "Edit").await;
        browser.value("document.querySelector('textarea').value = 'new'").await;
        press(&mut browser, "Write").await;
        browser.until(&format!("{SHOWN} === 'new'")).await;
        assert_eq!(client.get(key).await.unwrap().entry.unwrap().value, "new", "{key}");
    }
    assert_eq!(
        client.get(Bytes::from_static(b"\xff\x00bytes")).await.unwrap().entry.unwrap().version,
        1
    );
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

/// An expression for the button of that name.
pub(super) fn button(name: &str) -> String {
    let name = json!(name);
    format!("[...document.querySelectorAll('main button')].find((it) => it.textContent === {name})")
}

/// Presses the button of that name as soon as it exists.
pub(super) async fn press(browser: &mut Browser, name: &str) {
    browser.until(&format!("({}.click(), true)", button(name))).await;
}

/// Answers yes to the question with this text.
async fn agree(browser: &mut Browser, question: &str) {
    let asked = "document.querySelector('#question[open]').innerText";
    browser.until(&format!("{asked}.includes({})", json!(question))).await;
    browser.click("#question .danger").await;
}

pub(super) async fn until_shown(browser: &mut Browser, value: &str) {
    browser.until(&format!("{SHOWN} === {}", json!(value))).await;
}

pub(super) async fn until_text(browser: &mut Browser, text: &str) {
    let text = json!(text);
    browser.until(&format!("document.querySelector('main').innerText.includes({text})")).await;
}

/// Presses the button of that name, and returns the file that it saves.
async fn download(browser: &mut Browser, cluster: &Cluster, name: &str) -> PathBuf {
    let folder = cluster.dir.path().join("downloads");
    let behaviour = json!({"behavior": "allow", "downloadPath": folder});
    browser.call("Page.setDownloadBehavior", behaviour).await;
    press(browser, name).await;
    // Until it is complete, the file has another name, beside which an empty one may exist.
    let complete = async || {
        let files = std::fs::read_dir(&folder).ok()?.flatten().map(|file| file.path());
        let [file] = <[_; 1]>::try_from(files.collect::<Vec<_>>()).ok()?;
        let has_name = matches!(file.extension()?.to_str()?, "bin" | "jsonl");
        (has_name && file.metadata().ok()?.len() > 0).then_some(file)
    };
    wait_for("the download", TIMEOUT, complete).await
}

/// Opens the current address in a fresh page.
async fn reload(browser: &mut Browser) {
    let address = browser.value("location.href").await;
    browser.open("about:blank").await;
    browser.until("location.href === 'about:blank'").await;
    browser.open(address.as_str().unwrap()).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_value_is_shown_and_written_as_it_is() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    client.put("a", r#"{"id":9007199254740993,"of":[1.10,{}],"text":"a,{b} \" c"}"#).await.unwrap();
    client.put("b", "one\r\ntwo\r\n").await.unwrap();
    browser.open(&format!("http://{}/ui/#keys", cluster.endpoint(1))).await;
    browser.until("document.querySelectorAll('.keylist button').length === 2").await;
    browser.click(".keylist button").await;
    press(&mut browser, "json").await;
    let laid_out = "{\n  \"id\": 9007199254740993,\n  \"of\": [\n    1.10,\n    {}\n  ],\n  \"text\": \"a,{b} \\\" c\"\n}";
    browser.until(&format!("{SHOWN} === {}", json!(laid_out))).await;
    browser.click(".keylist button:nth-child(2)").await;
    press(&mut browser, "Edit").await;
    browser.value("document.querySelector('textarea').value += 'three'").await;
    press(&mut browser, "Write").await;
    browser.until(&format!("{SHOWN}?.endsWith('three')")).await;
    assert_eq!(client.get("b").await.unwrap().entry.unwrap().value, "one\r\ntwo\r\nthree");
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_conflicting_edit_shows_both_values_and_loses_nothing() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 3, "");
    let client = cluster.client().await;
    client.put("config/limit", "10").await.unwrap();
    let leader = cluster.leader().await;
    // A write from a follower's page still goes to the leader.
    browser.open(&format!("http://{}/ui/#keys", cluster.endpoint(1 + leader % 3))).await;
    browser.until("document.querySelector('.keylist button')?.textContent === '▸ config/'").await;
    browser.click(".keylist button").await;
    browser.until("document.querySelector('.keylist button:nth-child(2)')").await;
    browser.click(".keylist button:nth-child(2)").await;
    press(&mut browser, "Edit").await;
    client.put("config/limit", "20").await.unwrap();
    browser.value("document.querySelector('textarea').value = '30'").await;
    press(&mut browser, "Write").await;
    browser
        .until("document.querySelector('main').innerText.includes('Somebody else wrote it')")
        .await;
    editing::until_changed(&mut browser, "-10|+20|-20|+30").await;
    browser.picture("conflict").await;
    assert_eq!(client.get("config/limit").await.unwrap().entry.unwrap().value, "20");
    press(&mut browser, "Overwrite their value").await;
    agree(&mut browser, "Overwrite config/limit?").await;
    browser.until(&format!("{SHOWN} === '30'")).await;
    press(&mut browser, "History").await;
    browser
        .until("document.querySelector('main').innerText.includes('The key was created then.')")
        .await;
    assert_eq!(browser.value(PAST).await, "30,20,10");
    // Another program's write appears without a reload.
    client.put("config/more", "1").await.unwrap();
    browser.until("document.querySelectorAll('.keylist button').length === 3").await;
    assert!(browser.complaints.iter().all(|it| it.contains("412")), "{:#?}", browser.complaints);
}
