//! Asks STS for the temporary credentials of a role.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use ureq::http::{Request, Uri};

use super::aws_settings::{Settings, invalid};
use super::credentials::{CredentialSource, Credentials, Grant, credentials_of};
use super::endpoint;
use super::http_connection::Connection;
use super::s3_response::{self, text_of};
use super::signature::{self, encoded};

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
                let grant = self.post(settings, &form, None);
                grant.map_err(|error| s3_response::scrubbed(&error, &[token.trim(), &sent]))
            }
            Proof::Signature(source) => {
                let signer = source.fetch(settings)?.credentials;
                let form = self.form("AssumeRole");
                let grant = self.post(settings, &form, Some(&signer));
                grant.map_err(|error| s3_response::scrubbed(&error, &s3_response::secrets(&signer)))
            }
        }
    }

    fn form(&self, action: &str) -> String {
        let fields = self.fields.iter().map(|(name, value)| format!("&{name}={}", encoded(value)));
        format!("Action={action}&Version=2011-06-15{}", String::from_iter(fields))
    }

    fn post(
        &self,
        settings: &Settings<'_>,
        form: &str,
        signer: Option<&Credentials>,
    ) -> io::Result<Grant> {
        let request = Request::post(&self.server)
            .header("content-type", "application/x-www-form-urlencoded")
            .body(form.as_bytes());
        let mut request = request.map_err(|it| invalid(format!("STS: {it}")))?;
        if let Some(signer) = signer {
            signature::sign(&mut request, signer, &endpoint::region(settings)?, "sts")?;
        }
        let connection = Connection::to(settings, &self.server)?;
        let answer = connection.exchange(request, TIMEOUT, 1)?;
        if !answer.status().is_success() {
            return Err(s3_response::refusal("STS", connection.proxy.as_ref(), &answer));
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
