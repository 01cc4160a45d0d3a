//! Signs a request to S3 or STS in its headers, by AWS's Signature Version 4. So no URL holds a
//! credential.

use std::collections::BTreeMap;
use std::io;

use hmac::{Hmac, KeyInit, Mac};
use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_protocol::hex::hex;
use sha2::{Digest, Sha256};
use ureq::http::{HeaderValue, Request, Uri};

use super::aws_settings::invalid;
use super::credentials::Credentials;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Escapes a name or a value of a query as a signature needs it.
pub(super) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The same for a path, whose slashes stay.
pub(super) fn encoded_path(path: &str) -> String {
    Vec::from_iter(path.split('/').map(encoded)).join("/")
}

/// Signs the URL, all headers and the body. The path and the query must be escaped by the functions
/// above, and the query sorted by name.
pub(super) fn sign(
    request: &mut Request<&[u8]>,
    signer: &Credentials,
    region: &str,
    service: &str,
) -> io::Result<()> {
    let now = Timestamp::now();
    let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
    let body_hash = hash(request.body());
    let host = host(request.uri());
    let own = [("host", &host), ("x-amz-content-sha256", &body_hash), ("x-amz-date", &time)];
    let token = signer.token.as_ref().map(|token| ("x-amz-security-token", token));
    for (name, value) in own.into_iter().chain(token) {
        set(request, name, value)?;
    }
    let headers = request.headers().iter();
    let headers = headers.map(|(name, it)| (name.as_str(), String::from_utf8_lossy(it.as_bytes())));
    let headers = BTreeMap::from_iter(headers);
    let names = Vec::from_iter(headers.keys().copied()).join(";");
    let lines = String::from_iter(headers.iter().map(|(name, value)| format!("{name}:{value}\n")));
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    let canonical = format!("{}\n{path}\n{query}\n{lines}\n{names}\n{body_hash}", request.method());
    let scope = format!("{}/{region}/{service}/aws4_request", now.strftime("%Y%m%d"));
    let key = scope
        .split('/')
        .fold(format!("AWS4{}", signer.secret).into_bytes(), |key, part| mac(&key, part));
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hash(canonical.as_bytes()));
    let sum = hex(&mac(&key, &text));
    let fields = format!("Credential={}/{scope}, SignedHeaders={names}", signer.key);
    set(request, "authorization", &format!("AWS4-HMAC-SHA256 {fields}, Signature={sum}"))
}

/// Proxies remove a default port from the header, which would break the signature.
fn host(uri: &Uri) -> String {
    let host = uri.host().unwrap_or_default().to_ascii_lowercase();
    match (uri.scheme_str(), uri.port_u16()) {
        (_, None) | (Some("http"), Some(80)) | (Some("https"), Some(443)) => host,
        (_, Some(port)) => format!("{host}:{port}"),
    }
}

fn set(request: &mut Request<&[u8]>, name: &'static str, value: &str) -> io::Result<()> {
    let value = HeaderValue::from_str(value);
    let value = value.map_err(|_| invalid("the credentials hold a control character"))?;
    request.headers_mut().insert(name, value);
    Ok(())
}

fn hash(bytes: &[u8]) -> String {
    hex(&Sha256::digest(bytes))
}

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.chain_update(text).finalize().into_bytes().to_vec()
}
