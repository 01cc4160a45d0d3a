//! A repeated press does nothing more than the first, and a redraw gives no control another meaning.

use std::collections::BTreeSet;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_client::Client;
use serde_json::{Value, json};

use super::lists::add_dead_item;
use super::*;

/// The time between the two presses, in milliseconds.
const GAPS: [u64; 4] = [100, 200, 300, 500];
const ASKS: &str = "Boolean(document.querySelector('dialog[open] .danger'))";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Mouse,
    Keyboard,
    Shortcut,
}

/// An address, a button that leads on from there, and what the page then shows.
type Place<'a> = (&'a str, &'a str, &'a str);

/// The places that the menu does not lead to directly.
const INNER_PLACES: [Place<'static>; 8] = [
    ("#queues/jobs/dead", "", "main td button"),
    ("#film", "", ".controls"),
    ("#keys/t/a", "", ".keypane pre"),
    ("#keys/t/a?history", "", ".history button"),
    ("#keys/t/", "Delete folder", ".deletion .danger"),
    ("#keys/t/", "New key", ".editor"),
    ("#keys/t/a", "Edit", ".editor"),
    (CONFLICT, "Edit", ".editor"),
];
const CONFLICT: &str = "#keys/t/contested";

struct Operator {
    browser: Browser,
    client: Client,
    pressed: BTreeSet<String>,
    /// The buttons that have asked first.
    asked: BTreeSet<String>,
}

impl Operator {
    async fn press_all(&mut self, place: Place<'_>, within: &str) {
        for way in [Way::Mouse, Way::Keyboard, Way::Shortcut] {
            loop {
                self.enter(place).await;
                // Without a leader, some actions are not offered.
                let is_calm = format!("['healthy', 'replay'].includes({HEALTH})");
                let next = format!("{is_calm} && [window.next = aimAtNext('{within}', '{way:?}')]");
                self.browser.until(&next).await;
                let aim = self.browser.value("next").await;
                let Some(label) = aim["label"].as_str() else { break };
                self.press_twice(&aim, way).await;
                if self.browser.value(ASKS).await == true {
                    self.answer(label, way).await;
                }
                self.pressed.insert(format!("{way:?} {label}"));
                if label == "Kill" {
                    self.browser.value("document.querySelector('[title=start]').click()").await;
                }
            }
        }
    }

    async fn answer(&mut self, label: &str, way: Way) {
        assert_eq!(self.browser.value("seen.requests").await, json!([]), "{label} did not wait");
        self.asked.insert(label.to_owned());
        // The cluster has only one member to spare.
        let agrees = way == Way::Mouse || label != "Remove it";
        let button = if agrees { ".danger" } else { "[autofocus]" };
        let aim = format!("aim(document.querySelector('dialog[open] {button}'))");
        let aim = self.browser.value(&aim).await;
        self.press_twice(&aim, way).await;
    }

    async fn enter(&mut self, (address, opener, shown): Place<'_>) {
        let Self { browser, client, .. } = self;
        browser.until("isIdle()").await;
        for key in ["t/a", "t/contested"] {
            if client.get(key).await.unwrap().entry.is_none() {
                client.put(key, "1\n2\n3\n").await.unwrap();
            }
        }
        browser.value("location.hash = '#cluster'").await;
        browser.until("document.querySelector('[aria-current]').hash === '#cluster'").await;
        browser.value(&format!("location.hash = '{address}'")).await;
        // A key with a draft opens in the editor.
        let is_shown = format!("document.querySelector('{shown}, .editor')");
        browser.until(&format!("{is_shown} || use('{opener}')")).await;
        if !opener.is_empty() && shown == ".editor" {
            browser.write("x").await;
        }
        if address == CONFLICT {
            let theirs = format!("1\n2\n3\n{}\n", self.pressed.len());
            client.put("t/contested", theirs).await.unwrap();
            browser.value("use('Write')").await;
            browser.until("isIdle()").await;
        }
    }

    /// The events carry their times, so the gap is the same on a busy machine.
    async fn press_twice(&mut self, aim: &Value, way: Way) {
        let what = format!("{way:?} {}", aim["label"]);
        let gap = Duration::from_millis(GAPS[self.pressed.len() % GAPS.len()]);
        let before = self.revision().await;
        let first = loop {
            self.approach(aim).await;
            let time = SystemTime::now();
            self.press(aim, way, time).await;
            // The page ignores a click if it has just moved under the pointer.
            if way != Way::Mouse || self.browser.value("seen.clicks + seen.misses").await != 0 {
                break time;
            }
        };
        // Meanwhile the cluster changes, and the page is redrawn.
        self.client.put("tick", "").await.unwrap();
        tokio::time::sleep(gap.saturating_sub(first.elapsed().unwrap_or_default())).await;
        self.press(aim, way, first + gap).await;
        self.browser.until(&format!("isIdle() || {ASKS}")).await;

        let seen = self.browser.value("seen").await;
        let requests = seen["requests"].as_array().unwrap();
        // A checkpoint is one request to each node.
        let is_checkpoint = |request: &&Value| request.to_string().contains("checkpoint");
        let distinct: BTreeSet<_> = requests.iter().map(Value::to_string).collect();
        assert_eq!(distinct.len(), requests.len(), "{what}: {seen}");
        assert!(requests.iter().filter(|it| !is_checkpoint(it)).count() <= 1, "{what}: {seen}");
        assert!(self.revision().await - before <= 2, "{what} wrote twice");
        assert!(seen["clicks"].as_u64().unwrap() <= 1, "{what}: {seen}");
    }

    async fn revision(&self) -> u64 {
        self.client.get("tick").await.unwrap().revision
    }

    /// What a hand does between two presses that are both meant.
    async fn approach(&mut self, aim: &Value) {
        for (x, y) in [(&json!(0), &json!(0)), (&aim["x"], &aim["y"])] {
            let event = json!({"type": "mouseMoved", "x": x, "y": y});
            self.browser.call("Input.dispatchMouseEvent", event).await;
        }
        for kind in ["keyDown", "keyUp"] {
            self.browser.call("Input.dispatchKeyEvent", json!({"type": kind, "key": "F13"})).await;
        }
    }

    async fn press(&mut self, aim: &Value, way: Way, time: SystemTime) {
        let (method, kinds, mut event) = match way {
            Way::Mouse => {
                let click =
                    json!({"x": aim["x"], "y": aim["y"], "button": "left", "clickCount": 1});
                ("Input.dispatchMouseEvent", ["mousePressed", "mouseReleased"], click)
            }
            Way::Keyboard => {
                let key = json!({"key": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"});
                ("Input.dispatchKeyEvent", ["keyDown", "keyUp"], key)
            }
            Way::Shortcut => {
                let key = json!({"key": "Enter", "windowsVirtualKeyCode": 13, "modifiers": 2});
                ("Input.dispatchKeyEvent", ["keyDown", "keyUp"], key)
            }
        };
        event["timestamp"] = time.duration_since(UNIX_EPOCH).unwrap().as_secs_f64().into();
        for kind in kinds {
            event["type"] = kind.into();
            self.browser.call(method, event.clone()).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_repeated_press_of_any_button_does_nothing_more_than_the_first() {
    let mut browser = Browser::start().await;
    let mut playground = Playground::start(quorate(), &["--nodes", "4"]);
    playground.say("load 0");
    let node = playground.page["http://".len()..].replace("/ui/", "");
    let client = Client::builder().endpoint(&node).connect().await.unwrap();
    (0..5).for_each(|_| add_dead_item(&node, "jobs", ""));
    browser.look(Look { width: 1280, height: 1_000, dark: false }).await;
    browser.call("Page.setDownloadBehavior", json!({"behavior": "deny"})).await;
    browser.call("Page.setInterceptFileChooserDialog", json!({"enabled": true})).await;
    browser.open(&playground.page).await;
    browser.until("document.querySelector('#play select').value === '0'").await;
    browser.value(include_str!("presses.js")).await;
    let menu = browser.value("[...document.querySelectorAll('nav a')].map((it) => it.hash)").await;
    let (pressed, asked) = Default::default();
    let mut operator = Operator { browser, client, pressed, asked };

    operator.press_all(("#cluster", "", ".crown"), "#play").await;
    operator.browser.value("spares = false").await;
    for address in menu.as_array().unwrap().iter().map(|it| it.as_str().unwrap()) {
        let shown = "main :is(td, li, .none, .keylist button)";
        let shown = if address == "#clients" { ".clients td" } else { shown };
        operator.press_all((address, "", shown), "main").await;
    }
    for place in INNER_PLACES {
        operator.press_all(place, "main").await;
    }

    let Operator { mut browser, client, pressed, asked } = operator;
    for label in ["Kill", "Hand leadership over", "Remove it", "Close", "Retry", "Write", "Undo"] {
        for way in [Way::Mouse, Way::Keyboard] {
            assert!(pressed.contains(&format!("{way:?} {label}")), "{label}: {pressed:#?}");
        }
    }
    assert!(pressed.contains("Shortcut Write"), "{pressed:#?}");
    for label in ["Remove it", "Remove", "Lose the disk", "Close", "Retry", "Delete"] {
        assert!(asked.contains(label), "{label}: {asked:#?}");
    }
    assert_eq!(client.queue("jobs").counts().await.unwrap().ready, 2);
    // The playground has ended the one node that was removed, so no alarm is left.
    let say = "document.getElementById('say').textContent";
    browser.until(&format!("{say}.startsWith('3 of 3 voters up')")).await;
    let alarms = "[...document.querySelectorAll('#alarms p:not(.advice)')]";
    // On a busy machine a disk may really be slow.
    browser.until(&format!("{alarms}.every((it) => it.textContent.includes('slow disk'))")).await;
    drop(client);
    assert_eq!(playground.end().0, Some(0));
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn members_offers_what_can_work_keeps_each_button_with_its_node_and_reports_the_answer() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let mut followers = (1..=3).filter(|id| *id != leader);
    let (dead, home) = (followers.next().unwrap(), followers.next().unwrap());
    browser.open(&format!("http://{}/ui/#members", cluster.endpoint(home))).await;
    let select = |id: u64, label: &str| format!("[data-id$=\"n{id}: {label}\"]");
    let find = |id, label| format!("document.querySelector('{}')", select(id, label));
    let told = "document.getElementById('told').textContent";
    browser.until(&find(dead, "Hand leadership over")).await;
    browser.value("document.querySelectorAll('details').forEach((it) => (it.open = true))").await;
    browser.click("[data-id$=': Make a checkpoint']").await;
    browser.until(&format!("{told} === 'Made a checkpoint on n1, n2, n3.'")).await;

    cluster.kill(dead);
    browser.until(&format!("!{}", find(dead, "Hand leadership over"))).await;
    // Without this node, too few voters would answer.
    browser.until(&format!("!{}", find(home, "Remove it"))).await;
    browser.click(&select(dead, "Remove it")).await;
    let question = browser.value("document.getElementById('asked').textContent").await;
    assert_eq!(question, format!("Remove n{dead} from the cluster for good?"));
    browser.click("#question .danger").await;
    browser.until(&format!("{told} === 'n{dead} is removed.'")).await;
    browser.until("document.querySelectorAll('main tbody tr').length === 2").await;
    assert_eq!(browser.value("document.activeElement.matches('button')").await, false);

    // The node has not answered, so the page must not say that nothing was done.
    browser.value("window.fetch = () => Promise.reject(); 0").await;
    browser.until(&format!("({}.click(), true)", find(home, "Hand leadership over"))).await;
    let unknown = format!("The outcome is unknown: the request to make n{home} the leader");
    browser.until(&format!("{told}.startsWith('{unknown}')")).await;
}
