//! All four services in this process, each on loopback ports of its own, for tests and for embedding.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::config::Settings;
use super::gateway::{self, Gateway};
use super::grpc::{self, GrpcServer};
use super::ingest::{self, Ingest};
use super::processor::{self, Parts, Processing, Processor, ShutdownError};
use queuebench_queue::Queue;

/// Shutdown deadline for the running services when a later one fails to start.
const SHUTDOWN_DEADLINE: Duration = Duration::from_secs(5);

/// The pipeline could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The processor failed to start.
    #[error(transparent)]
    Processor(#[from] processor::StartError),
    /// The gRPC server failed to start.
    #[error("cannot start the gRPC server: {0}")]
    Grpc(#[from] grpc::StartError),
    /// The gateway or the ingest service failed to start.
    #[error("cannot start the {service}: {source}")]
    Front {
        /// Which one.
        service: &'static str,
        /// The I/O error.
        source: io::Error,
    },
}

/// Gateway, gRPC server, ingest service and processor, connected.
#[derive(Debug)]
pub struct Embedded {
    /// The entry point for HTTP clients.
    pub gateway: Gateway,
    /// The entry point for gRPC clients.
    pub grpc: GrpcServer,
    /// The ingest service, which the gateway calls.
    pub ingest: Ingest,
    /// The processor, which the other three call.
    pub processor: Processor,
}

/// Starts all four services, the processor first. Replaces the hosts, ports and URLs in `settings` and uses the rest.
///
/// # Errors
/// When a service fails to start. The services that already run are shut down.
pub async fn start(mut settings: Settings) -> Result<Embedded, StartError> {
    on_loopback(&mut settings);
    let processor = processor::start(settings.processor.clone()).await?;
    start_front(settings, processor).await
}

/// Like [`start`], with the caller's processing.
///
/// # Errors
/// As [`start`].
pub async fn start_processing<P: Processing>(
    mut settings: Settings,
    processing: P,
) -> Result<Embedded, StartError> {
    on_loopback(&mut settings);
    let processor = processor::start_processing(settings.processor.clone(), processing).await?;
    start_front(settings, processor).await
}

/// Starts all four services over the caller's queue and processing.
///
/// # Errors
/// As [`start`].
pub async fn start_with<Q: Queue, P: Processing>(
    mut settings: Settings,
    parts: Parts<Q, P>,
) -> Result<Embedded, StartError> {
    on_loopback(&mut settings);
    let processor = processor::start_with(settings.processor.clone(), parts).await?;
    start_front(settings, processor).await
}

/// Starts the other three services in front of `processor`.
async fn start_front(mut settings: Settings, processor: Processor) -> Result<Embedded, StartError> {
    let url = |address: SocketAddr| format!("http://{address}");
    settings.ingest.processor.url = url(processor.address());
    let failed = |service| move |source| StartError::Front { service, source };
    let ingest = match ingest::start(settings.ingest).await {
        Ok(ingest) => ingest,
        Err(error) => {
            stop_processor(&processor).await;
            return Err(failed("ingest service")(error));
        }
    };
    settings.gateway.ingest.url = url(ingest.address());
    settings.gateway.processor.url = url(processor.address());
    settings.grpc.processor.url = url(processor.address());
    let entry_points = async {
        let grpc = grpc::start(settings.grpc).await?;
        match gateway::start(settings.gateway).await {
            Ok(gateway) => Ok::<_, StartError>((gateway, grpc)),
            Err(error) => {
                grpc.shutdown(SHUTDOWN_DEADLINE).await;
                Err(failed("gateway")(error))
            }
        }
    };
    match entry_points.await {
        Ok((gateway, grpc)) => Ok(Embedded { gateway, grpc, ingest, processor }),
        Err(error) => {
            ingest.shutdown(SHUTDOWN_DEADLINE).await;
            stop_processor(&processor).await;
            Err(error)
        }
    }
}

async fn stop_processor(processor: &Processor) {
    if let Err(error) = processor.shutdown(SHUTDOWN_DEADLINE).await {
        tracing::warn!(%error, "cannot stop the processor after a failed start");
    }
}

fn on_loopback(settings: &mut Settings) {
    settings.grpc.address = (std::net::Ipv4Addr::LOCALHOST, 0).into();
    for server in [
        &mut settings.gateway.server,
        &mut settings.ingest.server,
        &mut settings.processor.server,
        &mut settings.grpc.http,
    ] {
        server.host = std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
        server.port = 0;
    }
    for tls in [&mut settings.gateway.tls, &mut settings.grpc.tls].into_iter().flatten() {
        tls.port = 0;
    }
    settings.gateway.metrics_port = settings.gateway.metrics_port.map(|_| 0);
}

impl Embedded {
    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        self.gateway.address()
    }

    /// Shuts the services down, the processor last, so that every acknowledged message is processed. Each service gets
    /// the remainder of `deadline`.
    ///
    /// # Errors
    /// When the processor had to stop before everything was done.
    pub async fn shutdown(&self, deadline: Duration) -> Result<(), ShutdownError> {
        let until = std::time::Instant::now() + deadline;
        let left = || until.saturating_duration_since(std::time::Instant::now());
        let gateway = self.gateway.shutdown(left()).await;
        let grpc = self.grpc.shutdown(left()).await;
        let ingest = self.ingest.shutdown(left()).await;
        self.processor.shutdown(left()).await?;
        if gateway && grpc && ingest { Ok(()) } else { Err(ShutdownError::Requests) }
    }
}
