//! One attempt at one member, which goes on for as long as it makes progress.
//!
//! There are three signs of progress: bytes of the response arrive, the other end acknowledges bytes of the request, or
//! the member says that it still receives or replicates the write. A dead or paused member gives none of them. Only Linux
//! tells what is acknowledged.

use std::{convert::Infallible, future::pending, time::Duration};

use bytes::Bytes;
use http::{Extensions, Method, Request};
use http_body_util::Full;
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use parking_lot::Mutex;
use queuebench_raft::tls::connector::Endpoints;
use tokio::time::{Instant, sleep, sleep_until};

use super::{HttpAnswer, HttpClient, HttpError, IDEMPOTENCY_KEY};
use crate::http::{PROGRESS, WriteProgress};

/// How often the socket is looked at within the patience.
const SAMPLES: u32 = 20;
/// How often the member is asked within the patience, at most.
const QUESTIONS: u32 = 8;

pub(super) struct Attempt<'a> {
    http: &'a HttpClient,
    member: &'a str,
    /// How long it may go without progress.
    patience: Duration,
    last_progress: Mutex<Instant>,
}

impl<'a> Attempt<'a> {
    pub(super) fn new(http: &'a HttpClient, member: &'a str, patience: Duration) -> Self {
        Self { http, member, patience, last_progress: Mutex::new(Instant::now()) }
    }

    /// Sends the request, and gives up when it stalls or at `deadline`.
    pub(super) async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
        deadline: Instant,
    ) -> Result<HttpAnswer, HttpError> {
        let connection = capture_connection(&mut request);
        let id = request.headers().get(IDEMPOTENCY_KEY).cloned();
        let id = id.as_ref().and_then(|id| id.to_str().ok());
        tokio::select! {
            biased;
            answer = self.http.exchange(request, || self.note_progress()) => answer,
            never = self.watch_socket(&connection) => match never {},
            never = self.watch_member(id) => match never {},
            () = self.silent_for(self.patience) => Err(HttpError::Timeout),
            () = sleep_until(deadline) => Err(HttpError::Timeout),
        }
    }

    fn note_progress(&self) {
        *self.last_progress.lock() = Instant::now();
    }

    /// Returns once there has been no progress for `silence`.
    async fn silent_for(&self, silence: Duration) {
        loop {
            let end = *self.last_progress.lock() + silence;
            if end <= Instant::now() {
                return;
            }
            sleep_until(end).await;
        }
    }

    /// The system takes megabytes of a request at once, so a write to the socket says nothing about progress.
    async fn watch_socket(&self, connection: &CaptureConnection) -> Infallible {
        let mut before = None;
        loop {
            sleep(self.patience / SAMPLES).await;
            let now = unacknowledged_bytes(connection);
            if before.is_some() && now != before {
                self.note_progress();
            }
            before = now;
        }
    }

    /// Asks the member about a write whenever half of the patience has passed in silence.
    async fn watch_member(&self, id: Option<&str>) -> Infallible {
        let Some(id) = id else { pending::<!>().await };
        let mut received_bytes = 0;
        loop {
            self.silent_for(self.patience / 2).await;
            if let Some(progress) = self.ask_member(id).await {
                if progress.replicating || progress.received_bytes != received_bytes {
                    self.note_progress();
                }
                received_bytes = progress.received_bytes;
            }
            sleep(self.patience / QUESTIONS).await;
        }
    }

    async fn ask_member(&self, id: &str) -> Option<WriteProgress> {
        let url = format!("{}{PROGRESS}", self.member);
        let headers = [(IDEMPOTENCY_KEY, id)];
        let answer = self.http.send(Method::GET, &url, &headers, Bytes::new(), self.patience).await.ok()?;
        serde_json::from_slice(&answer.body).ok()
    }
}

fn unacknowledged_bytes(connection: &CaptureConnection) -> Option<u32> {
    let mut extras = Extensions::new();
    connection.connection_metadata().as_ref()?.get_extras(&mut extras);
    extras.get::<Endpoints>()?.unacknowledged_bytes()
}
