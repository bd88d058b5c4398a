//! The paths of the gateway. They match exactly.

/// The route that a path selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Ingest { path: &'static str },
    Enqueue,
    Health,
    Ready,
    Status { path: &'static str },
    Metrics,
    Unmatched,
}

/// The path whose responses also carry a `message` field.
pub(super) const API_INGEST: &str = "/api/ingest";

impl Route {
    pub(super) fn from_path(path: &str) -> Self {
        match path {
            "/ingest" => Self::Ingest { path: "/ingest" },
            "/api/v1/ingest" => Self::Ingest { path: "/api/v1/ingest" },
            API_INGEST => Self::Ingest { path: API_INGEST },
            "/enqueue" => Self::Enqueue,
            "/health" => Self::Health,
            "/ready" => Self::Ready,
            "/status" => Self::Status { path: "/status" },
            "/api/v1/status" => Self::Status { path: "/api/v1/status" },
            "/metrics" => Self::Metrics,
            _ => Self::Unmatched,
        }
    }

    /// Its name in metrics.
    pub(super) fn pattern(self) -> &'static str {
        match self {
            Self::Ingest { path } | Self::Status { path } => path,
            Self::Enqueue => "/enqueue",
            Self::Health => "/health",
            Self::Ready => "/ready",
            Self::Metrics => "/metrics",
            Self::Unmatched => crate::http::metrics::UNMATCHED,
        }
    }

    /// Whether the gateway forwards it to another service.
    pub(super) fn is_forwarded(self) -> bool {
        matches!(self, Self::Ingest { .. } | Self::Enqueue)
    }
}
