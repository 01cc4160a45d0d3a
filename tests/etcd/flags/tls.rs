//! Each flag that restricts access really refuses some client.

use std::fs;

use quorate_etcd::messages::PutResponse;
use quorate_harness::grpc::{Grpc, PUT, entry};
use quorate_harness::{free_addresses, wait_until};
use quorate_net::tls::Security;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use ureq::Agent;
use ureq::tls::{Certificate, ClientCert, PrivateKey, TlsConfig};

use super::Machine;

struct Authority<'a> {
    machine: &'a Machine,
    issuer: Issuer<'static, KeyPair>,
}

impl<'a> Authority<'a> {
    fn new(machine: &'a Machine, name: &str) -> Self {
        let (mut own, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        own.distinguished_name.push(DnType::CommonName, name);
        fs::write(machine.path(name), own.self_signed(&key).unwrap().pem()).unwrap();
        Self { machine, issuer: Issuer::new(own, key) }
    }

    /// Writes the key and the certificate into one file. `name` is also the common name.
    fn sign(&self, name: &str, host: &str, serial: u64) {
        let mut own = CertificateParams::new([host.to_owned()]).unwrap();
        own.distinguished_name.push(DnType::CommonName, name);
        own.serial_number = Some(serial.into());
        let key = KeyPair::generate().unwrap();
        let certificate = own.signed_by(&key, &self.issuer).unwrap().pem();
        fs::write(self.machine.path(name), certificate + &key.serialize_pem()).unwrap();
    }

    fn revoke(&self, file: &str, serial: u64) {
        let time = date_time_ymd(2020, 1, 1);
        let list = CertificateRevocationListParams {
            this_update: time,
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: serial.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: serial.into(),
                revocation_time: time,
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        fs::write(self.machine.path(file), list.signed_by(&self.issuer).unwrap().der()).unwrap();
    }
}

/// Whether a client that shows the certificate in `file` gets an answer.
fn is_let_in(machine: &Machine, file: Option<&str>, url: &str) -> bool {
    drop((*quorate_net::tls::provider()).clone().install_default());
    let own = file.map(|file| {
        let pem = fs::read(machine.path(file)).unwrap();
        let key = PrivateKey::from_pem(&pem).unwrap();
        ClientCert::new_with_certs(&[Certificate::from_pem(&pem).unwrap()], key)
    });
    let tls = TlsConfig::builder().disable_verification(true).client_cert(own).build();
    Agent::from(Agent::config_builder().proxy(None).tls_config(tls).build()).get(url).call().is_ok()
}

#[test]
fn clients_and_peers_have_their_own_authorities_names_and_revocations() {
    let machine = Machine::new();
    let (clients, peers) = (Authority::new(&machine, "clients"), Authority::new(&machine, "peers"));
    clients.sign("server", "127.0.0.1", 1);
    clients.sign("app", "app.example", 2);
    clients.sign("thief", "app.example", 3);
    clients.sign("other", "other.example", 4);
    clients.revoke("clients.crl", 3);
    peers.sign("member", "127.0.0.1", 5);
    peers.sign("former", "127.0.0.1", 6);
    peers.sign("stranger", "app.example", 7);
    peers.revoke("peers.crl", 6);
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let flags = format!(
        "{} --cert-file server --key-file server --trusted-ca-file clients --client-cert-auth \
         --client-crl-file clients.crl --client-cert-allowed-hostname app.example \
         --peer-cert-file member --peer-key-file member --peer-trusted-ca-file peers \
         --peer-client-cert-auth --peer-crl-file peers.crl --peer-cert-allowed-cn member,former,app",
        machine.flags("https", &client, &peer)
    );
    let _node = machine.serve("one", &flags);

    let (client, peer) =
        (format!("https://{client}/version"), format!("https://{peer}/v1/members"));
    let all = ["app", "thief", "other", "member", "former", "stranger"].map(Some);
    let admitted = |url: &str| -> Vec<Option<&str>> {
        all.into_iter().chain([None]).filter(|file| is_let_in(&machine, *file, url)).collect()
    };
    assert_eq!(admitted(&client), [Some("app")]);
    assert_eq!(admitted(&peer), [Some("member")]);
    clients.revoke("clients.crl", 2);
    wait_until("new list", || admitted(&client) == [Some("thief")]);
}

#[test]
fn automatic_certificates_let_a_second_member_join() {
    let machine = Machine::new();
    let [first, first_peer, second, second_peer, plain] = free_addresses(5).try_into().unwrap();
    let tls = "--auto-tls --peer-auto-tls";
    let both = format!("--listen-client-urls https://{first},http://{plain}");
    let _one = machine
        .serve("one", &format!("{} {both} {tls}", machine.flags("https", &first, &first_peer)));
    let request = serde_json::json!({"peerURLs": [format!("https://{second_peer}")]});
    super::Gateway::at(&plain).ok("/cluster/member/add", &request);
    let flags = format!(
        "{} {tls} --initial-cluster-state existing \
         --initial-cluster one=https://{first_peer},two=https://{second_peer}",
        machine.flags("https", &second, &second_peer)
    );
    let _two = machine.serve("two", &flags);
    assert!(is_let_in(&machine, None, &format!("https://{second}/health")));
}

#[tokio::test]
async fn a_plain_http_url_serves_keys_only_where_etcds_gateway_would() {
    let machine = Machine::new();
    let authority = Authority::new(&machine, "ca");
    authority.sign("server", "127.0.0.1", 1);
    authority.sign("app", "app.example", 2);
    let only_app = "--client-cert-allowed-hostname app.example";
    let [client, peer, plain] = free_addresses(3).try_into().unwrap();
    for (more, wanted) in [
        ("", 200),
        ("--enable-grpc-gateway=false", 404),
        (only_app, 404),
        (&format!("{only_app} --client-cert-file app --client-key-file app"), 200),
    ] {
        let flags = format!(
            "{} --peer-auto-tls --cert-file server --key-file server --trusted-ca-file ca \
             --client-cert-auth --listen-client-http-urls http://{plain} {more}",
            machine.flags("https", &client, &peer)
        );
        let _node = machine.serve("one", &flags);
        let node = super::Gateway::at(&plain);
        assert_eq!(node.post("/kv/put", &serde_json::json!({"key": "aw=="})).0, wanted, "{more}");
        assert_eq!(["/health", "/metrics"].map(|path| node.get(path).0), [200; 2]);
        for path in ["/v1/kv/k", "/v1/kv", "/v1/session", "/v1/backup", "/v1/status", "/ui/"] {
            assert_eq!(node.get(path).0, 404, "{path}");
        }
        let put = async {
            let grpc = Grpc::try_connect(&plain, &Security::Clear).await?;
            grpc.try_start(PUT, &entry("k", 1))?.try_next::<PutResponse>().await
        };
        assert!(put.await.is_err());
    }
}

fn peer_flags(machine: &Machine, file: &str, client: &str, peer: &str) -> String {
    format!(
        "{} --auto-tls --peer-cert-file {file} --peer-key-file {file} --peer-trusted-ca-file ca",
        machine.flags("https", client, peer)
    )
}

#[test]
fn a_peer_certificate_for_another_host_gets_the_members_only_if_the_check_is_skipped() {
    let machine = Machine::new();
    let authority = Authority::new(&machine, "ca");
    let hosts = ["127.0.0.1", "localhost", "127.0.0.9"];
    hosts.iter().zip(1..).for_each(|(host, serial)| authority.sign(host, host, serial));
    let [client, peer] = free_addresses(2).try_into().unwrap();
    for skips in [false, true] {
        let flags = peer_flags(&machine, hosts[0], &client, &peer);
        let _node =
            machine.serve("one", &format!("{flags} --peer-skip-client-san-verification={skips}"));
        let url = format!("https://{peer}/v1/members");
        assert_eq!(hosts.map(|file| is_let_in(&machine, Some(file), &url)), [true, true, skips]);
    }
}

/// Connections to a loopback address come from 127.0.0.1, which stands in for NAT here.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn members_connect_from_any_address_but_an_unknown_peer_does_not() {
    let machine = Machine::new();
    let authority = Authority::new(&machine, "ca");
    let (clients, ports) = (free_addresses(3), free_addresses(3));
    let hosts = ["127.0.0.2", "127.0.0.3", "127.0.0.4"];
    let peer = |place: usize| ports[place].replace("127.0.0.1", hosts[place]);
    let start = |place: usize, size: usize| {
        let host = hosts[place];
        authority.sign(host, host, 1 + place as u64);
        let listed: Vec<_> =
            (0..size).map(|it| format!("{}=https://{}", hosts[it], peer(it))).collect();
        let flags = peer_flags(&machine, host, &clients[place], &peer(place));
        machine.start(host, &format!("{flags} --initial-cluster {}", listed.join(",")))
    };
    let mut members = [start(0, 2), start(1, 2)];
    machine.wait_until_ready(hosts[0], &mut members[0]);
    let _unknown = start(2, 3);
    let log = |host| fs::read_to_string(machine.path(&format!("{host}.log"))).unwrap();
    wait_until("refusal", || hosts.iter().any(|it| log(it).contains("does not name 127.0.0.1")));
}
