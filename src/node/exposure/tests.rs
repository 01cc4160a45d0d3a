//! Which configurations may start, and whom they let in.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;

use super::*;

/// Parses a configuration of one node on `host`, beside a secret and a few tokens.
fn with<T>(host: &str, lines: &str, look: impl FnOnce(&Config) -> T) -> T {
    let folder = tempfile::tempdir().unwrap();
    let token = format!("qt_{}", "5a".repeat(32));
    let hash = format!("sha256:{}", quorate_protocol::hex::hex(&hash_in(&token).unwrap()));
    for (name, text) in [("secret", &*token), ("token", &token), ("hash", &hash), ("weak", "qt_1")]
    {
        let file = folder.path().join(name);
        std::fs::write(&file, format!("{text}\r\n")).unwrap();
        std::fs::set_permissions(file, PermissionsExt::from_mode(0o600)).unwrap();
    }
    let text = format!(
        "[[node]]\nid = 1\nclient = '{host}:1'\npeer = '{host}:2'\ndata_dir = 'n'\n\
         [cluster]\nname = 'a'\n{lines}"
    );
    look(&Config::parse("c", &text, folder.path(), &BTreeMap::new(), &[], None).unwrap().0)
}

fn start(host: &str, lines: &str, launcher: Launcher) -> Result<Exposure, Error> {
    with(host, lines, |config| check(config, &config.nodes[0], launcher))
}

#[test]
fn a_peer_address_beyond_loopback_needs_a_secret_or_tls_or_the_owners_word() {
    let public =
        |lines| start("192.0.2.1", lines, Launcher::Config).map(|it| it.has_public_peers).ok();
    assert_eq!(public(""), None);
    assert_eq!(public("open = false"), None);
    assert_eq!(public("[tls]\nmode = 'accept'"), None);
    assert_eq!(public("[tls]\nmode = 'require'\nconnections = 'clients'"), None);
    assert_eq!(public("secret_file = 'secret'"), Some(false));
    assert_eq!(public("[tls]\nmode = 'require'"), Some(false));
    assert_eq!(public("open = true"), Some(true));
    assert!(start("192.0.2.1", "", Launcher::Etcd).unwrap().is_open);
    assert!(!start("127.0.0.1", "", Launcher::Config).unwrap().has_public_peers);
    assert!(start("127.0.0.1", "[listen]\npeers = ['192.0.2.1:3']", Launcher::Config).is_err());
}

#[test]
fn a_check_warns_unless_the_file_shows_how_other_machines_get_in() {
    let warns = |host, lines: &str| {
        let lines = format!("secret_file = 'secret'\n{lines}");
        with(host, &lines, |config| check_listed(config, Launcher::Config).unwrap().is_some())
    };
    assert!(warns("db1", "") && warns("db1", "[tls]\nmode = 'require'"));
    assert!(!warns("localhost", "") && !warns("[::1]", ""));
    let by_certificate = "[tls]\nmode = 'require'\nclient_certificates = true";
    for lines in ["open = true", "open = false", "first_token_file = 'hash'", by_certificate] {
        assert!(!warns("db1", lines), "{lines}");
    }
}

#[test]
fn the_first_token_is_given_whole_or_as_its_hash_and_a_weak_one_is_refused() {
    let admin = |file: &str| {
        let exposure =
            start("127.0.0.1", &format!("first_token_file = '{file}'"), Launcher::Config);
        exposure.map(|it| it.first_tokens.unwrap().admin).ok()
    };
    assert!(admin("token").is_some() && admin("token") == admin("hash"));
    assert_eq!([admin("weak"), admin("missing")], [None, None]);
}
