//! The web UI in a real browser. Tests each view with the mouse and with the keyboard alone, and
//! when nodes are down, keys contain markup, or a token is required.
//!
//! `QUORATE_PICTURES` names a folder for screenshots.

use std::time::Duration;

use quorate_harness::browser::{Browser, Look};
use quorate_harness::playground::Playground;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};

use crate::members::bootstrap::start_without_waiting;
use crate::quorate;

mod access_control;
mod accessibility;
mod clients;
mod explaining;
mod failover_replay;
mod firefox;
mod health;
mod keys;
mod lists;
mod origins;
mod playground;
mod presses;

mod serving;

const VIEWS: [&str; 9] =
    ["cluster", "keys", "queues", "clients", "members", "held", "metrics", "events", "film"];
const HEALTH: &str = "document.getElementById('health').textContent";

/// A script that finds content that overflows the page or is unexpectedly empty.
const FAULTS: &str = "(() => { const wide = document.documentElement.scrollWidth > innerWidth; \
     const empty = document.querySelector('main').innerText.trim().length < 4; \
     return [wide && 'wider than the window', empty && 'empty'].filter(Boolean).join(', '); })()";

#[tokio::test]
#[ignore = "needs Chromium"]
async fn every_view_fits_into_every_window_and_complains_of_nothing() {
    let mut browser = Browser::start().await;
    let playground = Playground::start(quorate(), &["--nodes", "5"]);
    for (width, height, dark) in [(1280, 800, true), (900, 700, false)] {
        browser.look(Look { width, height, dark }).await;
        for view in VIEWS {
            browser.open(&format!("{}#{view}", playground.page)).await;
            let state = if view == "film" { "replay" } else { "healthy" };
            browser.until(&format!("{HEALTH} === '{state}'")).await;
            let ready = match view {
                "film" => "document.querySelector('.steps li')",
                "keys" => "document.querySelector('.keylist button')",
                "queues" => "document.querySelector('main').innerText.includes('None.')",
                "clients" | "held" => "document.querySelector('main td')",
                _ => "document.querySelector('main').innerText.includes('n5')",
            };
            browser.until(ready).await;
            let faults = browser.value(FAULTS).await;
            assert_eq!(faults, "", "{view} at {width} pixels");
            browser.picture(&format!("{view}-{width}")).await;
        }
    }
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
    assert_eq!(playground.end().0, Some(0));
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn without_a_quorum_the_page_says_why_and_what_to_do() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    browser.open(&format!("http://{}/ui/", cluster.endpoint(1))).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    cluster.kill(2);
    browser.until(&format!("{HEALTH} === 'degraded'")).await;
    cluster.kill(3);
    browser.until(&format!("{HEALTH} === 'no quorum'")).await;
    let said = browser.value("document.getElementById('say').textContent").await;
    assert_eq!(said, "1 of 3 voters up, 2 are needed: start n2, n3");
    browser.look(Look { width: 1280, height: 800, dark: false }).await;
    browser.until("document.getElementById('say').offsetWidth > innerWidth / 2").await;
    browser.picture("no-quorum").await;
    cluster.start_node(2);
    browser.until(&format!("{HEALTH} === 'degraded'")).await;
    // The page has asked the stopped nodes itself, which the browser logs.
    browser.complaints.retain(|it| !it.contains("ERR_CONNECTION_"));
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn an_isolated_node_reports_only_its_own_status() {
    let mut browser = Browser::start().await;
    let cluster = Setup::new(quorate(), 3).proxies(1).start();
    cluster.leader().await;
    browser.open(&format!("http://{}/ui/", cluster.endpoint(1))).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    cluster.net().split(&[1], &[2, 3]);
    // The others must not answer the browser either, or the page would move to them.
    cluster.pause(2);
    cluster.pause(3);
    browser.until(&format!("{HEALTH} === 'cut off'")).await;
    let said = browser.value("document.getElementById('say').textContent").await;
    assert_eq!(said, "n1 does not reach n2, n3: they may be down, or may be serving without it");
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_page_names_a_node_of_an_earlier_life() {
    let mut browser = Browser::start().await;
    let mut cluster = Setup::new(quorate(), 3).start();
    cluster.leader().await;
    browser.open(&format!("http://{}/ui/", cluster.endpoint(1))).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    (1..=3).for_each(|id| cluster.kill(id));
    for id in [2, 3] {
        cluster.wipe(id);
        start_without_waiting(&mut cluster, id);
    }
    cluster.leader_of(&[2, 3]).await;
    cluster.start_node(1);
    wait_for("node 1", TIMEOUT, async || cluster.status(1).await).await;
    for id in [1, 2] {
        browser.open(&format!("http://{}/ui/", cluster.endpoint(id))).await;
        browser.until(&format!("{HEALTH} === 'two clusters'")).await;
        let said = "document.getElementById('say').textContent";
        browser.until(&format!("{said}.includes('n1 has data from before this cluster')")).await;
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_page_goes_on_at_another_node_when_its_own_is_gone() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    cluster.client().await.put("here", "before").await.unwrap();
    browser.open(&format!("http://{}/ui/", cluster.endpoint(2))).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    for gone in ["killed", "paused"] {
        if gone == "killed" {
            cluster.kill(2);
        } else {
            cluster.pause(2);
        }
        browser.until(&format!("{HEALTH} === 'degraded'")).await;
        let state = if gone == "killed" { "n2 away" } else { "n2 out of reach" };
        let say = "document.getElementById('say').textContent";
        browser.until(&format!("{say}.endsWith('{state}')")).await;
        // Keys can still be read and written, although the node that served the page is down.
        browser.value("location.hash = '#keys'").await;
        browser.until("document.querySelector('.keylist button')").await;
        browser.click(".keylist button").await;
        browser.until("document.querySelector('pre')?.textContent === 'before'").await;
        if gone == "killed" {
            cluster.start_node(2);
            browser.value("location.hash = '#cluster'").await;
            browser.until(&format!("{HEALTH} === 'healthy'")).await;
            browser.open(&format!("http://{}/ui/", cluster.endpoint(2))).await;
            browser.until(&format!("{HEALTH} === 'healthy'")).await;
        }
    }
    cluster.resume(2);
}

/// On busy cores, a killed process can take a second to close its sockets. If the election comes
/// first, the page says that the leader fell silent.
const LONG_ELECTION_TIMEOUT: &str = "[raft]\nelection_timeout_ms = 5_000\n";

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_failover_replay_shows_what_the_nodes_did_and_reopens_from_its_file() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, LONG_ELECTION_TIMEOUT);
    let old = cluster.leader().await;
    // A killed node's events are lost with it, unless a viewer had already collected them.
    browser.open(&format!("http://{}/ui/", cluster.endpoint(1 + old % 3))).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    cluster.kill(old);
    let new = cluster.leader().await;
    browser.until(&format!("{HEALTH} === 'degraded'")).await;
    browser.click("a[href='#film']").await;
    browser.until("document.querySelector('.steps li.now')").await;
    browser.click(".steps li").await;
    let steps = browser.value("document.querySelector('.steps').innerText").await;
    let steps = steps.as_str().unwrap().to_owned();
    for part in [
        format!("lost the connection from n{old}."),
        format!("n{new} hears no leader, and asks who would vote for it."),
        format!("n{new} has a majority, and leads in term"),
    ] {
        assert!(steps.contains(&part), "{part}: {steps}");
    }
    // The node's own log reports the same term.
    let term = steps.split("leads in term ").nth(1).unwrap().split('.').next().unwrap();
    let log = cluster.log(new);
    assert!(log.contains(&format!("term {term}: leader from")), "{term}: {log}");
    browser.click("button[aria-label='One step forward']").await;
    browser.picture("film").await;
    // Save the replay, and open it on the page of a restarted node.
    let film = "fetch('film').then((answer) => answer.text())";
    let film = browser.value(film).await;
    let file = cluster.dir.path().join("film.json");
    // Edit the replay, so that it differs from anything the nodes could serve.
    let film = film.as_str().unwrap().replace("hears no leader", "heard no leader");
    let saved: serde_json::Value = serde_json::from_str(&film).unwrap();
    let saved =
        saved["steps"].as_array().unwrap().iter().map(|step| step["text"].as_str().unwrap());
    let saved = serde_json::json!(saved.collect::<Vec<_>>().join("\n"));
    std::fs::write(&file, film).unwrap();
    cluster.start_node(old);
    cluster.leader_of(&[old, cluster.leader().await]).await;
    browser.open(&format!("http://{}/ui/#film", cluster.endpoint(old))).await;
    browser.until("document.querySelector('input[type=file]')").await;
    browser.choose_file("input[type=file]", &file).await;
    let shown =
        "[...document.querySelectorAll('.steps span')].map((it) => it.textContent).join('\\n')";
    browser.until(&format!("{shown} === {saved}")).await;
    let no_film = cluster.dir.path().join("config.toml");
    browser.choose_file("input[type=file]", &no_film).await;
    browser.until("document.getElementById('told').textContent.includes('no saved replay')").await;
}

/// How long to wait when checking that nothing changes.
const QUIET: Duration = Duration::from_millis(600);
