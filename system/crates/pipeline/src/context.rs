//! The request id and trace context that are propagated from service to service.
//!
//! A client's request id is kept if it is short printable ASCII; otherwise the service generates one. When traces are
//! exported, each service adds its own span (`span.rs`); otherwise it forwards `traceparent` unchanged. It always
//! forwards `tracestate`, up to a size limit.

use bytes::Bytes;
use http::HeaderMap;
use http::header::HeaderValue;

use super::http::respond::X_REQUEST_ID;
use queuebench_service::telemetry::trace_context::{TRACEPARENT, TRACESTATE, TraceContext};

/// Longest request id that is kept.
const MAX_REQUEST_ID: usize = 128;
/// Bytes of `tracestate` that are kept, as the standard recommends. Entries are dropped from the end.
pub(crate) const MAX_TRACE_STATE: usize = 512;

/// Id and trace of one request.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) request_id: Bytes,
    pub(crate) trace: Option<TraceContext>,
    /// The vendor entries of `tracestate`; empty without a trace.
    pub(crate) trace_state: Bytes,
}

impl RequestContext {
    /// Reads the id and the trace context from request headers.
    pub(crate) fn of_headers(headers: &HeaderMap) -> Self {
        let request_id = headers
            .get(X_REQUEST_ID)
            .map(HeaderValue::as_bytes)
            .filter(|id| is_valid_id(id))
            .map_or_else(new_request_id, Bytes::copy_from_slice);
        let trace = headers.get(TRACEPARENT).and_then(|value| TraceContext::parse(value.as_bytes()));
        let trace_state = if trace.is_some() { trace_state(headers) } else { Bytes::new() };
        Self { request_id, trace, trace_state }
    }

    /// Builds the context from the fields of a stream frame.
    pub(crate) fn of_parts(request_id: Bytes, trace: Option<TraceContext>, trace_state: Bytes) -> Self {
        let request_id = if is_valid_id(&request_id) { request_id } else { new_request_id() };
        Self { request_id, trace, trace_state }
    }

    /// Writes the id and the trace context into the headers of an outgoing request.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        headers.insert(X_REQUEST_ID, self.request_id_header());
        if let Some(trace) = self.trace
            && let Ok(value) = HeaderValue::from_str(&trace.to_string())
        {
            headers.insert(TRACEPARENT, value);
            if !self.trace_state.is_empty()
                && let Ok(value) = HeaderValue::from_maybe_shared(self.trace_state.clone())
            {
                headers.insert(TRACESTATE, value);
            }
        }
    }

    /// The id as a header; it was checked when it was read.
    pub(crate) fn request_id_header(&self) -> HeaderValue {
        HeaderValue::from_maybe_shared(self.request_id.clone()).unwrap_or(HeaderValue::from_static("invalid"))
    }
}

fn is_valid_id(id: &[u8]) -> bool {
    !id.is_empty() && id.len() <= MAX_REQUEST_ID && id.iter().all(u8::is_ascii_graphic)
}

/// Joins the entries of all `tracestate` headers, up to the size limit.
fn trace_state(headers: &HeaderMap) -> Bytes {
    let values = headers.get_all(TRACESTATE).iter().filter_map(|value| value.to_str().ok());
    let mut state = String::new();
    for entry in values.flat_map(|value| value.split(',')).map(str::trim).filter(|entry| !entry.is_empty()) {
        if state.len() + 1 + entry.len() > MAX_TRACE_STATE {
            break;
        }
        if !state.is_empty() {
            state.push(',');
        }
        state.push_str(entry);
    }
    state.into()
}

fn new_request_id() -> Bytes {
    let mut text = [0; uuid::fmt::Simple::LENGTH];
    Bytes::copy_from_slice(uuid::Uuid::new_v4().simple().encode_lower(&mut text).as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_of_a_trace_is_passed_on_within_bounds_and_never_alone() {
        let long = format!("c={}", "x".repeat(500));
        let mut headers = HeaderMap::new();
        for state in ["a=1 , b=2", "", &long, "d=4"] {
            headers.append(TRACESTATE, HeaderValue::from_str(state).unwrap());
        }
        assert!(RequestContext::of_headers(&headers).trace_state.is_empty());
        let trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        headers.insert(TRACEPARENT, HeaderValue::from_static(trace));
        let context = RequestContext::of_headers(&headers);
        assert_eq!(context.trace_state, format!("a=1,b=2,{long}")[..]);
        let mut next = HeaderMap::new();
        context.write(&mut next);
        assert_eq!(next[TRACESTATE], context.trace_state[..]);
        headers.insert(TRACESTATE, HeaderValue::from_str(&"x".repeat(600)).unwrap());
        assert!(RequestContext::of_headers(&headers).trace_state.is_empty());
    }

    #[test]
    fn good_request_ids_are_kept_and_bad_ones_replaced() {
        let mut headers = HeaderMap::new();
        headers.insert(X_REQUEST_ID, HeaderValue::from_static("abc-1"));
        assert_eq!(RequestContext::of_headers(&headers).request_id, "abc-1");
        for bad in [String::new(), "has blank".into(), "x".repeat(129)] {
            headers.insert(X_REQUEST_ID, HeaderValue::from_str(&bad).unwrap());
            assert_eq!(RequestContext::of_headers(&headers).request_id.len(), 32, "{bad}");
        }
    }
}
