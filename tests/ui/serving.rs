//! How the page is served: its files, its first update, and the headers that protect it.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;
use tokio_tungstenite::tungstenite::{WebSocket, client};

use super::*;

/// The whole response to a GET with these header lines.
pub(super) fn get(address: &str, path: &str, headers: &str) -> String {
    let host =
        if headers.contains("host:") { String::new() } else { format!("host: {address}\r\n") };
    let request = format!("GET {path} HTTP/1.1\r\n{host}{headers}connection: close\r\n\r\n");
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(request.as_bytes()).unwrap();
    let mut response = Vec::new();
    socket.read_to_end(&mut response).unwrap();
    String::from_utf8_lossy(&response).into_owned()
}

/// The page is embedded in every binary and may be loaded over slow links. The budgets cover every
/// file that the browser loads, as the browser counts them: on the wire with headers, and unpacked.
/// The editor and the comparison take a sixth of them; a library for editing would double the page.
#[tokio::test]
#[ignore = "needs Chromium"]
async fn the_page_is_small_and_a_second_visit_transfers_no_file() {
    let mut browser = Browser::start().await;
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let files =
        "performance.getEntries().filter((it) => it.initiatorType && it.initiatorType !== 'fetch')";
    for wire_budget in [10_000..110_000, 1..1_000] {
        browser.open(&format!("http://{}/ui/", cluster.endpoint(1))).await;
        browser.until(&format!("{HEALTH} === 'healthy'")).await;
        assert_eq!(browser.value(&format!("{files}.length")).await, 3);
        for (size, budget) in [("transferSize", wire_budget), ("decodedBodySize", 0..350_000)] {
            let sum = format!("{files}.reduce((sum, file) => sum + file.{size}, 0)");
            let bytes = browser.value(&sum).await.as_u64().unwrap();
            println!("{size}: {bytes}");
            assert!(budget.contains(&bytes), "{size} is {bytes} bytes");
        }
        let markup = "try { document.body.innerHTML = '<b>'; } catch (error) { error.name }";
        assert_eq!(browser.value(markup).await, "TypeError");
        browser.open("about:blank").await;
    }
}

/// Opens the page's websocket, and returns it with its first message.
fn first_update(address: &str) -> (WebSocket<TcpStream>, Value) {
    let tcp = TcpStream::connect(address).unwrap();
    let (mut socket, _) = client(format!("ws://{address}/ui/live"), tcp).unwrap();
    socket.send("{}".into()).unwrap();
    let update = serde_json::from_str(socket.read().unwrap().to_text().unwrap()).unwrap();
    (socket, update)
}

#[tokio::test]
async fn the_first_message_has_nodes_or_says_where_else_to_go() {
    let cluster = Cluster::start(quorate(), 2, "");
    cluster.leader().await;
    let pages: Vec<_> = (0..16).map(|_| first_update(cluster.endpoint(1))).collect();
    let first = &pages[0].1;
    assert!(first["nodes"]["1"]["role"].is_string(), "{first}");
    let (_, surplus) = first_update(cluster.endpoint(1));
    assert_eq!(surplus["refused"]["code"], "overloaded");
    assert_eq!(surplus["refused"]["members"][1]["client"], cluster.endpoint(2));
}

#[tokio::test]
async fn files_are_compressed_only_on_request_and_resent_if_the_tag_differs() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    for (headers, is_compressed) in [
        ("", false),
        ("accept-encoding: br, gzip;q=0\r\n", false),
        ("accept-encoding: br, gzip\r\nif-none-match: \"older\"\r\n", true),
    ] {
        let response = get(cluster.endpoint(1), "/ui/", headers);
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        assert!(response.contains("cache-control: no-cache"), "{response}");
        assert_eq!(response.contains("content-encoding: gzip"), is_compressed, "{response}");
        assert_eq!(response.contains("<!doctype"), !is_compressed, "{response}");
    }
}

#[tokio::test]
async fn a_node_that_requires_tls_gives_a_browser_a_link() {
    let mut cluster = Setup::new(quorate(), 1).more("[tls]\nmode = \"require\"").prepare();
    cluster.quorate(&["certs", "init"]).success();
    cluster.quorate(&["certs", "node", "1"]).success();
    cluster.start_node(1);
    let address = cluster.endpoint(1);
    quorate_harness::wait_until("the node", || TcpStream::connect(address).is_ok());
    let link = format!("<a href=\"https://{address}/ui/\">");
    for (headers, expected) in [
        ("accept: text/html\r\n", link.as_str()),
        ("accept: text/html\r\nhost: \"><b>\r\n", "tls_required"),
        ("accept: */*\r\n", "tls_required"),
    ] {
        let response = get(address, "/", headers);
        assert!(response.starts_with("HTTP/1.1 426") && response.contains(expected), "{response}");
    }
}

#[tokio::test]
async fn the_files_load_under_any_name_and_only_an_allowed_origin_may_read_them() {
    let cluster = Cluster::start(quorate(), 1, "[http]\nallowed_hosts = ['listed']\n");
    cluster.leader().await;
    for (host, is_allowed) in [("listed:8080", true), ("listed", false), ("pool", false)] {
        let headers = format!("host: {host}\r\norigin: http://listed:8080\r\n");
        for path in ["/ui/", "/ui/main.js", "/ui/style.css"] {
            let response = get(cluster.endpoint(1), path, &headers);
            assert!(response.starts_with("HTTP/1.1 200"), "{host}{path}");
            assert_eq!(response.contains("access-control-allow-origin"), is_allowed, "{host}");
        }
        let held = get(cluster.endpoint(1), "/ui/held", &headers);
        assert_eq!(held.starts_with("HTTP/1.1 403"), !is_allowed, "{held}");
    }
}
