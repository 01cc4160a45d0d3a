//! Untidy input to commands: records, durations, variables and backups.

use quorate_client::{Watch, Watched};

use super::Shell;

#[test]
fn a_key_with_a_lease_is_imported_as_it_was_listed() {
    let shell = Shell::new();
    shell.ok("quorate put jobs done --ttl 1h; quorate put a/b c --ttl 1h");
    shell.ok(r#"quorate range -o jsonl | sed 's/}$/,"ttl_ms":3600000}/' >lines"#);
    shell.ok("quorate del jobs a/b; quorate import lines");
    assert_eq!(shell.ok("quorate range"), "a/b\tc\njobs\tdone\n");
}

#[test]
fn what_etcd_answers_over_http_is_decoded() {
    let shell = Shell::new();
    let kv =
        r#"{"key":"YQ==","create_revision":"2","mod_revision":"2","version":"1","value":"MQ=="}"#;
    for shape in [
        "KV",
        r#"{"header":{},"kvs":[KV],"count":"1"}"#,
        r#"{"count":1,"header":{},"kvs":[KV]}"#,
        "{\n \"count\": \"1\",\n \"header\": {},\n \"kvs\": [KV]\n}",
    ] {
        shell.write("file", shape.replace("KV", kv));
        assert_eq!(shell.ok("quorate import -q file; quorate range; quorate del a"), "a\t1\n1\n");
    }
    shell.refused(r#"echo '{"count":3}' | quorate import"#, "an object without");
    shell.write("file", r#"{"key":"YQ==","value":"MQ=="}"#);
    shell.refused("quorate import file", "--format etcd");
    assert_eq!(shell.ok("quorate import -q --format etcd file; quorate range"), "a\t1\n");
}

#[test]
fn empty_rows_are_skipped_and_consuls_flags_get_a_warning() {
    let shell = Shell::new();
    shell.write("rows", "a\t1\r\n\t\r\n\t\t\r\nb\t2\r\n");
    shell.ok("quorate import rows; quorate verify rows");
    shell.write("consul", r#"[{"key": "c", "flags": 42, "value": "MQ=="}]"#);
    assert!(shell.ok("quorate import consul").contains("flags are not imported"));
}

#[test]
fn a_spreadsheet_is_imported_right_or_refused() {
    let shell = Shell::new();
    shell.write("table", "Name\tValue\r\nlist\t\"one, two\"\r\n");
    shell.refused("quorate import --header table", "--quoted");
    shell.ok("quorate import --quoted --header table; quorate verify --quoted --header table");
    assert_eq!(shell.ok("quorate range"), "list\tone, two\n");
    shell.refused("quorate import --quoted table", "--header");
    shell.refused("echo 'a;1' | quorate import", "CSV");
    shell.refused("printf 'PK\\003\\004' | quorate import", "tab-separated");
}

#[test]
fn a_text_file_may_be_utf16() {
    let shell = Shell::new();
    let write = |name, text: &str| {
        let marked = format!("\u{feff}{text}");
        shell.write(name, Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes)));
    };
    write("config.toml", &shell.ok("cat config.toml"));
    write("token", &shell.ok("quorate auth init 2>/dev/null"));
    write("steps", "\r\nput a é\r\n");
    write("table", "b\t鍵\r\n");
    write("etcd.yml", "name: ann\r\n");
    shell.ok("export QUORATE_TOKEN_FILE=token; quorate txn steps; quorate import table");
    assert_eq!(shell.ok("quorate --token-file token range"), "a\té\nb\t鍵\n");
    assert!(shell.ok("quorate etcd --print-config --config-file etcd.yml").contains("ann"));
}

#[test]
fn a_time_without_a_unit_is_refused_with_both_readings() {
    let shell = Shell::new();
    for command in [
        "put a b --ttl TIME",
        "lease grant TIME",
        "lock a --ttl TIME -- true",
        "lock b --wait TIME -- true",
        "elect a b --ttl TIME -- true",
        "token create tTIME --role reader --ttl TIME",
    ] {
        let with = |time| format!("quorate {}", command.replace("TIME", time));
        shell.refused(&with("90500"), "90500s for seconds, or 90500ms");
        shell.ok(&with("90500ms"));
    }
}

#[test]
fn a_value_is_literal_and_a_file_comes_by_a_flag() {
    let shell = Shell::new();
    shell.write("private", "secret");
    for value in ["@private", "-", "--", "--file=private", "-a b", ""] {
        let script = format!(
            "V='{value}'; quorate put a -- \"$V\"; quorate append a -- \"$V\" >/dev/null
             quorate cas a --expect=\"$V$V\" -- \"$V\"; quorate cas a --expect=\"$V\" -- \"$V\"
             quorate get a"
        );
        assert_eq!(shell.ok(&script), value);
    }
    assert_eq!(shell.ok("quorate put a @private; quorate get a"), "@private");
    shell.ok("quorate put a --file private; printf s | quorate append a --file -");
    shell.refused("quorate cas a --expect-file - --file - <private", "cannot both");
    let swap = "printf secrets | quorate cas a --expect-file - --file private; quorate get a";
    assert_eq!(shell.ok(swap), "secret");
}

#[test]
fn all_keys_or_leases_are_meant_only_by_an_explicit_word() {
    let shell = Shell::new();
    shell.ok("quorate put a 1; quorate put b 2; quorate put c 3 --ttl 1h");
    shell.refused(r#"quorate del --prefix "$UNSET" --yes"#, "del --all");
    shell.refused("quorate del --all", "remove all 3 keys?");
    shell.refused("quorate quota set $UNSET 5MB", "prefix");
    assert!(
        shell.ok("quorate lease revoke --without-owner --yes").contains("1 leases with 1 keys")
    );
    assert_eq!(shell.ok("quorate del --all --yes; quorate ls"), "2\n");
    shell.ok("quorate rollback --pattern '**' --to 3 --yes");
    assert_eq!(shell.ok("quorate ls"), "a\nb\n");
}

#[test]
fn no_key_is_printed_into_a_pipe_as_two() {
    let shell = Shell::new();
    shell.ok(r"quorate put --escaped 'tmp/a\nkept' 1");
    for list in ["ls tmp/", "ls tmp/ --delimiter /", "range -q", "range --keys -o raw"] {
        shell.refused(&format!("quorate {list} >lines"), "-o jsonl");
        assert_eq!(shell.ok("cat lines"), "");
    }
    shell.write("steps", "\nget --prefix tmp/\n");
    assert!(shell.ok("quorate txn steps").ends_with("tmp/a\\nkept\t1\n"));
}

#[test]
fn a_wrong_variable_is_named_and_an_empty_one_falls_back_to_nothing() {
    let shell = Shell::new();
    for value in ["\"data\"", " data", "data ", "data\r", "data # here"] {
        let script = format!("QUORATE_NODE_DATA_DIR='{value}' quorate node --id 1");
        shell.refused(&script, "environment QUORATE_NODE_DATA_DIR");
    }
    shell.refused("QUORATE_NODE_CLIENT=x quorate node --id 1", "environment QUORATE_NODE_CLIENT");
    shell.ok("QUORATE_CA= QUORATE_CERT= QUORATE_CERT_KEY= QUORATE_TOKEN_FILE= quorate ls");
    for name in ["QUORATE_CONFIG", "QUORATE_CLUSTER"] {
        shell.refused(&format!("{name}= quorate ls"), &format!("{name} is empty"));
    }
    shell.ok("quorate auth init --out admin.token; quorate ls");
    shell.refused("QUORATE_TOKEN_FILE= quorate ls", "--token-file");
}

#[test]
fn allowed_hosts_and_origins_in_a_wrong_form_get_a_warning() {
    let shell = Shell::new();
    let check = |entry| shell.ok(&format!("quorate config check --set 'http.allowed_{entry}'"));
    for wrong in ["hosts=https://a", "hosts=*.a", "origins=https://a/", "origins=a", "origins=*"] {
        assert!(check(wrong).contains("compared literally"), "{wrong}");
    }
    for right in ["hosts=a.example", "origins=https://a.example:8443", "origins=http://[::1]"] {
        assert!(!check(right).contains("compared literally"), "{right}");
    }
}

#[test]
fn a_backup_that_was_packed_or_copied_as_text_is_named() {
    let shell = Shell::new();
    shell.ok("seq 9 | quorate put a; quorate backup save file");
    shell.refused("gzip <file | quorate backup verify -", "zcat");
    shell.refused("LC_ALL=C sed 's/$/\r/' file >text; quorate backup verify text", "were changed");
}

#[test]
fn an_endless_value_is_refused() {
    let shell = Shell::new();
    shell.refused("quorate put a </dev/zero", "limits.value_bytes");
    shell.refused("quorate append a --file /dev/zero", "limits.value_bytes");
}

#[test]
fn json_and_table_have_an_effect() {
    let shell = Shell::new();
    for command in ["version", "snapshot", "config check", "config explain tls.ca", "certs init"] {
        let said = shell.ok(&format!("quorate --json {command}"));
        assert!(serde_json::from_str::<serde_json::Value>(&said).is_ok(), "{said}");
    }
    shell.write("steps", "\nput a 1\nget a\n");
    for command in ["txn steps", "history a", "range", "ls"] {
        let said = shell.ok(&format!("quorate -o table {command}"));
        assert!(said.lines().next().unwrap().contains("KEY"), "{said}");
    }
}

#[test]
fn a_peer_address_is_named_as_such() {
    let peer = r#"$(sed -n 's/^peer = "\(.*\)"/\1/p' config.toml)"#;
    Shell::new().refused(&format!("quorate --endpoints {peer} ls"), "peer address");
}

#[tokio::test]
async fn a_watch_beyond_the_limit_names_the_limit() {
    let shell = Shell::with("[limits]\nwatches = 1");
    let client = shell.cluster.client().await;
    let _first = client.watch(Watch::of(Watched::Key("a".into()))).await.unwrap();
    shell.refused("quorate watch b", "limits.watches");
}
