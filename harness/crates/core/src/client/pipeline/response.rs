//! Reads the pipeline's HTTP/1.1 responses with `httparse`: the status, the few headers that matter, and a body with
//! `Content-Length`.

use std::io;

/// The size limit of a response's head, and of its body.
const MAX_BYTES: usize = 1 << 20;
/// The most headers of a response.
const MAX_HEADERS: usize = 64;

/// What the clients need of a response's status line and headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) status: u16,
    /// The response has `Retry-After`, which the server sends only if it certainly did not accept the request.
    pub(super) refused: bool,
    /// The server closes the connection after this response.
    pub(super) close: bool,
    content_length: Option<usize>,
    /// The length of the head in bytes.
    pub(super) length: usize,
}

/// One complete response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Response<'b> {
    pub(super) head: Head,
    pub(super) body: &'b [u8],
}

impl Response<'_> {
    /// The length of head and body in bytes.
    pub(super) fn length(&self) -> usize {
        self.head.length + self.body.len()
    }
}

/// Parses the head at the start of `bytes`. `None` if it is incomplete.
pub(super) fn parse_head(bytes: &[u8]) -> io::Result<Option<Head>> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut parsed = httparse::Response::new(&mut headers);
    let progress =
        parsed.parse(bytes).map_err(|error| malformed(format!("not an HTTP response: {error}")))?;
    let httparse::Status::Complete(length) = progress else {
        if bytes.len() > MAX_BYTES {
            return Err(malformed("unterminated response headers"));
        }
        return Ok(None);
    };
    // In HTTP/1.0 a connection ends without `Connection: close`, so the next request would be written to a closed one.
    if parsed.version != Some(1) {
        return Err(malformed("a response that is not HTTP/1.1"));
    }
    let status = parsed.code.ok_or_else(|| malformed("no status line"))?;
    let mut head = Head { status, refused: false, close: false, content_length: None, length };
    for httparse::Header { name, value } in parsed.headers {
        if name.eq_ignore_ascii_case("content-length") {
            head.content_length = str::from_utf8(value).ok().and_then(|value| value.parse().ok());
        } else if name.eq_ignore_ascii_case("connection") {
            head.close = value.eq_ignore_ascii_case(b"close");
        } else if name.eq_ignore_ascii_case("retry-after") {
            head.refused = true;
        }
    }
    Ok(Some(head))
}

/// Parses the response at the start of `bytes`. `None` if it is incomplete.
pub(super) fn parse(bytes: &[u8]) -> io::Result<Option<Response<'_>>> {
    let Some(head) = parse_head(bytes)? else { return Ok(None) };
    let content_length =
        head.content_length.ok_or_else(|| malformed("a response without a content length"))?;
    if content_length > MAX_BYTES {
        return Err(malformed("a response larger than 1 MiB"));
    }
    let Some(body) = bytes.get(head.length..head.length + content_length) else { return Ok(None) };
    Ok(Some(Response { head, body }))
}

fn malformed(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

/// The value of `messageId`, a UUID.
pub(super) fn message_id(body: &[u8]) -> Option<u128> {
    #[derive(serde::Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Accepted<'b> {
        message_id: &'b str,
    }
    let accepted: Accepted<'_> = serde_json::from_slice(body).ok()?;
    id_of(accepted.message_id)
}

/// A UUID in its usual form.
pub(super) fn id_of(text: &str) -> Option<u128> {
    uuid::Uuid::try_parse(text).ok().map(|id| id.as_u128())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_parsed_when_complete_and_later_bytes_are_kept() {
        let text = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 5\r\nretry-after: 1\r\n\
            connection: close\r\n\r\nfull\nHTTP/1.1 200 OK\r\n";
        for cut in 0..text.len() - 17 {
            assert_eq!(parse(&text[..cut]).unwrap(), None, "{cut}");
        }
        let response = parse(text).unwrap().unwrap();
        assert_eq!((response.head.status, response.body), (503, &b"full\n"[..]));
        assert!(response.head.refused && response.head.close);
        assert_eq!(response.length(), text.len() - 17);
    }

    #[test]
    fn a_response_that_cannot_be_read_is_refused_with_the_reason() {
        let many_headers = format!("HTTP/1.1 200 OK\r\n{}\r\n", "a: b\r\n".repeat(MAX_HEADERS + 1));
        let endless_header = format!("HTTP/1.1 200 OK\r\na: {}", "b".repeat(MAX_BYTES));
        for (wrong, reason) in [
            ("SMTP 220 hello\r\n\r\n", "not an HTTP response"),
            ("HTTP/1.1 200 OK\r\nnothing\r\n\r\n", "not an HTTP response"),
            ("HTTP/1.0 200 OK\r\ncontent-length: 0\r\n\r\n", "not HTTP/1.1"),
            ("HTTP/1.1 200 OK\r\n\r\n", "without a content length"),
            ("HTTP/1.1 200 OK\r\ncontent-length: many\r\n\r\n", "without a content length"),
            ("HTTP/1.1 200 OK\r\ncontent-length: 18446744073709551615\r\n\r\n", "larger than 1 MiB"),
            (many_headers.as_str(), "too many headers"),
            (endless_header.as_str(), "unterminated"),
        ] {
            let error = parse(wrong.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn the_head_of_an_upgrade_ends_before_the_first_frame() {
        let text = b"HTTP/1.1 101 Switching Protocols\r\nupgrade: queuebench-results/1\r\n\r\n\0\0\0\x02";
        let head = parse_head(text).unwrap().unwrap();
        assert_eq!(head.status, 101);
        assert_eq!(&text[head.length..], b"\0\0\0\x02");
    }

    #[test]
    fn the_id_of_an_accepted_answer_is_read() {
        let body = br#"{"messageId":"0b5f6d0e-7c1e-4d59-9a53-2f1c8e1f7a10","status":"accepted"}"#;
        assert_eq!(message_id(body), Some(0x0b5f_6d0e_7c1e_4d59_9a53_2f1c_8e1f_7a10));
        assert_eq!(message_id(b"{}"), None);
    }
}
