//! Certificates with which etcd works. Each set works after a takeover too, or is refused while etcd
//! still runs.

use std::process::Command;

use quorate_harness::{Setup, free_addresses, run, wait_until};
use tempfile::TempDir;

use super::hosts::Binary::{Etcd, Quorate};
use super::hosts::{Host, bootstrap_members, serve, stop, wait_for_members};
use crate::etcd::quorate;

/// Functions for the scripts of the sets. `usual` makes the files that a script has not made.
const OPENSSL: &str = r#"
    names=subjectAltName=IP:127.0.0.1
    key() {
        case $2 in
        rsa) openssl genrsa -out $1.key 2048 ;;
        *) openssl ecparam -genkey -noout -name $2 -out $1.key ;;
        esac
    }
    self_signed() {
        key $1 $2
        openssl req -x509 -new -key $1.key -subj /CN=$1 -addext $names -out $1.crt
    }
    signed() {
        key $1 $2
        printf '%s\n' $3 > $1.ext
        openssl req -new -key $1.key -subj /CN=$1 |
            openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial ${3:+-extfile $1.ext} $4 -out $1.crt
    }
    ca() { self_signed ca ${1:-prime256v1}; }
    usual() {
        for name in server peer client; do
            [ -e $name.crt ] || signed $name ${1:-prime256v1} $names $2
        done
    }
"#;

/// The server's, the peers' and a client's certificates, and their CA.
struct Set(TempDir);

impl Set {
    fn new(script: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let script = format!("{OPENSSL}\n{script}");
        run(Command::new("sh").args(["-ec", &script]).current_dir(&dir)).success();
        Self(dir)
    }

    fn file(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn pair(&self, prefix: &str, name: &str) -> String {
        let file = self.file(name);
        format!("--{prefix}cert-file {file}.crt --{prefix}key-file {file}.key")
    }

    /// Starts two members of etcd. Returns them and the first one's address with TLS.
    fn serve(&self) -> (Vec<Host>, String) {
        let (ca, server, peer) =
            (self.file("ca.crt"), self.pair("", "server"), self.pair("peer-", "peer"));
        let flags = format!(
            "{server} --trusted-ca-file {ca} --client-cert-auth \
             {peer} --peer-trusted-ca-file {ca} --peer-client-cert-auth"
        );
        let mut hosts = bootstrap_members(2, &flags);
        let secure = free_addresses(2);
        for (host, secure) in hosts.iter_mut().zip(&secure) {
            host.more =
                format!("{flags} --listen-client-urls http://{},https://{secure}", host.client);
        }
        serve(&mut hosts, Etcd);
        hosts[0].create("first");
        wait_for_members(&hosts);
        self.wait_for_read(&secure[0]);
        (hosts, secure[0].clone())
    }

    fn wait_for_read(&self, address: &str) {
        let mut get = Command::new("etcdctl");
        get.args(["--cacert=ca.crt", "--cert=client.crt", "--key=client.key", "get", "first"]);
        get.arg(format!("--endpoints=https://{address}")).current_dir(&self.0);
        wait_until("the client's read", || run(&mut get).out.contains("first"));
    }

    /// `refusal` has the file, the cause and the cure that a refusal must name. Whether it comes may
    /// depend on the library of ciphers, and on the version of OpenSSL.
    fn works_or_is_refused(&self, refusal: Option<[&str; 3]>) {
        let (mut hosts, address) = self.serve();
        let checked =
            hosts[0].ask(&format!("--check-takeover --check-clients {}", self.file("client.crt")));
        if checked.code == Some(0) {
            stop(&mut hosts);
            serve(&mut hosts, Quorate);
            return self.wait_for_read(&address);
        }
        let words = refusal.unwrap_or_else(|| panic!("{checked:?}"));
        let names_all = |text: &str| words.iter().all(|word| text.contains(word));
        assert!(checked.code == Some(78) && names_all(&checked.err), "{words:?} {checked:?}");
        if !words[0].starts_with("client") {
            hosts[0].kill();
            let files = || hosts[0].paste("find data -type f | sort | xargs cksum").out;
            let before = files();
            let started = hosts[0].ask("");
            assert!(started.code == Some(78) && names_all(&started.err), "{started:?}");
            assert_eq!(files(), before);
            serve(&mut hosts, Etcd);
        }
        self.wait_for_read(&address);
    }
}

fn try_all(sets: &[(&str, Option<[&str; 3]>)]) {
    for (script, refusal) in sets {
        println!("{script}");
        Set::new(script).works_or_is_refused(*refusal);
    }
}

#[test]
#[ignore = "needs etcd, etcdctl and openssl"]
fn rsa_and_one_self_signed_file_for_everything_work() {
    let copies = "ca; for it in server peer client; do cp ca.crt $it.crt; cp ca.key $it.key; done";
    try_all(&[("ca rsa; usual rsa", None), (copies, None)]);
}

#[test]
#[ignore = "needs etcd, etcdctl, openssl and cfssl"]
fn the_defaults_of_cfssl_work() {
    let script = r#"
        request() { echo '{"CN": "'$1'", "hosts": ["127.0.0.1"], "key": {"algo": "ecdsa", "size": 256}}'; }
        save() { cfssljson -bare $1; mv $1.pem $1.crt; mv $1-key.pem $1.key; }
        request ca | cfssl gencert -initca - | save ca
        for name in server peer client; do
            request $name | cfssl gencert -ca ca.crt -ca-key ca.key - | save $name
        done
    "#;
    try_all(&[(script, None)]);
}

#[test]
#[ignore = "needs etcd, etcdctl and openssl"]
fn unusual_clients_get_in_or_are_named_before_etcd_stops() {
    try_all(&[
        (
            "ca; signed client prime256v1 basicConstraints=CA:TRUE; usual",
            Some(["client.crt", "of a CA", "CA:FALSE"]),
        ),
        ("ca; signed client prime256v1; usual", Some(["client.crt", "version 1", "sign it again"])),
        ("ca; signed client secp521r1 $names; usual", Some(["client.crt", "key", "P-256"])),
    ]);
}

#[test]
#[ignore = "needs etcd, etcdctl and openssl"]
fn unusual_algorithms_work_or_are_refused_before_etcd_stops() {
    try_all(&[
        ("ca; signed server secp521r1 $names; usual", Some(["server.key", "unsupported", "P-256"])),
        ("ca secp521r1; usual", Some(["peer.crt", "algorithm", "sign it again"])),
        ("ca secp384r1; usual secp384r1 -sha512", Some(["peer.crt", "algorithm", "-sha384"])),
    ]);
}

#[test]
#[ignore = "needs etcd, etcdctl and openssl"]
fn unusual_extensions_work_or_are_refused_before_etcd_stops() {
    let peer =
        |extension: &str| format!("ca; signed peer prime256v1 \"$names {extension}\"; usual");
    try_all(&[
        (&peer("basicConstraints=CA:TRUE"), Some(["peer.crt", "of a CA", "CA:FALSE"])),
        (
            &peer("extendedKeyUsage=anyExtendedKeyUsage"),
            Some(["peer.crt", "this use", "clientAuth"]),
        ),
        (
            &peer("certificatePolicies=critical,1.2.3.4"),
            Some(["peer.crt", "critical", "sign it again"]),
        ),
    ]);
}

#[test]
#[ignore = "needs etcd and openssl"]
fn peers_without_a_ca_of_their_own_trust_the_systems() {
    let set = Set::new("ca; usual");
    let mut hosts = bootstrap_members(2, &set.pair("peer-", "peer"));
    let ca = set.file("ca.crt");
    for host in &mut hosts {
        host.start_as(Command::new("etcd").env("SSL_CERT_FILE", &ca));
    }
    hosts[0].create("first");
    wait_for_members(&hosts);
    // The real system does not know this CA.
    assert_eq!(hosts[0].ask("--check-takeover").code, Some(78));
    stop(&mut hosts);
    for host in &mut hosts {
        host.start_as(Command::new(quorate()).arg("etcd").env("SSL_CERT_FILE", &ca));
    }
    assert_eq!(hosts[1].entries().len(), 1);
    assert!(hosts[1].log().contains(&format!("any CA in {ca} may pass as a member")));
}

#[test]
#[ignore = "needs openssl"]
fn only_the_check_needs_the_files_and_a_member_of_quorate_starts_despite_a_fault() {
    let set =
        Set::new("ca; signed server prime256v1 \"$names extendedKeyUsage=clientAuth\"; usual");
    let mut host = bootstrap_members(1, "").remove(0);
    let urls = format!("--listen-client-urls http://{},https://127.0.0.1:0", host.client);
    let ca = set.file("ca.crt");
    let flags = |name| format!("{urls} --trusted-ca-file {ca} {}", set.pair("", name));
    let only_rsa = "--tls-max-version TLS1.2 --cipher-suites TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
    for (flags, code, words) in [
        (flags("missing"), 78, "missing.crt"),
        (flags("server"), 78, "server.crt is not meant for this use"),
        (format!("{} {only_rsa}", flags("peer")), 78, "--cipher-suites"),
        (flags("peer"), 78, "none was checked"),
    ] {
        host.ask(&format!("{flags} --print-config")).success();
        let checked = host.ask(&format!("{flags} --check-takeover"));
        assert!(checked.code == Some(code) && checked.err.contains(words), "{checked:?}");
        assert!(checked.err.contains("no data was checked") && !host.path("data").exists());
    }
    let without_data = host.ask("--check-takeover");
    assert!(without_data.code == Some(65) && without_data.out.is_empty(), "{without_data:?}");
    host.more = flags("server");
    for _ in 0..2 {
        host.start(Quorate);
        assert!(host.serves());
    }
}

#[test]
#[ignore = "needs curl and openssl"]
fn the_last_of_several_common_names_identifies_a_user_but_no_token() {
    let tls = "[tls]\nmode = \"require\"\nclient_certificates = true\ncertificate_logins = true\n";
    let mut cluster = Setup::new(quorate(), 1).more(tls).prepare();
    cluster.quorate(&["certs", "init"]).success();
    cluster.quorate(&["certs", "node", "1"]).success();
    cluster.start_node(1);
    let (certs, address) = (cluster.dir.path().join("certs"), cluster.endpoint(1));
    let post = |subject: &str, path: &str, body: &str| {
        let script = format!(
            "openssl req -x509 -newkey ed25519 -nodes -keyout own.key -out own.pem -subj {subject} \
             -CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE
             curl -s --noproxy '*' --cacert ca.pem --cert own.pem --key own.key -o /dev/null \
             -w '%{{http_code}}' -d '{body}' https://{address}/v3{path}"
        );
        run(Command::new("sh").args(["-c", &script]).current_dir(&certs)).out
    };
    let put = |subject: &str| post(subject, "/kv/put", r#"{"key": "c2VjcmV0"}"#);
    wait_until("a write", || put("/CN=root") == "200");
    for (path, request) in crate::etcd::users::setup_calls() {
        assert_eq!(post("/CN=root", path, &request.to_string()), "200", "{path}");
    }
    assert_eq!([put("/CN=Users/CN=root"), put("/CN=root/CN=ann")], ["200", "403"]);
    let login = format!(
        "curl -s --noproxy '*' --cacert ca.pem --cert own.pem --key own.key -d '{}' \
         https://{address}/v3/auth/authenticate",
        crate::etcd::users::setup_calls()[0].1
    );
    let answer = run(Command::new("sh").args(["-c", &login]).current_dir(&certs)).success();
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
    let token = certs.join("root.token");
    std::fs::write(&token, answer["token"].as_str().unwrap()).unwrap();
    let mut create = cluster.command(&["token", "create", "job", "--role", "admin"]);
    run(create.env("QUORATE_TOKEN_FILE", token)).success();
    assert_eq!([put("/CN=job"), put("/CN=Users/CN=job")], ["200", "403"]);
}
