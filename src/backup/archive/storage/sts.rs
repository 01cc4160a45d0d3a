//! Asks STS for the temporary credentials of a role.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use jiff::Timestamp;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_protocol::hex::hex;
use rusty_s3::Credentials;
use sha2::{Digest, Sha256};
use ureq::http::{Request, Uri};

use super::aws_settings::{Settings, invalid};
use super::credentials::{CredentialSource, Grant, credentials_of};
use super::s3_response::{self, text_of};
use super::{endpoint, http_connection};

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq)]
pub(super) struct StsRole {
    pub(super) server: Uri,
    /// The request's fields that describe the role and the session.
    pub(super) fields: Vec<(&'static str, String)>,
    pub(super) proof: Proof,
}

/// What shows the right to use a role.
#[derive(Clone, PartialEq)]
pub(super) enum Proof {
    /// A web identity. Kubernetes replaces this file, so it is read for each request.
    TokenFile(PathBuf),
    Signature(CredentialSource),
}

type Headers = Vec<(&'static str, String)>;

impl StsRole {
    pub(super) fn assume(&self, settings: &Settings<'_>) -> io::Result<Grant> {
        match &self.proof {
            Proof::TokenFile(path) => {
                // The kind `NotFound` would mean that a file of the archive is missing.
                let token = quorate_net::text::read_file(path, 1 << 20).map_err(|error| {
                    io::Error::other(format!("cannot read {}: {error}", path.display()))
                })?;
                let sent = encoded(token.trim());
                let form = self.form("AssumeRoleWithWebIdentity") + "&WebIdentityToken=" + &sent;
                let grant = self.post(settings, &form, Vec::new());
                grant.map_err(|error| s3_response::scrubbed(&error, &[token.trim(), &sent]))
            }
            Proof::Signature(source) => {
                let signer = source.fetch(settings)?.credentials;
                let form = self.form("AssumeRole");
                let region = endpoint::region(settings)?;
                let headers = signed(&self.server, &form, &signer, &region, Timestamp::now());
                let grant = self.post(settings, &form, headers);
                grant.map_err(|error| s3_response::scrubbed(&error, &s3_response::secrets(&signer)))
            }
        }
    }

    fn form(&self, action: &str) -> String {
        let fields = self.fields.iter().map(|(name, value)| format!("&{name}={}", encoded(value)));
        format!("Action={action}&Version=2011-06-15{}", String::from_iter(fields))
    }

    fn post(&self, settings: &Settings<'_>, form: &str, mut headers: Headers) -> io::Result<Grant> {
        headers.push(("content-type", "application/x-www-form-urlencoded".to_owned()));
        let request = Request::post(&self.server);
        let request = headers.iter().fold(request, |it, (name, value)| it.header(*name, value));
        let request = request.body(form.as_bytes()).map_err(|it| invalid(format!("STS: {it}")))?;
        let agent = http_connection::agent(settings, self.server.scheme_str() == Some("https"))?;
        let answer = http_connection::exchange(&agent, request, TIMEOUT, 1)?;
        if !answer.status().is_success() {
            return Err(s3_response::refusal("STS", &answer));
        }
        let grant = s3_response::xml(answer.body(), "Credentials", |it| {
            let parts =
                ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| text_of(it, name));
            let credentials = credentials_of(parts.each_ref().map(|part| Some(part.trim())))?;
            Some(Grant { credentials, expires: text_of(it, "Expiration").trim().parse().ok()? })
        });
        grant.ok().flatten().ok_or_else(|| io::Error::other("STS sent no credentials"))
    }
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// The headers of Signature Version 4 for a POST. `rusty_s3` signs only for the service `s3`.
fn signed(server: &Uri, form: &str, signer: &Credentials, region: &str, now: Timestamp) -> Headers {
    let hash = |text: &str| hex(&Sha256::digest(text));
    let mac = |key: Vec<u8>, text: &str| {
        let mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC takes a key of any length");
        mac.chain_update(text).finalize().into_bytes().to_vec()
    };
    let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
    let host = server.authority().map(ToString::to_string).unwrap_or_default();
    let mut headers = vec![("host", host), ("x-amz-date", time.clone())];
    headers.extend(signer.token().map(|token| ("x-amz-security-token", token.to_owned())));
    let names = Vec::from_iter(headers.iter().map(|(name, _)| *name)).join(";");
    let lines = String::from_iter(headers.iter().map(|(name, value)| format!("{name}:{value}\n")));
    let request = format!("POST\n{}\n\n{lines}\n{names}\n{}", server.path(), hash(form));
    let scope = format!("{}/{region}/sts/aws4_request", now.strftime("%Y%m%d"));
    let key = scope.split('/').fold(format!("AWS4{}", signer.secret()).into_bytes(), mac);
    let sum = hex(&mac(key, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hash(&request))));
    let fields = format!("Credential={}/{scope}, SignedHeaders={names}", signer.key());
    headers.push(("authorization", format!("AWS4-HMAC-SHA256 {fields}, Signature={sum}")));
    headers
}
