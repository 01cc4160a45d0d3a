//! The list, the search and the addresses, also with a token that covers only some keys.

use super::*;

const ROWS: &str = "[...document.querySelectorAll('.keylist button')].map((it) => it.textContent)";

async fn until_rows(browser: &mut Browser, rows: &[&str]) {
    browser.until(&format!("{ROWS}.join() === {}", json!(rows.join(",")))).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_list_stays_in_place_beside_writes_and_finds_text_within_names() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let puts = (0..1_200).map(|number| client.put(format!("many/{number:04}"), "1").into_future());
    futures_util::future::try_join_all(puts).await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/many/", cluster.endpoint(1))).await;
    for last in ["0199", "0299"] {
        press(&mut browser, "More…").await;
        browser.until(&button(last)).await;
    }
    let row = button("0250");
    browser.value(&format!("{row}.focus()")).await;
    let top = format!("{row}.getBoundingClientRect().top");
    let before = browser.value(&top).await;
    client.delete("many/0010").await.unwrap();
    client.put("many/0250+", "1").await.unwrap();
    browser.until(&format!("{} && !{}", button("0250+"), button("0010"))).await;
    assert_eq!(browser.value(&format!("{ROWS}.length")).await, 302);
    assert_eq!(browser.value(&format!("Math.abs({top} - {before}) < 2")).await, true);
    assert_eq!(browser.value("document.activeElement.textContent").await, "0250");

    browser.click("input[type=search]").await;
    browser.write("199").await;
    let found = ["◂ all keys", "0199", "1199"];
    until_rows(&mut browser, &found).await;
    reload(&mut browser).await;
    until_rows(&mut browser, &found).await;

    // A link to a key beyond the first page shows its row, too.
    browser.value("location.hash = '#keys/many/1100'").await;
    browser.until(&format!("{}.ariaCurrent === 'true'", button("1100"))).await;
    browser.value("history.back()").await;
    until_rows(&mut browser, &found).await;
    browser.value("location.hash = '#nonsense'").await;
    browser.until("document.querySelector('nav [aria-current]').textContent === 'Cluster'").await;
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_new_key_needs_a_name_and_is_listed_and_a_deleted_one_is_found() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let keys = (0..120).map(|number| format!("users/{number}")).chain(["other/gone".to_owned()]);
    let puts = keys.map(|key| client.put(key, "1").into_future());
    futures_util::future::try_join_all(puts).await.unwrap();
    client.delete("users/11").await.unwrap();
    client.delete("other/gone").await.unwrap();
    browser.open(&format!("http://{}/ui/#keys/users/", cluster.endpoint(1))).await;
    browser.until(&button("More…")).await;
    press(&mut browser, "New key").await;
    press(&mut browser, "Write").await;
    until_text(&mut browser, "Give the key a name.").await;
    assert!(client.get("users/").await.unwrap().entry.is_none());
    browser.write("zoe").await;
    press(&mut browser, "Write").await;
    browser.until(&format!("{}.ariaCurrent === 'true'", button("zoe"))).await;

    let link = |key: &str| format!("Deleted: see the history of {key}");
    let living = (110..120).map(|number| number.to_string());
    let eleven: Vec<_> = [link("users/11")].into_iter().chain(living).collect();
    let gone = vec![link("other/gone")];
    let searches =
        [("11", &eleven), ("use", &vec![]), ("users/11", &eleven), ("other/gone", &gone)];
    for (text, rows) in searches {
        browser.value(&format!("location.hash = '#keys/users/?find={text}'")).await;
        let rows = rows.iter().map(String::as_str);
        until_rows(&mut browser, &["◂ all keys"].into_iter().chain(rows).collect::<Vec<_>>()).await;
    }
    press(&mut browser, &gone[0]).await;
    browser.until(&format!("{PAST} === '1'")).await;
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn any_key_has_an_address_and_a_name_that_hides_nothing() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let keys: [(&[u8], &str); 8] = [
        (b"/", "/"),
        (b"a b ", "a b␣"),
        (b"a\nb\\", "a\\nb\\"),
        (b"a/../b//", "a/../b//"),
        (b"100%2F#@+%?new", "100%2F#@+%?new"),
        (b"\xff/\x00'", "\\xff/\\x00'"),
        ("\u{feff}鍵".as_bytes(), "U+FEFF鍵"),
        ("invoice\u{202e}gnp.exe".as_bytes(), "invoiceU+202Egnp.exe"),
    ];
    for (key, name) in keys {
        client.put(Bytes::from_static(key), name).await.unwrap();
    }
    browser.open(&format!("http://{}/ui/#keys?list", cluster.endpoint(1))).await;
    for (_, name) in keys {
        press(&mut browser, name).await;
        reload(&mut browser).await;
        until_shown(&mut browser, name).await;
    }
    until_text(&mut browser, r"quorate get --escaped -- 'invoice\xe2\x80\xaegnp.exe'").await;
    assert_eq!(browser.value("document.body.textContent.includes('\\u202e')").await, false);
    press(&mut browser, "As a tree").await;
    press(&mut browser, "▸ \\xff/").await;
    until_rows(&mut browser, &["◂ all keys", "U+0000'"]).await;
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_token_is_offered_only_its_own_keys_and_actions() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    for key in ["app/a", "queue/jobs/1", "queue/mail/1", "secret"] {
        client.put(key, "1").await.unwrap();
    }
    cluster.quorate(&["put", "app/a", "1", "--ttl", "2h"]).success();
    let root = cluster.dir.path().join("root.token");
    let root = root.to_str().unwrap();
    cluster.quorate(&["auth", "init", "--out", root]).success();
    let run = |line: &str| {
        let words: Vec<_> = line.split(' ').chain(["--token-file", root]).collect();
        cluster.quorate(&words).trimmed().success()
    };
    let reader = run("token create one --role reader --prefix app/");
    let writer = run(
        "token create two --role writer --partial-prefix queue/jobs --prefix app/ --partial-prefix app/a",
    );
    browser.open(&format!("http://{}/ui/#keys", cluster.endpoint(1))).await;
    enter_token(&mut browser, "qt_wrong").await;
    let why = "Not accepted: the token is not known here, or was revoked.";
    browser.until(&format!("document.getElementById('why').textContent === '{why}'")).await;
    enter_token(&mut browser, &reader).await;
    press(&mut browser, "a").await;
    until_shown(&mut browser, "1").await;
    assert_eq!(browser.value(&format!("!{}", button("Edit"))).await, true);
    assert_eq!(browser.value(&format!("!{}", button("Delete folder"))).await, true);
    until_text(&mut browser, "Expires in 1 h 5").await;
    for (view, text) in [("held", "Only a token for all keys"), ("events", "Event log")] {
        browser.click(&format!("nav a[href='#{view}']")).await;
        until_text(&mut browser, text).await;
        assert_eq!(browser.value("document.querySelectorAll('main p.bad').length").await, 0);
    }
    browser.click("nav a[href='#members']").await;
    browser.until("document.querySelector('.members code')").await;
    assert_eq!(browser.value("document.querySelectorAll('main button').length").await, 0);

    browser.click("#signed").await;
    enter_token(&mut browser, &writer).await;
    browser.click("nav a[href='#keys']").await;
    browser.until(&button("Edit")).await;
    press(&mut browser, "◂ all keys").await;
    until_rows(&mut browser, &["▸ app/", "▸ queue/"]).await;
    press(&mut browser, "As a list").await;
    until_rows(&mut browser, &["app/a", "queue/jobs/1"]).await;
    let file = download(&mut browser, &cluster, "Export all").await;
    let saved = std::fs::read_to_string(file).unwrap();
    let printed = run("export app/") + "\n" + &run("export queue/jobs");
    assert_eq!(crate::cli::timeless(&saved), crate::cli::timeless(&printed));
    assert_eq!(saved.matches("expires_ms").count(), 1, "{saved}");
    browser.click("#signed").await;
    browser.click("#forget").await;
    browser.until("document.getElementById('signed').textContent === 'Enter a token'").await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_token_for_a_queue_and_a_lock_sees_no_error() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.queue("mail").put("hello").await.unwrap();
    let root = cluster.dir.path().join("root.token");
    let root = root.to_str().unwrap();
    cluster.quorate(&["auth", "init", "--out", root]).success();
    let create = "token create mailer --role writer --queue mail --lock nightly --token-file";
    let words: Vec<_> = create.split(' ').chain([root]).collect();
    let mailer = cluster.quorate(&words).trimmed().success();
    browser.open(&format!("http://{}/ui/#keys", cluster.endpoint(1))).await;
    enter_token(&mut browser, &mailer).await;
    until_text(&mut browser, "only for queues, locks or elections").await;
    assert_eq!(browser.value(&format!("!{}", button("Export all"))).await, true);
    for (view, text) in [
        ("held", "Only a token for all keys"),
        ("events", "Event log"),
        ("clients", "covers only some keys"),
        ("keys", "only for queues"),
    ] {
        browser.click(&format!("nav a[href='#{view}']")).await;
        until_text(&mut browser, text).await;
        assert_eq!(browser.value("document.querySelectorAll('main p.bad').length").await, 0);
    }
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn without_a_leader_a_new_tab_can_enter_a_token() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 2, "");
    cluster.leader().await;
    let secret = cluster.quorate(&["auth", "init"]).trimmed().success();
    cluster.show(&secret);
    let status = || quorate_harness::raw::http(cluster.endpoint(1), "GET /v1/status", b"");
    quorate_harness::wait_until("tokens", || status().is_ok_and(|(code, _)| code == 401));
    cluster.kill(2);
    let without_leader = async || cluster.status(1).await.filter(|it| it.leader.is_none());
    wait_for("loss of the leader", TIMEOUT, without_leader).await;
    browser.open(&format!("http://{}/ui/", cluster.endpoint(1))).await;
    // Without a leader, the node cannot say that this token is wrong: it may be new.
    enter_token(&mut browser, "qt_wrong").await;
    browser.until("document.getElementById('say').textContent.includes('no leader')").await;
    let why = "document.getElementById('unchecked')";
    browser.until(&format!("{why}.innerText.includes('does not know your token')")).await;
    // After a reload, only that refusal can have brought the button.
    reload(&mut browser).await;
    browser.until("document.getElementById('signed').textContent === 'Enter a token'").await;
    browser.click("#signed").await;
    enter_token(&mut browser, &secret).await;
    browser.until(&format!("{HEALTH} === 'no quorum' && !{why}")).await;
}

async fn enter_token(browser: &mut Browser, token: &str) {
    browser.until("document.getElementById('ask').open").await;
    browser.click("#token").await;
    browser.write(token).await;
    browser.press("Enter").await;
}
