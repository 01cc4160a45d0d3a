//! Certificates and keys in the forms that editors and other tools leave.

use quorate_net::tls::pem::{self, Content};
use rcgen::{CertifiedKey, KeyPair};

use super::Shell;

fn generate() -> CertifiedKey<KeyPair> {
    rcgen::generate_simple_self_signed(["db.example".to_owned()]).unwrap()
}

fn read(bytes: impl AsRef<[u8]>, content: Content) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    pem::read(file.path(), content)
}

#[test]
fn every_section_counts_however_the_file_was_saved() {
    let two_cas = generate().cert.pem() + &generate().cert.pem();
    let key = generate().signing_key.serialize_pem();
    for (text, content) in [(two_cas, Content::Certificates), (key, Content::Key)] {
        let expected = read(&text, content).unwrap();
        assert_eq!(expected, text);
        for line_end in ["\r\n", "\r", " \n\n"] {
            let saved = format!("\u{feff}{}", text.replace('\n', line_end));
            let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for bytes in [saved.into_bytes(), utf16] {
                let words = read(bytes, content).unwrap();
                assert!(words.split_whitespace().eq(text.split_whitespace()), "{line_end:?}");
            }
        }
        assert_eq!(read([b"Name: Zo\xeb\n", text.as_bytes()].concat(), content).unwrap(), text);
    }
}

#[test]
fn a_section_that_has_lost_its_form_is_refused_by_its_line_and_not_quoted() {
    let good = generate().cert.pem();
    let key = generate().signing_key.serialize_pem();
    let place = format!("line {}:", good.lines().count() + 1);
    for changed in [
        key.replace('\n', "\\n"),
        key.replace('\n', " "),
        format!("KEY=\"{key}\""),
        format!("  {key}"),
        format!("\u{feff}{key}"),
        key.replace("-----", "—–"),
    ] {
        let said = read(format!("{good}{changed}"), Content::Key).unwrap_err();
        assert!(said.contains(&place) && !said.contains(&key[30..50]), "{said}");
    }
}

#[test]
fn the_certificates_of_a_file_never_include_its_key() {
    let made = generate();
    let both = made.signing_key.serialize_pem() + &made.cert.pem();
    assert_eq!(read(both, Content::Certificates).unwrap(), made.cert.pem());
}

#[test]
fn a_ca_that_is_commented_out_is_not_trusted() {
    let kept = generate().cert.pem();
    let both = format!("# {}{kept}", generate().cert.pem());
    assert_eq!(read(both, Content::Certificates), read(kept, Content::Certificates));
}

#[test]
fn a_file_that_cannot_be_used_is_refused_by_its_cause() {
    let made = generate();
    let good = made.cert.pem();
    let key = made.signing_key.serialize_pem();
    for (text, cause) in [
        (String::new(), "is empty"),
        (key.clone(), "a section PRIVATE KEY"),
        (format!("{}\n{good}", &good[..200]), "cut short"),
        (format!("{}{good}", &good[..200]), "a line of its own"),
        (format!("{good}{}", &good[200..]), "cut short"),
        (good.replace("-----", "—–") + &good, "five hyphens"),
        (good.replace(good.lines().nth(2).unwrap(), ""), "lacks some lines"),
        (good.replace("CERTIFICATE", "CERTIFICATE REQUEST"), "REQUEST"),
        (good.replace("CERTIFICATE", "TRUSTED CERTIFICATE") + &good, "openssl x509"),
        (made.signing_key.public_key_pem(), "PUBLIC KEY"),
    ] {
        let said = read(text, Content::Certificates).unwrap_err();
        assert!(said.contains(cause), "{cause}: {said}");
    }
    for pem in ["", &good] {
        let said = read([pem.as_bytes(), made.cert.der()].concat(), Content::Certificates);
        assert!(said.unwrap_err().contains("openssl x509 -inform DER"));
    }
    let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
    assert!(read(encrypted, Content::Key).unwrap_err().contains("encrypted"));
}

#[test]
fn config_check_names_a_wrong_order_a_wrong_key_and_an_unknown_issuer() {
    let shell = Shell::new();
    let check = "quorate --set tls.mode=require config check";
    shell.ok(
        "quorate certs init; quorate certs node 1; cat certs/ca.pem certs/node-1/peer.pem >both",
    );
    assert!(shell.ok(check).contains("valid until"));
    let said = shell.refused(&format!("{check} --set tls.peer_cert=both"), "wrong order");
    assert!(!said.contains("certs init"), "{said}");
    shell.refused(&format!("{check} --set tls.peer_key=certs/ca.key"), "does not match");
    shell.write("other", generate().cert.pem());
    shell.refused(&format!("{check} --set tls.ca=other"), "not signed by tls.ca");
}

#[test]
fn a_certificate_is_made_only_for_host_names() {
    let shell = Shell::new();
    shell.ok("quorate certs init");
    for (host, cause) in [("https://a.example", "scheme"), ("a.example:1", "port"), ("", "empty")] {
        shell.refused(&format!("quorate certs node 1 --host '{host}'"), cause);
    }
    shell.ok("quorate certs node 1 --host 'a.example,b.example,*.c.example,::2'");
    let der = shell.ok("grep -v -- ----- certs/node-1/client.pem | base64 -d");
    assert!(der.contains("b.example") && !der.contains(",b.example"));
}
