//! HTTP/1.1 on bare connections, for clients that time their own requests.
//!
//! No pool and no retries: the caller decides what a broken connection means. Every call ends within its limit.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, Connection, SendRequest};
use hyper::{Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a connection may take to be made.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// The sending half of a connection; it carries one request at a time.
pub type Sender = SendRequest<Full<Bytes>>;

/// Connects to `target`. Requests make progress only while the connection is polled.
async fn connect(target: &str) -> Result<(Sender, Connection<TokioIo<TcpStream>, Full<Bytes>>), String> {
    let failed = |error: &dyn Display| format!("{target}: {error}");
    let stream = timeout(CONNECT_LIMIT, TcpStream::connect(target)).await;
    let stream = stream.map_err(|_| failed(&"no connection in time"))?.map_err(|e| failed(&e))?;
    stream.set_nodelay(true).map_err(|e| failed(&e))?;
    http1::handshake(TokioIo::new(stream)).await.map_err(|e| failed(&e))
}

/// Opens a connection, and drives it on the caller's local task set.
pub async fn open(target: &str) -> Result<Sender, String> {
    let (sender, connection) = connect(target).await?;
    // The task ends when the sender is dropped. The request in flight gets any connection error.
    tokio::task::spawn_local(connection);
    Ok(sender)
}

/// Sends one GET on a new connection; returns the status and the whole body.
pub async fn ask(target: &str, path: &str, limit: Duration) -> Result<(StatusCode, Bytes), String> {
    let failed = |error: &dyn Display| format!("{target}: {error}");
    let exchange = async {
        let (mut sender, connection) = connect(target).await?;
        let request = Request::get(path).header(header::HOST, target).body(Full::default());
        let request = request.map_err(|e| failed(&e))?;
        let talk = async move {
            let response = sender.send_request(request).await?;
            let status = response.status();
            Ok::<_, hyper::Error>((status, response.into_body().collect().await?.to_bytes()))
        };
        // The connection ends when the sender is dropped, after the whole response is read.
        let (answer, _) = join(talk, connection).await;
        answer.map_err(|e| failed(&e))
    };
    timeout(limit, exchange).await.map_err(|_| failed(&format_args!("no answer within {limit:?}")))?
}
