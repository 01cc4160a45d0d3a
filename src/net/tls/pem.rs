//! Reads files of certificates and keys. rustls decodes them, and nothing is repaired.
//!
//! rustls skips a section whose first line is not exact, so a CA would be missing without a word.
//! Such a file is refused here. No error quotes a file's content, as those of rustls would.

use std::fs::File;
use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::{secrets, text};

/// The size limit for a file: far more than the bundle of all public CAs.
const LONGEST_BYTES: u64 = 16 << 20;
const CERTIFICATE: &str = "CERTIFICATE";
const ENCRYPTED: &str = "holds an encrypted key: decrypt it with `openssl pkey -in FILE -out NEW`";

/// What a file must hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// One certificate or more.
    Certificates,
    /// A private key.
    Key,
}

impl Content {
    /// Whether a section holds this content. An unsupported certificate is an error, and is never
    /// skipped.
    fn is_in(self, section: &Section<'_>) -> Result<bool, &'static str> {
        match (self, section.label) {
            (Self::Certificates, "TRUSTED CERTIFICATE" | "X509 CERTIFICATE") => Err(
                "holds a certificate in a form of OpenSSL's: convert it with `openssl x509 -in FILE`",
            ),
            (Self::Certificates, "PKCS7" | "CMS") => {
                Err("is PKCS#7: convert it with `openssl pkcs7 -print_certs -in FILE`")
            }
            (Self::Certificates, label) => Ok(label == CERTIFICATE),
            (Self::Key, "ENCRYPTED PRIVATE KEY") => Err(ENCRYPTED),
            (Self::Key, _) if section.text.contains("Proc-Type:") => Err(ENCRYPTED),
            (Self::Key, label) => {
                Ok(matches!(label, "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY"))
            }
        }
    }

    /// The cause for a file that has only these other sections.
    fn missing(self, sections: &[Section<'_>]) -> String {
        let (name, convert_der) = match self {
            Self::Certificates => ("certificate", "x509"),
            Self::Key => ("private key", "pkey"),
        };
        match sections.first() {
            Some(other) => format!(
                "holds no {name} for TLS, but a section {}: is it the right file?",
                other.label
            ),
            None => format!(
                "holds no {name} in PEM. Convert DER with `openssl {convert_der} -inform DER -in \
                 FILE`, PKCS#12 with `openssl pkcs12 -nodes -in FILE`, and PKCS#7 with `openssl \
                 pkcs7 -inform DER -print_certs -in FILE`"
            ),
        }
    }
}

/// The lines from a BEGIN line to its END line.
pub struct Section<'a> {
    /// The words after BEGIN, such as `PUBLIC KEY`.
    pub label: &'a str,
    first_line: usize,
    text: String,
}

impl Section<'_> {
    /// Decodes the section.
    ///
    /// # Errors
    /// The cause, in words that follow the file's name.
    pub fn der(&self) -> Result<Vec<u8>, String> {
        let damaged =
            |why| format!("is damaged: the section that begins in line {} {why}", self.first_line);
        // rustls knows only some labels, and lacks that of a JWT's RSA PUBLIC KEY.
        let text = self.text.replace(&format!(" {}-", self.label), &format!(" {CERTIFICATE}-"));
        match CertificateDer::from_pem_slice(text.as_bytes()) {
            Ok(der) if super::certificate::is_whole(&der) => Ok(der.to_vec()),
            Ok(_) => Err(damaged("lacks some lines")),
            Err(_) => Err(damaged("is not base64")),
        }
    }
}

/// The file's sections of that kind.
///
/// # Errors
/// One sentence with the file's name and the cause.
pub fn read(file: &Path, content: Content) -> Result<String, String> {
    let name = file.display().to_string();
    let bytes = File::open(file).and_then(|file| text::read_unchecked(file, LONGEST_BYTES));
    let bytes = bytes.map_err(|error| {
        match secrets::kind_in(&name).or(name.contains("-BEGIN ").then_some("PEM text")) {
            Some(kind) => format!("{kind} was given in place of a file name: write it to a file"),
            None => format!("{name}: {error}"),
        }
    })?;
    select(&bytes, content).map_err(|cause| format!("{name} {cause}"))
}

fn select(bytes: &[u8], content: Content) -> Result<String, String> {
    if bytes.trim_ascii().is_empty() {
        return Err("is empty".to_owned());
    }
    // DER after the last section would pass as a remark.
    if bytes.contains(&0) {
        return Err(format!("is not text, so it {}", content.missing(&[])));
    }
    // The remarks between sections may have any encoding. Inside one, only base64 passes.
    let text = String::from_utf8_lossy(bytes);
    let sections = sections(&text)?;
    let mut pem = String::new();
    for section in &sections {
        if content.is_in(section)? {
            section.der()?;
            pem.push_str(&section.text);
        }
    }
    if pem.is_empty() { Err(content.missing(&sections)) } else { Ok(pem) }
}

/// Splits a text into its sections, apart from those that are commented out.
///
/// # Errors
/// The cause, in words that follow the file's name.
pub fn sections(text: &str) -> Result<Vec<Section<'_>>, String> {
    let cut_short = |line| format!("is cut short: line {line} lacks its BEGIN or END line");
    let numbered = text.lines().zip(1..);
    let lines = numbered.flat_map(|(line, number)| line.split('\r').map(move |it| (it, number)));
    let mut sections = Vec::new();
    let mut open: Option<Section<'_>> = None;
    // A comment sign before the BEGIN line is enough, so an END line may follow it.
    let mut follows_comment = false;
    for (line, number) in lines {
        if let Some(section) = &mut open {
            section.text.extend([line, "\n"]);
        }
        let boundary = Boundary::of(line);
        match (boundary, &open) {
            (Boundary::None, _) => continue,
            (Boundary::Inexact, _) => {
                return Err(format!(
                    "is not valid PEM in line {number}: a BEGIN or END line must be a line of its \
                     own, not indented or quoted, with five hyphens at each end"
                ));
            }
            (Boundary::Begin(label), None) => {
                open = Some(Section { label, first_line: number, text: format!("{line}\n") });
            }
            (Boundary::End(label), Some(section)) if label == section.label => {
                sections.extend(open.take());
            }
            (_, Some(section)) => return Err(cut_short(section.first_line)),
            (Boundary::End(_), None) if !follows_comment => return Err(cut_short(number)),
            (Boundary::End(_) | Boundary::Comment, None) => {}
        }
        follows_comment = matches!(boundary, Boundary::Comment) && line.contains("BEGIN ");
    }
    open.map_or(Ok(sections), |section| Err(cut_short(section.first_line)))
}

/// Whether a line begins or ends a section (RFC 7468 §2).
#[derive(Clone, Copy)]
enum Boundary<'a> {
    None,
    Begin(&'a str),
    End(&'a str),
    /// It is commented out. Such a CA must stay untrusted.
    Comment,
    /// It is meant as a boundary, but rustls would not take it for one.
    Inexact,
}

impl<'a> Boundary<'a> {
    fn of(line: &'a str) -> Self {
        let words = line.trim_start_matches(|it: char| !it.is_alphanumeric());
        let is_label = |label: &&str| {
            label.bytes().all(|it| matches!(it, b'A'..=b'Z' | b'0'..=b'9' | b' ' | b'.' | b'#'))
        };
        let label =
            |start| line.trim_end().strip_prefix(start)?.strip_suffix("-----").filter(is_label);
        if let Some(label) = label("-----BEGIN ") {
            Self::Begin(label)
        } else if let Some(label) = label("-----END ") {
            Self::End(label)
        } else if !(words.starts_with("BEGIN ")
            || line.contains("-BEGIN ")
            || line.contains("-END "))
        {
            Self::None
        } else if ["#", ";", "//"].iter().any(|sign| line.trim_start().starts_with(sign)) {
            Self::Comment
        } else {
            Self::Inexact
        }
    }
}
