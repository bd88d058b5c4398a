//! The connections of one producer. It opens one only when all are busy, and keeps each for the next request.
//!
//! hyper-util's pool has no bound, and puts all requests of HTTP/2 on one connection, where they wait for its streams.

use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::TrySendError;
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, Response, Uri};
use parking_lot::Mutex;

use super::connect::{Connection, Connector, Exclusive, Multiplexed, STREAMS_MAX};
use super::reply::Reply;
use crate::clock;
use crate::description::service::IdPlace;

/// How often a request is sent again. A server that turns every request away should not get a flood.
const REPEATS_MAX: u64 = 10;

pub(super) struct Pool {
    connector: Arc<Connector>,
    host: HeaderValue,
    connections_max: usize,
    is_http2: bool,
    /// The last one is used first, so that few are busy and the server closes the others.
    idle: Mutex<Vec<Exclusive>>,
    multiplexed: Mutex<Vec<Arc<Multiplexed>>>,
    /// Held while a connection of HTTP/2 is opened, since it serves the requests that come meanwhile too.
    opening: tokio::sync::Mutex<()>,
}

impl Pool {
    /// Opens the first connection, which shows the protocol.
    pub(super) async fn open(connector: Arc<Connector>, connections_max: usize) -> io::Result<Self> {
        let first = connector.connect().await?;
        let pool = Self {
            host: connector.origin.authority.as_str().parse().map_err(io::Error::other)?,
            connector,
            connections_max,
            is_http2: matches!(first, Connection::Http2(_)),
            idle: Mutex::default(),
            multiplexed: Mutex::default(),
            opening: tokio::sync::Mutex::default(),
        };
        match first {
            Connection::Http1(exclusive) => pool.idle.lock().push(exclusive),
            Connection::Http2(shared) => pool.multiplexed.lock().push(shared),
        }
        Ok(pool)
    }

    pub(super) fn protocol(&self) -> &'static str {
        if self.is_http2 { "HTTP/2" } else { "HTTP/1.1" }
    }

    /// How many requests it can carry at once. The caller must not start more.
    pub(super) fn capacity(&self) -> usize {
        if self.is_http2 { self.connections_max * STREAMS_MAX } else { self.connections_max }
    }

    /// Sends a request, and reads its response. It is sent again only if HTTP/2 proves that the server has not processed
    /// it, which `repeats` counts.
    pub(super) async fn exchange(
        &self,
        mut request: Request<Full<Bytes>>,
        id_from: Option<&IdPlace>,
        repeats: &mut u64,
    ) -> Reply {
        loop {
            let (mut connection, is_new) = match self.take().await {
                Ok(taken) => taken,
                Err(error) => return Reply::NoConnection(error),
            };
            let reply = match &mut connection {
                Connection::Http1(Exclusive { sender, driver, idle }) => {
                    // This also shows whether the server has closed the connection while it was idle.
                    if let Err(error) = driver.run_until(sender.ready()).await {
                        if is_new {
                            return Reply::broken(&error);
                        }
                        continue;
                    }
                    request.headers_mut().entry(HOST).or_insert_with(|| self.host.clone());
                    let response = sender.try_send_request(request).inspect_ok(|response| {
                        idle.note_announcement(response.headers());
                    });
                    driver.run_until(read(response, id_from)).await
                }
                Connection::Http2(shared) => {
                    self.name_server_in_uri(&mut request);
                    let reply = read(shared.sender.clone().try_send_request(request.clone()), id_from).await;
                    if *repeats < REPEATS_MAX && reply.as_ref().is_err_and(|it| is_unprocessed(it.error())) {
                        *repeats += 1;
                        continue;
                    }
                    reply
                }
            };
            match reply {
                Ok(reply) => {
                    if let Connection::Http1(mut exclusive) = connection {
                        exclusive.idle.since = clock::now();
                        self.idle.lock().push(exclusive);
                    }
                    return reply;
                }
                Err(mut error) => match error.take_message() {
                    // The server had closed an idle connection. No byte of the request has left, so this is no retry.
                    Some(unsent) if !is_new => request = unsent,
                    _ => return Reply::broken(&error.into_error()),
                },
            }
        }
    }

    /// Returns a connection with room for a request, and whether it is new.
    async fn take(&self) -> io::Result<(Connection, bool)> {
        if !self.is_http2 {
            return match self.take_idle() {
                Some(exclusive) => Ok((Connection::Http1(exclusive), false)),
                None => Ok((self.connector.connect().await?, true)),
            };
        }
        if let Some(shared) = self.shared_with_room() {
            return Ok((Connection::Http2(shared), false));
        }
        let _opening = self.opening.lock().await;
        if let Some(shared) = self.shared_with_room() {
            return Ok((Connection::Http2(shared), false));
        }
        let connection = self.connector.connect().await?;
        if let Connection::Http2(shared) = &connection {
            self.multiplexed.lock().push(Arc::clone(shared));
        }
        Ok((connection, true))
    }

    /// Closes those connections on the way that their server may be closing just now.
    fn take_idle(&self) -> Option<Exclusive> {
        let mut idle = self.idle.lock();
        std::iter::from_fn(|| idle.pop()).find(|it| !it.idle.may_end(clock::now()))
    }

    /// Returns `None` if a further connection of HTTP/2 is needed and allowed.
    fn shared_with_room(&self) -> Option<Arc<Multiplexed>> {
        let mut all = self.multiplexed.lock();
        all.retain(|shared| !shared.sender.is_closed());
        let requests = |shared: &&Arc<Multiplexed>| Arc::strong_count(shared) - 1;
        match all.iter().find(|shared| requests(shared) < shared.streams.load(Relaxed)) {
            // The server allows fewer streams than is usual, so the request waits for one.
            None if all.len() >= self.connections_max => all.iter().min_by_key(requests).cloned(),
            found => found.cloned(),
        }
    }

    /// HTTP/2 has no `Host` header.
    fn name_server_in_uri(&self, request: &mut Request<Full<Bytes>>) {
        let origin = &self.connector.origin;
        let own_host = request.headers_mut().remove(HOST).and_then(|host| host.as_bytes().try_into().ok());
        let mut parts = std::mem::take(request.uri_mut()).into_parts();
        parts.scheme = Some(origin.scheme.clone());
        parts.authority = own_host.or(parts.authority).or_else(|| Some(origin.authority.clone()));
        *request.uri_mut() = Uri::from_parts(parts).expect("it has a scheme, an authority and a path");
    }
}

/// Whether the server has refused the request's stream, or has ended the connection before that stream (RFC 9113, 8.7).
fn is_unprocessed(error: &hyper::Error) -> bool {
    let Some(cause) = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>()) else {
        return false;
    };
    let orderly = if cause.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM };
    cause.is_remote() && cause.reason() == Some(orderly)
}

type SendError = TrySendError<Request<Full<Bytes>>>;

/// Waits for a response, and reads it to its end.
#[expect(clippy::result_large_err, reason = "hyper's error gives back the request that it has not sent")]
async fn read(
    response: impl Future<Output = Result<Response<Incoming>, SendError>>,
    id_from: Option<&IdPlace>,
) -> Result<Reply, SendError> {
    Ok(Reply::read(response.await?, id_from).await)
}
