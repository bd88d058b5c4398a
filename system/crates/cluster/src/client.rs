//! The HTTP client between nodes: small JSON bodies, a timeout per request, and a limit on response size.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use queuebench_service::telemetry::redact;
use rustls::ClientConfig;
use serde::{Serialize, de::DeserializeOwned};

use queuebench_raft::{timing::Timing, tls::connector::Connector};

/// Maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Carries the responder's Raft id, which exposes another node running under a member's name.
pub(super) const RAFT_ID_HEADER: &str = "x-cluster-raft-id";

/// A request got no usable response.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClientError {
    #[error("{address} did not answer within {waited:?}")]
    Timeout { address: String, waited: Duration },
    #[error("{address} could not be asked: {reason}")]
    Broken { address: String, reason: String },
    #[error("{address} answered {status}: {text}")]
    Status { address: String, status: StatusCode, text: String },
}

pub(super) struct PeerResponse {
    pub(super) status: StatusCode,
    pub(super) raft_id: Option<u64>,
    pub(super) body: Bytes,
}

#[derive(Clone)]
pub(super) struct PeerClient {
    client: Client<Connector, Full<Bytes>>,
    scheme: &'static str,
    secret: Option<String>,
    /// Callers scale their limits with it.
    pub(super) timing: Timing,
}

queuebench_service::redacted_debug!(PeerClient { client, scheme, secret: redact::secret, timing });

impl PeerClient {
    pub(super) fn new(secret: Option<String>, tls: Option<Arc<ClientConfig>>, timing: Timing) -> Self {
        let scheme = if tls.is_some() { "https" } else { "http" };
        let client = Client::builder(TokioExecutor::new()).build(Connector::new(tls).with_timing(timing));
        Self { client, scheme, secret, timing }
    }

    /// A client over the same connections that sends no secret.
    pub(super) fn without_secret(&self) -> Self {
        Self { secret: None, ..self.clone() }
    }

    async fn send(
        &self,
        method: Method,
        address: &str,
        path: &str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<PeerResponse, ClientError> {
        let broken = |reason: String| ClientError::Broken { address: address.to_owned(), reason };
        let mut request = Request::builder().method(method).uri(format!("{}://{address}{path}", self.scheme));
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        if let Some(secret) = &self.secret {
            request = request.header(header::AUTHORIZATION, format!("Bearer {secret}"));
        }
        let request = request.body(Full::new(body)).map_err(|error| broken(error.to_string()))?;
        let exchange = async {
            let response = self.client.request(request).await;
            let response = response.map_err(|error| broken(queuebench_raft::program::reason(&error)))?;
            let (parts, body) = response.into_parts();
            let read = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
            let body = read.map_err(|error| broken(error.to_string()))?.to_bytes();
            let raft_id = parts.headers.get(RAFT_ID_HEADER).and_then(|id| id.to_str().ok()?.parse().ok());
            Ok(PeerResponse { status: parts.status, raft_id, body })
        };
        let timeout = || ClientError::Timeout { address: address.to_owned(), waited: deadline };
        tokio::time::timeout(deadline, exchange).await.unwrap_or_else(|_| Err(timeout()))
    }

    pub(super) async fn get(
        &self,
        address: &str,
        path: &str,
        deadline: Duration,
    ) -> Result<PeerResponse, ClientError> {
        self.send(Method::GET, address, path, Bytes::new(), deadline).await
    }

    pub(super) async fn post(
        &self,
        address: &str,
        path: &str,
        body: &(impl Serialize + Sync),
        deadline: Duration,
    ) -> Result<PeerResponse, ClientError> {
        let broken = |reason| ClientError::Broken { address: address.to_owned(), reason };
        let body = serde_json::to_vec(body).map_err(|error| broken(error.to_string()))?;
        self.send(Method::POST, address, path, body.into(), deadline).await
    }

    /// Posts JSON and parses the body of a successful response.
    pub(super) async fn ask<A: DeserializeOwned>(
        &self,
        address: &str,
        path: &str,
        body: &(impl Serialize + Sync),
        deadline: Duration,
    ) -> Result<A, ClientError> {
        let answer = self.post(address, path, body, deadline).await?;
        if !answer.status.is_success() {
            let text = String::from_utf8_lossy(&answer.body).into_owned();
            return Err(ClientError::Status { address: address.to_owned(), status: answer.status, text });
        }
        serde_json::from_slice(&answer.body)
            .map_err(|error| ClientError::Broken { address: address.to_owned(), reason: error.to_string() })
    }
}
