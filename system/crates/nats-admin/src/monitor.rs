//! The server's monitoring port. Only it reports whether the server syncs before it acknowledges.

use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Answer;

/// The read limit for the monitoring page, which is normally a few kilobytes.
const MAX_PAGE_BYTES: u64 = 1 << 20;

/// JetStream's page of the monitoring port at `url`. The server's settings are under `config`.
pub fn jetstream_page(url: &str, limit: Duration) -> Answer<'_, Value> {
    Box::pin(async move {
        let page = tokio::time::timeout(limit, get(url, "/jsz?config=1"))
            .await
            .map_err(|_| format!("{url} did not answer within {limit:?}"))?
            .map_err(|reason| format!("{url}: {reason}"))?;
        serde_json::from_str(&page).map_err(|error| format!("{url} gave no monitoring page: {error}"))
    })
}

async fn get(url: &str, path: &str) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
    let authority = url
        .strip_prefix("http://")
        .map(|rest| rest.trim_end_matches('/'))
        .filter(|rest| rest.contains(':') && !rest.contains('/'))
        .ok_or("must look like http://host:port")?;
    let mut stream = TcpStream::connect(authority).await?;
    // With HTTP/1.0 the response is not chunked and ends when the connection closes.
    let request = format!("GET {path} HTTP/1.0\r\nHost: {authority}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.take(MAX_PAGE_BYTES).read_to_string(&mut answer).await?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(format!("answered {:?}", answer.lines().next().unwrap_or_default()).into()),
    }
}
