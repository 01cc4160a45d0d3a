//! Importing what etcd exports.

use super::Shell;

/// The output of `etcdctl get --prefix / -w json` for etcd 3.4.23. It has five keys: one is binary,
/// one has an empty value, and `/service/leader` has a lease.
const EXPORT: &str = include_str!("etcdctl.json");

#[test]
fn a_lock_is_left_out_instead_of_being_held_forever() {
    let shell = Shell::new();
    shell.write("file", EXPORT);
    for option in ["", "--skip-leased"] {
        let said = shell.ok(&format!("quorate import {option} file"));
        assert!(said.contains("imported 4 records") && said.contains("had a lease"), "{said}");
        shell.ok(&format!("quorate verify {option} file; ! quorate get /service/leader"));
    }
}

#[test]
fn an_export_after_blank_lines_keeps_its_binary_keys() {
    let shell = Shell::new();
    shell.write("file", format!("\r\n\n{EXPORT}"));
    shell.ok("quorate import file");
    assert_eq!(shell.run(r"quorate get --escaped '/bin\xff\x01'").stdout, b"\xfe\n\tx");
}

#[test]
fn an_incomplete_export_is_refused() {
    let shell = Shell::new();
    let page = EXPORT.replace(r#""count":5"#, r#""more":true,"count":9"#);
    shell.write("page", &page);
    shell.refused("quorate import page", "--limit");
    shell.refused("quorate verify page", "--limit");
    assert_eq!(shell.ok("quorate ls"), "");
    shell.write("pages", page + EXPORT);
    let complete = shell.ok("quorate import pages");
    assert!(!complete.contains("--limit") && !complete.contains("--keys-only"), "{complete}");
    shell.write("keys", r#"{"header":{},"kvs":[{"key":"YQ=="}]}"#);
    shell.refused("quorate import keys", "--keys-only");
    shell.ok("quorate import keys --format etcd; quorate get a");
}

#[test]
fn other_output_of_etcd_is_refused_with_its_cause() {
    let shell = Shell::new();
    shell.write("snapshot", [&[0; 16][..], b"\xed\xda\x0c\xed\x02\0\0\0"].concat());
    shell.refused("quorate import snapshot", "etcd snapshot");
    shell.write("text", "/a\nhello\n");
    shell.refused("quorate import text", "-w json");
    shell.write("error", r#"{"message":"etcdserver: permission denied","code":7}"#);
    shell.refused("quorate import error", "permission denied");
    assert_eq!(shell.ok("quorate range"), "");
}
