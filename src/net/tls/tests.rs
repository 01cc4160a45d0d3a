//! Tests of both ends of a TLS connection, with generated certificates.

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType, date_time_ymd,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::certificate::{judge_member, member_name};
use super::*;

struct Ca(CertificateParams, KeyPair);

fn ca(file: &Path) -> Ca {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "test");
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
    let acceptor = TlsAcceptor::from(server.server().expect("a certificate"));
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
    assert_eq!(server.refresh(), Ok(false));
    let second = ca(&file);
    let key = std::fs::read(&pair.key).expect("a key");
    leaf(&second, dir.path(), "n", "127.0.0.1", 2091);
    let new = std::fs::read(&pair.key).expect("a key");
    std::fs::write(&pair.key, key).expect("written");
    assert!(server.refresh().expect_err("half of it is new").contains("n.key"));
    echoed(&server, &client).await.expect("it goes on with what it had");
    std::fs::write(&pair.key, new).expect("written");
    assert_eq!((server.refresh(), client.refresh()), (Ok(true), Ok(true)));
    echoed(&server, &client).await.expect("both have the new ones");
    assert_eq!(
        server.ends().first().map(|end| certificate::day(end.at)),
        Some("2091-01-01".into())
    );
}
