//! TLS clusters: which connections they accept, how they migrate to TLS, and how certificates are
//! renewed.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_client::download::Request;
use quorate_client::{Client, Security};
use quorate_harness::proxy::{Rules, Way};
use quorate_harness::{Cluster, Setup, TIMEOUT, run, split, wait_for, wait_until};
use quorate_net::tls::{self, Files, Keyring, Pair, Role};
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;

use crate::quorate;

fn done(config: &Path, words: &[&str]) -> String {
    let (code, text) =
        run(Command::new(quorate()).arg("--config").arg(config).args(words)).code_and_text();
    assert_eq!(code, Some(0), "{words:?}: {text}");
    text
}

/// Sets `tls.mode` and any further TLS settings.
fn configure(config: &Path, mode: &str) {
    let text = std::fs::read_to_string(config).unwrap();
    let before = text.split("\n[tls]\n").next().unwrap();
    std::fs::write(config, format!("{before}\n[tls]\nmode = {mode}\n")).unwrap();
}

fn ca(cluster: &Cluster) -> PathBuf {
    cluster.dir.path().join("certs/ca.pem")
}

fn security(cluster: &Cluster, or_clear: bool) -> Security {
    let keyring = Keyring::open(Files { ca: ca(cluster), own: None }, Role::Client).unwrap();
    Security::Tls { keyring: Arc::new(keyring), or_clear }
}

/// A cluster with all certificates issued, not started yet.
fn prepared(mode: &str) -> Cluster {
    prepared_as(Setup::new(quorate(), 3), mode)
}

fn prepared_as(setup: Setup, mode: &str) -> Cluster {
    let mut cluster = setup.prepare();
    configure(&cluster.config, mode);
    done(&cluster.config, &["certs", "init"]);
    let ids: String = cluster.ids().iter().map(|id| format!(" {id}")).collect();
    done(&cluster.config, &split(&format!("certs node{ids}")));
    cluster.dial(security(&cluster, false));
    cluster
}

/// Writes at a steady pace until stopped, and counts the writes. A failed write fails the test.
struct Load {
    stop: Arc<AtomicBool>,
    written: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Load {
    fn begin(client: Client) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let written = Arc::new(AtomicU64::new(0));
        let stopped = Arc::clone(&stop);
        let counted = Arc::clone(&written);
        let task = tokio::spawn(async move {
            while !stopped.load(Ordering::Relaxed) {
                let number = counted.load(Ordering::Relaxed);
                client.put(format!("load/{number}"), "x").await.expect("no write fails");
                counted.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        Self { stop, written, task }
    }

    /// Waits until it has written some more.
    async fn goes_on(&self) {
        let before = self.written.load(Ordering::Relaxed);
        wait_for("further writes", TIMEOUT, async || {
            assert!(!self.task.is_finished(), "the load has ended");
            (self.written.load(Ordering::Relaxed) > before + 20).then_some(())
        })
        .await;
    }

    async fn end(self) {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn three_commands_make_an_encrypted_cluster_that_fails_over() {
    let mut cluster = prepared("\"require\"");
    cluster.start_all();
    let leader = cluster.leader().await;
    let client = cluster.client().await;
    client.put("a", "1").await.unwrap();
    cluster.kill(leader);
    client.put("b", "2").await.unwrap();
    // The command line and HTTP find all they need in the configuration.
    assert_eq!(done(&cluster.config, &["get", "b"]), "2");
    assert!(done(&cluster.config, &["export"]).contains("\"key\":\"a\""));
    let file = cluster.dir.path().join("all.backup");
    done(&cluster.config, &["backup", "save", file.to_str().unwrap()]);
    // A client with only the CA is also served, and an address may include its scheme.
    let other = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    let endpoint = format!("https://{}", cluster.endpoint(other));
    let ca = ca(&cluster);
    let words = ["--ca", ca.to_str().unwrap(), "--endpoints", &endpoint, "get", "a"];
    assert_eq!(done(Path::new("none.toml"), &words), "1");
    let client = Client::builder().endpoint(endpoint).ca(ca).connect().await.unwrap();
    assert_eq!(client.get("a").await.unwrap().entry.unwrap().value, "1");
    cluster.start_node(leader);
    cluster.settled().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn encrypted_nodes_survive_network_faults() {
    let mut cluster = prepared_as(Setup::new(quorate(), 3).proxies(1), "\"require\"");
    cluster.start_all();
    let old = cluster.leader().await;
    let client = cluster.client().await;
    client.put("key", "before").await.unwrap();
    let rest: Vec<u64> = cluster.others(old);
    cluster.net().split(&[old], &rest);
    assert_ne!(cluster.leader_of(&rest).await, old);
    client.put("key", "after").await.unwrap();
    cluster.net().heal();
    cluster.settled().await;
    // Dropped or corrupted TLS records only break connections.
    let ways = rest.iter().map(|id| Way::nodes(old, *id));
    let rules = Rules { drop_millionths: 20_000, corrupt_millionths: 20_000, ..Rules::default() };
    cluster.net().set_all(ways.map(|way| (way, rules.clone())).collect());
    for number in (0..2_000).take_while(|it| *it < 200 || cluster.net().total().corrupted == 0) {
        client.put(format!("k{number}"), "x").await.unwrap();
    }
    cluster.net().heal();
    cluster.settled().await;
    assert_eq!(client.get("key").await.unwrap().entry.unwrap().value, "after");
    assert!(cluster.net().total().corrupted > 0);
}

#[test]
fn private_keys_are_owner_only_and_never_overwritten() {
    let cluster = prepared("\"require\"");
    let certs = cluster.dir.path().join("certs");
    done(&cluster.config, &["certs", "client", "ann"]);
    for key in ["ca.key", "node-1/client.key", "node-3/peer.key", "client-ann.key"] {
        let mode = certs.join(key).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{key}");
    }
    let own = ["client-ann.pem", "client-ann.key"].map(|file| certs.join(file));
    let [certificate, key] = own;
    let files = Files { ca: ca(&cluster), own: Some(Pair { certificate, key }) };
    let ends = Keyring::open(files, Role::Client).unwrap().ends();
    for (end, days) in ends.iter().zip([397, 3_650]) {
        let left = (end.at - UNIX_EPOCH.elapsed().unwrap().as_secs()) / 86_400;
        assert!((days - 2..=days).contains(&left), "{left} days, not {days}");
    }
    let before = std::fs::read(certs.join("node-2/peer.key")).unwrap();
    for words in [&["certs", "init"][..], &["certs", "node", "2"], &["certs", "client", "ann"]] {
        let (code, text) = cluster.quorate(words).code_and_text();
        assert_eq!(code, Some(1), "{text}");
        assert!(text.contains("already exists, so nothing was written"), "{text}");
    }
    assert_eq!(std::fs::read(certs.join("node-2/peer.key")).unwrap(), before);
    let (code, text) = cluster.quorate(&["certs", "client", "../ann"]).code_and_text();
    assert_eq!(code, Some(2), "{text}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_untrusted_party_is_refused_with_the_reason() {
    let mut cluster =
        prepared_as(Setup::new(quorate(), 1), "\"require\"\nclient_certificates = true");
    let stranger = prepared_as(Setup::new(quorate(), 1).named(&cluster.name), "\"require\"");
    done(&cluster.config, &["certs", "client", "ann"]);
    cluster.start_all();
    let ours = ca(&cluster);
    let ours = ours.to_str().unwrap().to_owned();
    let theirs = ca(&stranger);
    let theirs = theirs.to_str().unwrap();
    let certs = cluster.dir.path().join("certs");
    let ann = certs.join("client-ann.pem");
    let ann = ann.to_str().unwrap();
    let endpoint = cluster.endpoint(1).to_owned();
    let ask = |more: &[&str]| {
        let words = ["--endpoints", &endpoint, "get", "--exists", "a"];
        run(Command::new(quorate()).arg("--config").arg("none.toml").args([more, &words].concat()))
            .code_and_text()
    };
    wait_until("an answer", || ask(&["--ca", &ours, "--cert", ann]).0 == Some(1));
    let cases = [
        (&[][..], "takes encrypted connections only"),
        (&["--ca", theirs], "not signed by a CA that is trusted here"),
        (&["--ca", &ours], "it asks for a certificate: `quorate certs client NAME`"),
        (&["--ca", "/none.pem"], "/none.pem: No such file"),
    ];
    // A refused command keeps trying until its timeout, so all run at once.
    std::thread::scope(|scope| {
        for (more, wanted) in cases {
            scope.spawn(move || {
                let (code, text) = ask(more);
                assert!(!matches!(code, Some(0 | 1)) && text.contains(wanted), "{code:?} {text}");
                assert!(!text.contains("Check that the nodes run"), "{text}");
            });
        }
    });
    // On the nodes' machine, commands can use the nodes' certificates.
    let (code, text) = cluster.quorate(&["status"]).code_and_text();
    assert_eq!(code, Some(0), "{text}");
}

/// Replaces the certificate that a node presents to clients.
fn replace(cluster: &Cluster, node: u64, host: &str, year: i32) {
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    params.not_after = date_time_ymd(year, 1, 1);
    install(cluster, node, &params);
}

fn install(cluster: &Cluster, node: u64, params: &CertificateParams) {
    let certs = cluster.dir.path().join("certs");
    let key = std::fs::read_to_string(certs.join("ca.key")).unwrap();
    let mut ca = CertificateParams::default();
    ca.distinguished_name.push(DnType::CommonName, format!("Quorate CA of {}", cluster.name));
    let issuer = Issuer::new(ca, KeyPair::from_pem(&key).unwrap());
    let key = KeyPair::generate().unwrap();
    let own = certs.join(format!("node-{node}"));
    std::fs::write(own.join("client.key"), key.serialize_pem()).unwrap();
    let signed = params.signed_by(&key, &issuer).unwrap();
    std::fs::write(own.join("client.pem"), signed.pem()).unwrap();
}

#[tokio::test]
async fn doctor_finds_a_certificate_that_lacks_the_name_of_an_endpoint() {
    let mut cluster = prepared_as(Setup::new(quorate(), 1), "\"require\"");
    install(&cluster, 1, &CertificateParams::new(["127.0.0.1".to_owned()]).unwrap());
    cluster.start_all();
    cluster.leader().await;
    let by_name = cluster.endpoint(1).replace("127.0.0.1", "localhost");
    let endpoints = format!("{by_name},{}", cluster.endpoint(1));
    let doctor = || cluster.quorate(&["--endpoints", &endpoints, "doctor"]);
    let wanted = format!("clients cannot connect to {by_name}: ");
    wait_until("the problem and its cure", || {
        let said = doctor().err;
        said.contains(&wanted) && said.contains("certs node N --renew --host")
    });
    done(&cluster.config, &split("certs node 1 --renew --host localhost"));
    wait_until("the cure", || doctor().code == Some(0));
}

#[tokio::test]
async fn a_certificate_that_has_expired_or_is_of_another_name_is_refused() {
    let mut cluster = prepared("\"require\"");
    replace(&cluster, 1, "127.0.0.1", 2020);
    replace(&cluster, 2, "db.example", 2090);
    cluster.start_all();
    for (node, wanted) in [
        (1, "has expired: `quorate certs node N --renew`"),
        (2, "for another name (db.example, not 127.0.0.1): `quorate certs node N --renew --host"),
    ] {
        let endpoint = cluster.endpoint(node).to_owned();
        let said = || {
            cluster.quorate(&["--timeout-ms", "1000", "--endpoints", &endpoint, "get", "a"]).text()
        };
        wait_until(wanted, || said().contains(wanted));
    }
    // Peer connections use separate certificates, and node 3's is valid.
    let endpoint = cluster.endpoint(3).to_owned();
    let fine = Client::builder().endpoint(endpoint).pinned(true).ca(ca(&cluster));
    let fine = fine.connect().await.unwrap();
    assert_eq!(fine.get_stale("a").await.unwrap().entry, None);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_joins_an_encrypted_cluster() {
    let mut cluster = Cluster::start_one_of(quorate(), 2, "");
    cluster.stop(1);
    configure(&cluster.config, "\"require\"\nclient_certificates = true");
    done(&cluster.config, &["certs", "init"]);
    done(&cluster.config, &["certs", "node", "1", "2"]);
    cluster.start_all();
    let (peer, client) = cluster.addresses_of(2);
    let add = ["member", "add", "2", "--peer", &peer, "--client", &client];
    wait_until("the new member", || cluster.quorate(&add).code == Some(0));
    wait_until("its promotion", || done(&cluster.config, &["members"]).contains("2 voters"));
}

#[tokio::test]
async fn a_node_with_the_wrong_certificate_reports_the_mismatch() {
    let mut cluster = prepared("\"require\"");
    let certs = cluster.dir.path().join("certs");
    let own = certs.join("node-3");
    let fine = done(&cluster.config, &["config", "check"]);
    assert_eq!(fine.matches("valid until").count(), 3, "{fine}");
    std::fs::rename(&own, certs.join("away")).unwrap();
    let away = done(&cluster.config, &["config", "check"]);
    assert!(away.contains("n3: its certificates are not on this machine"), "{away}");
    cluster.start_node(3);
    assert_eq!(cluster.exit_code(3, TIMEOUT).await, 78);
    let said = cluster.last_lines(3, 1);
    assert!(said.contains("`quorate certs node 3`"), "{said}");
    std::fs::create_dir(&own).unwrap();
    for file in ["client.pem", "client.key", "peer.pem", "peer.key"] {
        std::fs::copy(certs.join("node-2").join(file), own.join(file)).unwrap();
    }
    cluster.start_node(3);
    assert_eq!(cluster.exit_code(3, TIMEOUT).await, 78);
    let said = cluster.last_lines(3, 1);
    assert!(said.contains("/node/2, but quorate://"), "{said}");
    let (code, text) = cluster.quorate(&["config", "check"]).code_and_text();
    assert!(code == Some(78) && text.contains("/node/2, but quorate://"), "{text}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_ca_and_then_the_leaves_are_replaced_under_load() {
    let mut cluster = prepared("\"require\"");
    cluster.start_all();
    cluster.leader().await;
    let load = Load::begin(cluster.client().await);
    let config = cluster.config.clone();
    let old = std::fs::read_to_string(ca(&cluster)).unwrap();
    done(&config, &["certs", "init", "--renew"]);
    until("the new CA everywhere", || logged(&cluster, "new connections use the reloaded", 2))
        .await;
    load.goes_on().await;
    done(&config, &["certs", "node", "1", "2", "3", "--renew"]);
    until("the new certificates everywhere", || {
        logged(&cluster, "new connections use the reloaded", 4)
    })
    .await;
    // Remove the old CA and reopen every connection.
    let both = std::fs::read_to_string(ca(&cluster)).unwrap();
    std::fs::write(ca(&cluster), both.replace(&old, "")).unwrap();
    until("the old CA gone", || logged(&cluster, "new connections use the reloaded", 6)).await;
    for id in cluster.ids() {
        assert_eq!(cluster.stop(id), Some(0));
        cluster.start_node(id);
        cluster.leader().await;
        load.goes_on().await;
    }
    load.end().await;
    assert!(!ca(&cluster).metadata().unwrap().permissions().readonly());
}

/// Waits for a condition without blocking other tasks.
async fn until(what: &str, done: impl Fn() -> bool) {
    wait_for(what, TIMEOUT, async || done().then_some(())).await;
}

/// Whether every node has logged `what` the given number of times.
fn logged(cluster: &Cluster, what: &str, times: usize) -> bool {
    let count = |id| cluster.log(id).matches(what).count();
    cluster.ids().into_iter().all(|id| count(id) >= times)
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_plaintext_cluster_is_moved_to_tls_while_it_serves() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let config = cluster.config.clone();
    done(&config, &["certs", "init"]);
    done(&config, &["certs", "node", "1", "2", "3"]);
    let old = Load::begin(cluster.client().await);
    configure(&config, "\"accept\"");
    restart_each(&mut cluster, &old).await;
    // Both kinds of clients are served, and nodes speak TLS to each other.
    cluster.dial(security(&cluster, false));
    let new = Load::begin(cluster.client().await);
    new.goes_on().await;
    old.goes_on().await;
    assert!(done(&config, &["status"]).contains("leader"));
    old.end().await;
    configure(&config, "\"require\"");
    restart_each(&mut cluster, &new).await;
    new.end().await;
    cluster.settled().await;
    let clear = Client::builder().endpoints(cluster.endpoints()).deadline(Duration::from_secs(4));
    let error = clear.connect().await.unwrap_err().to_string();
    assert!(error.contains("encrypted connections only"), "{error}");
}

#[tokio::test]
async fn a_backup_comes_from_a_node_without_tls_only_if_the_client_allows_that() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    done(&cluster.config, &["certs", "init"]);
    let begins = |or_clear| {
        let security = security(&cluster, or_clear);
        let consistency = quorate_client::Consistency::Linearizable;
        let request = Request { security, token: None, patience: TIMEOUT, consistency };
        request.send(cluster.endpoint(1)).is_ok()
    };
    assert!(begins(true));
    assert!(!begins(false));
}

async fn restart_each(cluster: &mut Cluster, load: &Load) {
    for id in cluster.ids() {
        assert_eq!(cluster.stop(id), Some(0));
        cluster.start_node(id);
        cluster.leader().await;
        load.goes_on().await;
    }
}

#[tokio::test]
async fn a_certificate_that_expires_soon_raises_an_alarm_and_a_metric() {
    let mut cluster = prepared("\"require\"");
    let mut old = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    old.not_after = (SystemTime::now() + Duration::from_secs(20 * 86_400)).into();
    install(&cluster, 2, &old);
    // A fresh short-lived certificate gets a warning, but raises no alarm.
    done(&cluster.config, &["certs", "node", "1", "--days", "3", "--renew"]);
    cluster.start_all();
    cluster.leader().await;
    wait_until("the alarm and the warning", || {
        let text = cluster.quorate(&["doctor"]).text();
        assert!(!text.contains("n1 has a certificate"), "{text}");
        text.contains("n2 has a certificate that expires within 30 days")
            && text.contains("n1: its peer certificate has under 7 days left")
    });
    let mut page = tls::dial(cluster.endpoint(2), 0, &security(&cluster, false)).await.unwrap();
    page.write_all(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
        .await
        .unwrap();
    let mut text = String::new();
    page.read_to_string(&mut text).await.unwrap();
    for which in ["client", "peer", "ca"] {
        let line = format!("quorate_certificate_end_timestamp_seconds{{certificate=\"{which}\"}} ");
        assert!(text.contains(&line), "{text}");
    }
    // Renewing the certificate clears the alarm without a restart.
    done(&cluster.config, &["certs", "node", "2", "--renew"]);
    wait_until("no alarm", || cluster.quorate(&["doctor"]).code == Some(0));
}
