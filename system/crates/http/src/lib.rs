//! One HTTP request on a connection of its own, for probes and management calls. It is not for load.
//! This crate is internal, and any release may change it.
//!
//! The caller sets the time limit. No task is spawned, so dropping the future closes the connection. The futures are
//! boxed, so that hyper's client is compiled once.

use std::io;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join};
use http_body_util::{BodyExt as _, Limited};
use hyper::client::conn::http1;
use hyper::http::request::Builder;
use hyper::{StatusCode, header};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The longest body of a response. A large broker's list of queues takes some megabytes.
const BODY_BYTES_MAX: usize = 32 << 20;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A request that is not sent yet.
#[expect(missing_debug_implementations, reason = "it may hold a password")]
#[must_use]
pub struct Request {
    address: String,
    head: Builder,
    body: String,
}

impl Request {
    /// A request to the server at `address`, which is `HOST:PORT`.
    pub fn new(method: &str, address: &str, path: &str) -> Self {
        let head = Builder::new().method(method).uri(path);
        let head = head.header(header::HOST, address).header(header::CONNECTION, "close");
        Self { address: address.to_owned(), head, body: String::new() }
    }

    /// Adds an `Authorization` header.
    pub fn with_authorization(self, value: &str) -> Self {
        Self { head: self.head.header(header::AUTHORIZATION, value), ..self }
    }

    /// Adds a body of JSON.
    pub fn with_json(self, body: String) -> Self {
        Self { head: self.head.header(header::CONTENT_TYPE, "application/json"), body, ..self }
    }

    /// Connects without TLS, sends the request and reads the whole response.
    pub fn send(self) -> BoxFuture<'static, io::Result<Response>> {
        Box::pin(async move {
            let stream = TcpStream::connect(self.address.as_str()).await?;
            self.send_over(stream).await
        })
    }

    /// Like [`send`](Self::send), over a connection that the caller opened.
    pub fn send_over(
        self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> BoxFuture<'static, io::Result<Response>> {
        self.exchange(Box::new(stream))
    }

    fn exchange(self, stream: Box<dyn Stream>) -> BoxFuture<'static, io::Result<Response>> {
        Box::pin(async move {
            let request = self.head.body(self.body).map_err(io::Error::other)?;
            let (mut sender, connection) =
                http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
            let talk = async move {
                let (head, body) = sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
                let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(io::Error::other)?;
                Ok(Response { status: head.status, body: body.to_bytes() })
            };
            // The connection ends when the sender is dropped. An error that matters reaches the request too.
            join(talk, connection).await.0
        })
    }
}

/// A whole response.
#[derive(Debug)]
#[non_exhaustive]
pub struct Response {
    /// Its status.
    pub status: StatusCode,
    /// Its body, of at most 32 MiB.
    pub body: Bytes,
}

impl Response {
    /// The body of a successful response.
    ///
    /// # Errors
    /// When the status is not 2xx. The error quotes the start of the body, on one line.
    pub fn success(self) -> io::Result<Bytes> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let body = String::from_utf8_lossy(&self.body).replace(char::is_control, " ");
        Err(io::Error::other(format!("status {}: {:.200}", self.status.as_u16(), body.trim())))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex, repeat};

    use super::*;

    /// What the client makes of a server that sends `response` and closes the connection.
    async fn answered(mut response: impl AsyncRead + Unpin) -> io::Result<Bytes> {
        let (ours, mut theirs) = duplex(1 << 16);
        let server = async move {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n{}") {
                request.push(theirs.read_u8().await.unwrap());
            }
            let request = String::from_utf8(request).unwrap();
            for line in
                ["POST /a?b HTTP/1.1", "host: localhost:1", "authorization: Basic eA==", "content-length: 2"]
            {
                assert!(request.lines().any(|sent| sent == line), "{request}");
            }
            let _ = tokio::io::copy(&mut response, &mut theirs).await;
            let _ = theirs.shutdown().await;
        };
        let request = Request::new("POST", "localhost:1", "/a?b").with_authorization("Basic eA==");
        join(request.with_json("{}".to_owned()).send_over(ours), server).await.0?.success()
    }

    #[tokio::test]
    async fn a_body_is_read_in_each_framing() {
        for response in [
            "HTTP/1.0 200 OK\r\n\r\nabc",
            "HTTP/1.1 201 Created\r\ncontent-length: 3\r\n\r\nabc",
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n2\r\nbc\r\n0\r\n\r\n",
        ] {
            assert_eq!(answered(response.as_bytes()).await.unwrap(), "abc", "{response}");
        }
    }

    #[tokio::test]
    async fn a_refusal_is_quoted_on_one_line() {
        let error = answered(&b"HTTP/1.0 503 Busy\r\n\r\nno\nleader\n"[..]).await.unwrap_err();
        assert_eq!(error.to_string(), "status 503: no leader");
    }

    #[tokio::test]
    async fn a_response_that_is_foreign_cut_short_or_endless_is_an_error() {
        for response in ["", "INFO {}\r\n", "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nabc"] {
            assert!(answered(response.as_bytes()).await.is_err(), "{response}");
        }
        let error = answered(b"HTTP/1.0 200 OK\r\n\r\n".chain(repeat(b'a'))).await.unwrap_err();
        assert!(error.to_string().contains("limit"), "{error}");
    }
}
