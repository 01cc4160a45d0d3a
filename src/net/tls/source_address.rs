//! Compares a certificate with the address that its connection comes from.

use std::collections::BTreeSet;
use std::future::ready;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use rustls::pki_types::CertificateDer;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::certificate::names_host;

/// How long all look-ups may take, and how many run at once.
const LOOKUP_TIME: Duration = Duration::from_secs(2);
const LOOKUPS: usize = 8;

/// Whether a certificate names `source`, or a host that has this address. A wildcard cannot be
/// looked up, so it stands for those of the addresses `likely` that it matches.
pub async fn names_source(
    certificate: &CertificateDer<'_>,
    source: IpAddr,
    likely: &[String],
) -> bool {
    let source = source.to_canonical();
    if names_host(certificate, &SocketAddr::new(source, 0).to_string()) {
        return true;
    }
    let Ok(parsed) = webpki::EndEntityCert::try_from(certificate) else { return false };
    let named = parsed.valid_dns_names().map(|name| format!("{name}:0"));
    let all = named.chain(likely.iter().cloned());
    let addresses: BTreeSet<String> = all.filter(|it| names_host(certificate, it)).collect();
    let lookups = stream::iter(addresses).map(|address| async move {
        lookup_host(address)
            .await
            .is_ok_and(|mut all| all.any(|it| it.ip().to_canonical() == source))
    });
    timeout(LOOKUP_TIME, lookups.buffer_unordered(LOOKUPS).any(ready)).await.unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_certificate_names_an_address_in_each_of_its_forms_and_no_neighbour() {
        let names = ["127.0.0.5", "::1"].map(str::to_owned);
        let certificate = rcgen::generate_simple_self_signed(names).unwrap().cert;
        for (source, is_named) in [
            ("127.0.0.5", true),
            ("::ffff:127.0.0.5", true),
            ("::1", true),
            ("127.0.0.50", false),
            ("::ffff:127.0.0.4", false),
            ("::127.0.0.5", false),
        ] {
            let found = names_source(certificate.der(), source.parse().unwrap(), &[]).await;
            assert_eq!(found, is_named, "{source}");
        }
    }
}
