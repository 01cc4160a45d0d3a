//! The long lists: queues with their dead items, and leases.

use futures_util::future::try_join_all;
use quorate_harness::raw::http;
use serde_json::{Value, json};

use super::keys::{button, press, until_text};
use super::*;

const ROWS: &str = "document.querySelectorAll('main tbody tr').length";

/// Lets an item die with an error. `dead` may name its queue, as `&dead=NAME`.
pub(super) fn add_dead_item(node: &str, queue: &str, dead: &str) {
    let post = |query: &str, body: &[u8]| {
        let (status, body) = http(node, &format!("POST /v1/queues/{queue}?{query}"), body).unwrap();
        assert_eq!(status, 200, "{body}");
        serde_json::from_str::<Value>(&body).unwrap()["item"].take()
    };
    post("op=put", b"<i>value");
    let item = post(&format!("op=take&max_attempts=1{dead}"), b"");
    let claim = format!("number={}&fence={}", item["number"], item["fence"]);
    post(&format!("op=give_back&{claim}&error=%3Cb%3Efailed&max_attempts=1{dead}"), b"");
}

async fn use_token(browser: &mut Browser, token: &str, address: &str) {
    let script = format!("sessionStorage.setItem('token', {}); window.isOld = true", json!(token));
    browser.value(&script).await;
    browser.value(&format!("location.hash = '{address}'; location.reload()")).await;
    browser.until("!window.isOld").await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn dead_items_are_paged_retried_and_removed_as_the_token_allows() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let node = cluster.endpoint(1).to_owned();
    (0..26).for_each(|_| add_dead_item(&node, "mail", ""));
    add_dead_item(&node, "payroll", "&dead=mail/dead");
    cluster.client().await.queue("payroll").put("waits").await.unwrap();
    let file = cluster.dir.path().join("root.token");
    let file = file.to_str().unwrap();
    cluster.quorate(&["auth", "init", "--out", file]).success();
    let root = std::fs::read_to_string(file).unwrap();
    let run = |line: &str| {
        let words: Vec<_> = line.split(' ').chain(["--token-file", file]).collect();
        cluster.quorate(&words).trimmed().success()
    };
    let token = |role| run(&format!("token create {role} --role {role} --queue mail"));
    browser.open(&format!("http://{node}/ui/")).await;
    browser.until("document.getElementById('ask').open").await;

    use_token(&mut browser, &token("reader"), "#queues").await;
    until_text(&mut browser, "mail/dead\t27\t0\t0\t27\t").await;
    assert_eq!(browser.value(ROWS).await, 1);
    browser.click("main tbody a").await;
    until_text(&mut browser, "<b>failed\t<i>value").await;
    assert_eq!(
        browser.value("document.querySelectorAll('main td :is(button, b, i)').length").await,
        0
    );

    // The last item says that it died in a queue which this token does not cover.
    use_token(&mut browser, &token("writer"), "#queues/mail/dead").await;
    press(&mut browser, "Next").await;
    until_text(&mut browser, "26 to 27").await;
    browser.picture("dead-items").await;
    assert_eq!(browser.value("document.querySelectorAll('main td button').length").await, 3);
    press(&mut browser, "Retry").await;
    browser.click("#question .danger").await;
    let told = "document.getElementById('told').textContent";
    browser.until(&format!(r#"{told} === 'Moved item 26 of "mail/dead" to "mail".'"#)).await;

    use_token(&mut browser, root.trim(), "#queues/mail/dead").await;
    press(&mut browser, "Next").await;
    browser.until(&format!("{ROWS} === 1")).await;
    press(&mut browser, "Retry").await;
    let question = browser.value("document.getElementById('question').innerText").await;
    assert!(question.as_str().unwrap().contains("in \"payroll\"?\n\nOnly the item"), "{question}");
    browser.click("#question [autofocus]").await;
    press(&mut browser, "Remove").await;
    run("queue remove mail/dead 27");
    browser.click("#question .danger").await;
    browser
        .until(&format!("{told}.endsWith('by this request or another.') && {ROWS} === 25"))
        .await;
    browser.look(Look { width: 390, height: 844, dark: false }).await;
    assert_eq!(browser.value(FAULTS).await, "");
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn all_leases_are_counted_and_can_be_reached_and_a_lock_leads_to_its_own() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    try_join_all((0..300).map(|_| client.lease_grant(Duration::from_secs(600)))).await.unwrap();
    let lock = client.lock("job").acquire().await.unwrap();
    browser.open(&format!("http://{}/ui/#held", cluster.endpoint(1))).await;
    until_text(&mut browser, "1 to 25 of 301").await;
    browser.until("document.querySelector('.locks tbody').innerText.includes('ends in')").await;
    browser.picture("leases").await;
    for (turn, range) in [("Last", "301 to 301 of 301"), ("Previous", "276 to 300 of 301")] {
        press(&mut browser, turn).await;
        until_text(&mut browser, range).await;
    }
    browser.click(".locks button").await;
    browser.until(&format!("!{}", button("Next"))).await;
    until_text(&mut browser, &format!("{:016x}", lock.lease().number())).await;
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}
