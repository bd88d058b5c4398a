//! Tests of one connection against a scripted gateway.

use std::sync::OnceLock;

use futures_util::FutureExt as _;
use queuebench_queue::Queue as _;
use queuebench_waiting::{DEADLINE, in_time, until};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::mpsc;

use super::super::Pipeline;
use super::*;
use crate::description::Backend;

const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";
const LAST_ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\n{}";

/// Forwards outcomes to a channel. If `next` is set, the first outcome publishes another message from the callback.
struct OutcomeSink {
    outcomes: mpsc::UnboundedSender<(u64, Outcome)>,
    next: OnceLock<PipelinePublisher>,
}

impl Completions for OutcomeSink {
    fn complete(&self, token: Token, outcome: Outcome) {
        let _ = self.outcomes.send((token.0, outcome));
        if let (0, Some(publisher)) = (token.0, self.next.get()) {
            let sent = publisher.publish(Message::new("next"), Token(1)).now_or_never();
            assert_eq!(sent, Some(Ok(Submitted::Pending)));
        }
    }
}

/// A gateway that answers every request on connection n with `answers[n]`, or with the last entry beyond the list.
async fn gateway(listener: TcpListener, answers: &'static [&'static [u8]]) {
    for number in 0..=usize::MAX {
        let (mut stream, _) = listener.accept().await.unwrap();
        let answer = answers[number.min(answers.len() - 1)];
        tokio::spawn(async move {
            let mut request = Vec::new();
            while matches!(stream.read_buf(&mut request).await, Ok(1..)) {
                if request.ends_with(b"\"}") {
                    request.clear();
                    let _ = stream.write_all(answer).await;
                }
            }
        });
    }
}

type Outcomes = mpsc::UnboundedReceiver<(u64, Outcome)>;

/// A client with one connection to such a gateway.
async fn client(
    answers: &'static [&'static [u8]],
) -> (Pipeline, PipelinePublisher, Arc<OutcomeSink>, Outcomes) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(gateway(listener, answers));
    client_of(&address, DEADLINE).await
}

async fn client_of(
    address: &std::net::SocketAddr,
    timeout: Duration,
) -> (Pipeline, PipelinePublisher, Arc<OutcomeSink>, Outcomes) {
    let address = address.to_string();
    let pipeline = Pipeline::open(PipelineConfig {
        connections: 1,
        timeout_ms: timeout.as_millis().try_into().unwrap(),
        gateway: address.clone(),
        feeds: vec![address],
        ..PipelineConfig::over(Backend::Memory)
    });
    let pipeline = pipeline.unwrap();
    let (outcomes, heard) = mpsc::unbounded_channel();
    let sink = Arc::new(OutcomeSink { outcomes, next: OnceLock::new() });
    let publisher = pipeline.publisher(Arc::clone(&sink) as Arc<dyn Completions>).await.unwrap();
    (pipeline, publisher, sink, heard)
}

#[tokio::test]
async fn long_requests_go_out_whole_one_after_another() {
    let (_pipeline, publisher, _sink, mut heard) = client(&[ANSWER]).await;
    for token in 0..3 {
        let message = Message::new(vec![7; MAX_PAYLOAD_BYTES]);
        let _ = publisher.publish(message, Token(token)).await.unwrap();
        assert_eq!(heard.recv().await, Some((token, Outcome::Acknowledged)));
    }
}

#[tokio::test]
async fn a_response_timeout_fails_only_its_own_request() {
    let (_pipeline, publisher, _sink, mut heard) = client(&[b"", ANSWER]).await;
    let _ = publisher.publish(Message::new("kWh"), Token(0)).await.unwrap();
    // The clock runs on afterwards: a paused one would jump ahead while an answer is on its way.
    tokio::time::pause();
    tokio::time::advance(DEADLINE).await;
    tokio::time::resume();
    let outcome = in_time("the request times out", heard.recv()).await;
    assert_eq!(outcome, Some((0, Outcome::Unknown(UnknownReason::TimedOut))));

    let _ = publisher.publish(Message::new("kWh"), Token(1)).await.unwrap();
    assert_eq!(heard.recv().await, Some((1, Outcome::Acknowledged)));
}

#[tokio::test]
async fn a_response_timeout_ends_a_partly_written_request() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_send_buffer_size(4 << 10).unwrap();
    // The peer never reads.
    let stream = socket.connect(listener.local_addr().unwrap()).await.unwrap();
    let connection = Connection::default();
    {
        let mut state = connection.state.lock();
        state.waiting = Some(PendingRequest { token: Token(0), hash: 0, sent: Instant::now() });
        state.request = vec![7; 64 << 20];
    }
    let overdue = async {
        connection.state.lock().overdue = true;
        connection.wake.notify_one();
    };
    let (written, ()) = tokio::join!(write_rest(&connection, &stream), overdue);
    assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
    assert!(connection.state.lock().written > 0);
}

#[tokio::test]
async fn a_request_sent_while_a_connection_closes_uses_the_next_one() {
    let (_pipeline, publisher, sink, mut heard) = client(&[LAST_ANSWER, ANSWER]).await;
    assert!(sink.next.set(publisher.clone()).is_ok());
    let _ = publisher.publish(Message::new("last"), Token(0)).await.unwrap();
    assert_eq!(heard.recv().await, Some((0, Outcome::Acknowledged)));
    assert_eq!(heard.recv().await, Some((1, Outcome::Acknowledged)));
}

/// A socket on this port of loopback. Only another such socket can share the port.
fn bound_to(port: u16) -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseport(true).unwrap();
    socket.bind(std::net::SocketAddr::from(([127, 0, 0, 1], port))).unwrap();
    socket
}

#[tokio::test]
async fn a_request_times_out_while_the_gateway_is_down() {
    // It never listens, and keeps the port from other tests once the gateway is down.
    let reserved = bound_to(0);
    let listener = bound_to(reserved.local_addr().unwrap().port()).listen(8).unwrap();
    let (pipeline, publisher, _sink, mut heard) =
        client_of(&listener.local_addr().unwrap(), Duration::from_millis(100)).await;
    drop(listener);
    until("the client has lost its connection", async || pipeline.statistics().reconnects > 0).await;
    let _ = publisher.publish(Message::new("unsent"), Token(7)).await.unwrap();
    let outcome = in_time("the request times out", heard.recv()).await;
    assert_eq!(outcome, Some((7, Outcome::Rejected(RejectReason::NotSent))));
}

#[tokio::test]
async fn closing_ends_the_wait_for_a_connection() {
    let (pipeline, publisher, _sink, _heard) = client(&[b""]).await;
    let _ = publisher.publish(Message::new("first"), Token(0)).await.unwrap();
    let second = publisher.publish(Message::new("second"), Token(1));
    let (second, closed) = tokio::join!(second, pipeline.close(Duration::ZERO));
    assert_eq!((second, closed), (Err(PublishError::Closed), Ok(())));
    assert_eq!(publisher.flush(DEADLINE).await, 1, "the first has no outcome");
}
