//! The form of a node's address.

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
