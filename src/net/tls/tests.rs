//! Tests of both ends of a TLS connection, with generated certificates.

use std::assert_matches;
use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, date_time_ymd,
};
use rustls::{HandshakeKind, NamedGroup};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::certificate::{judge_member, member_name};
use super::*;

type Change = fn(&mut CertificateParams);

struct Ca(CertificateParams, KeyPair);

fn ca(file: &Path) -> Ca {
    changed_ca(file, |_| {})
}

fn changed_ca(file: &Path, change: Change) -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "test");
    change(&mut params);
    let key = KeyPair::generate().expect("a key");
    std::fs::write(file, params.self_signed(&key).expect("signed").pem()).expect("written");
    Ca(params, key)
}

/// Signs a certificate into `dir/NAME.pem` and `dir/NAME.key`.
fn leaf(ca: &Ca, dir: &Path, name: &str, host: &str, year: i32) -> Pair {
    let mut params = CertificateParams::new([host.to_owned()]).expect("a host");
    let uri = member_name("demo", 2).try_into().expect("ASCII");
    params.subject_alt_names.push(SanType::URI(uri));
    params.not_after = date_time_ymd(year, 1, 1);
    let key = KeyPair::generate().expect("a key");
    let signed = params.signed_by(&key, &Issuer::from_params(&ca.0, &ca.1)).expect("signed");
    let pair = Pair {
        certificate: dir.join(name).with_extension("pem"),
        key: dir.join(name).with_extension("key"),
    };
    std::fs::write(&pair.certificate, signed.pem()).expect("written");
    std::fs::write(&pair.key, key.serialize_pem()).expect("written");
    pair
}

fn keyring(ca: &Path, own: Option<&Pair>, role: Role) -> Arc<Keyring> {
    let files = Files { ca: ca.to_owned(), own: own.cloned() };
    Arc::new(Keyring::open(files, role).expect("files that fit"))
}

/// Connects to a server and echoes one byte. On failure, returns the message that a user would see.
async fn echoed(server: &Arc<Keyring>, client: &Arc<Keyring>) -> Result<Stream, String> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("its address").to_string();
    let server = Arc::clone(server);
    let answering = tokio::spawn(async move {
        let (tcp, _) = listener.accept().await?;
        let mut stream = accept(tcp, &server, false).await?;
        let byte = stream.read_u8().await?;
        stream.write_u8(byte).await?;
        stream.flush().await
    });
    let security = Security::Tls { keyring: Arc::clone(client), or_clear: false };
    let dialled = async {
        let mut stream = dial(&address, 0, &security).await?;
        stream.write_u8(7).await?;
        stream.flush().await?;
        stream.read_u8().await.map(|_| stream)
    };
    let dialled = dialled.await.map_err(|error| plain(&error));
    let _ = answering.await;
    dialled
}

#[tokio::test]
async fn only_a_client_without_http_1_gets_http_2() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("ca.pem");
    let own = leaf(&ca(&file), dir.path(), "own", "127.0.0.1", 2090);
    let server = keyring(&file, Some(&own), Role::Server { clients_prove: false });
    let config = server.server().expect("a certificate");
    let acceptor = tokio_rustls::TlsAcceptor::from(config);
    for (offered, chosen) in [("h2,http/1.1", "http/1.1"), ("h2", "h2"), ("http/1.0", "http/1.0")] {
        let mut config = Arc::unwrap_or_clone(keyring(&file, None, Role::Client).client());
        config.alpn_protocols = offered.split(',').map(Vec::from).collect();
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = name_of("127.0.0.1").expect("an address");
        let connecting = TlsConnector::from(Arc::new(config)).connect(name, near);
        let (client, _) = tokio::try_join!(connecting, acceptor.accept(far)).expect("a handshake");
        assert_eq!(client.get_ref().1.alpn_protocol(), Some(chosen.as_bytes()));
    }
}

#[tokio::test]
async fn a_rejected_certificate_is_explained_with_a_fix() {
    let dir = tempfile::tempdir().expect("a directory");
    let ours = dir.path().join("ca.pem");
    let theirs = dir.path().join("other.pem");
    let signer = ca(&ours);
    let _other = ca(&theirs);
    let good = leaf(&signer, dir.path(), "good", "127.0.0.1", 2090);
    let named = leaf(&signer, dir.path(), "named", "db.example", 2090);
    let old = leaf(&signer, dir.path(), "old", "127.0.0.1", 2020);
    let server = |pair| keyring(&ours, Some(pair), Role::Server { clients_prove: false });
    let client = keyring(&ours, None, Role::Client);
    let stranger = keyring(&theirs, None, Role::Client);
    assert!(echoed(&server(&good), &client).await.expect("all is well").is_encrypted());
    let cases = [
        (server(&good), &stranger, "not signed by a CA that is trusted here"),
        (server(&named), &client, "for another name (db.example,"),
        (server(&old), &client, "has expired: `quorate certs node N --renew`"),
        (keyring(&ours, Some(&good), Role::Member), &client, "it asks for a certificate"),
    ];
    for (server, client, wanted) in cases {
        let said = echoed(&server, client).await.expect_err(wanted);
        assert!(said.contains(wanted), "{said}");
    }
}

#[tokio::test]
async fn members_are_known_by_their_certificates_wherever_they_are() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("ca.pem");
    let pair = leaf(&ca(&file), dir.path(), "n2", "elsewhere", 2090);
    let member = keyring(&file, Some(&pair), Role::Member);
    let stream = echoed(&member, &member).await.expect("a connection");
    let shown = stream.certificate().expect("a certificate");
    assert_eq!(judge_member(shown, "demo", 2), Ok(()));
    let other = judge_member(shown, "demo", 3).expect_err("it is of node 2");
    assert!(other.contains("names quorate://demo/node/2, but quorate://demo/node/3"), "{other}");
    assert!(judge_member(shown, "other", 2).is_err());
}

#[tokio::test]
async fn files_that_change_count_for_new_connections_once_they_fit() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("ca.pem");
    let first = ca(&file);
    let pair = leaf(&first, dir.path(), "n", "127.0.0.1", 2090);
    let server = keyring(&file, Some(&pair), Role::Server { clients_prove: false });
    let client = keyring(&file, None, Role::Client);
    let old_file = dir.path().join("old.pem");
    std::fs::copy(&file, &old_file).expect("copied");
    let old_client = keyring(&old_file, None, Role::Client);
    assert_eq!(server.refresh(), Ok(false));
    let second = ca(&file);
    let key = std::fs::read(&pair.key).expect("a key");
    leaf(&second, dir.path(), "n", "127.0.0.1", 2091);
    let new = std::fs::read(&pair.key).expect("a key");
    std::fs::write(&pair.key, key).expect("written");
    assert!(server.refresh().expect_err("half of it is new").contains("n.key"));
    echoed(&server, &old_client).await.expect("it goes on with what it had");
    std::fs::write(&pair.key, new).expect("written");
    assert_eq!(server.refresh(), Ok(true));
    echoed(&server, &old_client).await.expect_err("it has the new ones");
    echoed(&server, &client).await.expect("a client reloads by itself");
    std::fs::write(&file, "").expect("written");
    echoed(&server, &client).await.expect("it keeps them while the file is unusable");
    assert_eq!(
        server.ends().first().map(|end| certificate::day(end.at)),
        Some("2091-01-01".into())
    );
}

/// A certificate like those of `openssl req -x509`: it is a CA, and signs itself.
fn self_signed(dir: &Path, name: &str, change: impl FnOnce(&mut CertificateParams)) -> Pair {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("a host");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    let key = KeyPair::generate().expect("a key");
    let pair = Pair { certificate: dir.join(name), key: dir.join(name).with_extension("key") };
    let signed = params.self_signed(&key).expect("signed");
    std::fs::write(&pair.certificate, signed.pem()).expect("written");
    std::fs::write(&pair.key, key.serialize_pem()).expect("written");
    pair
}

#[tokio::test]
async fn a_certificate_in_the_trusted_file_passes_in_every_role() {
    let dir = tempfile::tempdir().expect("a directory");
    let own = self_signed(dir.path(), "own", |_| {});
    let twin = self_signed(dir.path(), "twin", |_| {});
    let showing = |pair, role| keyring(&own.certificate, Some(pair), role);
    let proving = Role::Server { clients_prove: true };
    for (accepts, dials) in [(proving, Role::Client), (Role::Member, Role::Member)] {
        let (server, client) = (showing(&own, accepts), showing(&own, dials));
        echoed(&server, &client).await.expect("both are listed");
        assert_eq!((server.verify_own(), client.verify_own()), (Ok(()), Ok(())));
        echoed(&showing(&twin, accepts), &client).await.expect_err("the server is not listed");
        echoed(&server, &showing(&twin, dials)).await.expect_err("the client is not listed");
        let chain = [showing(&twin, dials).own().expect("a certificate")];
        assert!(server.admits(&chain, chain::Usage::Client).is_err());
    }
}

#[tokio::test]
async fn a_certificate_in_the_trusted_file_still_needs_its_dates_name_and_purpose() {
    let dir = tempfile::tempdir().expect("a directory");
    let cases: [(Change, &str); 4] = [
        (|it| it.not_after = date_time_ymd(2020, 1, 1), "has expired"),
        (|it| it.not_before = date_time_ymd(2090, 1, 1), "is not valid yet"),
        (|it| it.subject_alt_names.clear(), "for another name"),
        (|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth], "for this use"),
    ];
    for (change, wanted) in cases {
        let own = self_signed(dir.path(), "own", change);
        let server = keyring(&own.certificate, Some(&own), Role::Server { clients_prove: false });
        let client = keyring(&own.certificate, None, Role::Client);
        let said = echoed(&server, &client).await.expect_err(wanted);
        assert!(said.contains(wanted), "{said}");
    }
}

/// Ways to make a CA unfit to sign. Each has the reason that the user sees.
const UNFIT: [(Change, &str); 6] = [
    (|it| it.is_ca = IsCa::ExplicitNoCa, "CA:TRUE"),
    (|it| it.is_ca = IsCa::NoCa, "CA:TRUE"),
    (|it| it.key_usages = vec![KeyUsagePurpose::DigitalSignature], "keyCertSign"),
    (|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning], "extendedKeyUsage"),
    (|it| it.not_after = date_time_ymd(2020, 1, 1), "expired on 2020-01-01"),
    (|it| it.not_before = date_time_ymd(2090, 1, 1), "not valid until 2090-01-01"),
];

#[tokio::test]
async fn only_a_valid_ca_in_the_trusted_file_certifies_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let [first, second, both] = ["first", "second", "both"].map(|name| dir.path().join(name));
    let good = leaf(&ca(&first), dir.path(), "good", "127.0.0.1", 2090);
    for (change, wanted) in UNFIT {
        let bad = leaf(&changed_ca(&second, change), dir.path(), "bad", "127.0.0.1", 2090);
        let texts = [&second, &first].map(|file| std::fs::read(file).expect("a file"));
        std::fs::write(&both, texts.concat()).expect("written");
        let showing = |pair, role| keyring(&both, Some(pair), role);
        let proving = Role::Server { clients_prove: true };
        for (accepts, dials) in [(proving, Role::Client), (Role::Member, Role::Member)] {
            let (server, client) = (showing(&good, accepts), showing(&good, dials));
            echoed(&server, &client).await.expect("the other CA still counts");
            echoed(&server, &showing(&bad, dials)).await.expect_err(wanted);
            let said = echoed(&showing(&bad, accepts), &client).await.expect_err(wanted);
            assert!(said.contains("CN=test") && said.contains(wanted), "{said}");
            let doubts = server.doubtful_cas();
            assert_matches!(&doubts[..], [only] if only.contains(wanted), "{doubts:?}");
        }
    }
}

#[test]
fn an_intermediate_that_may_not_sign_certifies_nobody() {
    let dir = tempfile::tempdir().expect("a directory");
    let [file, other] = ["ca", "other"].map(|name| dir.path().join(name));
    let read = |file: &Path| certificates(&std::fs::read(file).expect("a file"));
    let root = changed_ca(&file, |it| it.distinguished_name.push(DnType::CommonName, "root"));
    let verify = |change: Change| {
        let middle = changed_ca(&other, change);
        let signed = middle.0.signed_by(&middle.1, &Issuer::from_params(&root.0, &root.1));
        let mut all = read(&leaf(&middle, dir.path(), "own", "127.0.0.1", 2090).certificate);
        all.push(signed.expect("signed").der().clone());
        chain::verify(&all, &read(&file), chain::Usage::Client)
    };
    assert_eq!(verify(|_| {}), Ok(()));
    for (change, wanted) in UNFIT {
        verify(change).expect_err(wanted);
    }
}

#[test]
fn a_ca_is_judged_at_each_handshake_and_named_before_it_expires() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("ca.pem");
    let signer = changed_ca(&file, |it| it.not_after = date_time_ymd(2050, 1, 1));
    let own = leaf(&signer, dir.path(), "own", "127.0.0.1", 2090);
    let [cas, own] =
        [&file, &own.certificate].map(|it| certificates(&std::fs::read(it).expect("a file")));
    let (end, usage) = (2_524_608_000, chain::Usage::Client);
    let verifier = verifier::Verifier::new(&cas).expect("a certificate");
    let passes = |seconds| {
        let now =
            rustls::pki_types::UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
        verifier.verify(&own[0], &[], usage, now).is_ok()
    };
    assert_eq!([passes(end), passes(end + 1)], [true, false]);
    let doubt = |days: u64| issuer::Issuer::of(&cas[0]).doubt(&[usage], end - days * 86_400);
    assert_eq!(doubt(31), None);
    assert!(doubt(29).is_some_and(|it| it.contains("expires on 2050-01-01")));
}

#[tokio::test]
async fn an_unknown_self_signed_server_is_called_untrusted() {
    let dir = tempfile::tempdir().expect("a directory");
    let [own, other] = ["own", "other"].map(|name| self_signed(dir.path(), name, |_| {}));
    let server = keyring(&own.certificate, Some(&own), Role::Server { clients_prove: false });
    let client = keyring(&other.certificate, None, Role::Client);
    let said = echoed(&server, &client).await.expect_err("it is not listed");
    assert!(said.contains("is not trusted here (--ca"), "{said}");
}

#[test]
fn a_wildcard_that_is_too_wide_is_refused_with_advice() {
    let made = rcgen::generate_simple_self_signed(["*.etcd".to_owned()]).expect("signed");
    let judged = certificate::judge_peer(made.cert.der(), "demo", 1, &["db1.etcd:2380".to_owned()]);
    let said = judged.expect_err("it covers a whole top-level domain");
    assert!(said.contains("sign it again") && said.contains("*.etcd does not count"), "{said}");
}

/// Makes a handshake with `server`, and returns the client's side if the server accepts it.
async fn handshake(
    server: &Keyring,
    config: rustls::ClientConfig,
) -> io::Result<rustls::ClientConnection> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let near = TcpStream::connect(listener.local_addr()?).await?;
    let (far, _) = listener.accept().await?;
    let connecting = TlsConnector::from(Arc::new(config)).connect(name_of("127.0.0.1")?, near);
    let (client, _) = tokio::try_join!(connecting, accept(far, server, false))?;
    Ok(client.into_inner().1)
}

fn client_of(ca: &Path, provider: rustls::crypto::CryptoProvider) -> rustls::ClientConfig {
    let trusted = certificates(&std::fs::read(ca).expect("a file"));
    let verifier = Arc::new(verifier::Verifier::new(&trusted).expect("a certificate"));
    let builder = rustls::ClientConfig::builder_with_provider(provider.into());
    let builder = builder.with_safe_default_protocol_versions().expect("TLS 1.3");
    builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()
}

#[tokio::test]
async fn a_certificate_in_the_trusted_file_is_useless_without_its_key() {
    use rustls::pki_types::pem::PemObject;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    let dir = tempfile::tempdir().expect("a directory");
    let own = self_signed(dir.path(), "own", |_| {});
    let other = self_signed(dir.path(), "other", |_| {});
    let server = keyring(&own.certificate, Some(&own), Role::Server { clients_prove: true });
    for (file, passes) in [(&own.key, true), (&other.key, false)] {
        let key = PemObject::from_pem_file(file).expect("a key");
        let key = provider().key_provider.load_private_key(key).expect("a usable key");
        let shown = CertifiedKey::new(server.own().into_iter().collect(), key);
        let mut config = client_of(&own.certificate, Arc::unwrap_or_clone(provider()));
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(shown));
        assert_eq!(handshake(&server, config).await.is_ok(), passes);
    }
}

/// Like Go before 1.23, rustls sends a key only for its first group.
#[tokio::test]
async fn the_first_hello_is_accepted_whichever_group_it_prefers() {
    use NamedGroup::{X25519, secp256r1, secp384r1};
    let dir = tempfile::tempdir().expect("a directory");
    let own = self_signed(dir.path(), "own", |_| {});
    let server = keyring(&own.certificate, Some(&own), Role::Server { clients_prove: false });
    let all = Arc::unwrap_or_clone(provider());
    let group = |name: &NamedGroup| all.kx_groups.iter().copied().find(|it| it.name() == *name);
    for names in [
        &[X25519, secp256r1, secp384r1][..],
        &[secp256r1, secp384r1, X25519],
        &[secp384r1, X25519, secp256r1],
        &[secp384r1],
        &[secp256r1],
    ] {
        let mut offered = all.clone();
        offered.kx_groups = names.iter().filter_map(group).collect();
        let client = handshake(&server, client_of(&own.certificate, offered)).await.expect("TLS");
        assert_eq!(client.handshake_kind(), Some(HandshakeKind::Full), "{names:?}");
        assert_eq!(client.negotiated_key_exchange_group().map(|it| it.name()), Some(names[0]));
    }
}

/// A hello with Go's groups since 1.24, and a key for the first two. ML-KEM's key may be all zeros.
fn hello_of_new_go() -> Vec<u8> {
    let sized =
        |body: &[u8]| [&u16::try_from(body.len()).expect("short").to_be_bytes(), body].concat();
    let point = [&[9][..], &[0; 31]].concat();
    let hybrid = sized(&[&[0; 1_184][..], &point[..]].concat());
    let shares = [vec![0x11, 0xec], hybrid, vec![0, 29], sized(&point)].concat();
    let extensions = [
        (43, vec![2, 3, 4]),
        (10, sized(&[0x11, 0xec, 0, 29, 0, 23, 0, 24, 0, 25])),
        (13, sized(&[4, 3])),
        (51, sized(&shares)),
    ];
    let extensions = extensions.map(|(kind, body)| [vec![0, kind], sized(&body)].concat()).concat();
    let body = [vec![3, 3], vec![7; 32], vec![0, 0, 2, 0x13, 1, 1, 0], sized(&extensions)].concat();
    [vec![22, 3, 1], sized(&[vec![1, 0], sized(&body)].concat())].concat()
}

#[tokio::test]
async fn the_post_quantum_hello_of_go_is_accepted_in_every_build() {
    /// How the random bytes of a request for a second hello begin (RFC 8446 §4.1.3).
    const RETRY: [u8; 8] = [0xcf, 0x21, 0xad, 0x74, 0xe5, 0x9a, 0x61, 0x11];
    let dir = tempfile::tempdir().expect("a directory");
    let own = self_signed(dir.path(), "own", |_| {});
    let server = keyring(&own.certificate, Some(&own), Role::Server { clients_prove: false });
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("its address");
    let mut near = TcpStream::connect(address).await.expect("a connection");
    let (far, _) = listener.accept().await.expect("a connection");
    near.write_all(&hello_of_new_go()).await.expect("sent");
    tokio::spawn(async move { accept(far, &server, false).await.map(drop) });
    let mut answer = [0; 19];
    near.read_exact(&mut answer).await.expect("an answer");
    assert_eq!((answer[0], answer[5]), (22, 2), "a ServerHello");
    assert_ne!(answer[11..], RETRY);
}
