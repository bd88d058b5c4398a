//! Streams of HTTP/2 that are reset without pause: the peer is cut off.

use queuebench_waiting::in_time;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::client::{Http, settings};
use crate::tls::TlsEdge;

/// Far more than a server should tolerate.
const RESETS: u32 = 50_000;

/// An HTTP/2 frame.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Opens streams and resets each at once, until the server disconnects. Returns how many that took.
pub(crate) async fn flood(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> u32 {
    let preface = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, &[])].concat();
    stream.write_all(&preface).await.unwrap();
    let (mut reader, mut writer) = tokio::io::split(stream);
    let reading = async {
        // Reads until the server ends the connection: an attacker who does not read is a different test.
        let mut chunk = vec![0; 16 << 10];
        while reader.read(&mut chunk).await.is_ok_and(|read| read > 0) {}
    };
    let mut sent = 0;
    let writing = async {
        for number in 0..RESETS {
            let id = 2 * number + 1;
            // From the static table: POST, https, `/`.
            let pair = [frame(1, 4, id, &[0x83, 0x87, 0x84]), frame(3, 0, id, &8_u32.to_be_bytes())].concat();
            if writer.write_all(&pair).await.is_err() {
                return;
            }
            sent = number;
            if number.is_multiple_of(64) {
                // The frames go out even if nobody waits for an answer.
                let _ = writer.flush().await;
                tokio::task::yield_now().await;
            }
        }
        std::future::pending().await
    };
    let ended = async {
        tokio::select! {
            () = reading => {}
            () = writing => {}
        }
    };
    in_time("the server ends the connection", ended).await;
    sent
}

#[tokio::test]
async fn streams_that_are_opened_and_reset_without_pause_end_the_connection_and_others_are_served() {
    let edge = TlsEdge::start(settings()).await;
    let taken = flood(edge.connect(b"h2").await).await;
    assert!(taken < RESETS - 1, "{taken} resets were accepted");

    let server = &edge.pipeline.grpc;
    let taken = flood(TcpStream::connect(server.address()).await.unwrap()).await;
    assert!(taken < RESETS - 1, "{taken} resets were accepted");

    let http = Http::new();
    assert_eq!(http.post(edge.pipeline.address(), "/ingest", "{}").await.status, 200);
    assert_eq!(http.get(server.http_address(), "/ready").await.status, 200);
}
