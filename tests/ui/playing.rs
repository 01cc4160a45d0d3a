//! The playground's controls in the web UI.

use super::*;

const TOLD: &str = "document.getElementById('told').textContent";
const STYLE: &str = "document.getElementById('told').className";
const PROOF: &str = "document.querySelector('.proof').textContent";

#[tokio::test]
async fn a_cluster_is_broken_with_the_mouse_and_mended() {
    let Some(mut browser) = Browser::start().await else { return };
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
    browser.until(&format!("{TOLD}.startsWith('nothing goes between')")).await;
    browser.click("[title=heal]").await;
    browser.until(&format!("{TOLD} === 'nothing is cut, slow or spoilt any more'")).await;
    assert_eq!(browser.value(STYLE).await, "good");
    browser.click("#play input").await;
    browser.write("pause nobody").await;
    browser.press("Enter").await;
    browser.until(&format!("{TOLD}.includes('is not a node')")).await;
    assert_eq!(browser.value(STYLE).await, "bad");
    browser.write("kill n9").await;
    browser.press("Enter").await;
    browser.until(&format!("{TOLD}.includes('there is no n9')")).await;
    assert_eq!(browser.value(STYLE).await, "bad");
    assert_eq!(browser.value("document.querySelector('.proof').className").await, "proof good");
    let proof = browser.value(PROOF).await;
    assert!(proof.as_str().unwrap().contains("lost 0 · doubled 0"), "{proof}");
    assert_eq!(playground.end().0, Some(0));
}

#[tokio::test]
async fn the_keyboard_alone_suffices() {
    let Some(mut browser) = Browser::start().await else { return };
    let playground = Playground::start(quorate(), &[]);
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
    // Selecting a node moves the focus to its actions.
    browser.until("document.activeElement.title === 'kill n3'").await;
    browser.press("Enter").await;
    browser.until("document.getElementById('say').textContent.endsWith('n3 away')").await;
    assert_eq!(playground.end().0, Some(0));
}
