//! Refuses a peer certificate that was made for another host, as etcd does
//! (`etcd:client/pkg/transport/listener_tls.go`).

use std::net::SocketAddr;

use quorate_net::tls::certificate::names_host;
use quorate_net::tls::names_source;

use super::Acceptor;
use crate::accept::PeerCertificate;

impl Acceptor {
    /// Checks a connection from the address `from`. `announced` is the peer address in its
    /// handshake; a request for the list of members has none.
    pub(super) async fn judge_source(
        &self,
        shown: Option<&PeerCertificate>,
        from: Option<SocketAddr>,
        announced: Option<&String>,
    ) -> Result<(), String> {
        let is_checked = self.settings.tls.as_ref().is_some_and(|tls| tls.checks_source);
        let Some(PeerCertificate(certificate)) = shown.filter(|_| is_checked) else {
            return Ok(());
        };
        let members = self.node_status.members().into_iter().map(|member| member.peer);
        let mut known: Vec<_> = members.chain(self.settings.configured.values().cloned()).collect();
        // Members stay connected behind NAT and without DNS, or an upgrade could end their quorum.
        // The handshake checks which member the certificate names.
        if announced.is_some() && known.iter().any(|it| names_host(certificate, it)) {
            return Ok(());
        }
        known.extend(announced.cloned());
        let source = from.ok_or("the connection has no address")?.ip();
        if names_source(certificate, source, &known).await {
            return Ok(());
        }
        Err(format!(
            "the certificate does not name {source}, from which it connects. Behind NAT, start all \
             members with --peer-skip-client-san-verification (etcd.check_peer_source = false)"
        ))
    }
}
