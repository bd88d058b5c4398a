//! Reads the management plugin's HTTP API. AMQP 0-9-1 shows neither nodes nor policies.

use std::io;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use queuebench_http::Request;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::RabbitmqConfig;
use super::address::Route;
use crate::wire::{self, Stream};

/// The JSON at `/api/PATH`; `None` if the address names no plugin, or the user may not see it.
pub(super) async fn get<T: DeserializeOwned>(
    config: &RabbitmqConfig,
    route: &Route,
    path: &str,
) -> io::Result<Option<T>> {
    let Some(url) = &route.management else { return Ok(None) };
    let host = &url.hosts[0];
    let prefix = url.path.as_ref().map_or(String::new(), |path| format!("/{}", path.trim_end_matches('/')));
    let login = BASE64_STANDARD.encode(format!("{}:{}", config.user, config.password()));
    let request = Request::new("GET", host, &format!("{prefix}/api/{path}"))
        .with_authorization(&format!("Basic {login}"));
    let exchange = async {
        let stream = wire::connect(host).await?;
        let stream: Box<dyn Stream> = match url.scheme.as_str() {
            "https" => {
                route.tls(config.tls.clone().unwrap_or_default()).secure(stream, host, route.verify).await?
            }
            _ => Box::new(stream),
        };
        request.send_over(stream).await
    };
    let response = timeout(config.answer_timeout(), exchange).await??;
    match response.status.as_u16() {
        401 | 403 => Ok(None),
        _ => Ok(Some(serde_json::from_slice(&response.success()?)?)),
    }
}
