//! Decides whether a connection may be served without a token.

use std::net::IpAddr;

use crate::gateway::Client;

/// Where a connection comes from. It matters only while the caller has no valid token or login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// It gets the probes, and nothing else.
    #[default]
    Stranger,
    /// It gets what the store allows to anybody: it comes from this machine, or has a verified
    /// certificate, or the cluster is open.
    Trusted,
}

impl Origin {
    /// Judges a connection by its two ends. A program that dials one of its own machine's
    /// addresses connects from that same address.
    #[must_use]
    pub fn of_addresses(from: IpAddr, to: IpAddr) -> Self {
        let from = from.to_canonical();
        if from.is_loopback() || from == to.to_canonical() { Self::Trusted } else { Self::Stranger }
    }
}

impl Client {
    /// Whether this node must relay the client, because it would be a stranger at the leader.
    pub(crate) fn is_welcome_only_here(&self) -> bool {
        self.gateway.settings.web.exposure.is_closed() && self.known_caller().token().is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_the_dialled_address_are_this_machine() {
        let of =
            |from: &str, to: &str| Origin::of_addresses(from.parse().unwrap(), to.parse().unwrap());
        for from in ["127.0.0.9", "::1", "::ffff:127.0.0.1", "192.0.2.1", "::ffff:192.0.2.1"] {
            assert_eq!(of(from, "192.0.2.1"), Origin::Trusted, "{from}");
        }
        // The last has a loopback address that a router has translated as its target.
        for (from, to) in
            [("192.0.2.2", "192.0.2.1"), ("fd00::2", "fd00::1"), ("192.0.2.2", "127.0.0.1")]
        {
            assert_eq!(of(from, to), Origin::Stranger, "{from}");
        }
    }
}
