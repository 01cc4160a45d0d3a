//! The form of a node's address, and of a client's endpoint.
//!
//! An endpoint is an address, followed by the path below which a proxy serves the node, if any.

use std::net::IpAddr;

/// Checks that `address` has the form `host:port`.
///
/// # Errors
/// A phrase that says what is wrong with the address.
pub fn address_of(address: &str) -> Result<(), &'static str> {
    if address.parse::<u16>().is_ok() {
        return Err("has a port but no host, such as 127.0.0.1");
    }
    if address.contains('/') {
        return Err(if address.contains("://") { "has a scheme" } else { "has a path" });
    }
    let (host, port) = address.rsplit_once(':').ok_or("has no port")?;
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host_is_fine = match bare {
        Some(inner) => inner.parse::<IpAddr>().is_ok(),
        None => {
            !host.is_empty()
                && host
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '-' || c == '_')
        }
    };
    if host.parse::<std::net::Ipv6Addr>().is_ok() {
        return Err("has an IPv6 address without its brackets");
    }
    if !host_is_fine {
        return Err("has no host, or an invalid one");
    }
    match port.parse::<u16>() {
        Ok(0) => Err("has port 0, which cannot be connected to"),
        Ok(_) => Ok(()),
        Err(_) => Err("has no port from 1 to 65535"),
    }
}

/// Checks that `endpoint` has the form `host:port` or `host:port/path`.
///
/// # Errors
/// A phrase that says what is wrong with the endpoint.
pub fn endpoint_of(endpoint: &str) -> Result<(), &'static str> {
    if endpoint.contains("://") {
        return Err("has a scheme");
    }
    let (address, path) = endpoint.split_at(without_path(endpoint).len());
    address_of(address)?;
    if path.ends_with("/ui") || path.ends_with("/v1/session") {
        return Err("has a path of the node itself");
    }
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~%:+=".contains(&byte);
    if path.ends_with('/') || !path.bytes().all(is_plain) {
        return Err("has a path that is not valid");
    }
    Ok(())
}

/// The `host:port` of an endpoint.
#[must_use]
pub fn without_path(endpoint: &str) -> &str {
    endpoint.split_once('/').map_or(endpoint, |(address, _)| address)
}

/// An endpoint that was written as a URL.
#[derive(Debug, PartialEq, Eq)]
pub struct EndpointUrl {
    /// Whether the scheme asks for TLS.
    pub is_encrypted: bool,
    /// The rest, with the scheme's port if it had none, and without a final slash.
    pub endpoint: String,
}

impl EndpointUrl {
    /// Returns `None` unless the scheme is `http`, `https`, `ws` or `wss`.
    #[must_use]
    pub fn parse(url: &str) -> Option<Self> {
        let (is_encrypted, rest) = match url.split_once("://")? {
            ("https" | "wss", rest) => (true, rest),
            ("http" | "ws", rest) => (false, rest),
            _ => return None,
        };
        let (address, path) = rest.split_at(without_path(rest).len());
        let has_port = address.contains(':') && !address.ends_with(']');
        let port = match (has_port, is_encrypted) {
            (true, _) => "",
            (false, true) => ":443",
            (false, false) => ":80",
        };
        Some(Self { is_encrypted, endpoint: [address, port, path.trim_end_matches('/')].concat() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_may_leave_out_its_port_and_have_a_path() {
        for (url, is_encrypted, endpoint) in [
            ("https://db.example", true, "db.example:443"),
            ("ws://[::1]/", false, "[::1]:80"),
            ("wss://[::1]:7/a", true, "[::1]:7/a"),
            ("http://db/a:1/b/", false, "db:80/a:1/b"),
        ] {
            let expected = EndpointUrl { is_encrypted, endpoint: endpoint.to_owned() };
            assert_eq!(EndpointUrl::parse(url), Some(expected));
            assert_eq!(endpoint_of(endpoint), Ok(()));
        }
        for wrong in ["db", "db/a:1", ":80", "db:1/", "db:1/a?b", "db:1/a/ui", "tcp://db:1"] {
            assert!(endpoint_of(wrong).is_err(), "{wrong}");
        }
    }
}
