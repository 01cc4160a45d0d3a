//! Syntax checks for host names and origins.

use std::net::IpAddr;

/// Says why `host` is not a valid host name or IP address, or returns `None` if it is valid.
#[must_use]
pub fn host_fault(host: &str) -> Option<&'static str> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    Some(match host {
        _ if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() => return None,
        "" => "is empty",
        _ if host.contains("://") => "has a scheme",
        _ if host.contains('/') => "has a path or a final slash",
        _ if host.contains('*') => "has a wildcard",
        _ if host.contains(',') => "is a list",
        _ if host.contains(char::is_whitespace) => "has a space",
        _ if host.contains(':') => "has a port",
        _ if !host.chars().all(is_plain) => "has a character that no host name has",
        _ => return None,
    })
}

/// Says why no browser would send `origin` as its `Origin`, or returns `None` if it is valid.
pub(super) fn origin_fault(origin: &str) -> Option<&'static str> {
    let Some((scheme, address)) = origin.split_once("://") else {
        // A page that was opened from a file sends "null".
        return (origin != "null").then(|| host_fault(origin).unwrap_or("has no scheme"));
    };
    match (scheme, address.rsplit_once(':')) {
        _ if origin.contains(char::is_whitespace) => Some("has a space"),
        ("http", Some((_, "80"))) | ("https", Some((_, "443"))) => Some("has the default port"),
        (_, Some((host, port))) if port.parse::<u16>().is_ok() => host_fault(host),
        _ => host_fault(address),
    }
}
