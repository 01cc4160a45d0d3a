//! Draws chains of certificates, and compares our verdict on each with etcd's.

use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;

use quorate_harness::{Running, TIMEOUT, free_addresses, wait_until};
use quorate_net::tls::chain::{self, Usage};
use quorate_net::tls::{self, CertificateDer};
use quorate_raft::Random;
use rcgen::ExtendedKeyUsagePurpose::{Any, ClientAuth, ServerAuth};
use rcgen::KeyUsagePurpose::{DigitalSignature, KeyCertSign};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CustomExtension, DistinguishedName, DnType,
    IsCa, Issuer, KeyPair, date_time_ymd,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// etcd names all trusted CAs in one message of its handshake, which limits their number.
const CHAINS: usize = 800;
const EMAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const DIRECTORY: u8 = 0xa4;
const URI: u8 = 0x86;
const IP: u8 = 0x87;
/// `O=corp`, with which every subject begins, and `O=else`.
const CORP: &[u8] = b"\x30\x0f\x31\x0d\x30\x0b\x06\x03\x55\x04\x0a\x0c\x04corp";
const ELSE: &[u8] = b"\x30\x0f\x31\x0d\x30\x0b\x06\x03\x55\x04\x0a\x0c\x04else";
const POLICY: &[u8] = b"\x30\x06\x30\x04\x06\x02\x2a\x03";

/// Whether the manual allows us to refuse a chain with some feature, although etcd accepts it.
#[derive(Clone, Copy, PartialEq)]
enum Verdict {
    Same,
    Stricter,
}
use Verdict::{Same, Stricter};

type Feature = (&'static str, Verdict, fn(&mut CertificateParams));

const FEATURES: &[Feature] = &[
    ("pathlen 0", Same, |it| limit_path(it, 0)),
    ("pathlen 0", Same, |it| limit_path(it, 0)),
    ("pathlen 1", Same, |it| limit_path(it, 1)),
    ("pathlen 1", Same, |it| limit_path(it, 1)),
    ("CA:TRUE", Stricter, |it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)),
    ("CA:FALSE", Same, |it| it.is_ca = IsCa::ExplicitNoCa),
    ("no basicConstraints", Same, |it| it.is_ca = IsCa::NoCa),
    ("expired", Same, |it| it.not_after = date_time_ymd(2020, 1, 1)),
    ("not valid yet", Same, |it| it.not_before = date_time_ymd(3000, 1, 1)),
    ("keyCertSign", Same, |it| it.key_usages = vec![DigitalSignature, KeyCertSign]),
    ("no keyCertSign", Same, |it| it.key_usages = vec![DigitalSignature]),
    ("clientAuth", Same, |it| it.extended_key_usages = vec![ClientAuth]),
    ("serverAuth", Same, |it| it.extended_key_usages = vec![ServerAuth]),
    ("any usage", Stricter, |it| it.extended_key_usages = vec![Any]),
    ("unknown", Same, |it| extend(it, &[1, 2, 3, 4], &[5, 0], false)),
    ("critical unknown", Same, |it| extend(it, &[1, 2, 3, 4], &[5, 0], true)),
    ("policy", Same, |it| extend(it, &[2, 5, 29, 32], POLICY, false)),
    ("critical policy", Stricter, |it| extend(it, &[2, 5, 29, 32], POLICY, true)),
    ("required policy", Stricter, |it| extend(it, &[2, 5, 29, 36], &[48, 3, 128, 1, 0], false)),
    ("critical inhibitAnyPolicy", Stricter, |it| extend(it, &[2, 5, 29, 54], &[2, 1, 0], true)),
];

type Name = (u8, &'static [u8], Verdict);

const BASES: &[Name] = &[
    (DNS, b"corp.example", Same),
    (DNS, b".corp.example", Same),
    (DNS, b"a.corp.example", Same),
    (IP, &[10, 0, 0, 0, 255, 0, 0, 0], Same),
    (URI, b"corp.example", Stricter),
    (URI, b".corp.example", Stricter),
    (EMAIL, b"corp.example", Stricter),
    (EMAIL, b"app@corp.example", Stricter),
    (DIRECTORY, CORP, Stricter),
    (DIRECTORY, ELSE, Stricter),
];

const NAMES: &[Name] = &[
    (DNS, b"corp.example", Same),
    (DNS, b"A.corp.example", Same),
    (DNS, b"acorp.example", Same),
    (DNS, b"*.corp.example", Stricter),
    (IP, &[10, 1, 2, 3], Same),
    (IP, &[11, 1, 2, 3], Same),
    (IP, &[10; 16], Same),
    (URI, b"spiffe://corp.example/app", Same),
    (URI, b"spiffe://a.corp.example:1/app", Same),
    (URI, b"spiffe://corp.example@other.example", Same),
    (URI, b"urn:corp.example", Same),
    (EMAIL, b"app@corp.example", Same),
    (EMAIL, b"root@a.corp.example", Same),
    (EMAIL, b"corp.example", Same),
    (DIRECTORY, ELSE, Same),
];

fn limit_path(params: &mut CertificateParams, most: u8) {
    if params.is_ca != IsCa::ExplicitNoCa {
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(most));
    }
}

fn extend(params: &mut CertificateParams, oid: &[u64], content: &[u8], is_critical: bool) {
    let mut extension = CustomExtension::from_oid_content(oid, content.to_vec());
    extension.set_criticality(is_critical);
    params.custom_extensions.push(extension);
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag, content.len().try_into().unwrap()], content].concat()
}

fn pick<T: Copy>(chance: &mut Random, all: &[T]) -> T {
    all[usize::try_from(chance.below(all.len() as u64)).unwrap()]
}

#[derive(Default)]
struct Chain {
    /// From the trusted CA down to the client.
    certificates: Vec<Certificate>,
    /// The last certificate's.
    signer: Option<(CertificateParams, KeyPair)>,
    story: String,
    may_be_stricter: bool,
}

impl Chain {
    fn draw(chance: &mut Random, number: usize) -> Self {
        let mut chain = Self::default();
        let cas = 1 + chance.below(3);
        for place in 0..=cas {
            let mut params = CertificateParams::default();
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(DnType::OrganizationName, "corp");
            params.distinguished_name.push(DnType::CommonName, format!("{number}.{place}"));
            params.is_ca = IsCa::ExplicitNoCa;
            chain.story += &format!("\n  {place}:");
            if place < cas {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
                if chance.below(3) == 0 {
                    chain.constrain(chance, &mut params);
                }
            }
            if place == cas || (place > 0 && chance.below(8) == 0) {
                // Old versions of Go ignore the names of an intermediate.
                chain.may_be_stricter |= place < cas;
                let names = [chain.name(chance, NAMES), chain.name(chance, NAMES)];
                let names = names[..pick(chance, &[1, 2])].concat();
                extend(&mut params, &[2, 5, 29, 17], &der(0x30, &names), chance.below(3) == 0);
            }
            if chance.below(3) == 0 {
                let (name, verdict, apply) = pick(chance, FEATURES);
                chain.note(name, verdict);
                apply(&mut params);
            }
            chain.sign(params);
        }
        chain
    }

    fn constrain(&mut self, chance: &mut Random, params: &mut CertificateParams) {
        let (list, tag) = pick(chance, &[("permits", 0xa0), ("excludes", 0xa1)]);
        let is_critical = chance.below(2) == 0;
        self.note(&format!("{list} (critical: {is_critical})"), Same);
        let count = pick(chance, &[1, 1, 2]);
        let bases = Vec::from_iter((0..count).flat_map(|_| der(0x30, &self.name(chance, BASES))));
        extend(params, &[2, 5, 29, 30], &der(0x30, &der(tag, &bases)), is_critical);
    }

    fn name(&mut self, chance: &mut Random, all: &[Name]) -> Vec<u8> {
        let (form, name, verdict) = pick(chance, all);
        self.note(&format!("{form:x}={}", name.escape_ascii()), verdict);
        der(form, name)
    }

    fn note(&mut self, what: &str, verdict: Verdict) {
        self.story += &format!(" {what};");
        self.may_be_stricter |= verdict == Stricter;
    }

    fn sign(&mut self, params: CertificateParams) {
        let key = KeyPair::generate().unwrap();
        let signed = match &self.signer {
            Some((above, its_key)) => params.signed_by(&key, &Issuer::from_params(above, its_key)),
            None => params.self_signed(&key),
        };
        self.certificates.push(signed.unwrap());
        self.signer = Some((params, key));
    }

    fn shown(&self) -> Vec<CertificateDer<'static>> {
        self.certificates[1..].iter().rev().map(|it| it.der().clone()).collect()
    }

    fn is_admitted(&self, address: &str, server: &Certificate) -> bool {
        let key = PrivateKeyDer::try_from(self.signer.as_ref().unwrap().1.serialize_der());
        let key = tls::provider().key_provider.load_private_key(key.unwrap()).unwrap();
        let shown = SingleCertAndKey::from(CertifiedKey::new(self.shown(), key));
        let mut roots = RootCertStore::empty();
        roots.add(server.der().clone()).unwrap();
        let config = ClientConfig::builder_with_provider(tls::provider());
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config =
            config.with_root_certificates(roots).with_client_cert_resolver(Arc::new(shown));
        let tls = ClientConnection::new(Arc::new(config), IpAddr::from([127, 0, 0, 1]).into());
        let tcp = TcpStream::connect(address).unwrap();
        tcp.set_read_timeout(Some(TIMEOUT)).unwrap();
        tcp.set_nodelay(true).unwrap();
        let mut stream = StreamOwned::new(tls.unwrap(), tcp);
        let sent = stream.write_all(b"GET /version HTTP/1.1\r\nhost: etcd\r\n\r\n");
        let answer = sent.and_then(|()| stream.read_exact(&mut [0; 5]));
        assert!(!answer.as_ref().is_err_and(|it| it.kind() == ErrorKind::WouldBlock), "no answer");
        answer.is_ok()
    }
}

#[test]
#[ignore = "needs etcd"]
fn no_chain_passes_that_etcd_refuses() {
    let mut chance = Random::new(1);
    let chains = Vec::from_iter((0..CHAINS).map(|number| Chain::draw(&mut chance, number)));
    let dir = tempfile::tempdir().unwrap();
    let server = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let cas = String::from_iter(chains.iter().map(|it| it.certificates[0].pem()));
    let key = server.signing_key.serialize_pem();
    for (name, text) in [("cas", cas), ("server", server.cert.pem()), ("key", key)] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let [client, peer] = free_addresses(2).try_into().unwrap();
    let flags = format!(
        "--client-cert-auth --trusted-ca-file cas --cert-file server --key-file key \
         --listen-client-urls https://{client} --advertise-client-urls https://{client} \
         --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer} \
         --initial-cluster default=http://{peer} --enable-grpc-gateway=false"
    );
    let mut etcd = Command::new("etcd");
    let _etcd = Running::start(etcd.args(flags.split(' ')).current_dir(&dir).stderr(Stdio::null()));
    wait_until("etcd", || TcpStream::connect(&client).is_ok());

    let (mut accepted, mut refused) = (0, 0);
    for drawn in &chains {
        let trusted = std::slice::from_ref(drawn.certificates[0].der());
        let ours = chain::verify(&drawn.shown(), trusted, Usage::Client);
        match (ours, drawn.is_admitted(&client, &server.cert)) {
            (Ok(()), true) => accepted += 1,
            (Ok(()), false) => panic!("only etcd refuses:{}", drawn.story),
            (Err(fault), is_admitted) => {
                let text = format!("{fault}{}", drawn.story);
                assert!(!is_admitted || drawn.may_be_stricter, "only etcd accepts: {text}");
                assert!(!text.contains("cannot be verified"), "not explained: {text}");
                refused += usize::from(!is_admitted);
            }
        }
    }
    println!("of {CHAINS} chains, both accept {accepted}, and both refuse {refused}");
    assert!(accepted > CHAINS / 4 && refused > CHAINS / 4);
}
