//! Access to the web UI: tokens, origins and proxies.

use quorate_harness::raw::http;

use super::*;

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_visitor_without_a_token_sees_nothing() {
    let mut browser = Browser::start().await;
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let secret = cluster.quorate(&["auth", "init"]).trimmed().success();
    cluster.show(&secret);
    cluster.client().await.put("secret/key", "1").await.unwrap();
    browser.open(&format!("http://{}/ui/", cluster.endpoint(1))).await;
    let asks = "document.getElementById('ask').open";
    browser.until(asks).await;
    tokio::time::sleep(QUIET).await;
    let shown = browser.value("document.querySelector('main').innerText").await;
    assert!(!shown.as_str().unwrap().contains("n1"), "{shown}");
    for path in ["/ui/film", "/ui/held"] {
        let (status, _) = http(cluster.endpoint(1), &format!("GET {path}"), b"").unwrap();
        assert_eq!(status, 401, "{path}");
    }
    for (typed, opens) in [("qt_wrong", false), (&secret, true)] {
        browser.click("#token").await;
        browser.value("document.getElementById('token').value = ''").await;
        browser.write(typed).await;
        browser.press("Enter").await;
        if opens {
            browser.until(&format!("{HEALTH} === 'healthy'")).await;
        } else {
            browser.until(&format!("{asks} && document.getElementById('why').textContent")).await;
        }
    }
    // The tab keeps the token and sends it with each request.
    browser.open(&format!("http://{}/ui/#held", cluster.endpoint(1))).await;
    browser.until("document.querySelector('main').innerText.includes('Sessions')").await;
    assert_eq!(browser.value(asks).await, false);
}

#[tokio::test]
async fn foreign_origins_are_refused_and_those_of_members_are_allowed() {
    let cluster = Cluster::start(quorate(), 2, "");
    cluster.leader().await;
    let own = cluster.endpoint(1);
    let other = cluster.endpoint(2);
    let upgrade = "upgrade: websocket\r\nconnection: upgrade\r\nsec-websocket-version: 13\r\n\
                   sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==";
    for (host, origin, wanted) in [
        (own, format!("http://{own}"), 101),
        (own, format!("http://{other}"), 101),
        (own, "http://evil.example".to_owned(), 403),
        ("evil.example", "http://evil.example".to_owned(), 403),
    ] {
        let head =
            format!("GET /ui/live HTTP/1.1\r\nhost: {host}\r\norigin: {origin}\r\n{upgrade}");
        assert_eq!(status(own, &head).await, wanted, "{host} {origin}");
        let head = format!(
            "POST /ui/operate HTTP/1.1\r\nhost: {host}\r\norigin: {origin}\r\ncontent-length: 2\r\n\r\n{{}}"
        );
        let refused = if wanted == 403 { 403 } else { 400 };
        assert_eq!(status(own, &head).await, refused, "{host} {origin}");
    }
}

/// The status of a response, whether or not the connection stays open.
async fn status(address: &str, head: &str) -> u16 {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut socket = tokio::net::TcpStream::connect(address).await.unwrap();
    socket.write_all(format!("{head}\r\n\r\n").as_bytes()).await.unwrap();
    let mut first = [0; 12];
    socket.read_exact(&mut first).await.unwrap();
    std::str::from_utf8(&first[9..]).unwrap().parse().unwrap()
}

/// Starts a reverse proxy that replaces a text in the head of each request.
async fn proxy_to(node: String, text: &'static str, replacement: &'static str) -> String {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut browser, _)) = listener.accept().await {
            let node = node.clone();
            tokio::spawn(async move {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    let Ok(byte) = browser.read_u8().await else { return };
                    head.push(byte);
                }
                // Imitate a real proxy's delay, which makes a client look for a nearer node.
                tokio::time::sleep(Duration::from_millis(20)).await;
                let mut head = String::from_utf8(head).unwrap().replacen(text, replacement, 1);
                if !head.contains("Upgrade: websocket") {
                    // Allow one request per connection, so that only the first path needs
                    // rewriting.
                    head = head.replacen("Connection: keep-alive", "Connection: close", 1);
                }
                let mut node = tokio::net::TcpStream::connect(node).await.unwrap();
                node.write_all(head.as_bytes()).await.unwrap();
                let _ = copy_bidirectional(&mut browser, &mut node).await;
            });
        }
    });
    address
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn a_proxy_may_serve_the_page_below_a_path() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("there", "it is").await.unwrap();
    let proxy = proxy_to(cluster.endpoint(1).to_owned(), "/stores/one", "").await;
    browser.open(&format!("http://{proxy}/stores/one/ui/#keys")).await;
    browser.until(&format!("{HEALTH} === 'healthy'")).await;
    browser.until("document.querySelector('.keylist')?.innerText === 'there'").await;
    assert!(browser.complaints.is_empty(), "{:#?}", browser.complaints);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_page_explains_what_a_proxy_has_broken() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    for (text, replacement, remedy) in [
        ("\r\nHost:", "\r\nHost: pool\r\nX-Forwarded-Host:", "http.allowed_hosts"),
        ("\r\nHost:", "\r\nHost: 127.0.0.1\r\nX-Forwarded-Host:", "http.allowed_origins"),
        ("Upgrade: websocket\r\n", "Connection: close\r\n", "not over a websocket"),
    ] {
        let proxy = proxy_to(cluster.endpoint(1).to_owned(), text, replacement).await;
        browser.open(&format!("http://{proxy}/ui/")).await;
        let said = "document.getElementById('say').textContent";
        browser.until(&format!("{said}.includes('{remedy}')")).await;
    }
}
