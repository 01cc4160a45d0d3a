//! etcd's lists of URLs: which address a node listens on first, and which one it advertises.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};

use quorate_config::address_of;
use quorate_config::multi_machine::{host_of, is_local};
use quorate_config::this_machine::has_only_ipv6;
use quorate_server::run::separates_families;
use tokio::net::TcpSocket;

use super::flag_set::FlagSet;
use super::refused;
use crate::Error;
use crate::text::escape;

const ALL_IPV4: &str = "0.0.0.0";
const ALL: &str = "[::]";
const IPV6_LOOPBACK: &str = "[::1]";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Url {
    pub(super) has_tls: bool,
    host: String,
    port: u16,
}

impl Url {
    pub(super) fn parse(flag: &str, text: &str) -> Result<Self, Error> {
        let wrong = |why: &str| {
            let text =
                if text.contains('@') { "a URL".to_owned() } else { escape(text.as_bytes()) };
            refused(format!("--{flag} has {text}, which {why}"))
        };
        let (has_tls, address) = match text.trim().split_once("://") {
            Some(("http", address)) => (false, address),
            Some(("https", address)) => (true, address),
            _ if text.starts_with("unix") => {
                return Err(wrong("is refused: Quorate has no Unix sockets"));
            }
            _ => return Err(wrong("does not begin with http:// or https://")),
        };
        let (host, port) =
            address.trim_end_matches('/').rsplit_once(':').ok_or_else(|| wrong("has no port"))?;
        let host = if host.is_empty() { ALL_IPV4 } else { host };
        // Templates put brackets around an address that may be of either family.
        let inner = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = inner.filter(|inner| inner.parse::<Ipv4Addr>().is_ok()).unwrap_or(host);
        address_of(&format!("{host}:1")).map_err(wrong)?;
        let port = port.parse().map_err(|_| wrong("has no valid port, or has a path"))?;
        Ok(Self { has_tls, host: host.to_ascii_lowercase(), port })
    }

    pub(super) fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    pub(super) fn text(&self) -> String {
        format!("{}://{}", if self.has_tls { "https" } else { "http" }, self.address())
    }

    /// The hosts that a certificate for this URL must name.
    pub(super) fn hosts(&self) -> Vec<String> {
        let covered: &[&str] = if self.host == ALL { &[ALL_IPV4, "::1"] } else { &[] };
        covered.iter().map(|&it| it.to_owned()).chain([host_of(&self.address())]).collect()
    }

    fn at(&self, host: &str) -> Self {
        Self { host: host.to_owned(), ..*self }
    }

    pub(super) fn is_any_port(&self) -> bool {
        self.port == 0
    }

    pub(super) fn is_local(&self) -> bool {
        is_local(&host_of(&self.address()))
    }

    /// Whether this URL and `address` lead to the same socket, by etcd's rules of comparison.
    pub(super) fn leads_to(&self, address: &str) -> bool {
        let resolved =
            |address: &str| address.to_socket_addrs().into_iter().flatten().collect::<Vec<_>>();
        address.eq_ignore_ascii_case(&self.address()) || {
            let own = resolved(&self.address());
            resolved(address).iter().any(|it| own.contains(it))
        }
    }

    /// Binds a free port without listening. The system then gives it to nobody else, but the node
    /// may bind it too (SO_REUSEADDR in socket(7)).
    fn reserve(&mut self) -> std::io::Result<TcpSocket> {
        let socket = if [ALL_IPV4, ALL].contains(&&*self.host) {
            self.at(ALL).bind().or_else(|_| self.at(ALL_IPV4).bind())
        } else {
            self.bind()
        }?;
        self.port = socket.local_addr()?.port();
        Ok(socket)
    }

    fn bind(&self) -> std::io::Result<TcpSocket> {
        let address =
            self.address().to_socket_addrs()?.next().ok_or(std::io::ErrorKind::NotFound)?;
        let socket = if let SocketAddr::V4(_) = address {
            TcpSocket::new_v4()
        } else {
            TcpSocket::new_v6()
        }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        Ok(socket)
    }
}

pub(super) fn urls(flag_set: &FlagSet, flag: &str) -> Result<Vec<Url>, Error> {
    flag_set.list(flag).into_iter().map(|text| Url::parse(flag, text)).collect()
}

/// The URL that other machines can most likely reach.
pub(super) fn preferred(urls: &[Url]) -> Option<&Url> {
    urls.iter().min_by_key(|url| (!url.has_tls, url.is_local()))
}

/// The address of the preferred one among a member's URLs, in whatever order it has them.
pub(super) fn best_address(urls: &[String]) -> Option<String> {
    let mut urls: Vec<_> = urls.iter().filter_map(|it| Url::parse("", it).ok()).collect();
    urls.sort();
    preferred(&urls).map(Url::address)
}

/// Translates `0.0.0.0`, which in Go covers both IPv4 and IPv6.
pub(super) struct Wildcards<'a> {
    /// Where the member listened at its last start, as `host:port`.
    pub(super) last: Vec<String>,
    pub(super) notes: &'a mut Vec<String>,
}

impl Wildcards<'_> {
    /// The hosts that `url`, which is one of `all`, stands for.
    fn hosts(
        &mut self,
        url: &Url,
        all: &[Url],
        advertised: Option<&Url>,
    ) -> &'static [&'static str] {
        let is_ipv6 = |it: &Url| it.host.starts_with('[') && it.host != ALL;
        if all.iter().any(|it| it.port == url.port && is_ipv6(it)) {
            // The flag itself says which addresses of IPv6 are meant.
            return &[ALL_IPV4];
        }
        // Stored data needs this: a saved configuration may have the wildcard for IPv4 alone, and the
        // member's firewall may then leave out IPv6 too.
        let had = |host| self.last.contains(&url.at(host).address());
        if had(ALL_IPV4) && !had(ALL) && !advertised.is_some_and(|it| has_only_ipv6(&it.address()))
        {
            let keeps_loopback =
                had(IPV6_LOOPBACK) && UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
            self.notes.push(format!(
                "{} stays closed to other machines' IPv6, as at this member's last start. To open \
                 it, write {}",
                url.text(),
                url.at(ALL).text()
            ));
            return if keeps_loopback { &[ALL_IPV4, IPV6_LOOPBACK] } else { &[ALL_IPV4] };
        }
        if separates_families() { &[ALL_IPV4, ALL] } else { &[ALL] }
    }

    fn expand(&mut self, urls: &[Url], advertised: Option<&Url>) -> Vec<Url> {
        let mut expanded = Vec::new();
        for url in urls {
            if url.host == ALL_IPV4 {
                expanded.extend(self.hosts(url, urls, advertised).iter().map(|host| url.at(host)));
            } else {
                expanded.push(url.clone());
            }
        }
        let mut seen = BTreeSet::new();
        expanded.retain(|url| seen.insert(url.clone()));
        expanded
    }
}

/// The URLs on which a node listens for clients, or for peers. The first is its main address, and
/// has TLS if any of them has.
pub(super) struct Listening {
    pub(super) urls: Vec<Url>,
    /// Holds the ports that the system has chosen, until the node listens on them.
    _reserved: Vec<TcpSocket>,
}

impl Listening {
    pub(super) fn on(
        mut urls: Vec<Url>,
        advertised: Option<&Url>,
        wildcards: &mut Wildcards<'_>,
    ) -> Result<Self, Error> {
        let mut reserved = Vec::new();
        for url in &mut urls {
            // As in Go.
            if url.host == "localhost" {
                *url = url.at("127.0.0.1");
            }
            if url.is_any_port() {
                let socket = url.reserve();
                reserved.push(
                    socket.map_err(|it| refused(format!("cannot listen on {}: {it}", url.host)))?,
                );
            }
        }
        urls.sort_by_key(|url| (!url.has_tls, url.is_local(), url.clone()));
        Ok(Self { urls: wildcards.expand(&urls, advertised), _reserved: reserved })
    }

    pub(super) fn own(&self) -> &Url {
        &self.urls[0]
    }

    /// The address to advertise: `wanted`, or the node's main URL if `wanted` is missing or has the
    /// wrong scheme. Port 0 is replaced by the main URL's port.
    pub(super) fn advertised(&self, wanted: Option<&Url>) -> Url {
        let own = self.own();
        match wanted.filter(|url| url.has_tls == own.has_tls) {
            Some(url) if url.is_any_port() => Url { port: own.port, ..url.clone() },
            Some(url) => url.clone(),
            None if own.is_local() && !own.host.starts_with("127.") => {
                Url { host: "localhost".to_owned(), ..own.clone() }
            }
            None => own.clone(),
        }
    }
}
