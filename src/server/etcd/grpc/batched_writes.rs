//! The socket as `h2` sees it, arranged so that a batch of responses takes one system call.
//!
//! `h2` flushes after each frame of 1 KiB or more (`h2:src/codec/framed_write.rs`). So its flushes do
//! nothing here, and the connection's task calls [`Socket::poll_send`] when `h2` has nothing more.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Once this many bytes wait, they are sent before more are taken.
const MOST_BYTES: usize = 256 << 10;
/// A larger buffer is freed when it is empty, so that idle connections stay small.
const KEPT_BYTES: usize = 16 << 10;

/// A buffered socket. Clones share it.
pub(super) struct Socket<S>(Rc<RefCell<Buffered<S>>>);

struct Buffered<S> {
    socket: S,
    unsent: BytesMut,
    is_large: bool,
}

impl<S: AsyncWrite + Unpin> Socket<S> {
    pub(super) fn new(socket: S) -> Self {
        Self(Rc::new(RefCell::new(Buffered { socket, unsent: BytesMut::new(), is_large: false })))
    }

    /// Sends all that was written.
    pub(super) fn poll_send(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let buffered = &mut *self.0.borrow_mut();
        ready!(buffered.poll_empty(context))?;
        if std::mem::take(&mut buffered.is_large) {
            buffered.unsent = BytesMut::new();
        }
        Pin::new(&mut buffered.socket).poll_flush(context)
    }
}

impl<S: AsyncWrite + Unpin> Buffered<S> {
    fn poll_empty(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.socket).poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.unsent.advance(count),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S> Clone for Socket<S> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.borrow_mut().socket).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let buffered = &mut *self.0.borrow_mut();
        if buffered.unsent.len() + bytes.len() > MOST_BYTES {
            ready!(buffered.poll_empty(context))?;
        }
        if !buffered.is_large && buffered.unsent.len() + bytes.len() > KEPT_BYTES {
            // Growing step by step would copy the bytes several times.
            buffered.unsent.reserve(MOST_BYTES - buffered.unsent.len());
            buffered.is_large = true;
        }
        buffered.unsent.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(context))?;
        Pin::new(&mut self.0.borrow_mut().socket).poll_shutdown(context)
    }
}
