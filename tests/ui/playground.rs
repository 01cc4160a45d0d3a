//! The playground's controls in the web UI.

use serde_json::json;

use super::*;

const REPLY: &str = "document.getElementById('reply').textContent";
const STYLE: &str = "document.getElementById('reply').className";
const PROOF: &str = "document.querySelector('.proof').textContent";
const SIGNS: &str = "[...document.querySelectorAll('.ring .sign')].map((it) => it.textContent)";

async fn type_command(browser: &mut Browser, command: &str) {
    browser.click("#play input").await;
    browser.write(command).await;
    browser.press("Enter").await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_cluster_is_broken_with_the_mouse_and_repaired() {
    let mut browser = Browser::start().await;
    let playground = Playground::start(quorate(), &[]);
    browser.look(Look { width: 1280, height: 800, dark: true }).await;
    browser.open(&playground.page).await;
    browser.until("document.querySelectorAll('[data-node]').length === 3").await;
    browser.click("[data-node='2']").await;
    browser.until("document.querySelector('#play b').textContent === 'n2'").await;
    browser.click("[title='kill n2']").await;
    browser.until(&format!("{HEALTH} === 'degraded'")).await;
    browser.picture("playground").await;
    browser.click("[title=start]").await;
    browser.picture("started").await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    browser.click("[data-link]").await;
    browser.click("#play [title^='cut']").await;
    browser.until(&format!("{REPLY}.startsWith('traffic is blocked between')")).await;
    browser.click("[title=heal]").await;
    browser.until(&format!("{REPLY} === 'all network and disk faults are repaired'")).await;
    assert_eq!(browser.value(STYLE).await, "good");
    browser.click("#play input").await;
    browser.write("pause nobody").await;
    browser.press("Enter").await;
    browser.until(&format!("{REPLY}.includes('is not a node')")).await;
    assert_eq!(browser.value(STYLE).await, "bad");
    browser.write("kill n9").await;
    browser.press("Enter").await;
    browser.until(&format!("{REPLY}.includes('there is no n9')")).await;
    assert_eq!(browser.value(STYLE).await, "bad");
    assert_eq!(browser.value("document.querySelectorAll('.proof .good').length").await, 3);
    let proof = browser.value(PROOF).await;
    assert!(proof.as_str().unwrap().contains("checked0 lost0 stale0 doubled"), "{proof}");
    assert_eq!(playground.end().0, Some(0));
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_page_shows_faults_restarts_a_dead_cluster_and_asks_before_it_quits() {
    let mut browser = Browser::start().await;
    let mut playground = Playground::start(quorate(), &[]);
    browser.look(Look { width: 1280, height: 800, dark: false }).await;
    browser.open(&playground.page).await;
    for command in ["load 30", "cut n3 -> n2", "slow n2 20ms", "disk n3 full"] {
        playground.say(command);
    }
    for sign in ["cut n3→n2", "20 ms delay", "full disk"] {
        browser.until(&format!("{SIGNS}.includes('{sign}')")).await;
    }
    browser.until("document.querySelector('[title=heal]').textContent === 'Heal 3 faults'").await;
    assert_eq!(browser.value("document.querySelector('#play select').value").await, "30");
    browser.picture("faults").await;
    browser.click("[title=heal]").await;
    // On a busy machine a disk may really be slow.
    browser.until(&format!("{SIGNS}.every((sign) => sign === 'slow disk')")).await;

    for id in 1..=3 {
        type_command(&mut browser, &format!("kill n{id}")).await;
        browser.until(&format!("{REPLY} === 'n{id} is killed'")).await;
    }
    browser.until(&format!("{HEALTH} === 'stopped' && !document.querySelector('.crown')")).await;
    browser.until(&format!("{PROOF}.includes(' s outage now')")).await;
    browser.picture("stopped").await;
    browser.click("[title=start]").await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;

    type_command(&mut browser, " EXIT # now").await;
    browser.until(&format!("{REPLY}.startsWith('End the playground')")).await;
    type_command(&mut browser, "help").await;
    browser.until("document.querySelector('#reply pre')?.textContent.includes('wipe n2')").await;
    browser.picture("help").await;
    type_command(&mut browser, "quit").await;
    browser.click("[title=quit]").await;
    browser.until(&format!("{HEALTH} === 'ended' && document.getElementById('play').hidden")).await;
    assert_eq!(playground.wait().0, Some(0));
}

#[tokio::test]
async fn the_playgrounds_websocket_needs_the_secret_that_a_node_hands_out() {
    let playground = Playground::start(quorate(), &["--nodes", "1"]);
    let node = playground.page["http://".len()..].replace("/ui/", "");
    let (_, reply) = quorate_harness::raw::http(&node, "POST /ui/do", b"remote").unwrap();
    let reply: serde_json::Value = serde_json::from_str(&reply).unwrap();
    let url = reply["said"].as_str().unwrap();
    assert!(tokio_tungstenite::connect_async(url).await.is_ok());
    let refused = tokio_tungstenite::connect_async(&url[..url.len() - 1]).await.unwrap_err();
    assert!(refused.to_string().contains("403"), "{refused}");
    assert_eq!(playground.end().0, Some(0));
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_keyboard_alone_suffices() {
    let mut browser = Browser::start().await;
    let playground = Playground::start(quorate(), &[]);
    browser.look(Look { width: 1280, height: 800, dark: true }).await;
    browser.open(&playground.page).await;
    browser.until("document.querySelectorAll('[data-node]').length === 3").await;
    let mut reached = Vec::new();
    // Tab reaches every clickable element, and each shows that it has the focus.
    for _ in 0..60 {
        browser.press("Tab").await;
        let focused = "(() => { const it = document.activeElement; \
             const shown = it.matches(':focus-visible'); \
             return `${shown} ${it.getAttribute('href') ?? it.title ?? ''} ${it.dataset?.node ?? ''}`; })()";
        let focused = browser.value(focused).await.as_str().unwrap().trim().to_owned();
        assert!(focused.starts_with("true") || focused == "false", "{focused}");
        if focused.ends_with('3') {
            browser.press("Enter").await;
            break;
        }
        reached.push(focused);
    }
    for part in ["#keys", "#events", "kill leader", "heal"] {
        assert!(reached.iter().any(|it| it.contains(part)), "{part}: {reached:#?}");
    }
    // Selecting a node moves the focus to its actions. A key that is held down must not trigger
    // them.
    let held = json!({"type": "keyDown", "key": "Enter", "text": "\r", "autoRepeat": true});
    browser.until("document.activeElement.matches('#play .actions')").await;
    browser.call("Input.dispatchKeyEvent", held.clone()).await;
    browser.press("Tab").await;
    browser.until("document.activeElement.title === 'kill n3'").await;
    browser.call("Input.dispatchKeyEvent", held).await;
    assert_eq!(browser.value(REPLY).await, "Select a node or a link to break it.");
    browser.press("Enter").await;
    browser.until("document.getElementById('say').textContent.endsWith('n3 away')").await;
    assert_eq!(playground.end().0, Some(0));
}
