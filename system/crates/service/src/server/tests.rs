use axum::body::Body;
use futures_util::stream;
use http::StatusCode;
use queuebench_waiting::DEADLINE;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use super::*;

const RESERVE: usize = 64;
const SHORT: Duration = Duration::from_millis(30);

#[derive(Clone)]
struct Greeter;

impl Handler for Greeter {
    type Body = Body;

    async fn respond(self, peer: Peer, request: Request<Incoming>) -> Response<Body> {
        match request.uri().path() {
            "/slow" => Response::new(Body::from_stream(stream::once(async {
                tokio::time::sleep(SHORT * 20).await;
                Ok::<_, std::io::Error>("welcome")
            }))),
            "/upgrade" => {
                tokio::spawn(async {
                    let mut upgraded =
                        hyper_util::rt::TokioIo::new(hyper::upgrade::on(request).await.unwrap());
                    upgraded.write_all(b"welcome").await.unwrap();
                    let _ = upgraded.read_u8().await;
                });
                Response::builder().status(StatusCode::SWITCHING_PROTOCOLS).body(Body::empty()).unwrap()
            }
            _ => Response::new(Body::from(if peer.over_limit { "over the limit" } else { "welcome" })),
        }
    }
}

fn settings(timeout: Duration) -> Settings {
    let idle = Some(IdleTimeouts { first_request: timeout, between_requests: timeout, over_limit: timeout });
    Settings {
        tls: None,
        handshakes: None,
        http2: true,
        upgrades_keep_slot: false,
        timeouts: Timeouts { handshake: DEADLINE, preface: DEADLINE, write: None, idle },
        http: auto::Builder::default(),
    }
}

async fn start(total: usize, settings: Settings) -> (SocketAddr, CancellationToken) {
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, stop) = (tcp.local_addr().unwrap(), CancellationToken::new());
    let limits = ConnectionLimits { total, reserve: RESERVE, evict_silent: true, ..Default::default() };
    tokio::spawn(serve(tcp, ConnectionSlots::new(limits), settings, Greeter, stop.clone()));
    (address, stop)
}

async fn ask(stream: &mut TcpStream) -> String {
    send(stream, "GET / HTTP/1.1\r\nhost: a\r\n\r\n").await
}

async fn send(stream: &mut TcpStream, request: &str) -> String {
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    while !answer.ends_with("welcome") && !answer.ends_with("over the limit") {
        answer.push(char::from(stream.read_u8().await.unwrap()));
    }
    answer
}

#[tokio::test]
async fn one_connection_too_many_is_told_so_and_closed() {
    let (address, _stop) = start(1, settings(DEADLINE)).await;
    let mut first = TcpStream::connect(address).await.unwrap();
    assert!(ask(&mut first).await.ends_with("welcome"));
    let mut second = TcpStream::connect(address).await.unwrap();
    assert!(ask(&mut second).await.ends_with("over the limit"));
    assert_eq!(second.read(&mut [0]).await.unwrap(), 0, "it stays open");
    assert!(ask(&mut first).await.ends_with("welcome"));
}

#[tokio::test]
async fn silent_connections_are_evicted_for_new_ones() {
    let (address, _stop) = start(2, settings(DEADLINE)).await;
    let mut first = TcpStream::connect(address).await.unwrap();
    assert!(ask(&mut first).await.ends_with("welcome"));
    let mut silent = Vec::new();
    for _ in 0..RESERVE * 3 {
        silent.push(TcpStream::connect(address).await.unwrap());
        let mut probe = TcpStream::connect(address).await.unwrap();
        ask(&mut probe).await;
    }
    assert!(ask(&mut first).await.ends_with("welcome"));
}

#[tokio::test]
async fn silent_connections_time_out() {
    let (address, _stop) = start(10, settings(SHORT)).await;
    // Nothing at all, half a head, and a request long ago.
    for said in ["", "GET / HT", "GET / HTTP/1.1\r\nhost: a\r\n\r\n"] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(said.as_bytes()).await.unwrap();
        // Reaches the end, or fails if the server closed with unread data.
        let _ = stream.read_to_end(&mut Vec::new()).await;
    }
}

#[tokio::test]
async fn stopping_ends_connections_without_a_request() {
    let (address, stop) = start(10, settings(DEADLINE)).await;
    let mut stream = TcpStream::connect(address).await.unwrap();
    assert!(ask(&mut stream).await.ends_with("welcome"));
    stop.cancel();
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_streaming_response_outlasts_the_idle_timeout() {
    let (address, _stop) = start(10, settings(SHORT * 5)).await;
    // The server shares this thread, so the request is there before the connection is accepted.
    let mut stream = std::net::TcpStream::connect(address).unwrap();
    std::io::Write::write_all(&mut stream, b"GET /slow HTTP/1.1\r\nhost: a\r\n\r\n").unwrap();
    stream.set_nonblocking(true).unwrap();
    assert!(send(&mut TcpStream::from_std(stream).unwrap(), "").await.ends_with("welcome"));
}

#[tokio::test]
async fn an_upgraded_connection_keeps_its_slot_only_if_configured() {
    for (upgrades_keep_slot, next) in [(true, "over the limit"), (false, "welcome")] {
        let (address, _stop) = start(1, Settings { upgrades_keep_slot, ..settings(DEADLINE) }).await;
        let mut upgraded = TcpStream::connect(address).await.unwrap();
        send(&mut upgraded, "GET /upgrade HTTP/1.1\r\nhost: a\r\nupgrade: test\r\n\r\n").await;
        assert!(ask(&mut TcpStream::connect(address).await.unwrap()).await.ends_with(next));
    }
}

#[tokio::test]
async fn http2_is_served_only_if_configured() {
    for http2 in [true, false] {
        let (address, _stop) = start(10, Settings { http2, ..settings(DEADLINE) }).await;
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"PRI * ").await.unwrap();
        tokio::time::sleep(SHORT).await;
        stream.write_all(b"HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        // An HTTP/2 server begins with its SETTINGS frame: three bytes of length, and the type 4.
        let frame_type = stream.read_u32().await.ok().map(|head| head & 0xff);
        assert_eq!(frame_type, http2.then_some(4));
    }
}
