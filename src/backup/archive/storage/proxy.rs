//! Chooses the proxy for a URL from the usual variables, as curl and botocore do. Where only one of
//! them knows a variable or a pattern, it counts.

use std::io;
use std::net::IpAddr;

use ureq::ProxyProtocol;
use ureq::http::Uri;

use super::aws_settings::{Environment, invalid};

pub(super) struct Proxy {
    pub(super) server: ureq::Proxy,
    /// The variable that names it.
    variable: &'static str,
}

/// Never prints the user or the password.
impl std::fmt::Display for Proxy {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "the proxy {}:{} ({})", self.server.host(), self.server.port(), self.variable)
    }
}

impl Proxy {
    /// A proxy that cannot be used is an error, because its owner wants no direct connection.
    pub(super) fn for_url(environment: &Environment, url: &Uri) -> io::Result<Option<Self>> {
        let (names, usual_port) = match url.scheme_str() {
            Some("https") => (["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"], 443),
            _ => (["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"], 80),
        };
        let found = names.into_iter().find_map(|name| Some((name, environment.variable(&[name])?)));
        let Some((variable, address)) = found else { return Ok(None) };
        let (host, port) = (url.host().unwrap_or_default(), url.port_u16().unwrap_or(usual_port));
        let exceptions = environment.variable(&["no_proxy", "NO_PROXY"]).unwrap_or_default();
        if exceptions.split([',', ' ']).any(|pattern| covers(pattern, host, port)) {
            return Ok(None);
        }
        let server = ureq::Proxy::new(address).ok().filter(is_usable).ok_or_else(|| {
            invalid(format!(
                "{variable} is not an HTTP proxy such as http://proxy.example:3128, and SOCKS \
                 is not supported: name such a proxy in {}, or add {host} to no_proxy",
                names[0]
            ))
        })?;
        Ok(Some(Self { server, variable }))
    }
}

/// An unescaped `/`, `?` or `#` in a password would make the user's name the host.
fn is_usable(proxy: &ureq::Proxy) -> bool {
    let uri = proxy.uri();
    let authority = uri.authority().map_or("", |it| it.as_str());
    matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https)
        && uri.path_and_query().is_none_or(|it| it == "/")
        && (uri.port_u16().is_some() || authority.ends_with(proxy.host()))
}

/// Whether an item of `no_proxy` covers a server. No name is resolved.
fn covers(pattern: &str, host: &str, port: u16) -> bool {
    let address = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let pattern = match pattern.strip_suffix(&format!(":{port}")) {
        Some(rest) if pattern.parse::<IpAddr>().is_err() => rest,
        _ => pattern,
    };
    if pattern == "*" {
        return true;
    }
    if let Some(own) = address(host) {
        return match pattern.split_once('/') {
            Some((network, bits)) => address(network)
                .zip(bits.parse().ok())
                .is_some_and(|(network, bits)| is_in_network(own, network, bits)),
            None => address(pattern) == Some(own),
        };
    }
    let dotted = |name: &str| format!(".{}", name.trim_matches('.').to_ascii_lowercase());
    dotted(host).ends_with(&dotted(pattern.strip_prefix("*.").unwrap_or(pattern)))
}

fn is_in_network(address: IpAddr, network: IpAddr, bits: u32) -> bool {
    match (address, network) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
        _ => false,
    }
}
