//! The frames of a stream, big-endian, each preceded by its length as a u32.
//!
//! | frame | fields |
//! |---|---|
//! | request | id u64, flags u8 (1: trace present, 2: sampled, 4: trace state present), [trace id u128, span id u64], [length of trace state u16, trace state], length of request id u8, request id, body |
//! | answer | id u64, status u16, retry after (seconds, 0: none) u16, body |
//!
//! The answer with id `u64::MAX` is the farewell. The server discards an oversized request as it arrives and answers it
//! by its id. An oversized answer closes the connection.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use crate::context::{MAX_TRACE_STATE, RequestContext};
use queuebench_service::telemetry::trace_context::TraceContext;

/// Id of the farewell frame, which tells the client to send no further request.
pub(crate) const FAREWELL: u64 = u64::MAX;

/// Bytes of a frame besides its body: the most that the fields above add up to.
const MAX_HEAD_BYTES: usize = 8 + 1 + 24 + 2 + MAX_TRACE_STATE + 1 + 255;

/// The peer broke the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed frame")]
pub(crate) struct FrameError;

/// A request as the server reads it.
#[derive(Debug)]
pub(crate) struct RequestFrame {
    pub(crate) id: u64,
    pub(crate) context: RequestContext,
    pub(crate) body: Bytes,
}

/// What the read buffer starts with.
#[derive(Debug)]
pub(crate) enum NextFrame {
    /// A whole request.
    Request(RequestFrame),
    /// An oversized request. `rest` more bytes of it will arrive and must be discarded.
    TooLarge { id: u64, rest: usize },
    /// An incomplete request, or nothing.
    Part,
}

/// An answer as the client reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AnswerFrame {
    pub(crate) id: u64,
    pub(crate) status: u16,
    pub(crate) retry_after_s: u16,
    pub(crate) body: Bytes,
}

/// Appends a request whose body is written by `body`.
pub(crate) fn write_request(
    into: &mut Vec<u8>,
    id: u64,
    context: &RequestContext,
    body: impl FnOnce(&mut Vec<u8>),
) {
    let start = begin(into);
    into.put_u64(id);
    match context.trace {
        Some(trace) => {
            let state = &context.trace_state;
            into.put_u8(1 | u8::from(trace.sampled) << 1 | u8::from(!state.is_empty()) << 2);
            into.put_u128(trace.trace_id);
            into.put_u64(trace.span_id);
            if !state.is_empty() {
                // A context's trace state is at most 512 bytes long.
                into.put_u16(u16::try_from(state.len()).unwrap_or(0));
                into.extend_from_slice(state);
            }
        }
        None => into.put_u8(0),
    }
    // A context's request id is at most 128 bytes long.
    into.put_u8(u8::try_from(context.request_id.len()).unwrap_or(0));
    into.extend_from_slice(&context.request_id);
    body(into);
    end(into, start);
}

/// Appends an answer.
pub(crate) fn write_answer(into: &mut Vec<u8>, id: u64, status: u16, retry_after_s: u16, body: &[u8]) {
    let start = begin(into);
    into.put_u64(id);
    into.put_u16(status);
    into.put_u16(retry_after_s);
    into.extend_from_slice(body);
    end(into, start);
}

fn begin(into: &mut Vec<u8>) -> usize {
    let start = into.len();
    into.put_u32(0);
    start
}

fn end(into: &mut [u8], start: usize) {
    // Bodies are bounded far below 4 GiB before they get here.
    let length = u32::try_from(into.len() - start - 4).unwrap_or(u32::MAX);
    into[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Takes one whole frame off the front, without its length.
fn next(buffer: &mut BytesMut, max_body_bytes: usize) -> Result<Option<Bytes>, FrameError> {
    let Some(prefix) = buffer.first_chunk::<4>() else { return Ok(None) };
    let length = usize::try_from(u32::from_be_bytes(*prefix)).map_err(|_| FrameError)?;
    if length > max_body_bytes.saturating_add(MAX_HEAD_BYTES) {
        return Err(FrameError);
    }
    if buffer.len() < 4 + length {
        buffer.reserve(4 + length - buffer.len());
        return Ok(None);
    }
    buffer.advance(4);
    Ok(Some(buffer.split_to(length).freeze()))
}

/// Takes the next request.
pub(crate) fn next_request(buffer: &mut BytesMut, max_body_bytes: usize) -> Result<NextFrame, FrameError> {
    if let Some((id, length)) = oversized(buffer, max_body_bytes) {
        let here = buffer.len().min(length);
        buffer.advance(here);
        return Ok(NextFrame::TooLarge { id, rest: length - here });
    }
    let Some(mut frame) = next(buffer, max_body_bytes)? else { return Ok(NextFrame::Part) };
    let id = frame.try_get_u64().map_err(|_| FrameError)?;
    let flags = frame.try_get_u8().map_err(|_| FrameError)?;
    let trace = if flags & 1 == 1 {
        let trace_id = frame.try_get_u128().map_err(|_| FrameError)?;
        let span_id = frame.try_get_u64().map_err(|_| FrameError)?;
        Some(TraceContext { trace_id, span_id, sampled: flags & 2 == 2 })
    } else {
        None
    };
    let trace_state = if flags & 5 == 5 {
        let length = frame.try_get_u16().map_err(|_| FrameError)?;
        take(&mut frame, length.into())?
    } else {
        Bytes::new()
    };
    let length = frame.try_get_u8().map_err(|_| FrameError)?;
    let request_id = take(&mut frame, length.into())?;
    let context = RequestContext::of_parts(request_id, trace, trace_state);
    Ok(NextFrame::Request(RequestFrame { id, context, body: frame }))
}

fn take(frame: &mut Bytes, length: usize) -> Result<Bytes, FrameError> {
    if frame.len() < length { Err(FrameError) } else { Ok(frame.split_to(length)) }
}

/// The id and length (prefix included) of the first request in `buffer`, once both have arrived.
pub(crate) fn announced(buffer: &[u8]) -> Option<(u64, usize)> {
    let length = usize::try_from(u32::from_be_bytes(*buffer.first_chunk()?)).ok()?;
    let id = u64::from_be_bytes(*buffer[4..].first_chunk()?);
    Some((id, length.saturating_add(4)))
}

/// The id and length of the first request, if it is over the limit.
fn oversized(buffer: &[u8], max_body_bytes: usize) -> Option<(u64, usize)> {
    let limit = max_body_bytes.saturating_add(MAX_HEAD_BYTES).saturating_add(4);
    announced(buffer).filter(|(_, length)| *length > limit)
}

/// The next whole answer, if there is one.
pub(crate) fn next_answer(
    buffer: &mut BytesMut,
    max_body_bytes: usize,
) -> Result<Option<AnswerFrame>, FrameError> {
    let Some(mut frame) = next(buffer, max_body_bytes)? else { return Ok(None) };
    let id = frame.try_get_u64().map_err(|_| FrameError)?;
    let status = frame.try_get_u16().map_err(|_| FrameError)?;
    let retry_after_s = frame.try_get_u16().map_err(|_| FrameError)?;
    Ok(Some(AnswerFrame { id, status, retry_after_s, body: frame }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MAX: usize = 1_024;

    #[test]
    fn an_oversized_request_is_thrown_away_and_the_next_one_read() {
        let context = RequestContext::of_parts(Bytes::from_static(b"r-1"), None, Bytes::new());
        let mut sent = Vec::new();
        write_request(&mut sent, 7, &context, |into| into.resize(into.len() + 10 * MAX, b'x'));
        let large = sent.len();
        write_request(&mut sent, 8, &context, |into| into.extend_from_slice(b"small"));
        // The first bytes reveal the size, before any memory is reserved.
        let mut buffer = BytesMut::from(&sent[..12]);
        let Ok(NextFrame::TooLarge { id: 7, rest }) = next_request(&mut buffer, MAX) else { panic!() };
        assert_eq!((rest, buffer.len()), (large - 12, 0));
        assert!(buffer.capacity() < MAX);
        let mut buffer = BytesMut::from(&sent[..]);
        assert!(matches!(next_request(&mut buffer, MAX), Ok(NextFrame::TooLarge { id: 7, rest: 0 })));
        let Ok(NextFrame::Request(next)) = next_request(&mut buffer, MAX) else { panic!() };
        assert_eq!((next.id, &next.body[..]), (8, &b"small"[..]));
    }

    proptest! {
        // Any cut of the bytes into pieces gives the same frames in the same order.
        #[test]
        fn frames_survive_any_fragmentation(
            bodies in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..100), 1..10),
            cut in 1usize..50,
            traced: bool,
            state in "[a-z=,]{0,512}",
        ) {
            let trace = traced.then_some(TraceContext { trace_id: 7, span_id: 9, sampled: true });
            let state = if traced { Bytes::from(state) } else { Bytes::new() };
            let context = RequestContext::of_parts(Bytes::from_static(b"r-1"), trace, state.clone());
            let (mut requests, mut answers) = (Vec::new(), Vec::new());
            for (id, body) in bodies.iter().enumerate() {
                write_request(&mut requests, id as u64, &context, |into| into.extend_from_slice(body));
                write_answer(&mut answers, id as u64, 202, 1, body);
            }
            let (mut buffer, mut seen) = (BytesMut::new(), Vec::new());
            for piece in requests.chunks(cut) {
                buffer.extend_from_slice(piece);
                while let NextFrame::Request(frame) = next_request(&mut buffer, MAX).unwrap() {
                    prop_assert_eq!(frame.id, seen.len() as u64);
                    prop_assert_eq!(frame.context.trace, trace);
                    prop_assert_eq!(&frame.context.trace_state, &state);
                    prop_assert_eq!(&frame.context.request_id[..], b"r-1");
                    seen.push(frame.body.to_vec());
                }
            }
            prop_assert_eq!(&seen, &bodies);
            seen.clear();
            for piece in answers.chunks(cut) {
                buffer.extend_from_slice(piece);
                while let Some(frame) = next_answer(&mut buffer, MAX).unwrap() {
                    prop_assert_eq!((frame.id, frame.status, frame.retry_after_s), (seen.len() as u64, 202, 1));
                    seen.push(frame.body.to_vec());
                }
            }
            prop_assert_eq!(&seen, &bodies);
        }

        #[test]
        fn any_bytes_are_survived(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
            let mut buffer = BytesMut::from(&bytes[..]);
            while let Ok(NextFrame::Request(_) | NextFrame::TooLarge { .. }) = next_request(&mut buffer, MAX) {}
            let mut buffer = BytesMut::from(&bytes[..]);
            while let Ok(Some(_)) = next_answer(&mut buffer, MAX) {}
        }
    }
}
