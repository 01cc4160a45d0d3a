//! What the header and the leader's crown show while something is broken.

use futures_util::{SinkExt, StreamExt};
use quorate_harness::disk::Shim;

use super::*;

const SAY: &str = "document.getElementById('say').textContent";
const STALL: &str = "document.getElementById('stall').textContent";
const SOURCE: &str = "document.getElementById('source').textContent";
const ALARMS: &str = "document.getElementById('alarms').textContent";
const LINKS: &str = "[...document.querySelectorAll('#alarms a')].map((it) => it.host).join()";
const CROWNS: &str = "document.querySelectorAll('.ring .crown').length";

async fn open_healthy(browser: &mut Browser, cluster: &Cluster, id: u64) {
    browser.open(&format!("http://{}/ui/", cluster.endpoint(id))).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
}

/// From now on, the page's variable `wrong` collects the header whenever `condition` holds.
async fn forbid(browser: &mut Browser, condition: &str) {
    let script = format!(
        "window.wrong = ''; new MutationObserver(() => {{ \
           if ({condition}) wrong += `${{{HEALTH}}}: ${{{SAY}}}; `; \
         }}).observe(document.body, {{ subtree: true, childList: true, attributes: true }})"
    );
    browser.value(&script).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_page_in_the_minority_moves_to_the_majority_and_never_shows_two_crowns() {
    let mut browser = Browser::start().await;
    let mut cluster = Setup::new(quorate(), 5).proxies(1).start();
    let old = cluster.leader().await;
    let ids: Vec<u64> = (0..5).map(|step| 1 + (old - 1 + step) % 5).collect();
    let (few, most) = ids.split_at(2);
    open_healthy(&mut browser, &cluster, old).await;
    forbid(&mut browser, &format!("{CROWNS} > 1 || {HEALTH} === 'no quorum'")).await;
    cluster.net().split(few, most);
    let has_moved = format!("{most:?}.some((id) => {SOURCE} === `seen from n${{id}}`)");
    browser.until(&format!("{has_moved} && {HEALTH} === 'degraded' && {CROWNS} === 1")).await;
    browser.until(&format!("{SAY}.startsWith('3 of 5 voters up, may lose 0')")).await;

    cluster.net().split(&most[..1], &most[1..]);
    browser.until(&format!("{SAY}.endsWith('check the network between the nodes')")).await;
    browser.until(&format!("{CROWNS} === 0 && {STALL}.startsWith('no write for')")).await;

    cluster.net().heal();
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    let paused = cluster.leader().await;
    cluster.pause(paused);
    browser.until(&format!("{SAY}.endsWith('n{paused} out of reach') && {CROWNS} === 1")).await;
    cluster.resume(paused);
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    assert_eq!(browser.value("wrong").await, "");

    // The proxies of stopped nodes still accept connections.
    (3..=5).for_each(|id| cluster.kill(id));
    browser.until(&format!("{SAY} === '2 of 5 voters up, 3 are needed: start n3, n4, n5'")).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_header_shows_stopped_writes_and_the_remedy_for_a_bad_disk() {
    let mut browser = Browser::start().await;
    let setup = Setup::new(quorate(), 1).more("[log]\nslow_sync_ms = 100\n");
    let cluster = setup.disk_faults(Shim::compile().unwrap()).start();
    let client = cluster.client().await;
    open_healthy(&mut browser, &cluster, 1).await;
    let is_calm = format!("{HEALTH} === 'healthy' && {STALL} + {ALARMS} === ''");
    // An idle cluster writes nothing, but is not stalled.
    browser.until(&format!("performance.now() > 2000 && {is_calm}")).await;

    cluster.disk(1).stall(true);
    let (written, ()) = tokio::join!(client.put("waits", "1"), async {
        browser
            .until(&format!("{HEALTH} !== 'healthy' && {STALL}.startsWith('no write for')"))
            .await;
        browser.until(&format!("{ALARMS}.includes('look at that disk')")).await;
        cluster.disk(1).heal();
    });
    written.unwrap();
    browser.until(&is_calm).await;

    cluster.disk(1).delay_us(150_000);
    for _ in 0..15 {
        client.put("slow", "1").await.unwrap();
    }
    browser.until(&format!("{ALARMS}.includes('n1 has a slow disk')")).await;

    drop(cluster);
    let mut playground = Playground::start(quorate(), &[]);
    browser.open(&playground.page).await;
    browser.until(&is_calm).await;
    for node in 1..=3 {
        playground.say(&format!("disk n{node} full"));
    }
    browser.until(&format!("{HEALTH} === 'refuses writes' && {STALL} !== ''")).await;
    browser.until(&format!("{ALARMS}.includes('free some space there')")).await;
    browser.value("location.hash = '#metrics'").await;
    browser
        .until(&format!("document.querySelector('.metrics div').textContent === {ALARMS}"))
        .await;
    playground.say("heal");
    browser.until(&is_calm).await;
    assert_eq!(playground.end().0, Some(0));
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_page_continues_elsewhere_or_shows_links_if_its_node_is_crowded_or_removed() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let mut crowd = Vec::new();
    for _ in 0..16 {
        let url = format!("ws://{}/ui/live", cluster.endpoint(1));
        let (mut socket, _) = tokio_tungstenite::connect_async(url).await.unwrap();
        socket.send("{}".into()).await.unwrap();
        socket.next().await.unwrap().unwrap();
        crowd.push(socket);
    }
    open_healthy(&mut browser, &cluster, 1).await;
    browser.until(&format!("/seen from n[23]/.test({SOURCE})")).await;
    drop(crowd);

    open_healthy(&mut browser, &cluster, 3).await;
    drop(cluster.quorate(&["member", "remove", "3", "--yes"]).success());
    cluster.kill(3);
    let links = format!("{LINKS} === '{},{}'", cluster.endpoint(1), cluster.endpoint(2));
    browser.until(&format!("{SAY}.startsWith('2 of 2 voters up') && {links}")).await;
    cluster.kill(2);
    cluster.kill(1);
    browser.until(&format!("{HEALTH} === 'not connected' && {links}")).await;
}
