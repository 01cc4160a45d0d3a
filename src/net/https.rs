//! Makes HTTP clients that connect through a [`Keyring`].
//!
//! ureq's own TLS keeps its first certificates forever (`ureq:tls/rustls.rs`), and has its own rules
//! of trust. These clients reload and judge certificates as every other connection does.

use std::io::{Read, Write};
use std::sync::Arc;

use ureq::config::Config;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout,
    TcpConnector, Transport, TransportAdapter,
};
use ureq::{Agent, Error};

use crate::tls::{BlockingStream, Keyring, encrypt_blocking};

/// An HTTP client. Without a keyring, it refuses `https://`.
#[must_use]
pub fn agent(config: Config, keyring: Option<Arc<Keyring>>) -> Agent {
    let tcp = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default());
    Agent::with_parts(config, tcp.chain(TlsConnector(keyring)), DefaultResolver::default())
}

#[derive(Debug)]
struct TlsConnector(Option<Arc<Keyring>>);

impl<In: Transport> Connector<In> for TlsConnector {
    type Out = Either<In, TlsTransport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        let Some(clear) = chained else { return Ok(None) };
        if !details.needs_tls() {
            return Ok(Some(Either::A(clear)));
        }
        let keyring = self.0.as_ref().ok_or(Error::Tls("no CA is trusted for https://"))?;
        let mut socket = TransportAdapter::new(clear.boxed(), Arc::clone(&details.current_time));
        socket.set_timeout(details.timeout);
        let address = format!("{}:0", details.uri.host().unwrap_or_default());
        let stream = encrypt_blocking(socket, &address, keyring)?;
        let sizes = details.config;
        let buffers = LazyBuffers::new(sizes.input_buffer_size(), sizes.output_buffer_size());
        Ok(Some(Either::B(TlsTransport { stream, buffers })))
    }
}

struct TlsTransport {
    stream: BlockingStream<TransportAdapter>,
    buffers: LazyBuffers,
}

/// Never prints the buffers, which may hold a token.
impl std::fmt::Debug for TlsTransport {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "TLS over {:?}", self.stream.sock.inner())
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, bytes: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        Ok(self.stream.write_all(&self.buffers.output()[..bytes])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let bytes = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(bytes);
        Ok(bytes > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
