//! Applies the limits of HTTP bodies to gRPC messages that are still arriving.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use tonic::Status;
use tonic::body::Body;

use super::MAX_MESSAGE_BYTES;
use super::service::{client, failed, overloaded};
use crate::admission::{Admission, Arriving, Permit};
use crate::guard::Guard;
use queuebench_service::arriving::{Account, Bounded, REFLECTION};

/// Charges the received bytes of an incomplete message to the in-flight limit and to its client's share.
#[derive(Debug)]
pub(super) struct PartialMessage {
    admission: Arc<Admission>,
    client: IpAddr,
    taken: Option<(Arriving, Permit)>,
}

/// Wraps the body of each call in these limits. Each message must arrive within `limit`.
pub(super) fn bounded(
    guard: Arc<Guard>,
    admission: Arc<Admission>,
    limit: Duration,
) -> impl Fn(Request<Body>) -> Request<Bounded<Body, PartialMessage>> + Clone {
    move |request: Request<Body>| {
        let client = client(&guard, request.extensions(), request.headers());
        let path = request.uri().path();
        let many = path.starts_with(REFLECTION) || path.ends_with("/IngestStream");
        let unfinished = PartialMessage { admission: Arc::clone(&admission), client, taken: None };
        request.map(|body| Bounded::new(body, unfinished, limit, many))
    }
}

/// Reports every failure in the form that existing clients expect.
impl Account for PartialMessage {
    fn announced(&self, bytes: usize) -> Result<(), Status> {
        if bytes <= MAX_MESSAGE_BYTES {
            return Ok(());
        }
        Err(failed(&format!("it has {bytes} bytes, more than {MAX_MESSAGE_BYTES}"), Duration::ZERO))
    }

    fn late(&self, reason: String) -> Status {
        failed(&reason, Duration::from_secs(1))
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Status> {
        if self.taken.is_none() {
            self.taken = self.admission.admit(0).map(|permit| (permit.arriving(self.client), permit));
        }
        let taken = self.taken.as_mut();
        let granted = taken.is_some_and(|(share, permit)| share.grow(bytes) && permit.grow(bytes));
        if granted { Ok(()) } else { Err(overloaded()) }
    }

    fn settle(&mut self) {
        // The service takes its own permit for a complete message.
        self.taken = None;
    }
}
