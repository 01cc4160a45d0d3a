//! etcd's spellings and precedence, and the table in the README.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_config::Config;
use quorate_protocol::types::NodeId;

use super::bootstrap::Bootstrap;
use super::flag_set::FlagSet;
use super::flag_table::GROUPS;
use super::translation::Translation;
use super::{Purpose, flag_support, yaml};

fn flag_set(line: &str, env: &[(&str, &str)]) -> Result<FlagSet, String> {
    let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    FlagSet::of_line(&words).and_then(|it| it.with_environment(&env)).map_err(|it| it.message)
}

fn translated(flag_set: &FlagSet) -> Result<Config, String> {
    let mut notes = flag_support::check(flag_set).map_err(|it| it.message)?;
    let text = Translation::of(flag_set, None, Purpose::Print, &mut notes)
        .map_err(|it| it.message)?
        .text();
    let parsed = Config::parse("flags", &text, Path::new(""), &BTreeMap::new(), &[], None);
    parsed.map(|(config, _)| config).map_err(|errors| errors.to_string())
}

fn config(line: &str) -> Result<Config, String> {
    translated(&flag_set(line, &[])?)
}

#[test]
fn flags_and_variables_are_read_as_etcd_reads_them() {
    let line = "-name a --name=b --debug=F --max-txn-ops 0x10 -experimental-watch-progress-notify-interval=1m2.5s";
    let env = [("ETCD_SNAPSHOT_COUNT", "5"), ("ETCD_PORT", "tcp://x"), ("ETCD_NAMES", "secret")];
    let parsed = flag_set(line, &env).unwrap();
    assert_eq!(parsed.notes, ["ETCD_NAMES is not read: etcd has no such flag"]);
    let config = translated(&parsed).unwrap();
    assert_eq!((&*config.etcd.name, &*config.log.level), ("b", "info"));
    assert_eq!(
        [config.limits.txn_ops, config.etcd.progress_ms, config.raft.snapshot_entries],
        [16, 62_500, 1_000]
    );
    assert!(config.nodes[0].data_dir.ends_with("b.etcd"));
    for (line, variable, why) in [
        ("--name a", ("ETCD_NAME", "b"), "both set"),
        ("", ("ETCD_DATA_DIR", "/var/lib/etcd\r"), "one line"),
        ("", ("ETCD_CLIENT_CERT_AUTH", "yes"), "true or false"),
        ("", ("ETCD_START_FROM_SNAPSHOT", "yes"), "would be empty"),
        ("--debug false", ("ETCD_NAME", "b"), "not a flag"),
        ("--data-dri x", ("ETCD_NAME", "b"), "--data-dir?"),
    ] {
        assert!(flag_set(line, &[variable]).unwrap_err().contains(why), "{line} {variable:?}");
    }
}

#[test]
fn a_file_is_read_as_people_save_it() {
    let text = "name: 1\r\nwal-dir:\r\nwatch-progress-notify-interval: 2000000000\r\n\
        listen-client-urls: http://localhost:1,\r\n  https://10.0.0.1:1\r\n\
        auto-compaction-retention: \"2\"\r\ncipher-suites: [TLS_A,\r\n  TLS_B]\r\n\
        client-transport-security: {cert-file: /c, key-file: /k, trusted-ca-file: /ca, client-cert-auth: yes}\r\n\
        peer-transport-security:\r\n  auto-tls: false\r\n  allowed-cn:\r\n";
    let config = translated(&yaml::parse(text).unwrap()).unwrap();
    assert_eq!([config.etcd.progress_ms, config.storage.history_ms], [2_000, 7_200_000]);
    assert_eq!(
        (&*config.nodes[0].client, &*config.listen.clients[0]),
        ("10.0.0.1:1", "http://127.0.0.1:1")
    );
    let tls = config.tls;
    assert!(tls.client_certificates && tls.certificate_logins && tls.peer_mode() == "off");
    assert_eq!(tls.cipher_suites, ["TLS_A", "TLS_B"]);
    for wrong in [
        "a: [",
        "- name",
        "{[a]: 1, [a]: 2}",
        "quota-backend-bytes: 1.5",
        "debug: [true]",
        "<<: {debug: true}",
        "client-transport-security: {allowed-cn: a}",
    ] {
        assert!(yaml::parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_file_may_repeat_a_key_and_write_a_number_with_an_exponent() {
    let text =
        "name: a\ncors: []\nquota-backend-bytes: 8.589934592e+09\nname: b\nauth-token-ttl: 300";
    let config = translated(&yaml::parse(text).unwrap()).unwrap();
    assert_eq!((&*config.etcd.name, config.storage.quota_bytes), ("b", 8 << 30));
}

#[test]
fn the_wildcard_covers_ipv6_unless_the_members_last_start_left_it_out() {
    let dir = tempfile::tempdir().unwrap();
    let covers_ipv6 = |flags: &str| {
        let config = config(&format!("--data-dir {} {flags}", dir.path().display())).unwrap();
        let mut all = config.listen.clients.iter().chain([&config.nodes[0].client]);
        all.any(|address| address.contains("[::]:"))
    };
    let wildcard = "--listen-client-urls http://0.0.0.0:1";
    assert!(covers_ipv6(wildcard));
    assert!(!covers_ipv6(&format!("{wildcard},http://[::1]:1")));

    std::fs::write(dir.path().join("config.toml"), "[[node]]\nclient = '0.0.0.0:1'").unwrap();
    assert!(!covers_ipv6(wildcard));
    assert!(covers_ipv6(&format!("{wildcard} --advertise-client-urls http://[fd00::1]:1")));
    assert!(covers_ipv6("--listen-client-urls http://[::]:1"));
    assert!(covers_ipv6("--listen-client-urls http://0.0.0.0:2"));
}

#[test]
fn the_installers_lines_are_accepted() {
    let lines: toml::Table = include_str!("installers.toml").parse().unwrap();
    assert_eq!(lines.len(), 22);
    for (installer, line) in &lines {
        let line = line.as_str().unwrap();
        let (env, flags): (Vec<_>, Vec<_>) =
            line.split_whitespace().partition(|it| it.starts_with("ETCD_"));
        let env: Vec<_> = env.iter().map(|it| it.split_once('=').unwrap()).collect();
        let flag_set =
            if line.contains(": ") { yaml::parse(line) } else { flag_set(&flags.join(" "), &env) };
        assert_eq!(flag_set.and_then(|it| translated(&it)).err(), None, "{installer}");
    }
}

#[test]
fn a_flag_that_protects_something_is_honoured_or_refused() {
    let https = "--listen-client-urls https://a:1 --cert-file c --key-file k";
    for (line, why) in [
        ("--client-cert-auth --trusted-ca-file ca", "would let everybody in"),
        ("--peer-cert-allowed-cn a", "would let everybody in"),
        (&format!("{https} --client-cert-auth"), "--trusted-ca-file is needed"),
        (&format!("{https} --client-crl-file crl"), "needs --trusted-ca-file"),
        (
            "--listen-peer-urls https://a:1 --peer-auto-tls --peer-client-cert-auth",
            "only if no certificates",
        ),
        ("--listen-peer-urls https://a:1,http://b:1 --peer-auto-tls", "must all begin"),
        ("--listen-metrics-urls https://a:1", "serve the metrics at an http URL"),
        (
            "--listen-peer-urls https://a:1 --peer-cert-file c --peer-key-file k --peer-client-cert-auth",
            "--peer-trusted-ca-file is needed",
        ),
        ("--auth-token jwt,pub-key=k,sign-method=none", "needs priv-key"),
        ("--auth-token jwt,priv-key=k,ttl=0s", "takes a time"),
        ("--auth-token jtw", "takes simple"),
        ("--bcrypt-cost 12", "above 10"),
        ("--feature-gates InitialCorruptCheck=true,Future=true", "does not know"),
        ("--feature-gates Future=true --feature-gates LeaseCheckpoint=true", "does not know"),
        (
            "--name a --initial-cluster a=http://127.0.0.1:1 --initial-advertise-peer-urls http://127.0.0.1:2",
            "check --name",
        ),
    ] {
        assert!(config(line).unwrap_err().contains(why), "{line}");
    }
    config("--force-new-cluster=false --enable-v2=false --proxy off --corrupt-check-time 0s --auth-token simple").unwrap();
    config("--feature-gates CompactHashCheck=true --corrupt-check-time 4h --experimental-compact-hash-check-enabled").unwrap();
    let split = "--auto-tls --listen-client-http-urls https://a:2 --enable-grpc-gateway=false";
    assert!(config(split).unwrap_err().contains("add an https URL"));
    assert_eq!(config(&format!("{split} {https}")).unwrap().listen.http, ["https://a:2"]);
    assert!(config("--host-whitelist a,*").unwrap().http.only_hosts.is_empty());
    let tls =
        config(&format!("{https} --trusted-ca-file ca --tls-min-version TLS1.3")).unwrap().tls;
    assert!(tls.client_certificates && !tls.certificate_logins && tls.versions == "1.3");
}

#[test]
fn keys_may_be_long_unless_the_values_need_their_room() {
    let key_bytes = |line: &str, variable: &str, value: &str| {
        let flag_set = flag_set(line, &[]).unwrap();
        let text =
            Translation::of(&flag_set, None, Purpose::Print, &mut Vec::new()).unwrap().text();
        let env = [(format!("QUORATE__LIMITS__{variable}"), value.to_owned())].into();
        Config::parse("flags", &text, Path::new(""), &env, &[], None).unwrap().0.limits.key_bytes
    };
    assert_eq!(key_bytes("", "WINDOW", "1"), 65_536);
    assert_eq!(key_bytes("--max-request-bytes 10485760", "WINDOW", "1"), 65_536);
    assert_eq!(key_bytes("", "KEY_BYTES", "100"), 100);
    assert_eq!(key_bytes("", "VALUE_BYTES", "2027520"), 4_096);
    assert_eq!(key_bytes("", "REQUEST_BYTES", "1500000"), 4_096);
}

#[test]
fn logins_last_as_long_as_in_etcd() {
    for (line, wanted) in [
        ("--name one", [0, 300_000]),
        ("--auth-token simple", [0, 300_000]),
        ("--auth-token-ttl 60", [0, 60_000]),
        ("--auth-token-ttl 0", [0, 300_000]),
        ("--auth-token jwt,priv-key=k --auth-token-ttl 60", [300_000, 0]),
        ("--auth-token jwt,pub-key=p,priv-key=k,sign-method=RS512,ttl=10m", [600_000, 0]),
    ] {
        let etcd = config(line).unwrap().etcd;
        assert_eq!([etcd.login_ttl_ms, etcd.login_idle_ms], wanted, "{line}");
    }
}

#[test]
fn a_public_key_alone_lets_only_jwts_log_in() {
    let only_verifies = config("--auth-token jwt,pub-key=/p,sign-method=PS384,odd=1").unwrap();
    let jwt = &only_verifies.jwt["jwt"];
    assert_eq!([&*jwt.keys, &*jwt.format, &*jwt.rsa_algorithm], ["/p", "etcd", "PS384"]);
    assert!(!only_verifies.etcd.passwords);
    let signs = config("--auth-token jwt,pub-key=/missing,priv-key=k,sign-method=ES256").unwrap();
    assert!(signs.jwt.is_empty() && signs.etcd.passwords);
    for options in ["pub-key=p", "sign-method=RS256", "pub-key=p,sign-method=HS256"] {
        let refusal = config(&format!("--auth-token jwt,{options}")).unwrap_err();
        assert!(refusal.contains("pub-key and a sign-method"), "{refusal}");
    }
}

#[test]
fn flags_that_only_etcd_3_4_has_are_ignored() {
    let flag_set = flag_set("--log-output stderr --next-cluster-version-compatible", &[]).unwrap();
    assert_eq!(flag_support::check(&flag_set).unwrap().len(), 2);
}

#[test]
fn discovery_is_refused_only_without_data() {
    for flag in ["discovery", "discovery-srv", "discovery-endpoints"] {
        let flag_set = flag_set(&format!("--{flag} example.invalid"), &[]).unwrap();
        assert!(translated(&flag_set).unwrap_err().starts_with(&format!("--{flag} is refused")));
        let mut notes = flag_support::check(&flag_set).unwrap();
        let bootstrap = Bootstrap::new("etcd-7".to_owned(), NodeId(1));
        assert!(Translation::of(&flag_set, Some(bootstrap), Purpose::Print, &mut notes).is_ok());
        assert_eq!(notes, [format!("--{flag} is ignored: this member has data")]);
    }
}

#[test]
fn bootstrap_members_agree_on_their_cluster_in_whatever_order_they_list_it() {
    let id = |name: &str, list: &str, token: &str| {
        let line = format!(
            "--name {name} --initial-cluster {list} --initial-cluster-token {token} --listen-client-urls http://{name}:1"
        );
        let config = config(&line).unwrap();
        let members = quorate_node::settings::membership(&config);
        quorate_node::settings::cluster_id(&config.cluster.name, &members)
    };
    let first = id("a", "a=http://a:2,b=http://b:2,b=http://localhost:2", "Ours_1");
    assert_eq!(first, id("b", "b=http://localhost:2,b=http://B:2,a=http://a:2", "Ours_1"));
    assert_ne!(first, id("b", "a=http://a:2,b=http://b:2", "Ours.1"));
}

#[test]
fn the_manual_has_the_table() {
    let mut table = "| flags | here |\n|---|---|\n".to_owned();
    for (support, text, flags) in GROUPS {
        let names: Vec<String> = flags.iter().map(|(name, _)| format!("`{name}`")).collect();
        table += &format!("| {} | {}{text} |\n", names.join(", "), support.prefix());
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/etcd_launcher/README.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (before, rest) = page.split_once("| flags | here |").unwrap();
    let wanted = format!("{before}{table}\n{}", rest.split_once("\n\n").unwrap().1);
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(path, &wanted).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == wanted, "run with QUORATE_REWRITE=1");
}
