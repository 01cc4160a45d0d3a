//! The Clients view.

use quorate_client::Client;
use quorate_harness::grpc::Grpc;

use super::*;

const FIRST_ROW: &str = "document.querySelector('.clients tbody tr')?.innerText";

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_client_that_leaks_watches_comes_first_and_can_be_closed() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader().await;
    let mut others = Vec::new();
    for number in 0..12 {
        let builder = Client::builder().endpoints(cluster.endpoints());
        others.push(builder.name(format!("billing/1.{number}")).connect().await.unwrap());
        others[number].put(format!("services/billing/{number}/<i>"), "up").await.unwrap();
    }
    let leaker = Grpc::at(cluster.endpoint(leader)).await.with("user-agent", "<b>leaker</b>");
    let mut watches = Vec::new();
    for _ in 0..80 {
        watches.push(leaker.watch("config/flags").await.unwrap());
    }
    let page = format!("http://{}/ui/", cluster.endpoint(leader));
    browser.open(&format!("{page}#held")).await;
    let text = "document.querySelector('main').innerText";
    browser.until(&format!("{text}.includes('<b>leaker</b> at 127.0.0.1:')")).await;

    browser.click("a[href='#clients']").await;
    browser.until(&format!("{FIRST_ROW}?.includes('100% of all watches')")).await;
    browser.until(&format!("{FIRST_ROW}.includes('<b>leaker</b>')")).await;
    assert_eq!(browser.value("document.querySelectorAll('.clients :is(b, i)').length").await, 0);
    for (width, dark) in [(390, false), (390, true), (800, true), (1280, true), (1280, false)] {
        browser.look(Look { width, height: 1_100, dark }).await;
        assert_eq!(browser.value(FAULTS).await, "", "at {width} pixels");
        browser.picture(&format!("clients-{width}-{}", if dark { "dark" } else { "light" })).await;
    }
    browser.click("[data-id=all]").await;
    browser.until("document.querySelectorAll('.clients .list tbody tr').length > 12").await;

    browser.click(".clients td button").await;
    let question = browser.value("document.getElementById('question').textContent").await;
    assert!(question.to_string().contains("leaker"), "{question}");
    browser.click("#question .danger").await;
    browser.until("document.getElementById('told').textContent.startsWith('Closed')").await;
    browser.until("document.querySelector('.clients h2').innerText.endsWith(' 0 watches')").await;
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);

    let gone = leader % 3 + 1;
    cluster.kill(gone);
    browser.until(&format!("{text}.includes('n{gone} does not answer')")).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_program_that_leaks_a_connection_with_each_watch_is_named() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let mut leaked = Vec::new();
    for _ in 0..60 {
        let leaker = Grpc::at(cluster.endpoint(1)).await.with("user-agent", "<b>leaker</b>");
        leaked.push((leaker.watch("config/flags").await.unwrap(), leaker));
    }
    browser.open(&format!("http://{}/ui/#clients", cluster.endpoint(1))).await;
    let line = "document.querySelector('.clients .program').innerText";
    browser.until(&format!("{line}.includes('<b>leaker</b> at 127.0.0.1, with 60 ')")).await;
    browser.until(&format!("{line}.includes('100% of all watches')")).await;
    for (width, dark) in [(390, true), (1280, false)] {
        browser.look(Look { width, height: 700, dark }).await;
        assert_eq!(browser.value(FAULTS).await, "", "at {width} pixels");
        browser.picture(&format!("clients-program-{width}")).await;
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_view_does_not_wait_for_a_frozen_node_that_the_page_has_left() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 3, "");
    let home = cluster.leader().await % 3 + 1;
    browser.open(&format!("http://{}/ui/#clients", cluster.endpoint(home))).await;
    browser.until(FIRST_ROW).await;
    // Disable request timeouts, and hold the next request so that the node can be paused before it.
    let hold = "AbortSignal.timeout = () => undefined; const send = fetch; \
                window.fetch = (...request) => window.resume ? send(...request) : new Promise( \
                (resolve) => { window.resume = () => resolve(send(...request)); }); 0";
    browser.value(hold).await;
    browser.until("Boolean(window.resume)").await;
    cluster.pause(home);
    browser.value("resume(); 0").await;
    let text = "document.querySelector('.clients')?.innerText";
    browser.until(&format!("{text}?.includes('n{home} does not answer')")).await;
}
