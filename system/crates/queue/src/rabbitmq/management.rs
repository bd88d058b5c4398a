//! Reads the management plugin's HTTP API. AMQP 0-9-1 shows neither nodes nor policies.

use std::io;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::RabbitmqConfig;
use super::address::Route;
use crate::wire::{self, Stream};

const PAGE_BYTES_MAX: u64 = 16 << 20;

/// The list at `/api/PATH`; `None` if the address names no plugin, or the user may not see the list.
pub(super) async fn list(
    config: &RabbitmqConfig,
    route: &Route,
    path: &str,
) -> io::Result<Option<Vec<Value>>> {
    let Some(url) = &route.management else { return Ok(None) };
    let host = &url.hosts[0];
    let prefix = url.path.as_ref().map_or(String::new(), |path| format!("/{}", path.trim_end_matches('/')));
    let login = BASE64_STANDARD.encode(format!("{}:{}", config.user, config.password()));
    // With HTTP/1.0 the response is not chunked, and ends with the connection.
    let request =
        format!("GET {prefix}/api/{path} HTTP/1.0\r\nHost: {host}\r\nAuthorization: Basic {login}\r\n\r\n");
    let mut page = Vec::new();
    let exchange = async {
        let stream = wire::connect(host).await?;
        let mut stream: Box<dyn Stream> = match url.scheme.as_str() {
            "https" => {
                route.tls(config.tls.clone().unwrap_or_default()).secure(stream, host, route.verify).await?
            }
            _ => Box::new(stream),
        };
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        stream.take(PAGE_BYTES_MAX).read_to_end(&mut page).await
    };
    match timeout(config.answer_timeout(), exchange).await? {
        // Many servers close a TLS connection without notice.
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
        _ => {}
    }
    let page = String::from_utf8_lossy(&page);
    let (head, body) = page.split_once("\r\n\r\n").unwrap_or_default();
    match head.split(' ').nth(1) {
        Some("200") => Ok(Some(serde_json::from_str(body)?)),
        Some("401" | "403") => Ok(None),
        _ => Err(io::Error::other(format!("it answered {:?}", head.lines().next().unwrap_or_default()))),
    }
}
