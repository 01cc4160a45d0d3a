//! Tests of which configurations are accepted, and of the error messages.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quorate_protocol::types::NodeId;

use super::keys::KEYS;
use super::*;

pub(super) const GOOD: &str = r#"
[cluster]
name = "demo"
[[node]]
id = 1
client = "127.0.0.1:7101"
peer = "127.0.0.1:7201"
data_dir = "data/n1"
"#;

pub(super) fn parse_with(
    text: &str,
    env: &[(&str, &str)],
    flags: &[(&str, &str)],
) -> Result<(Config, Vec<Warning>), ConfigErrors> {
    let own = |(a, b): &(&str, &str)| ((*a).to_owned(), (*b).to_owned());
    let env: BTreeMap<String, String> = env.iter().map(own).collect();
    let flags: Vec<(String, String)> = flags.iter().map(own).collect();
    Config::parse("config.toml", text, Path::new("/etc/q"), &env, &flags, Some(NodeId(1)))
}

pub(super) fn parse(text: &str) -> Result<(Config, Vec<Warning>), ConfigErrors> {
    parse_with(text, &[], &[])
}

/// The error report for a valid file with `more` appended.
pub(super) fn report(more: &str) -> String {
    parse(&format!("{GOOD}{more}")).err().map(|errors| errors.to_string()).unwrap_or_default()
}

#[test]
fn the_shipped_file_is_made_from_the_table() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../config.toml");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(path, shipped("data")).unwrap();
    }
    assert_eq!(
        std::fs::read_to_string(path).unwrap(),
        shipped("data"),
        "QUORATE_REWRITE=1 rewrites it"
    );
}

/// All that a node can learn from a file: the values, and which keys without a default are set.
fn effect(text: &str) -> String {
    let (it, warnings) = parse(text).unwrap_or_else(|errors| panic!("{errors}"));
    let optional = KEYS.iter().filter(|key| key.unset != Unset::Default);
    let set: Vec<_> = optional.map(|key| key.name).filter(|name| it.is_set(name)).collect();
    format!(
        "{:#?}",
        (
            (&it.cluster, &it.nodes, &it.raft, &it.storage, &it.limits, &it.session, &it.tls),
            (&it.jwt, &it.listen, &it.http, &it.etcd, &it.runtime, &it.log, &it.metrics),
            (&it.secret, &it.other_secret, it.agreed_values(), set, warnings),
        )
    )
}

#[test]
fn uncommenting_any_default_changes_nothing() {
    let is_name = |word: &str| word.chars().all(|it| it.is_ascii_lowercase() || "._".contains(it));
    // The first is the repository's config.toml, and `config init` writes either.
    for file in &["data", "quorate-data"].map(shipped) {
        let lines: Vec<&str> = file.lines().collect();
        let setting = |number: usize| {
            let line = lines[number].strip_prefix("# ")?;
            is_name(line.split_once(" = ")?.0).then_some(line)
        };
        let uncommented = |chosen: &[usize]| {
            let line = |it| setting(it).filter(|_| chosen.contains(&it)).unwrap_or(lines[it]);
            (0..lines.len()).map(line).collect::<Vec<_>>().join("\n")
        };
        let all: Vec<usize> = (0..lines.len()).filter(|it| setting(*it).is_some()).collect();
        assert!(all.len() > 60, "{all:?}");
        let before = effect(file);
        for number in &all {
            assert!(effect(&uncommented(&[*number])) == before, "{}", lines[*number]);
        }
        assert_eq!(effect(&uncommented(&all)), before);
    }
}

#[test]
fn the_shipped_file_sets_only_defaults() {
    let (config, warnings) = parse(&shipped("data")).unwrap();
    assert_eq!((config.nodes.len(), warnings.len()), (3, 0));
    assert_eq!(config.keys_that_await_restart(&parse(GOOD).unwrap().0), [""; 0]);
}

#[test]
fn a_printed_configuration_has_the_same_effect() {
    for more in ["", "[etcd]\nenabled = false\nname = 'a'", "[limits]\nwatches = 1_000_000"] {
        let file = format!("{GOOD}{more}");
        assert_eq!(effect(&print(&parse(&file).unwrap().0, false)), effect(&file), "{more}");
    }
}

#[test]
fn members_agree_on_what_decides_a_request_and_not_on_what_suits_a_machine() {
    let agreed = |more: &str| parse(&format!("{GOOD}{more}")).unwrap().0.agreed_values();
    assert_eq!(agreed("[limits]\nvalue_bytes = 1_000")["limits.value_bytes"], "1000");
    assert_eq!(agreed("")["storage.history_bytes"], "unset");
    assert_eq!(agreed("[limits]\nconnections = 5\n[runtime]\nthreads = 2"), agreed(""));
    let issuer = agreed("[jwt.ci]\nkeys = 'a'\nissuer = 'b'\naudience = 'c'\nnames = ['d_=e']");
    assert_eq!((&*issuer["jwt"], &*issuer["jwt.ci.names"]), ("[\"jwt.ci\"]", "[\"d_=e\"]"));
    assert!(!issuer.contains_key("jwt.names") && !issuer.contains_key("jwt.ci.keys"));
    let is_private = |name: &str| name.contains("secret") || name.contains("token");
    assert!(KEYS.iter().all(|key| !(key.must_agree && is_private(key.name))));
}

#[test]
fn a_changed_key_awaits_a_restart_unless_a_running_node_can_take_it() {
    let next = format!("{GOOD}[log]\nlevel = 'debug'\n[limits]\nwindow = 8\ntxn_ops = 128");
    let [running, next] = [GOOD, &next].map(|text| parse(text).unwrap().0);
    assert_eq!(running.keys_that_await_restart(&next), ["limits.window"]);
}

#[test]
fn a_key_or_a_section_awaits_a_restart_whether_it_is_added_or_removed() {
    let issuer = "[jwt.ci]\nkeys = 'a'\nissuer = 'b'\naudience = 'c'\nnames = ['d_=e']";
    for (more, key) in
        [("[limits]\nconnections = 77", "limits.connections"), (issuer, "jwt.ci.keys")]
    {
        let [without, with] = [GOOD, &format!("{GOOD}{more}")].map(|text| parse(text).unwrap().0);
        let added = without.keys_that_await_restart(&with);
        assert!(added.iter().any(|it| it == key), "{added:?}");
        assert_eq!(with.keys_that_await_restart(&without), added);
    }
}

#[test]
fn a_duration_or_a_size_is_only_a_number_of_the_unit_in_its_name() {
    for (section, key, value) in [
        ("session", "ttl_ms", "60s"),
        ("session", "ttl_ms", "6e4"),
        ("session", "ttl", "60000"),
        ("storage", "quota_bytes", "2G"),
        ("storage", "quota_bytes", "1,000"),
        ("storage", "quota_bytes", ""),
        ("storage", "quota", "1000"),
    ] {
        let variable = format!("QUORATE__{section}__{key}").to_ascii_uppercase();
        assert!(parse_with(GOOD, &[(&variable, value)], &[]).is_err(), "{variable}={value}");
        assert!(parse_with(GOOD, &[], &[(&format!("{section}.{key}"), value)]).is_err());
        for written in [value.to_owned(), format!("'{value}'")] {
            assert_ne!(report(&format!("[{section}]\n{key} = {written}\n")), "", "{written}");
        }
    }
    for key in KEYS {
        match key.kind {
            Kind::Integer { unit: "bytes", .. } => assert!(key.name.ends_with("_bytes")),
            Kind::Integer { unit: "milliseconds", .. } => assert!(key.name.ends_with("_ms")),
            _ => assert!(!key.name.ends_with("_bytes") && !key.name.ends_with("_ms")),
        }
    }
}

#[test]
fn an_internal_key_is_not_in_the_shipped_file_but_is_accepted_and_explained() {
    for name in keys::INTERNAL {
        let value = keys::find(name).unwrap().default_text().unwrap_or("8_388_608".to_owned());
        assert!(!shipped("data").contains(&keys::find(name).unwrap().doc[..45]), "{name}");
        let (_, warnings) = parse_with(GOOD, &[], &[(name, value.trim_matches('"'))]).unwrap();
        assert!(warnings.is_empty() && explain(name).is_some(), "{name}");
    }
}

/// A field without a key would always be 0. A key without a field would be accepted, but ignored.
#[test]
fn every_key_has_a_field_and_every_field_a_key() {
    let sections = [
        Cluster::FIELDS,
        Raft::FIELDS,
        Storage::FIELDS,
        Limits::FIELDS,
        Session::FIELDS,
        Http::FIELDS,
        Etcd::FIELDS,
        Tls::FIELDS,
        Jwt::FIELDS,
        Listen::FIELDS,
        Runtime::FIELDS,
        Log::FIELDS,
        Metrics::FIELDS,
    ];
    // The files' contents are `Config::secret` and `Config::other_secret`.
    let secrets = [("cluster.secret_file", "text"), ("cluster.other_secret_file", "text")];
    let fields: BTreeSet<_> = sections.concat().into_iter().chain(secrets).collect();
    let kind = |key: &keys::Key| match key.kind {
        Kind::Integer { .. } => "integer",
        Kind::Bool(_) => "bool",
        Kind::Choice(_) | Kind::File(_) | Kind::Version(_) | Kind::Text { .. } => "text",
        Kind::List => "list",
    };
    let keys: BTreeSet<_> = KEYS.iter().map(|key| (key.name, kind(key))).collect();
    let idle: Vec<_> = keys.difference(&fields).collect();
    let lost: Vec<_> = fields.difference(&keys).collect();
    assert!(
        idle.is_empty() && lost.is_empty(),
        "keys without a field: {idle:?}; fields without a key: {lost:?}"
    );
}

#[test]
fn the_history_does_not_depend_on_etcds_api() {
    let config = parse(&format!("{GOOD}[etcd]\nenabled = false\n")).unwrap().0;
    assert_eq!(config.storage.history_bytes, 64 << 20);
    assert!(!config.is_set("storage.history_bytes"));
}

#[test]
fn a_request_limit_with_room_for_the_least_value_default_is_valid() {
    let value_bytes = |limits: &str| {
        let (config, _) = parse(&format!("{GOOD}[limits]\n{limits}\n")).ok()?;
        let (printed, _) = parse(&print(&config, true)).unwrap();
        assert_eq!(printed.limits, config.limits);
        Some(config.limits.value_bytes)
    };
    assert_eq!(value_bytes(""), Some(1_572_864));
    assert_eq!(value_bytes("request_bytes = 1_118_208"), Some(1_048_576));
    assert_eq!(value_bytes("request_bytes = 1_500_000\nkey_bytes = 65_536"), Some(1_368_928));
    assert_eq!(value_bytes("request_bytes = 1_118_207"), None);
    assert_eq!(value_bytes("request_bytes = 1_500_000\nvalue_bytes = 1_572_864"), None);
}

#[test]
fn the_reported_etcd_version_is_three_numbers() {
    let with = |version: &str| parse(&format!("{GOOD}[etcd]\nversion = \"{version}\"\n"));
    assert_eq!(with("3.4.0").unwrap().0.etcd.version, "3.4.0");
    for wrong in ["", "3.5", "v3.5.1", "3.5.1-dev", "3.5.+1", "3.05.1", "3.5.1.1"] {
        assert!(with(wrong).unwrap_err().to_string().contains("is not a version"), "{wrong}");
    }
}

#[test]
fn little_free_space_is_a_warning() {
    let warned = |bytes: u64| {
        let (_, warnings) = parse(&format!("{GOOD}[storage]\nmin_free_bytes = {bytes}\n")).unwrap();
        warnings.iter().map(ToString::to_string).collect::<String>()
    };
    assert!(warned(1 << 20).contains("use at least 33554432"), "{}", warned(1 << 20));
    assert_eq!((warned(0), warned(32 << 20)), (String::new(), String::new()));
}

#[test]
fn file_then_environment_then_flag() {
    let file = format!("{GOOD}[raft]\nheartbeat_ms = 90\n");
    let env = [("QUORATE__RAFT__HEARTBEAT_MS", "80"), ("QUORATE_NODE_CLIENT", "127.0.0.1:9")];
    assert_eq!(parse(&file).unwrap().0.raft.heartbeat_ms, 90);
    let (config, _) = parse_with(&file, &env, &[]).unwrap();
    assert_eq!((config.raft.heartbeat_ms, config.nodes[0].client.as_str()), (80, "127.0.0.1:9"));
    assert_eq!(config.nodes[0].client_advertise, "127.0.0.1:9");
    let wrong = parse_with(&file, &[("QUORATE_NODE_PEER", "nowhere")], &[]).unwrap_err();
    assert!(wrong.to_string().contains("peer = \"nowhere\" has no port"), "{wrong}");
    let (config, _) = parse_with(&file, &env, &[("raft.heartbeat_ms", "7_0")]).unwrap();
    assert_eq!(config.raft.heartbeat_ms, 70);
    let printed = print(&config, true);
    assert!(printed.contains("raft.heartbeat_ms = 70    # --set"), "{printed}");
    assert_eq!(config.nodes[0].data_dir, Path::new("/etc/q/data/n1"));
}

#[test]
fn all_errors_are_reported_together_with_their_locations() {
    let text = r#"[cluster]
name = "Demo"
colour = "red"

[[node]]
id = 2
client = "127.0.0.1:7101"
peer = "127.0.0.1:7101"
data_dir = "d"

[[node]]
id = 2
client = "0.0.0.0:7102"
peer = "127.0.0.1"
data_dir = "d"
dial = { 9 = "127.0.0.1:1" }

[raft]
heartbeat_ms = 400
election_timeout = "1s"
batch_entries = "many"

[auth]
[limits]
window = 0
"#;
    let expected = include_str!("tests/many_mistakes.txt");
    let report = parse(text).unwrap_err().to_string();
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/many_mistakes.txt");
        std::fs::write(path, &report).unwrap();
    } else {
        assert_eq!(report, expected);
    }
}

#[test]
fn impossible_values_are_refused_with_both_ways_out() {
    let too_long = report("[raft]\nheartbeat_ms = 400\n");
    assert!(
        too_long.contains("use at most 166, or an election timeout of at least 1200"),
        "{too_long}"
    );
    for (more, expected) in [
        ("[session]\nttl_ms = 400\n", "use at least 5000"),
        ("[limits]\nrequest_bytes = 100_000\n", "use at least 1118208"),
        ("[raft]\nheartbeat_ms = 5\n", "an integer, milliseconds, 10 to 5000"),
        ("[raft]\nheartbeat_ms = -5\n", "is negative"),
        ("[raft]\nheartbeat_ms = 1.5\n", "is a float"),
        ("[log]\nlevel = \"loud\"\n", "is not an allowed value"),
        ("[cluster]\nname = \"x\"\n", "not TOML"),
        ("[storage]\nquota_warn_percent = 5\n", "not supported by this version"),
    ] {
        let report = report(more);
        assert!(report.contains(expected), "{more}: {report}");
    }
    assert!(parse("").unwrap_err().to_string().contains("there is no [[node]]"));
}

#[test]
fn a_wrong_environment_names_the_nearest_key_and_the_default() {
    let wrong = parse_with(GOOD, &[("QUORATE__RAFT__HEARTBEAT_MS", "fast")], &[]).unwrap_err();
    let expected = "environment QUORATE__RAFT__HEARTBEAT_MS=\"fast\"  is not an integer \
                    (raft.heartbeat_ms: an integer, milliseconds, 10 to 5000, default 100)";
    assert!(wrong.to_string().contains(expected), "{wrong}");
    let unknown = parse_with(GOOD, &[], &[("raft.hartbeat_ms", "1")]).unwrap_err().to_string();
    assert!(unknown.contains("did you mean `raft.heartbeat_ms`?"), "{unknown}");
}

#[test]
fn a_secret_must_be_long_enough_and_private() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::TempDir::new().unwrap();
    let path = dir.path().join("peer.secret");
    let text = GOOD.replace("[[node]]", &format!("secret_file = \"{}\"\n[[node]]", path.display()));
    assert!(parse(&text).unwrap_err().to_string().contains("cannot be read"));
    std::fs::write(&path, "short").unwrap();
    assert!(parse(&text).unwrap_err().to_string().contains("at least 32"));
    std::fs::write(&path, "0123456789abcdef0123456789abcdef\n").unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    assert!(parse(&text).unwrap_err().to_string().contains("mode 644"));
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(parse(&text).unwrap().0.secret.map(|secret| secret.len()), Some(32));
}

#[test]
fn warnings_do_not_stop() {
    let second = GOOD.replace("id = 1", "id = 2").replace("7101", "7102").replace("7201", "7202");
    let second = second.replace("data/n1", "data/n2").replace("[cluster]\nname = \"demo\"\n", "");
    let (_, warnings) = parse(&format!("{GOOD}{second}")).unwrap();
    let texts: Vec<String> = warnings.iter().map(ToString::to_string).collect();
    assert!(
        texts.iter().any(|text| text.contains("2 voters survive only as many failures as 1: 0")),
        "{texts:?}"
    );
}

#[test]
fn the_error_for_an_unknown_node_lists_the_configured_ids() {
    let (config, _) = parse(&shipped("data")).unwrap();
    let text = config.node(NodeId(9)).unwrap_err();
    assert_eq!(text, "config.toml has no node 9 (it has 1, 2, 3)");
}

#[test]
fn every_key_is_explained() {
    for key in KEYS {
        assert!(explain(key.name).is_some_and(|text| text.contains(key.doc)), "{}", key.name);
    }
    assert!(explain("node.dial").is_some());
    assert!(explain("nonsense").is_none());
}

#[test]
fn every_form_of_the_wildcard_address_needs_insecure_listen() {
    let listens = |address: &str, more: &str| {
        let text = GOOD.replace("\"127.0.0.1:7101\"", &format!("\"{address}\"\n{more}"));
        parse(&text).err().map(|errors| errors.to_string()).unwrap_or_default()
    };
    let advertised = "client_advertise = \"10.0.0.1:7101\"";
    for all in [
        "0.0.0.0",
        "0",
        "0.0",
        "0x0",
        "000.0.0x00.0",
        "[::]",
        "[0::]",
        "[::0.0.0.0]",
        "[::ffff:0:0]",
    ] {
        let said = listens(&format!("{all}:7101"), advertised);
        assert!(said.contains("without encryption"), "{all}: {said}");
        let consent = format!("{advertised}\ninsecure_listen = true");
        assert_eq!(listens(&format!("{all}:7101"), &consent), "", "{all}");
    }
    for one in ["10.0.0.0", "0.0.0.1", "[::1]", "0x", "zero", "0.0.0.0.0", "db-0"] {
        assert_eq!(listens(&format!("{one}:7101"), ""), "", "{one}");
    }
}

#[test]
fn a_misspelled_variable_is_refused() {
    let refusal = |name: &str| {
        parse_with(GOOD, &[(name, "x")], &[]).err().map(|it| it.to_string()).unwrap_or_default()
    };
    for (wrong, right) in [
        ("QUORATE_NODE_DATADIR", "QUORATE_NODE_DATA_DIR"),
        ("QUORATE_TLS_MODE", "QUORATE__TLS__MODE"),
    ] {
        assert!(refusal(wrong).contains(&format!("did you mean {right}?")), "{wrong}");
    }
    // Kubernetes sets these variables for its services.
    for foreign in
        ["QUORATE_NODE_PORT", "QUORATE_NODE_CLIENT_PORT_7101_TCP", "QUORATE_NODE_SERVICE_HOST"]
    {
        assert_eq!(refusal(foreign), "", "{foreign}");
    }
}

#[test]
fn an_advertised_address_that_leads_nowhere_is_a_warning() {
    let (_, warnings) = parse(&format!("{GOOD}client_advertise = \"0.0.0.0:7101\"\n")).unwrap();
    let said: Vec<String> = warnings.iter().map(ToString::to_string).collect();
    assert!(said.len() == 1 && said[0].contains("connect to itself"), "{said:?}");
}

#[test]
fn a_wrong_address_to_join_is_a_warning() {
    let text =
        GOOD.replace("name = \"demo\"", "name = \"demo\"\njoin = [\"http://a:1\", \" b:1\"]");
    let (_, warnings) = parse(&text).unwrap();
    let said: Vec<String> = warnings.iter().map(ToString::to_string).collect();
    assert!(said.len() == 1 && said[0].contains("http://a:1"), "{said:?}");
}

#[test]
fn a_priority_comes_from_the_file_or_the_environment_and_is_checked() {
    let file = |value: &str| format!("{GOOD}priority = {value}\n");
    let (config, _) = parse_with(&file("1_000"), &[], &[]).unwrap();
    assert!(print(&config, false).contains("\npriority = 1000\n"));
    let (config, _) = parse_with(&file("1"), &[("QUORATE_NODE_PRIORITY", "7")], &[]).unwrap();
    assert_eq!(config.nodes[0].priority, 7);
    for bad in ["-1", "65536", "1.5", "\"3\"", "true", "99999999999999999999"] {
        let in_file = parse_with(&file(bad), &[], &[]);
        let in_variable = parse_with(GOOD, &[("QUORATE_NODE_PRIORITY", bad)], &[]);
        for parsed in [in_file, in_variable] {
            let said = parsed.unwrap_err().to_string();
            assert!(said.contains("0 to 65535"), "{said}");
        }
    }
}

#[test]
fn a_no_break_space_is_refused_at_its_line_where_it_does_harm() {
    for (good, bad, line) in [
        ("name = ", "name =\u{a0}", 3),
        ("name = ", "name\u{a0}= ", 3),
        ("id = 1", "\u{a0}id = 1", 5),
        ("\"demo\"", "\"demo\"\u{a0}", 3),
    ] {
        let text = parse_with(&GOOD.replace(good, bad), &[], &[]).unwrap_err().to_string();
        assert!(text.contains(&format!("config.toml:{line}:")), "{text}");
    }
    let harmless = GOOD.replace("data/n1\"", "my\u{a0}data\" # a\u{a0}comment");
    parse_with(&harmless, &[], &[]).unwrap();
}
