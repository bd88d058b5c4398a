//! `/kv/KEY`: read, write and delete one key; `/kv/?prefix=…`: list.
//!
//! The key is everything after `/kv/`, percent-decoded to any bytes; the value is the raw body.

use axum::{
    Json,
    body::{Body, HttpBody as _},
    extract::Request,
    response::{IntoResponse, Response},
};
use base64::Engine;
use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use http_body_util::BodyExt as _;
use serde::Serialize;
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;

use super::{Api, error::ApiError};
use crate::{
    admission::BODY_TIMEOUT,
    client::{self, FORWARD},
    command::{Command, CommandResult, Compare},
    service::{Consistency, List, PAIRS_MAX, REQUEST_BYTES_MAX, REQUEST_ID_MAX},
    store::{KeyValue, prefix_end},
};
use queuebench_service::telemetry::trace_context::TRACEPARENT;

/// Pairs in one answer unless the client wants another number.
const LIMIT: usize = 100;
/// An oversized body is drained up to this size, because many clients read the response only after sending everything.
/// Beyond it the connection is closed.
const DISCARDED_MAX: usize = 16 << 20;

const REVISION: HeaderName = HeaderName::from_static("x-kv-revision");
const MOD_REVISION: HeaderName = HeaderName::from_static("x-kv-mod-revision");
const VERSION: HeaderName = HeaderName::from_static("x-kv-version");
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static(client::IDEMPOTENCY_KEY);

pub(super) async fn handle(api: &Api, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let (uri, headers) = (&parts.uri, &parts.headers);
    let key = match decode_key(uri.path().strip_prefix("/kv/").unwrap_or_default()) {
        Ok(key) => key,
        Err(failure) => return failure.into_response(),
    };
    let answer = match parts.method {
        Method::GET | Method::HEAD if key.is_empty() => list(api, headers, uri).await,
        Method::GET | Method::HEAD => read(api, key, headers, uri).await,
        _ if key.is_empty() => Err(ApiError::bad_request("the key is empty")),
        Method::PUT => put(api, key, headers, uri, body).await,
        Method::DELETE => delete(api, key, headers, uri).await,
        _ => Err(ApiError::method_not_allowed("use GET, HEAD, PUT or DELETE")),
    };
    answer.unwrap_or_else(IntoResponse::into_response)
}

fn decode_key(text: &str) -> Result<Bytes, ApiError> {
    // The library would take a stray `%` as it is.
    for escape in text.split('%').skip(1) {
        if !escape.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            return Err(ApiError::bad_request("a '%' in the key is not followed by two hex digits"));
        }
    }
    let mut key = Vec::with_capacity(text.len());
    key.extend(percent_encoding::percent_decode_str(text));
    Ok(key.into())
}

struct Query {
    prefix: Bytes,
    limit: usize,
    after: Option<Bytes>,
    consistency: Consistency,
}

fn query(uri: &Uri) -> Result<Query, ApiError> {
    let mut query =
        Query { prefix: Bytes::new(), limit: LIMIT, after: None, consistency: Consistency::default() };
    for pair in uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let value = decode_key(&value.replace('+', "%20"))?;
        match name {
            "prefix" => query.prefix = value,
            "after" => query.after = Some(value),
            "limit" if value.is_empty() => {}
            "limit" => {
                let limit = std::str::from_utf8(&value).ok().and_then(|text| text.parse().ok());
                let limit = limit.filter(|limit| (1..=PAIRS_MAX).contains(limit));
                query.limit = limit.ok_or_else(|| {
                    ApiError::bad_request(format!("limit must be a number from 1 to {PAIRS_MAX}"))
                })?;
            }
            "consistency" => {
                query.consistency = match &value[..] {
                    b"linearizable" => Consistency::Linearizable,
                    b"lease" => Consistency::Lease,
                    b"serializable" => Consistency::Serializable,
                    _ => {
                        return Err(ApiError::bad_request(
                            "consistency must be linearizable, lease or serializable",
                        ));
                    }
                };
            }
            _ => {
                let message =
                    format!("unknown parameter '{name}'; known are prefix, limit, after and consistency");
                return Err(ApiError::bad_request(message));
            }
        }
    }
    Ok(query)
}

fn integer(number: impl Into<i64>) -> HeaderValue {
    HeaderValue::from(number.into())
}

async fn read(api: &Api, key: Bytes, headers: &HeaderMap, uri: &Uri) -> Result<Response, ApiError> {
    let consistency = if uri.query().is_none() { Consistency::default() } else { query(uri)?.consistency };
    let trace = api.kv.trace(|| headers.get(TRACEPARENT).map(HeaderValue::as_bytes));
    let found = api.kv.read_traced(consistency, trace, |store| (store.revision(), store.get(&key))).await;
    let (revision, found) = found.map_err(|error| ApiError::from_read_error(api, &error, uri))?;
    let Some(kv) = found else {
        let mut response =
            ApiError::new(StatusCode::NOT_FOUND, "key_not_found", "key not found").into_response();
        response.headers_mut().insert(REVISION, integer(revision));
        return Ok(response);
    };
    // For HEAD the server sends the length and leaves the body out.
    let mut response = Response::new(Body::from(kv.value));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    if let Ok(tag) = HeaderValue::from_str(&format!("\"{}\"", kv.mod_revision)) {
        headers.insert(header::ETAG, tag);
    }
    headers.insert(REVISION, integer(revision));
    headers.insert(MOD_REVISION, integer(kv.mod_revision));
    headers.insert(VERSION, integer(kv.version));
    Ok(response)
}

async fn list(api: &Api, headers: &HeaderMap, uri: &Uri) -> Result<Response, ApiError> {
    let query = query(uri)?;
    let mut from = query.prefix.clone();
    if from.is_empty() {
        from = Bytes::from_static(&[0]);
    }
    if let Some(after) = &query.after {
        // The smallest key above `after`.
        from = from.max([&after[..], &[0]].concat().into());
    }
    let end = prefix_end(&query.prefix);
    let list = List { from, end, limit: query.limit, revision: 0, consistency: query.consistency };
    let trace = api.kv.trace(|| headers.get(TRACEPARENT).map(HeaderValue::as_bytes));
    let found =
        api.kv.list(&list, trace).await.map_err(|error| ApiError::from_read_error(api, &error, uri))?;
    let page = found.map_err(ApiError::bad_request)?;
    let kvs: Vec<_> = page.pairs.iter().map(describe).collect();
    Ok(Json(json!({ "kvs": kvs, "more": page.more, "revision": page.revision })).into_response())
}

fn describe(kv: &KeyValue) -> serde_json::Value {
    let encode = |bytes: &Bytes| base64::engine::general_purpose::STANDARD.encode(bytes);
    let mut described = json!({
        "key": String::from_utf8_lossy(&kv.key),
        "value": encode(&kv.value),
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
    });
    if std::str::from_utf8(&kv.key).is_err() {
        described["key_base64"] = encode(&kv.key).into();
    }
    described
}

/// What the conditional headers demand of the key.
fn conditions(headers: &HeaderMap, key: &Bytes) -> Result<Vec<Compare>, ApiError> {
    let mut compares = Vec::new();
    if let Some(tag) = headers.get(header::IF_MATCH) {
        if tag == "*" {
            compares.push(Compare::exists(key.clone()));
        } else {
            let text = tag.to_str().ok().map(|text| text.trim_matches('"'));
            let revision = text.and_then(|text| text.parse().ok());
            let revision =
                revision.ok_or_else(|| ApiError::bad_request("if-match must be \"<mod_revision>\" or *"))?;
            compares.push(Compare::mod_revision(key.clone(), revision));
            if revision <= 0 {
                // No key has such an ETag, not even an absent one, so make the condition fail.
                compares.push(Compare::exists(key.clone()));
            }
        }
    }
    if let Some(tag) = headers.get(header::IF_NONE_MATCH) {
        if tag != "*" {
            return Err(ApiError::bad_request("if-none-match must be *"));
        }
        compares.push(Compare::mod_revision(key.clone(), 0));
    }
    Ok(compares)
}

pub(super) fn idempotency_key(headers: &HeaderMap) -> Result<Option<&HeaderValue>, ApiError> {
    let id = headers.get(IDEMPOTENCY_KEY);
    if id.is_some_and(|id| id.is_empty() || id.len() > REQUEST_ID_MAX) {
        let message = format!("idempotency-key must be 1 to {REQUEST_ID_MAX} bytes long");
        return Err(ApiError::bad_request(message));
    }
    Ok(id)
}

/// Executes `command` on `key`, with the conditions, idempotency key and forwarding that the headers ask for.
async fn write(
    api: &Api,
    command: Command,
    key: &Bytes,
    headers: &HeaderMap,
    uri: &Uri,
) -> Result<CommandResult, ApiError> {
    let mut command = command.only_if(conditions(headers, key)?);
    if let Some(id) = idempotency_key(headers)? {
        command = command.with_request_id(Bytes::copy_from_slice(id.as_bytes()));
    }
    let trace = api.kv.trace(|| headers.get(TRACEPARENT).map(HeaderValue::as_bytes));
    let answer = if headers.contains_key(FORWARD) {
        api.kv.write_anywhere(&command, trace).await
    } else {
        api.kv.write(&command, trace).await
    };
    let answer = answer.map_err(|error| ApiError::from_write_error(api, &error, uri))?;
    if answer.succeeded {
        return Ok(answer);
    }
    Err(ApiError::new(
        StatusCode::PRECONDITION_FAILED,
        "precondition_failed",
        "the key is not as if-match or if-none-match demand",
    ))
}

/// Reads the whole body. Without `keep` it drains and discards the body, as it does an oversized one.
async fn read_body(api: &Api, headers: &HeaderMap, mut body: Body, keep: bool) -> Result<Bytes, ApiError> {
    let too_large = || {
        let message = format!("the body is larger than {REQUEST_BYTES_MAX} bytes");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    };
    let cut_off = |error: axum::Error| ApiError::bad_request(format!("the body was cut off: {error}"));
    let most = if keep { REQUEST_BYTES_MAX } else { 0 };
    if headers.contains_key(header::EXPECT) && body.size_hint().lower() > most as u64 {
        // The client waits for `100 Continue` before it sends the body.
        return Err(too_large());
    }
    let mut first = Bytes::new();
    let mut whole = BytesMut::new();
    let mut length = 0;
    let mut upload = None;
    while let Some(frame) = body.frame().await {
        let Ok(part) = frame.map_err(cut_off)?.into_data() else { continue };
        length += part.len();
        if length > DISCARDED_MAX {
            break;
        }
        if !body.is_end_stream()
            && let Ok(Some(id)) = idempotency_key(headers)
        {
            upload.get_or_insert_with(|| api.kv.uploads().begin(id)).note(length);
        }
        if length > most {
            whole = BytesMut::new();
        } else if length == part.len() {
            // A small value comes in one piece, and is not copied.
            first = part;
        } else {
            whole.extend_from_slice(&std::mem::take(&mut first));
            whole.extend_from_slice(&part);
        }
    }
    match length {
        0..=REQUEST_BYTES_MAX if whole.is_empty() => Ok(first),
        0..=REQUEST_BYTES_MAX => Ok(whole.freeze()),
        _ => Err(too_large()),
    }
}

#[derive(Serialize)]
struct Written<'a> {
    key: &'a str,
    revision: i64,
    version: i64,
    created: bool,
}

/// Reads a request's body and reserves its bytes. Hold the permit until the request is answered.
pub(super) async fn receive(
    api: &Api,
    headers: &HeaderMap,
    uri: &Uri,
    body: Body,
) -> Result<(Bytes, OwnedSemaphorePermit), ApiError> {
    // Reserve the announced length up front, because the body stays in memory until the response.
    let permit = api.kv.budget().take(body.size_hint().upper().unwrap_or(u64::MAX));
    let whole = tokio::time::timeout(BODY_TIMEOUT, read_body(api, headers, body, permit.is_ok()))
        .await
        .map_err(|_| {
            let message = format!("the body did not arrive within {BODY_TIMEOUT:?}");
            ApiError::new(StatusCode::REQUEST_TIMEOUT, "too_slow", message)
        })?;
    let permit = permit.map_err(|error| ApiError::from_write_error(api, &error, uri))?;
    Ok((whole?, permit))
}

async fn put(
    api: &Api,
    key: Bytes,
    headers: &HeaderMap,
    uri: &Uri,
    body: Body,
) -> Result<Response, ApiError> {
    let (value, _permit) = receive(api, headers, uri, body).await?;
    let command = Command::put(key.clone(), value);
    let answer = write(api, command, &key, headers, uri).await?;
    let version = answer.outcomes.first().map_or(0, |outcome| outcome.version);
    let key = String::from_utf8_lossy(&key);
    let written = Written { key: &key, revision: answer.revision, version, created: version == 1 };
    Ok(Json(written).into_response())
}

async fn delete(api: &Api, key: Bytes, headers: &HeaderMap, uri: &Uri) -> Result<Response, ApiError> {
    let answer = write(api, Command::delete(key.clone()), &key, headers, uri).await?;
    let deleted = answer.outcomes.first().map_or(0, |outcome| outcome.deleted);
    let status = if deleted == 0 { StatusCode::NOT_FOUND } else { StatusCode::OK };
    Ok((status, Json(json!({ "deleted": deleted, "revision": answer.revision }))).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_percent_decoded_to_any_bytes() {
        assert_eq!(decode_key("a/b%20c%ff").unwrap(), &b"a/b c\xff"[..]);
        assert!(decode_key("a%2").is_err());
        assert!(decode_key("%zz").is_err());
        assert!(decode_key("%+1").is_err());
    }
}
