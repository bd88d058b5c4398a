//! A connection, plain or TLS, with timeouts for its handshake, its first bytes and stalled writes.
//!
//! All ports use this one type, because hyper's connection code is compiled once for each.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Sleep, sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::either::Either;
use tonic::transport::server::{Connected, TcpConnectInfo};

use super::{Settings, slots::Slot};
use crate::certificates::log_refusal;

/// What an HTTP/2 client sends first. Any other bytes mean HTTP/1.1.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// An open connection. It runs no timer once the protocol is known, as long as writes succeed at once.
#[derive(Debug)]
pub struct Socket {
    stream: Either<TcpStream, Box<TlsStream<TcpStream>>>,
    /// Until the protocol is known: the missing part of the preface, and the timeout for it.
    preface: Option<(&'static [u8], Pin<Box<Sleep>>)>,
    http2: bool,
    write_timeout: Option<Duration>,
    stalled: Option<Pin<Box<Sleep>>>,
    /// An upgrade takes the socket along, and with it this slot.
    _slot: Option<Arc<Slot>>,
}

impl Socket {
    /// Performs the TLS handshake if the port has TLS. Returns `None` if it fails or times out.
    pub async fn open(tcp: TcpStream, slot: Arc<Slot>, settings: &Settings) -> Option<Self> {
        let stream = match settings.tls.clone() {
            None => Either::Left(tcp),
            Some(tls) => {
                let handshake = async {
                    tcp.readable().await?;
                    let _permit = match &settings.handshakes {
                        Some(handshakes) => handshakes.acquire().await.ok(),
                        None => None,
                    };
                    TlsAcceptor::from(tls).accept(tcp).await
                };
                let stream = timeout(settings.timeouts.handshake, handshake).await.ok()?;
                Either::Right(Box::new(
                    stream.inspect_err(|error| log_refusal(slot.address.ip(), error)).ok()?,
                ))
            }
        };
        Some(Self {
            stream,
            preface: Some((PREFACE, Box::pin(sleep(settings.timeouts.preface)))),
            http2: settings.http2,
            write_timeout: settings.timeouts.write,
            stalled: None,
            _slot: settings.upgrades_keep_slot.then_some(slot),
        })
    }

    pub(super) fn has_client_certificate(&self) -> bool {
        let Either::Right(tls) = &self.stream else { return false };
        tls.get_ref().1.peer_certificates().is_some_and(|chain| !chain.is_empty())
    }

    /// Passes on the result of a write, or fails if writes have stalled for too long.
    fn limit_stall<T>(&mut self, cx: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        let (Poll::Pending, Some(limit)) = (&poll, self.write_timeout) else {
            self.stalled = None;
            return poll;
        };
        ready!(self.stalled.get_or_insert_with(|| Box::pin(sleep(limit))).as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let (this, before) = (self.get_mut(), buf.filled().len());
        let poll = Pin::new(&mut this.stream).poll_read(cx, buf);
        let Some((missing, limit)) = &mut this.preface else { return poll };
        if poll.is_pending() {
            ready!(limit.as_mut().poll(cx));
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        let new = &buf.filled()[before..];
        if !this.http2 && new.starts_with(missing) {
            // hyper-util ignores `http1_only` on connections that allow upgrades.
            return Poll::Ready(Err(io::Error::other("this port does not serve HTTP/2")));
        }
        match missing.strip_prefix(new) {
            Some(rest) if !rest.is_empty() => *missing = rest,
            _ => this.preface = None,
        }
        poll
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.limit_stall(cx, poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.limit_stall(cx, poll)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_flush(cx);
        self.limit_stall(cx, poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.limit_stall(cx, poll)
    }
}

/// Lets tonic's server take these connections.
impl Connected for Socket {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        match &self.stream {
            Either::Left(tcp) => tcp.connect_info(),
            Either::Right(tls) => tls.get_ref().0.connect_info(),
        }
    }
}
