//! Probes, JSON and Quorate's own paths on a connection that also carries gRPC.

use std::future::poll_fn;
use std::process::Command;

use bytes::Bytes;
use h2::RecvStream;
use h2::client::SendRequest;
use http::{Request, Response};
use quorate_harness::{Setup, TIMEOUT, run, wait_until};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::etcd::streams::wait_for_watches;
use crate::etcd::{Gateway, b64, quorate, start};

async fn send(sender: &SendRequest<Bytes>, line: &str, body: Vec<u8>) -> Response<RecvStream> {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(format!("http://localhost{path}"));
    // End a request without a body at its headers. The node may answer it and close the stream
    // before an empty data frame could be sent.
    let (response, mut stream) =
        sender.clone().send_request(request.body(()).unwrap(), body.is_empty()).unwrap();
    if !body.is_empty() {
        stream.send_data(body.into(), true).unwrap();
    }
    response.await.unwrap()
}

async fn whole(response: Response<RecvStream>) -> (u16, Vec<u8>) {
    let status = response.status().as_u16();
    let mut body = response.into_body();
    let mut bytes = Vec::new();
    while let Some(piece) = body.data().await.transpose().unwrap() {
        body.flow_control().release_capacity(piece.len()).unwrap();
        bytes.extend(piece);
    }
    (status, bytes)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_path_is_served_by_http_2_and_a_canceled_watch_ends() {
    let cluster = start(1, "");
    let socket = TcpStream::connect(cluster.endpoint(1)).await.unwrap();
    let (sender, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let ask = async |line, body| whole(send(&sender, line, body).await).await;
    let create = json!({"create_request": {"key": b64("small")}}).to_string();
    let mut watch = send(&sender, "POST /v3/watch", create.into()).await.into_body();
    let mut next = async || serde_json::from_slice::<Value>(&watch.data().await.unwrap().unwrap());
    assert_eq!(next().await.unwrap()["result"]["created"], true);
    let put = json!({"key": b64("small")}).to_string();
    assert_eq!(ask("POST /v3/kv/put", put.into()).await.0, 200);
    assert_eq!(next().await.unwrap()["result"]["events"][0]["kv"]["key"], b64("small"));
    drop(watch);
    wait_for_watches(&Gateway::at(cluster.endpoint(1)), 0);

    assert!(ask("PUT /v1/kv/large", vec![7; 1_000_000]).await.0 < 300);
    assert!(ask("GET /v1/kv/large", vec![]).await == (200, vec![7; 1_000_000]));
    assert_eq!(ask("HEAD /v1/kv/large", vec![]).await, (200, vec![]));
    assert_eq!(ask("GET /livez", vec![]).await, (200, b"ok\n".to_vec()));
    assert_eq!(ask("GET /nothing", vec![]).await.0, 404);
}

/// Like Java 17, this client looks at the response only after it has sent its whole body.
#[tokio::test]
async fn a_client_of_http_2_is_told_to_continue_and_can_finish_a_refused_body() {
    let cluster = start(1, "");
    let socket = TcpStream::connect(cluster.endpoint(1)).await.unwrap();
    let (mut sender, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    for (path, expects, status) in [("nothing", false, 404), ("kv/a", true, 413)] {
        let request = Request::put(format!("http://localhost/v1/{path}"));
        let request = if expects { request.header("expect", "100-Continue") } else { request };
        let (mut response, mut body) =
            sender.send_request(request.body(()).unwrap(), false).unwrap();
        if expects {
            let interim = timeout(TIMEOUT, poll_fn(|context| response.poll_informational(context)));
            assert_eq!(interim.await.unwrap().unwrap().unwrap().status(), 100);
        }
        let mut left = 3 << 20;
        while left > 0 {
            body.reserve_capacity(left);
            let room = timeout(TIMEOUT, poll_fn(|context| body.poll_capacity(context))).await;
            let room = room.unwrap().expect("the stream is open").unwrap().min(left);
            left -= room;
            body.send_data(Bytes::from(vec![0; room]), left == 0).unwrap();
        }
        assert_eq!(whole(response.await.unwrap()).await.0, status);
    }
}

#[tokio::test]
async fn requests_beyond_what_may_wait_on_a_connection_are_refused() {
    let cluster = start(1, "[limits]\narriving_bytes = 8_388_608\n");
    let socket = TcpStream::connect(cluster.endpoint(1)).await.unwrap();
    let mut deaf = h2::client::Builder::new();
    let (sender, connection) = deaf.initial_window_size(0).handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let mut unread = Vec::new();
    while unread.last().is_none_or(|last: &Response<_>| last.status() == 200) {
        assert!(unread.len() < 1_000);
        unread.push(send(&sender, "GET /livez", vec![]).await);
    }
    assert_eq!(Gateway::at(cluster.endpoint(1)).get("/livez").0, 200);
}

#[test]
#[ignore = "needs curl"]
fn a_client_that_offers_both_versions_of_http_gets_grpc_and_is_known_by_its_certificate() {
    let tls = "[tls]\nmode = \"require\"\nclient_certificates = true\ncertificate_logins = true\n";
    let mut cluster = Setup::new(quorate(), 1).more(tls).prepare();
    for line in ["certs init", "certs node 1", "certs client root", "certs client ann"] {
        cluster.quorate(&line.split(' ').collect::<Vec<_>>()).success();
    }
    cluster.start_node(1);
    let curl = |name: &str, path: &str, options: &[&str]| {
        let mut curl = Command::new("curl");
        curl.current_dir(cluster.dir.path().join("certs"));
        curl.args(["-s", "--http2", "--noproxy", "*", "--cacert", "ca.pem", "-o", "/dev/null"]);
        curl.args([
            "--cert",
            &format!("client-{name}.pem"),
            "--key",
            &format!("client-{name}.key"),
        ]);
        curl.args(["-w", "%{http_version} %{http_code} %{content_type}"]).args(options);
        curl.arg(format!("https://{}{path}", cluster.endpoint(1)));
        run(curl).out
    };
    wait_until("a healthy node", || curl("ann", "/health", &[]).starts_with("2 200"));
    let grpc = ["-H", "content-type: application/grpc", "-d", ""];
    assert_eq!(curl("ann", "/etcdserverpb.Maintenance/Status", &grpc), "2 200 application/grpc");
    for (path, request) in crate::etcd::users::setup_calls() {
        let answer = curl("root", &format!("/v3{path}"), &["-d", &request.to_string()]);
        assert_eq!(answer, "2 200 application/json", "{path}");
    }
    let secret = ["-d", r#"{"key": "c2VjcmV0"}"#];
    assert!(curl("ann", "/v3/kv/put", &secret).starts_with("2 403"));
    assert!(curl("root", "/v3/kv/put", &secret).starts_with("2 200"));
}

#[test]
#[ignore = "needs curl and openssl"]
fn the_log_explains_each_certificate_that_etcd_would_take() {
    let tls = "[tls]\nmode = \"require\"\nclient_certificates = true\n";
    for (subject, options, extensions, remedy) in [
        ("/CN=ann", "-sha256", "basicConstraints=CA:TRUE", "CA:FALSE"),
        ("/CN=ann", "-sha512", "extendedKeyUsage=clientAuth", "-sha256"),
        ("/CN=ann", "-sha256", "extendedKeyUsage=anyExtendedKeyUsage", "clientAuth"),
        ("/CN=Users/CN=ann", "-sha256", "extendedKeyUsage=clientAuth", "several common names"),
    ] {
        let mut cluster = Setup::new(quorate(), 1).more(tls).prepare();
        cluster.quorate(&["certs", "init"]).success();
        cluster.quorate(&["certs", "node", "1"]).success();
        cluster.start_node(1);
        let certs = cluster.dir.path().join("certs");
        let program = |line: &str| {
            let (name, arguments) = line.split_once(' ').unwrap();
            run(Command::new(name).current_dir(&certs).args(arguments.split(' ')))
        };
        std::fs::write(certs.join("extensions"), extensions).unwrap();
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout own.key";
        program(&format!("openssl req {key} -subj {subject} -out own.csr")).success();
        let ca = "-CA ca.pem -CAkey ca.key -set_serial 7 -extfile extensions";
        program(&format!("openssl x509 -req -in own.csr {ca} {options} -out own.pem")).success();
        let url = format!("https://{}/livez", cluster.endpoint(1));
        wait_until(remedy, || {
            program(&format!(
                "curl --noproxy * --cacert ca.pem --cert own.pem --key own.key {url}"
            ));
            let log = cluster.last_lines(1, 20);
            log.lines().any(|line| line.contains("sign it again") && line.contains(remedy))
        });
    }
}
