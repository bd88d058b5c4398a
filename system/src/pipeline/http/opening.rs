//! A timeout for the first bytes of a connection, which identify its protocol.
//!
//! HTTP/2 begins with a fixed preface of 24 bytes, and no other layer limits the wait for it. A client that sends other
//! bytes speaks HTTP/1.1, where the header timeout applies.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::places::ConnectionSlot;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Wraps a connection and holds its slot. Costs nothing once the protocol is known.
#[derive(Debug)]
pub(crate) struct PrefaceTimeout<T> {
    inner: T,
    /// The preface bytes received so far, and the timeout for the rest.
    waiting: Option<(usize, Pin<Box<Sleep>>)>,
    _slot: Arc<ConnectionSlot>,
}

impl<T> PrefaceTimeout<T> {
    pub(crate) fn new(inner: T, slot: Arc<ConnectionSlot>, limit: Duration) -> Self {
        Self { inner, waiting: Some((0, Box::pin(tokio::time::sleep(limit)))), _slot: slot }
    }

    pub(crate) fn get_ref(&self) -> &T {
        &self.inner
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for PrefaceTimeout<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let poll = Pin::new(&mut self.inner).poll_read(cx, buf);
        let Some((seen, limit)) = &mut self.waiting else { return poll };
        if poll.is_pending() {
            ready!(limit.as_mut().poll(cx));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let (new, rest) = (&buf.filled()[before..], &PREFACE[*seen..]);
        if new.len() < rest.len() && rest.starts_with(new) {
            *seen += new.len();
        } else {
            self.waiting = None;
        }
        poll
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for PrefaceTimeout<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}
