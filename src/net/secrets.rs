//! Keeps secrets out of messages. People put a token or a key where its file name belongs, and a
//! message that quotes their input ends up in a log for good.
//!
//! Secrets are recognized by their form: tokens, JWTs, private keys in PEM or base64, and the
//! password of a URL. Code that reads a secret's file must not quote its content in the first place.

use std::ops::Range;

/// Finds the first secret of one form.
type Finder = fn(&str) -> Option<Range<usize>>;

const FORMS: [(Finder, &str); 5] = [
    (find_pem_key, "a private key"),
    (find_jwt, "a token"),
    (find_base64_key, "a key or certificate in base64"),
    (find_token, "a token"),
    (find_password, "a password"),
];

/// The text with each secret replaced by its kind.
#[must_use]
pub fn redact(text: &str) -> String {
    FORMS.iter().fold(text.to_owned(), |text, (find, kind)| {
        let mut redacted = String::new();
        let mut rest = text.as_str();
        while let Some(secret) = find(rest) {
            redacted.push_str(&rest[..secret.start]);
            redacted.push_str(&format!("<{kind}, not shown>"));
            rest = &rest[secret.end..];
        }
        redacted + rest
    })
}

/// The kind of secret that the text contains, such as "a token".
#[must_use]
pub fn kind_in(text: &str) -> Option<&'static str> {
    FORMS.iter().find(|(find, _)| find(text).is_some()).map(|(_, kind)| *kind)
}

/// Finds the first token, even a truncated one.
#[must_use]
pub fn find_token(text: &str) -> Option<Range<usize>> {
    text.match_indices("qt_").find_map(|(start, prefix)| {
        let from = start + prefix.len();
        let digits = text[from..].bytes().take_while(u8::is_ascii_hexdigit).count();
        (digits >= 16).then_some(start..from + digits)
    })
}

/// Extracts the token from the text of a token file.
///
/// # Errors
/// If the text does not hold exactly one token.
pub fn token_of_file(text: &str) -> Result<&str, &'static str> {
    let text = text.trim();
    // The token may be in quotes, in NAME=TOKEN, or in the JSON that `token create --json` prints.
    if let Some(token) = find_token(text)
        && !text.starts_with("qt_")
        && find_jwt(text).is_none()
        && !text[..token.start].contains('#')
        && find_token(&text[token.end..]).is_none()
    {
        return Ok(&text[token]);
    }
    if text.is_empty() {
        return Err("it is empty");
    }
    if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("it has more than one word");
    }
    Ok(text)
}

/// A header in base64, which begins with `{"`, and at least the start of the claims.
fn find_jwt(text: &str) -> Option<Range<usize>> {
    let is_part = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
    text.match_indices("eyJ").find_map(|(start, _)| {
        let end = start + text[start..].bytes().take_while(is_part).count();
        text[start..end].contains(".ey").then_some(start..end)
    })
}

fn find_pem_key(text: &str) -> Option<Range<usize>> {
    const LABEL: &str = "PRIVATE KEY";
    let label = text.find(LABEL)?;
    let start = text[..label].rfind("BEGIN ")?;
    let body = label + LABEL.len();
    let end = match text[body..].find(LABEL) {
        Some(last) if text[body..body + last].contains("END ") => body + last + LABEL.len(),
        _ => text[body..].find(['"', '\'']).map_or(text.len(), |quote| body + quote),
    };
    let start = text[..start].trim_end_matches('-').len();
    Some(start..text.len() - text[end..].trim_start_matches('-').len())
}

/// A whole PEM file in base64, as Kubernetes stores it, or a key without its first line.
fn find_base64_key(text: &str) -> Option<Range<usize>> {
    // The base64 of "-----BEGIN", then of the first DER bytes of RSA, ECDSA and Ed25519 keys.
    const STARTS: [&str; 6] = ["LS0tLS1CRUdJT", "MII", "MIG", "MIH", "MHcCAQ", "MC4CAQ"];
    const LINE: usize = 64;
    let run = |from: usize| text[from..].bytes().take_while(|byte| is_base64(*byte)).count();
    let first = |start| text.match_indices(start).map(|(at, _)| at).find(|at| run(*at) >= LINE);
    let start = STARTS.into_iter().filter_map(first).min()?;
    let mut line = start;
    loop {
        let end = line + run(line);
        let rest = text[end..].trim_start_matches("\\r").trim_start_matches("\\n").trim_start();
        let next = text.len() - rest.len();
        if !(LINE..=76).contains(&(end - line)) || run(next) == 0 {
            return Some(start..end);
        }
        line = next;
    }
}

/// The `user:password` before the host of an address.
fn find_password(text: &str) -> Option<Range<usize>> {
    text.match_indices("://").find_map(|(scheme, mark)| {
        let start = scheme + mark.len();
        let address = text[start..].split([' ', '\n', '"']).next()?;
        Some(start..start + address.rfind('@')?)
    })
}

/// Whether base64 uses this byte.
#[must_use]
pub fn is_base64(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"+/=".contains(&byte)
}
