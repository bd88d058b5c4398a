//! The server's monitoring port. Only it reports whether the server syncs before it acknowledges.

use std::time::Duration;

use bytes::Bytes;
use queuebench_http::Request;
use serde_json::Value;
use url::Url;

use crate::Answer;

/// JetStream's page of the monitoring port at `url`. The server's settings are under `config`.
pub fn jetstream_page(url: &str, limit: Duration) -> Answer<'_, Value> {
    page(url, "/jsz?config=1", limit)
}

/// The general page of the monitoring port at `url`, which has the server's limits and their use.
pub fn server_page(url: &str, limit: Duration) -> Answer<'_, Value> {
    page(url, "/varz", limit)
}

fn page<'a>(url: &'a str, path: &'static str, limit: Duration) -> Answer<'a, Value> {
    Box::pin(async move {
        // The error does not quote the text, which may hold a password.
        let server = host_and_port(url).ok_or("must look like http://host:port")?;
        let page = tokio::time::timeout(limit, get(&server, path))
            .await
            .map_err(|_| format!("{url} did not answer within {limit:?}"))?
            .map_err(|reason| format!("{url}: {reason}"))?;
        serde_json::from_slice(&page).map_err(|error| format!("{url} gave no monitoring page: {error}"))
    })
}

/// `None` unless `text` is an `http://` URL without a log-in, a path and a query.
fn host_and_port(text: &str) -> Option<String> {
    let url = Url::parse(text).ok()?;
    let has_login = !url.username().is_empty() || url.password().is_some();
    let has_path = !url.path().trim_matches('/').is_empty();
    if url.scheme() != "http" || has_login || has_path || url.query().is_some() {
        return None;
    }
    Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?))
}

async fn get(server: &str, path: &str) -> std::io::Result<Bytes> {
    Request::new("GET", server, path).send().await?.success()
}
