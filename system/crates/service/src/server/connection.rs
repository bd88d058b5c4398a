//! Serves one connection, from its handshake to its graceful shutdown.

use std::{
    convert::Infallible,
    future::pending,
    pin::pin,
    sync::{Arc, Once},
};

use http::{HeaderValue, Request, StatusCode, Version, header::CONNECTION};
use http_body_util::BodyExt as _;
use hyper::{
    body::{Body as _, Incoming},
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio_util::sync::CancellationToken;

use super::{Accepted, Handler, Peer, Remote, Settings, Socket, idle::IdleTracker, slots::Slot};

pub(super) async fn serve(
    Accepted { tcp, slot, evicted }: Accepted,
    settings: Arc<Settings>,
    handler: impl Handler,
    stop: CancellationToken,
) {
    let serving = async {
        let opening = Socket::open(tcp, slot.clone(), &settings);
        if let Some(Some(socket)) = stop.run_until_cancelled(opening).await {
            serve_requests(socket, &slot, &settings, handler, &stop).await;
        }
    };
    tokio::select! {
        Ok(()) = evicted => tracing::debug!(address = %slot.address, "closed a silent connection to admit a new one"),
        () = serving => {}
    }
}

async fn serve_requests(
    socket: Socket,
    slot: &Slot,
    settings: &Settings,
    handler: impl Handler,
    stop: &CancellationToken,
) {
    let remote = Remote { address: slot.address, certified: socket.has_client_certificate() };
    let peer = Peer { remote, over_limit: slot.over_limit };
    let tracker = settings.timeouts.idle.map(|timeouts| IdleTracker::new(timeouts, peer.over_limit));
    let first_request = Once::new();
    let service = service_fn(|request: Request<Incoming>| {
        first_request.call_once(|| slot.protect_from_eviction());
        let (handler, in_flight) = (handler.clone(), tracker.as_ref().map(IdleTracker::begin));
        async move {
            let closes = peer.over_limit && request.version() < Version::HTTP_2;
            let mut response = handler.respond(peer, request).await;
            if closes && response.status() != StatusCode::SWITCHING_PROTOCOLS {
                response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            }
            // A streaming response stays in flight until its end. `map_err` only makes the body own the guard.
            let in_flight = in_flight.filter(|_| response.body().size_hint().exact().is_none());
            Ok::<_, Infallible>(response.map(|body| {
                body.map_err(move |error| {
                    let _in_flight = &in_flight;
                    error
                })
            }))
        }
    });
    let idle = || async {
        match &tracker {
            Some(tracker) => tracker.timed_out().await,
            None => pending().await,
        }
    };
    let mut connection = pin!(settings.http.serve_connection_with_upgrades(TokioIo::new(socket), service));
    let mut ended = tokio::select! {
        ended = connection.as_mut() => Some(ended),
        () = stop.cancelled() => None,
        () = idle() => None,
    };
    if ended.is_none() {
        connection.as_mut().graceful_shutdown();
        ended = tokio::select! {
            ended = connection => Some(ended),
            // The client has not even read its last response.
            () = idle() => None,
        };
    }
    if let Some(Err(error)) = ended {
        tracing::debug!(%error, address = %remote.address, "connection ended with an error");
    }
}
