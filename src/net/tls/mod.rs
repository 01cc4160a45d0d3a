//! TLS for clients and nodes. The connecting side verifies the server's certificate, and nodes
//! verify each other's.

use std::io;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::server::Acceptor;
use rustls::{ClientConnection, StreamOwned};
use tokio::net::TcpStream;
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use crate::{Stream, connect, without_path};

pub mod certificate;
pub mod chain;
mod extensions;
mod handshake_errors;
mod issuer;
mod keyring;
mod name_constraints;
mod path;
#[cfg(test)]
mod path_tests;
pub mod pem;
mod provider;
mod rules;
mod server_configs;
mod source_address;
mod system_cas;
#[cfg(test)]
mod tests;
mod verifier;

pub use handshake_errors::{ENCRYPTED_ONLY, names_failure, plain, speaks_no_tls};
pub use issuer::is_near;
pub use keyring::{End, Files, Keyring, Pair, Role, certificates};
pub use provider::provider;
pub use rules::Rules;
pub use rustls::pki_types::CertificateDer;
pub use source_address::names_source;
pub use system_cas::{system_bundle, system_keyring};

/// How outgoing connections are protected.
#[derive(Clone, Debug, Default)]
pub enum Security {
    /// No encryption.
    #[default]
    Clear,
    /// TLS.
    Tls {
        /// The trusted CAs, and this side's certificate.
        keyring: Arc<Keyring>,
        /// Whether to fall back to an unencrypted connection if the host does not speak TLS. An
        /// attacker on the path can force this, so use it only while moving a cluster to TLS.
        or_clear: bool,
    },
}

/// Connects to `host:port` like [`connect`], then applies `security`.
///
/// # Errors
/// See [`connect`]. If a certificate is rejected, the error says why and how to fix it.
pub async fn dial(address: &str, turn: usize, security: &Security) -> io::Result<Stream> {
    dial_for(address, turn, security, None).await
}

/// Like [`dial`], and asks a TLS server for an application protocol, such as `h2`.
///
/// # Errors
/// See [`dial`].
pub async fn dial_for(
    address: &str,
    turn: usize,
    security: &Security,
    protocol: Option<&str>,
) -> io::Result<Stream> {
    let tcp = connect(address, turn).await?;
    tcp.set_nodelay(true)?;
    let Security::Tls { keyring, or_clear } = security else { return Ok(Stream::Clear(tcp)) };
    match encrypt(tcp, address, keyring, protocol).await {
        Err(error) if *or_clear && speaks_no_tls(&error) => {
            let tcp = connect(address, turn).await?;
            tcp.set_nodelay(true)?;
            Ok(Stream::Clear(tcp))
        }
        Err(error) => Err(io::Error::new(error.kind(), plain(&error))),
        Ok(stream) => Ok(stream),
    }
}

async fn encrypt(
    tcp: TcpStream,
    address: &str,
    keyring: &Keyring,
    protocol: Option<&str>,
) -> io::Result<Stream> {
    let name = name_of(address)?;
    let mut config = keyring.client();
    if let Some(protocol) = protocol {
        Arc::make_mut(&mut config).alpn_protocols = vec![protocol.into()];
    }
    let stream = TlsConnector::from(config).connect(name, tcp).await?;
    keyring.judge(stream.get_ref().1.peer_certificates())?;
    Ok(Stream::Tls(Box::new(stream.into())))
}

/// A TLS connection over a blocking socket.
pub(crate) type BlockingStream<S> = StreamOwned<ClientConnection, S>;

/// Makes the handshake on a blocking socket. The certificate must name the host of `address`.
///
/// # Errors
/// When the handshake fails; [`plain`] explains why.
pub(crate) fn encrypt_blocking<S: io::Read + io::Write>(
    mut socket: S,
    address: &str,
    keyring: &Keyring,
) -> io::Result<BlockingStream<S>> {
    let connection = ClientConnection::new(keyring.to_hosts(), name_of(address)?);
    let mut connection = connection.map_err(io::Error::other)?;
    connection.complete_io(&mut socket)?;
    Ok(StreamOwned::new(connection, socket))
}

/// The host part of an address, which the certificate must name.
pub(crate) fn name_of(address: &str) -> io::Result<ServerName<'static>> {
    let address = without_path(address);
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    ServerName::try_from(host).map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
}

/// The accepting side of [`dial`]. A client that offers both versions of HTTP gets the preferred one.
///
/// # Errors
/// When the handshake fails, or the keyring has no certificate to show.
pub async fn accept(tcp: TcpStream, keyring: &Keyring, prefers_http2: bool) -> io::Result<Stream> {
    let configs = keyring.servers().ok_or_else(|| io::Error::other("no certificate to show"))?;
    let started = LazyConfigAcceptor::new(Acceptor::default(), tcp).await?;
    let mut config = configs.for_groups(started.client_hello().named_groups().unwrap_or_default());
    if prefers_http2 {
        Arc::make_mut(&mut config).alpn_protocols.sort_by_key(|protocol| protocol != b"h2");
    }
    let stream = started.into_stream(config).await?;
    keyring.judge(stream.get_ref().1.peer_certificates())?;
    Ok(Stream::Tls(Box::new(stream.into())))
}
