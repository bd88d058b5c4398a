//! Plain HTTP/1.1 to the next service over pooled connections.
//!
//! Bounds: idle connections per host, their age, the size of an answer, and each call's deadline.

use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::Response;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use queuebench_queue::with_causes;
use tokio::time::Instant;

use super::PlainRequest;
use crate::call_error::CallError;
use crate::config::{Resolver, UpstreamConfig};

/// Largest answer that is taken.
const MAX_ANSWER_BYTES: usize = 8 << 20;

#[derive(Clone, Debug)]
pub(super) struct PlainClient(Client<HttpConnector<ResolverAdapter>, Full<Bytes>>);

/// Adapts the configured resolver to hyper's client.
#[derive(Clone, Debug)]
struct ResolverAdapter(Resolver);

impl tower::Service<Name> for ResolverAdapter {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let resolving = self.0.resolve(name.as_str());
        Box::pin(async move {
            // The client puts in the port.
            let addresses: Vec<_> =
                resolving.await?.into_iter().map(|address| SocketAddr::new(address, 0)).collect();
            Ok(addresses.into_iter())
        })
    }
}

impl PlainClient {
    pub(super) fn new(config: &UpstreamConfig) -> Self {
        let mut connector = HttpConnector::new_with_resolver(ResolverAdapter(config.resolver.clone()));
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(config.connect_timeout()));
        Self(
            Client::builder(TokioExecutor::new())
                .pool_timer(TokioTimer::new())
                // Shorter than the processor's idle timeout of 5 s, so that a request cannot race with the close.
                .pool_idle_timeout(Duration::from_secs(3))
                .pool_max_idle_per_host(100)
                .build(connector),
        )
    }

    pub(super) async fn send(
        &self,
        request: PlainRequest,
        deadline: Instant,
    ) -> Result<Response<Bytes>, CallError> {
        let call = async {
            let answer = self.0.request(request).await.map_err(|error| {
                let reason = with_causes(&error);
                if error.is_connect() { CallError::Unreachable(reason) } else { CallError::Lost(reason) }
            })?;
            let (head, body) = answer.into_parts();
            let body = Limited::new(body, MAX_ANSWER_BYTES)
                .collect()
                .await
                .map_err(|error| CallError::Lost(error.to_string()))?;
            Ok(Response::from_parts(head, body.to_bytes()))
        };
        tokio::time::timeout_at(deadline, call).await.unwrap_or(Err(CallError::TimedOut))
    }
}
