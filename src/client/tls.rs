//! Derives the client's TLS settings from its endpoints and certificate files.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_net::tls::{Files, Keyring, Pair, Role, Security, system_keyring};
use quorate_net::{EndpointUrl, secrets};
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
        for endpoint in endpoints.iter_mut().filter(|endpoint| endpoint.contains("://")) {
            let unknown = || refused(&format!("{endpoint}: write HOST:PORT or https://HOST:PORT"));
            let url = EndpointUrl::parse(endpoint).ok_or_else(unknown)?;
            encrypted |= url.is_encrypted;
            clear |= !url.is_encrypted;
            *endpoint = url.endpoint;
        }
        match &self.security {
            Some(Security::Tls { keyring, .. }) if encrypted => {
                return Ok(Security::Tls { keyring: Arc::clone(keyring), or_clear: false });
            }
            Some(security) if !encrypted => return Ok(security.clone()),
            Some(_) if self.ca.is_none() => {
                return Err(refused("an https:// endpoint needs TLS: pass a CA to Builder::ca"));
            }
            Some(_) | None => {}
        }
        if self.ca.is_none() && !encrypted {
            return Ok(Security::Clear);
        }
        if clear {
            let text = "an http:// endpoint is not encrypted, but a CA or an https:// endpoint is \
                        given: leave out one of them";
            return Err(refused(text));
        }
        let own = self.own.clone();
        let keyring = match &self.ca {
            Some(ca) => Keyring::open(Files { ca: ca.clone(), own }, Role::Client),
            None => system_keyring(own),
        };
        let keyring = keyring.map_err(|why| refused(&why))?;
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
            addresses(&["a:1", "http://b:2/", "ws://c/d"]),
            Ok(vec!["a:1".into(), "b:2".into(), "c:80/d".into()])
        );
        let mixed = addresses(&["https://a", "http://b"]).expect_err("one is in the clear");
        assert!(mixed.contains("not encrypted"), "{mixed}");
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
