//! Checks the bearer token of gRPC calls. The health service is exempt, because probes carry no token.

use std::sync::Arc;

use tonic::service::Interceptor;
use tonic::{Request, Status};

use crate::guard::Guard;
use queuebench_service::telemetry::metrics::{Counter, Registry};

#[derive(Clone, Debug)]
pub(super) struct Authenticator {
    guard: Arc<Guard>,
    refused: Counter,
}

impl Authenticator {
    pub(super) fn new(guard: &Arc<Guard>, registry: &Registry) -> Self {
        let labels = [("reason", "unauthorized")];
        let refused = registry.counter("grpc_refused_total", "Calls refused before processing.", &labels);
        Self { guard: Arc::clone(guard), refused }
    }
}

impl Interceptor for Authenticator {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        if self.guard.is_authorized(request.metadata().as_ref()) {
            return Ok(request);
        }
        self.refused.increment();
        Err(Status::unauthenticated("Unauthorized"))
    }
}
