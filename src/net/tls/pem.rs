//! Reads certificates and keys, tolerating the changes that editors, YAML and secret stores make.
//!
//! rustls skips a section whose first line is not exact, and its errors quote the file. So the
//! sections are found here and passed on in the strict form. No error quotes a file's content.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use rustls::pki_types::pem::{PemObject, SectionKind};

use crate::secrets;

/// The size limit for a file: far more than the bundle of all public CAs.
const LONGEST_BYTES: u64 = 16 << 20;
const DASHES: &str = "-----";
const KEY_LABELS: [&str; 3] = ["PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY"];
const ENCRYPTED: &str = "holds an encrypted key: decrypt it with `openssl pkey -in FILE -out NEW`";

/// What a file must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// One certificate or more.
    Certificates,
    /// A private key.
    Key,
}

struct Section<'a> {
    label: &'a str,
    body: &'a str,
}

/// The file's sections of that kind, as strict PEM.
///
/// # Errors
/// One sentence with the file's name and the cause.
pub fn read(file: &Path, content: Content) -> Result<String, String> {
    let name = file.display().to_string();
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|file| file.take(LONGEST_BYTES).read_to_end(&mut bytes));
    if let Err(error) = read {
        let given = secrets::kind_in(&name).or(name.contains("-BEGIN ").then_some("PEM text"));
        return Err(match given {
            Some(kind) => format!("{kind} was given in place of a file name: write it to a file"),
            None => format!("{name}: {error}"),
        });
    }
    if bytes.len() as u64 == LONGEST_BYTES {
        return Err(format!("{name} is too long for a file of certificates or keys"));
    }
    strict(&bytes, content).map_err(|cause| format!("{name} {cause}"))
}

/// The label and the DER of each section, whatever it holds.
///
/// # Errors
/// The cause, in words that follow the file's name.
pub fn decode(text: &str) -> Result<Vec<(String, Vec<u8>)>, &'static str> {
    let decode = |section: &Section<'_>| {
        // rustls skips a label that it does not know.
        let pem = section.strict("CERTIFICATE")?;
        let decoded = <(SectionKind, Vec<u8>)>::from_pem_slice(pem.as_bytes());
        decoded.map(|(_, der)| (section.label.to_owned(), der)).map_err(|_| "is damaged")
    };
    sections(&text.replace('\r', "\n"))?.iter().map(decode).collect()
}

fn strict(bytes: &[u8], content: Content) -> Result<String, &'static str> {
    // Without its zero bytes, UTF-16 of ASCII letters is ASCII.
    let text = String::from_utf8_lossy(bytes).replace('\0', "").replace('\r', "\n");
    let sections = sections(&text)?;
    let mut pem = String::new();
    for section in &sections {
        if let Some(label) = section.label_for(content)? {
            pem.push_str(&section.strict(label)?);
        }
    }
    if pem.is_empty() {
        let other = sections.iter().find_map(Section::instead);
        return Err(other.unwrap_or_else(|| not_pem(bytes, content)));
    }
    let is_der = |bytes: &[u8]| matches!(bytes, [0x30, 0x82, _, _, 0x30, 0x81 | 0x82]);
    if bytes.windows(6).any(is_der) {
        return Err("mixes PEM and DER: convert each part with `openssl x509 -inform DER`");
    }
    Ok(pem)
}

fn sections(text: &str) -> Result<Vec<Section<'_>>, &'static str> {
    const BEGIN: &str = "-----BEGIN ";
    const CUT: &str = "is cut short: a BEGIN line has no matching END line";
    let is_changed = |(at, _): (usize, &str)| {
        text[..at].ends_with(['-', '–', '—', '‐', '‑', '−']) && !text[..at].ends_with(DASHES)
    };
    if text.match_indices("BEGIN ").chain(text.match_indices("END ")).any(is_changed) {
        return Err(
            "has changed dashes, as from a word processor: BEGIN and END need five hyphens",
        );
    }
    if text.matches("-----END ").count() > text.matches(BEGIN).count() {
        return Err("is cut short at its start: an END line has no BEGIN line");
    }
    let mut sections = Vec::new();
    for (at, _) in text.match_indices(BEGIN) {
        // A CA that was commented out must stay untrusted.
        let before = text[..at].rsplit('\n').next().unwrap_or_default();
        if before.contains(['#', ';']) || before.trim_start().starts_with("//") {
            continue;
        }
        let rest = text[at + BEGIN.len()..].split(BEGIN).next().unwrap_or_default();
        let (label, rest) = rest.split_once(DASHES).ok_or(CUT)?;
        let (body, _) = rest.split_once(&format!("-----END {label}")).ok_or(CUT)?;
        sections.push(Section { label, body });
    }
    Ok(sections)
}

impl Section<'_> {
    /// The section's label for rustls, or `None` if it does not hold `content`. An unsupported
    /// certificate is an error, and is never skipped.
    fn label_for(&self, content: Content) -> Result<Option<&str>, &'static str> {
        match (content, self.label) {
            (Content::Certificates, "CERTIFICATE" | "X509 CERTIFICATE") => Ok(Some("CERTIFICATE")),
            (Content::Certificates, "TRUSTED CERTIFICATE") => Err(
                "holds a TRUSTED CERTIFICATE of OpenSSL: convert it with `openssl x509 -in FILE`",
            ),
            (Content::Certificates, "PKCS7" | "CMS") => {
                Err("is PKCS#7: convert it with `openssl pkcs7 -print_certs -in FILE`")
            }
            (Content::Key, label) if KEY_LABELS.contains(&label) => Ok(Some(label)),
            _ => Ok(None),
        }
    }

    fn strict(&self, label: &str) -> Result<String, &'static str> {
        if self.body.contains("Proc-Type:") {
            return Err(ENCRYPTED);
        }
        // JSON and .env files write line ends as escapes.
        let body = self.body.replace("\\n", "").replace("\\r", "").replace('\\', "");
        let letters: Vec<char> = body.chars().filter(|letter| !letter.is_whitespace()).collect();
        let body = letters.chunks(64).map(String::from_iter).collect::<Vec<_>>().join("\n");
        let pem = format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
        match <(SectionKind, Vec<u8>)>::from_pem_slice(pem.as_bytes()) {
            Ok((_, der)) if super::certificate::is_whole(&der) => Ok(pem),
            Ok(_) => Err("is damaged: lines are missing between BEGIN and END"),
            Err(_) => Err("is damaged: the text between BEGIN and END is not base64"),
        }
    }

    /// Describes the section, for the error about a file that lacks the expected content.
    fn instead(&self) -> Option<&'static str> {
        Some(match self.label {
            "ENCRYPTED PRIVATE KEY" => ENCRYPTED,
            "OPENSSH PRIVATE KEY" => "holds an OpenSSH key: TLS needs a certificate and its key",
            "CERTIFICATE" => "holds a certificate and no private key: are the two files swapped?",
            label if KEY_LABELS.contains(&label) => {
                "holds a private key and no certificate: are the two files swapped?"
            }
            label if label.ends_with("PUBLIC KEY") => {
                "holds only a public key: TLS needs a certificate and its private key"
            }
            label if label.ends_with("REQUEST") => {
                "holds a certificate request: the CA has to sign it first"
            }
            _ => return None,
        })
    }
}

/// Guesses the format of a file without a usable section from its first bytes.
fn not_pem(bytes: &[u8], content: Content) -> &'static str {
    let is_binary = std::str::from_utf8(bytes).is_err();
    match (bytes.trim_ascii(), content) {
        ([], _) => "is empty",
        ([0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..], _) => {
            "is PKCS#12: convert it to PEM with `openssl pkcs12 -nodes -in FILE -out NEW`"
        }
        ([0x30, 0x82, _, _, 6, ..], _) => {
            "is PKCS#7: convert it with `openssl pkcs7 -inform DER -print_certs -in FILE`"
        }
        ([0x30, ..], Content::Certificates) if is_binary => {
            "is DER: convert it to PEM with `openssl x509 -inform DER -in FILE`"
        }
        ([0x30, ..], Content::Key) if is_binary => {
            "is DER: convert it to PEM with `openssl pkey -inform DER -in FILE -out NEW`"
        }
        ([0xfe, 0xed, 0xfe, 0xed, ..], _) => "is a Java keystore: export its entry as PEM",
        (text, _) if text.starts_with(b"LS0tLS1") => {
            "is PEM encoded in base64 once more: decode it with `base64 -d`"
        }
        (_, Content::Certificates) => "holds no certificate: it has no BEGIN CERTIFICATE line",
        (_, Content::Key) => {
            "holds no private key: it has no BEGIN line of an RSA, EC or PKCS#8 key"
        }
    }
}
