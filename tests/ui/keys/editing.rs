//! The editor, the comparison, and files.

use super::*;

/// The removed and the added lines on the page.
const CHANGED: &str = "[...document.querySelectorAll('del, ins')]\
     .map((it) => (it.matches('del') ? '-' : '+') + it.textContent.trim()).join('|')";
const TEXT: &str = "document.querySelector('textarea')";

pub(super) async fn until_changed(browser: &mut Browser, lines: &str) {
    browser.until(&format!("{CHANGED} === {}", json!(lines))).await;
}

/// Selects a text in the editor, and types another one over it.
pub(super) async fn replace(browser: &mut Browser, old: &str, new: &str) {
    let old = json!(old);
    let select = format!(
        "((it, at = it.value.indexOf({old})) => at >= 0 && \
         (it.focus(), it.setSelectionRange(at, at + {old}.length), true))({TEXT})"
    );
    browser.until(&select).await;
    browser.write(new).await;
}

/// Reaches a button with Tab alone, and presses it.
async fn press_by_keyboard(browser: &mut Browser, name: &str) {
    browser.until(&button(name)).await;
    for _ in 0..60 {
        if browser.value(&format!("document.activeElement === {}", button(name))).await == true {
            return browser.press("Enter").await;
        }
        browser.press("Tab").await;
    }
    panic!("Tab does not reach {name}");
}

/// Compact JSON of 200 lines when indented. Parsing and printing would change its last five fields.
fn flags() -> String {
    let flags: Vec<_> = (0..193).map(|number| format!(r#""flag{number}":false"#)).collect();
    let rest = r#""id":9007199254740993,"a":1.10,"a":1e400,"2":"\u00e9\/","1":[]"#;
    format!("{{{},{rest}}}", flags.join(","))
}

pub(super) async fn stored(client: &Client, key: &str) -> Bytes {
    client.get(key.to_owned()).await.unwrap().entry.unwrap().value
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn one_flag_of_many_is_changed_compared_and_undone_by_keyboard() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    client.put("flags", flags()).await.unwrap();
    browser.look(Look { width: 1280, height: 800, dark: false }).await;
    browser.open(&format!("http://{}/ui/#keys/flags", cluster.endpoint(1))).await;
    press_by_keyboard(&mut browser, "Edit").await;
    browser.until(&format!("{TEXT}.clientHeight > 500 && {TEXT}.scrollTop === 0")).await;
    browser.until("document.querySelector('.sheet .json-name').textContent === '\"flag0\"'").await;
    replace(&mut browser, r#""flag120": false"#, r#""flag120": true"#).await;
    let change = r#"-"flag120": false,|+"flag120": true,"#;
    until_changed(&mut browser, change).await;
    for (width, height, dark) in [(390, 844, true), (1280, 800, false)] {
        browser.look(Look { width, height, dark }).await;
        assert_eq!(browser.value(FAULTS).await, "");
        assert_eq!(browser.value(accessibility::PALE_TEXT).await, json!([]));
    }
    press_by_keyboard(&mut browser, "Write").await;
    press_by_keyboard(&mut browser, "Show changes").await;
    until_changed(&mut browser, change).await;
    assert_eq!(stored(&client, "flags").await, flags().replace("120\":false", "120\":true"));
    press_by_keyboard(&mut browser, "Show 119 unchanged lines").await;
    browser.until("document.querySelectorAll('.changes .row').length === 125").await;
    press_by_keyboard(&mut browser, "Undo").await;
    until_text(&mut browser, "Undid").await;
    assert_eq!(stored(&client, "flags").await, flags());
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn an_edit_changes_no_other_bytes() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let cases = [
        ("", "a\r\nX\r\n", "b\nc", "a\r\nb\r\nc\r\n"),
        ("", "a\r\nb\nX\rd\r\ne", "c", "a\r\nb\nc\rd\r\ne"),
        ("", "\u{feff}X\0\n", "a", "\u{feff}a\0\n"),
        (
            "",
            "\u{feff}{\"a\": [1,  2], \"X\": { }}\n",
            "b",
            "\u{feff}{\"a\": [1,  2], \"b\": {}}\n",
        ),
        ("", "{\"a\": 1, \"X\": 2}", "b\":0,\n\"c", "{\"a\": 1, \"b\": 0, \"c\": 2}"),
        ("", "{\n\t\"X\" : [1, 2]\n}", "a", "{\n\t\"a\" : [1, 2]\n}"),
        ("?json", "[\r\n\t\"X\",\r\n\t[1, 2]\r\n]", "a", "[\r\n\t\"a\",\r\n\t[1, 2]\r\n]"),
        ("?text", "[\"X\"]", "a\",\n \"b", "[\"a\",\n \"b\"]"),
        ("", " [ \"X\" , { } ] ", "X", " [ \"X\" , { } ] "),
    ];
    for (key, (form, before, typed, after)) in cases.into_iter().enumerate() {
        client.put(key.to_string(), before).await.unwrap();
        browser.open(&format!("http://{}/ui/#keys/{key}{form}", cluster.endpoint(1))).await;
        until_text(&mut browser, &format!("quorate get -- {key}")).await;
        press(&mut browser, "Edit").await;
        replace(&mut browser, "X", typed).await;
        press(&mut browser, "Write").await;
        until_text(&mut browser, "version 2").await;
        assert_eq!(stored(&client, &key.to_string()).await, after);
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn broken_json_is_written_only_after_a_question_that_shows_the_place() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    client.put("a", r#"{"pool":10,"zone":"eu"}"#).await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    press(&mut browser, "Edit").await;
    replace(&mut browser, "10,", "20").await;
    // Enter keeps the cursor's place and the indentation, also while the text is not valid.
    browser.press("Enter").await;
    let typed = "{\n  \"pool\": 20\n  \n  \"zone\": \"eu\"\n}";
    browser
        .until(&format!("{TEXT}.value === {} && {TEXT}.selectionEnd === 17", json!(typed)))
        .await;
    let control_enter = json!({"type": "keyDown", "key": "Enter", "modifiers": 2});
    browser.call("Input.dispatchKeyEvent", control_enter).await;
    let question = "Nothing was written. Not valid JSON at line 2, column 13: a comma is missing.";
    until_text(&mut browser, question).await;
    assert_eq!(browser.value("document.activeElement.selectionEnd").await, 14);
    assert_eq!(browser.value("document.querySelector('.numbers .wrong').textContent").await, "2");
    assert_eq!(client.get("a").await.unwrap().entry.unwrap().version, 1);
    press(&mut browser, "Write anyway").await;
    until_text(&mut browser, "version 2").await;
    assert_eq!(stored(&client, "a").await, typed);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_conflict_in_other_lines_can_keep_both_changes() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    client.put("a", r#"{"a":1,"b":2,"c":3}"#).await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    press(&mut browser, "Edit").await;
    replace(&mut browser, "1", "10").await;
    client.put("a", r#"{"a":1,"b":2,"c":30}"#).await.unwrap();
    press(&mut browser, "Write").await;
    until_text(&mut browser, "Somebody else wrote it").await;
    press(&mut browser, "Keep their changes too").await;
    until_changed(&mut browser, r#"-"a": 1,|+"a": 10,"#).await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "version 3").await;
    assert_eq!(stored(&client, "a").await, r#"{"a":10,"b":2,"c":30}"#);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_history_marks_only_changed_and_removed_lines() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let lines: Vec<_> = (0..200).map(|number| format!("s{number}: old\r\n")).collect();
    let first = lines.concat();
    let second = first.replace("s3: old", "s3: new").replace("s190: old", "s190: new");
    let third = second.replace("s77: old\r\n", "");
    let fourth = third.replace("s9: old\r\n", "s9: old\n");
    for value in [first, second, third, fourth] {
        client.put("a", value).await.unwrap();
    }
    browser.open(&format!("http://{}/ui/#keys/a?history", cluster.endpoint(1))).await;
    let changes = r"-s9: old\r|+s9: old|-s77: old|-s3: old|+s3: new|-s190: old|+s190: new";
    until_changed(&mut browser, changes).await;
    browser.until(&button("Show 182 unchanged lines")).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_megabyte_is_edited_in_parts_and_compared_in_few_rows() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let items: Vec<_> = (0..70_000).map(|number| format!("\"item number {number}\"")).collect();
    let large = format!("[{}]", items.join(","));
    client.put("a", "other\n".repeat(169_999) + "other").await.unwrap();
    client.put("a", large.clone()).await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    press(&mut browser, "Edit").await;
    replace(&mut browser, "number 0", "first").await;
    browser.click(".parts input").await;
    browser.write("number 65432").await;
    browser.press("Enter").await;
    browser.press("Tab").await;
    browser.write("last").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "version 3").await;
    let edited = large.replace("number 0", "first").replace("number 65432", "last");
    assert!(stored(&client, "a").await == edited);
    press(&mut browser, "History").await;
    until_text(&mut browser, "2 lines removed, 2 lines added").await;
    press(&mut browser, "Older values").await;
    until_text(&mut browser, "170,000 lines removed, 70,002 lines added").await;
    assert_eq!(browser.value("document.querySelectorAll('.row').length < 200").await, true);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn any_bytes_are_downloaded_and_uploaded() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let mut bytes: Vec<u8> = (0..=255).collect();
    client.put("files/a b.bin", bytes.clone()).await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/files/a%20b.bin", cluster.endpoint(1))).await;
    let file = download(&mut browser, &cluster, "Download").await;
    assert!(file.ends_with("a-b.bin"), "{}", file.display());
    assert_eq!(std::fs::read(&file).unwrap(), bytes);
    bytes[100] = 0xff;
    std::fs::write(&file, &bytes).unwrap();
    browser.choose_file("input[type=file]", &file).await;
    until_text(&mut browser, "1 line removed, 1 line added").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "version 2").await;
    press(&mut browser, "New key").await;
    browser.choose_file("input[type=file]", &file).await;
    until_text(&mut browser, "16 lines added").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "Created files/a-b.bin.").await;
    for key in ["files/a b.bin", "files/a-b.bin"] {
        assert_eq!(stored(&client, key).await, bytes);
    }
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_write_that_waits_does_not_look_like_the_last_one() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "1").await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/a", cluster.endpoint(1))).await;
    changing::write(&mut browser, "2").await;
    until_text(&mut browser, "Wrote a.").await;
    press(&mut browser, "Edit").await;
    cluster.pause(1);
    press(&mut browser, "Write").await;
    browser.until("document.querySelector('.changes').textContent === 'Writing a…'").await;
    cluster.resume(1);
    until_text(&mut browser, "version 3").await;
}

#[test]
#[ignore = "needs Node.js"]
fn storing_comparing_and_merging_hold_for_random_texts() {
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/ui/keys/texts.test.mjs");
    let finished = quorate_harness::run(std::process::Command::new("node").arg(tests));
    assert_eq!(finished.code, Some(0), "{}{}", finished.out, finished.err);
}
