//! A stream that notes when bytes arrive. The websocket library shows only whole messages, and on a
//! narrow link one long reply can take longer than a node may be silent.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use quorate_net::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

pub(crate) struct Metered {
    stream: Stream,
    has_read: bool,
}

impl Metered {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, has_read: false }
    }

    /// Whether bytes have arrived since the last call.
    pub(crate) fn take_progress(&mut self) -> bool {
        std::mem::take(&mut self.has_read)
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.has_read |= buffer.filled().len() > before;
        result
    }
}

impl AsyncWrite for Metered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
