//! Headlines, bands and replays, on a page that is opened only after the failovers.

use super::*;

const HEADLINE: &str = "document.querySelector('.story > .failover')?.innerText";
const STEP: &str = "document.querySelector('.steps .now span')?.textContent";

/// Steps through the open replay, and returns the most crowns (leader marks) in one frame.
const MOST_CROWNS: &str = "Math.max(...[...document.querySelectorAll('.steps li')].map((step) => \
     { step.click(); return document.querySelectorAll('.crown').length; }))";

/// A saved replay of a paused leader, without any optional field.
const SAVED: &str = r#"{"began_ms": 1797900000000, "old": 1, "new": 2, "term": 3,
  "nodes": [1, 2, 3], "steps": [
  {"at": 0, "nodes": [2], "what": "asks", "other": 0, "term": 3, "text": "n2 asks."},
  {"at": 900, "nodes": [3], "what": "votes", "other": 2, "term": 3, "text": "n3 votes."},
  {"at": 2100, "nodes": [2], "what": "leads", "other": 0, "term": 3, "text": "n2 leads."}]}"#;

async fn until_band_shows(browser: &mut Browser, node: u64, states: &[&str]) {
    for state in states {
        let part = format!("[data-band=\"{node}\"] [data-state={state}]");
        browser.until(&format!("document.querySelector('{part}')")).await;
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_page_opened_after_a_failover_says_what_happened() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, LONG_ELECTION_TIMEOUT);
    cluster.leader().await;
    cluster.client().await.put("key", "value").await.unwrap();
    let old = cluster.leader().await;
    cluster.pause(old);
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    let new = cluster.leader_of(&others).await;
    browser.open(&format!("http://{}/ui/", cluster.endpoint(new))).await;
    browser.until(&format!("{HEADLINE}?.includes('after n{old} fell silent.')")).await;
    until_band_shows(&mut browser, old, &["leads", "away"]).await;
    until_band_shows(&mut browser, new, &["follows", "asks", "leads"]).await;
    cluster.resume(old);
    browser.until(&format!("{HEADLINE}.includes('The process of n{old} stood still')")).await;

    browser.open("about:blank").await;
    cluster.kill(new);
    cluster.leader().await;
    browser.open(&format!("http://{}/ui/", cluster.endpoint(old))).await;
    browser.until(&format!("{HEADLINE}?.includes('after n{new} went away.')")).await;
    until_band_shows(&mut browser, new, &["leads", "away"]).await;

    cluster.start_node(new);
    until_band_shows(&mut browser, new, &["follows", "leads", "away"]).await;

    // The replay begins when the leader falls silent, and pauses at its first turning point.
    browser.click("a[href='#film']").await;
    browser.until("document.querySelector('button[aria-label=Continue]')").await;
    assert!(browser.value(STEP).await.to_string().contains("hears no leader"));
    let first = browser.value("document.querySelector('.steps span').textContent").await;
    assert_eq!(first, format!("The last message from the leader, n{new}."));
    assert_eq!(browser.value(HEALTH).await, "replay");
    assert_eq!(browser.value(MOST_CROWNS).await, 1);

    let file = cluster.dir.path().join("saved.json");
    std::fs::write(&file, SAVED).unwrap();
    browser.choose_file("input[type=file]", &file).await;
    browser.until(&format!("{STEP} === 'n2 leads.'")).await;
    assert_eq!(browser.value(MOST_CROWNS).await, 1);
}
