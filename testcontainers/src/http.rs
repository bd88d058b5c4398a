//! A minimal HTTP client for readiness probes and membership changes, not for load.

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Most bytes read of a response.
const ANSWER_BYTES: u64 = 256 * 1024;

/// Sends one request over HTTP/1.0, where the response ends with the connection. The caller sets the timeout.
///
/// # Errors
/// When there is no response, the status is not 2xx, or the body is not JSON. The error quotes the body.
pub(crate) async fn ask(host: &str, method: &str, path: &str, body: &Value) -> Result<Value, String> {
    let failed = |error: std::io::Error| format!("{path}: {error}");
    let mut stream = TcpStream::connect(host).await.map_err(failed)?;
    let body = body.to_string();
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: {host}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).await.map_err(failed)?;
    let mut answer = Vec::new();
    stream.take(ANSWER_BYTES).read_to_end(&mut answer).await.map_err(failed)?;
    read(&String::from_utf8_lossy(&answer)).map_err(|reason| format!("{path}: {reason}"))
}

fn read(answer: &str) -> Result<Value, String> {
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("not an HTTP answer")?;
    let status = head.split_whitespace().nth(1).unwrap_or_default();
    if !status.starts_with('2') {
        return Err(format!("status {status}: {:.200}", body.trim()));
    }
    serde_json::from_str(body.trim()).map_err(|error| format!("{error}: {body:.200}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_quotes_the_servers_response() {
        assert_eq!(read("HTTP/1.0 200 OK\r\na: b\r\n\r\n{\"x\":1}\n").unwrap()["x"], 1);
        let error = read("HTTP/1.1 503 Service Unavailable\r\n\r\n{\"error\":\"no_leader\"}").unwrap_err();
        assert_eq!(error, "status 503: {\"error\":\"no_leader\"}");
        assert!(read("garbage").is_err());
    }
}
