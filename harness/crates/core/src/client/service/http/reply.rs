//! What became of one request, and what that means for its message.

use std::io;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::RETRY_AFTER;
use hyper::{Response, StatusCode};
use queuebench_queue::{Outcome, RejectReason, UnknownReason, with_causes};

use crate::client::service::given_ids::id_in_link;
use crate::client::service::matching::text_at;
use crate::description::service::IdPlace;

/// An id is sought only in a body up to this size. The rest of a longer one is read and dropped.
const BODY_BYTES_MAX: usize = 1 << 20;

pub(super) enum Reply {
    Response {
        status: StatusCode,
        has_retry_after: bool,
        /// What it has at the place of `id_from`.
        id: Option<Bytes>,
    },
    TimedOut,
    NoConnection(io::Error),
    /// The connection ended before the response did, with this cause.
    Broken(String),
}

impl Reply {
    /// Reads a response to its end.
    pub(super) async fn read(response: Response<Incoming>, id_from: Option<&IdPlace>) -> Self {
        let (head, mut body) = response.into_parts();
        let mut kept = Vec::new();
        while let Some(frame) = body.frame().await {
            match frame.map(hyper::body::Frame::into_data) {
                Ok(Ok(data)) if matches!(id_from, Some(IdPlace::Body(_))) && kept.len() <= BODY_BYTES_MAX => {
                    kept.extend_from_slice(&data);
                }
                Ok(_) => {}
                Err(error) => return Self::broken(&error),
            }
        }
        let id = match id_from {
            // Such a header has a link, also if that is relative, like `jobs/17`.
            Some(IdPlace::Header(name)) if name.to_ascii_lowercase().ends_with("location") => {
                head.headers.get(name).map(|link| Bytes::copy_from_slice(id_in_link(link.as_bytes())))
            }
            Some(IdPlace::Header(name)) => {
                head.headers.get(name).map(|value| Bytes::copy_from_slice(value.as_bytes()))
            }
            Some(IdPlace::Body(path)) if kept.len() <= BODY_BYTES_MAX => text_at(kept.into(), path),
            Some(IdPlace::Body(_) | IdPlace::Key) | None => None,
        };
        Self::Response {
            status: head.status,
            has_retry_after: head.headers.contains_key(RETRY_AFTER),
            id: id.filter(|id| !id.trim_ascii().is_empty()),
        }
    }

    pub(super) fn broken(error: &hyper::Error) -> Self {
        Self::Broken(with_causes(error))
    }

    pub(super) fn id(&self) -> Option<&[u8]> {
        match self {
            Self::Response { id, .. } => id.as_deref(),
            _ => None,
        }
    }

    /// A proxy may answer 5xx after the service has taken the request, so only a refusal that says so is certain.
    pub(super) fn outcome(&self) -> Outcome {
        match self {
            Self::Response { status, .. } if status.is_success() => Outcome::Acknowledged,
            Self::Response { status, .. } if status.is_client_error() => {
                Outcome::Rejected(RejectReason::Refused)
            }
            Self::Response { status: StatusCode::SERVICE_UNAVAILABLE, has_retry_after: true, .. } => {
                Outcome::Rejected(RejectReason::Refused)
            }
            Self::TimedOut => Outcome::Unknown(UnknownReason::TimedOut),
            Self::Response { .. } | Self::NoConnection(_) | Self::Broken(_) => {
                Outcome::Unknown(UnknownReason::Disconnected)
            }
        }
    }
}
