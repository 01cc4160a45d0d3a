//! Importing what etcd exports.

use super::Place;

/// The output of `etcdctl get --prefix / -w json` for etcd 3.4.23. It has five keys: one is binary,
/// one has an empty value, and `/service/leader` has a lease.
const EXPORT: &str = include_str!("etcdctl.json");

#[test]
fn a_lock_can_be_left_out_instead_of_being_held_forever() {
    let place = Place::new();
    place.write("file", EXPORT);
    assert!(place.ok("quorate import --skip-leased file").contains("imported 4 records"));
    place.ok("quorate verify --skip-leased file");
    place.refused("quorate verify file", "/service/leader: missing");
    assert!(place.ok("quorate import file").contains("--skip-leased"));
    assert_eq!(place.ok("quorate get -o raw /service/leader"), "pg1");
}

#[test]
fn an_export_warns_once_that_it_drops_leases_and_its_advice_works() {
    let place = Place::new();
    place.ok("quorate put lasting 1");
    assert!(!place.ok("quorate export").contains("leases"));
    place.ok("quorate put a 1 --ttl 1h && quorate put b 1 --ttl 1h && quorate backup save saved");
    for export in ["quorate export", "quorate export --from saved"] {
        assert_eq!(place.ok(export).matches("leases are not exported").count(), 1, "{export}");
    }
    place.ok("quorate range --prefix '' -o jsonl >file && quorate del a && quorate del lasting");
    place.ok("quorate import --skip-leased file && quorate get lasting && ! quorate get a");
}

#[test]
fn an_export_after_blank_lines_keeps_its_binary_keys() {
    let place = Place::new();
    place.write("file", format!("\r\n\n{EXPORT}"));
    place.ok("quorate import file");
    assert_eq!(place.run("quorate range --prefix /bin").stdout, b"/bin\xff\x01\t\xfe\n\tx\n");
}

#[test]
fn an_incomplete_export_causes_a_warning() {
    let place = Place::new();
    let page = EXPORT.replace(r#""count":5"#, r#""more":true,"count":9"#);
    place.write("page", &page);
    assert!(place.ok("quorate import page").contains("--limit"));
    assert!(place.ok("quorate verify page").contains("--limit"));
    place.write("pages", page + EXPORT);
    let complete = place.ok("quorate import pages");
    assert!(!complete.contains("--limit") && !complete.contains("--keys-only"), "{complete}");
    place.write("keys", r#"{"header":{},"kvs":[{"key":"YQ=="}]}"#);
    assert!(place.ok("quorate import keys").contains("--keys-only"));
}

#[test]
fn other_output_of_etcd_is_refused_with_its_cause() {
    let place = Place::new();
    place.write("snapshot", [&[0; 16][..], b"\xed\xda\x0c\xed\x02\0\0\0"].concat());
    place.refused("quorate import snapshot", "etcd snapshot");
    place.write("text", "/a\nhello\n");
    place.refused("quorate import text", "-w json");
    place.write("error", r#"{"message":"etcdserver: permission denied","code":7}"#);
    place.refused("quorate import error", "permission denied");
    assert_eq!(place.ok("quorate range"), "");
}
