//! Derives the client's TLS settings from its endpoints and certificate files.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_net::secrets;
use quorate_net::tls::{Files, Keyring, Pair, Role, Security};
use quorate_protocol::wire::client::ErrorCode;

use crate::Error;

/// The TLS options given to a [`Builder`](crate::Builder).
#[derive(Clone, Default)]
pub(crate) struct TlsOptions {
    pub(crate) ca: Option<PathBuf>,
    pub(crate) own: Option<Pair>,
    pub(crate) security: Option<Security>,
}

/// Redacts secrets, because a program may have passed a key instead of its file name.
impl std::fmt::Debug for TlsOptions {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { ca, own, security } = self;
        out.write_str(&secrets::redact(&format!("{:?}", (ca, own, security))))
    }
}

/// Refuses an endpoint with a secret in it, which every later error would repeat.
pub(crate) fn refuse_secret(endpoint: &str) -> Result<(), Error> {
    let kind = secrets::kind_in(endpoint).or(endpoint.contains('@').then_some("a password"));
    let Some(kind) = kind else { return Ok(()) };
    let text = format!("an endpoint contains {kind}: write HOST:PORT, and use Builder::token");
    Err(Error::refused(ErrorCode::BadRequest, &text))
}

impl TlsOptions {
    /// Decides whether to use TLS, and strips the schemes from `endpoints`. One decision covers all
    /// nodes, because the client learns more addresses later.
    pub(crate) fn security(&self, endpoints: &mut [String]) -> Result<Security, Error> {
        let refused = |text: &str| Error::refused(ErrorCode::BadRequest, text);
        let mut encrypted = false;
        let mut clear = false;
        for endpoint in endpoints {
            let Some((scheme, address)) = endpoint.split_once("://") else { continue };
            match scheme {
                "https" | "wss" => encrypted = true,
                "http" | "ws" => clear = true,
                _ => {
                    return Err(refused(&format!(
                        "{endpoint}: write HOST:PORT or https://HOST:PORT"
                    )));
                }
            }
            *endpoint = address.trim_end_matches('/').to_owned();
        }
        match &self.security {
            Some(Security::Tls { keyring, .. }) if encrypted => {
                return Ok(Security::Tls { keyring: Arc::clone(keyring), or_clear: false });
            }
            Some(security) if !encrypted => return Ok(security.clone()),
            Some(_) | None => {}
        }
        let Some(ca) = &self.ca else {
            let text = "an https:// endpoint needs the file of the CA that signed its certificate: \
                        pass it to Builder::ca";
            return if encrypted { Err(refused(text)) } else { Ok(Security::Clear) };
        };
        if clear {
            return Err(refused(
                "an http:// endpoint is not encrypted, but a CA is given: leave out one of them",
            ));
        }
        let files = Files { ca: ca.clone(), own: self.own.clone() };
        let keyring = Keyring::open(files, Role::Client).map_err(|why| refused(&why))?;
        Ok(Security::Tls { keyring: Arc::new(keyring), or_clear: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(endpoints: &[&str]) -> Result<Vec<String>, String> {
        let mut endpoints: Vec<String> = endpoints.iter().map(|text| (*text).to_owned()).collect();
        let security = TlsOptions::default().security(&mut endpoints);
        security.map(|_| endpoints).map_err(|error| error.to_string())
    }

    #[test]
    fn an_endpoint_may_say_how_it_is_dialled() {
        assert_eq!(
            addresses(&["a:1", "http://b:2/", "ws://c:3"]),
            Ok(vec!["a:1".into(), "b:2".into(), "c:3".into()])
        );
        assert!(addresses(&["https://a:1"]).expect_err("there is no CA").contains("Builder::ca"));
        assert!(
            addresses(&["ftp://a:1"]).expect_err("no such thing").contains("https://HOST:PORT")
        );
    }

    #[test]
    fn an_unreadable_ca_is_reported_at_once() {
        let options = TlsOptions { ca: Some("/no/such/ca.pem".into()), ..TlsOptions::default() };
        let error = options.security(&mut ["a:1".to_owned()]).expect_err("there is no such file");
        assert!(error.to_string().contains("/no/such/ca.pem"), "{error}");
        let error = options.security(&mut ["ws://a:1".to_owned()]).expect_err("it is in the clear");
        assert!(error.to_string().contains("not encrypted"), "{error}");
    }
}
