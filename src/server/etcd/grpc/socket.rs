//! The socket as `h2` sees it, arranged so that a batch of responses takes one system call.
//!
//! `h2` flushes after each frame that it does not copy into its own buffer. It copies frames below
//! 256 bytes if the socket offers vectored writes, as `BufWriter` does, and below 1 KiB if not. A
//! longer frame arrives in several writes, which the buffer joins.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

const WRITE_BUFFER_BYTES: usize = 32 << 10;

/// A buffered socket without vectored writes.
pub(super) struct Socket<S>(BufWriter<S>);

impl<S: AsyncWrite> Socket<S> {
    pub(super) fn new(socket: S) -> Self {
        Self(BufWriter::with_capacity(WRITE_BUFFER_BYTES, socket))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Socket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
