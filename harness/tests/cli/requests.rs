//! `queuebench load --url` against a server whose every response the test knows. It needs no broker.

use std::collections::HashSet;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::process::Output;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::request::Parts;
use axum::http::{StatusCode, Version};
use axum::response::{IntoResponse as _, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use queuebench_waiting::block_until;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::Barrier;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use crate::{
    Folder, assert_exit, assert_fails, command, files_with, page, record, text, with_profile, words,
};

/// So few streams on a connection of HTTP/2 that a slow server needs several.
const STREAMS: u32 = 8;

/// A server, and the folder of the runs against it.
pub(super) struct Shop {
    pub(super) address: SocketAddr,
    requests: Arc<Mutex<Vec<(Parts, String)>>>,
    dir: Folder,
    _runtime: Runtime,
}

impl Shop {
    /// `answer` gets the number of a request, from 1, and its body.
    pub(super) fn start<F: Future<Output = Response> + Send + 'static>(
        tls: Option<TlsAcceptor>,
        answer: impl Fn(usize, String) -> F + Clone + Send + Sync + 'static,
    ) -> Self {
        Self::start_greeting_after(Duration::ZERO, tls, answer)
    }

    /// It is silent for `silence` on each new connection, as a distant server is.
    fn start_greeting_after<F: Future<Output = Response> + Send + 'static>(
        silence: Duration,
        tls: Option<TlsAcceptor>,
        answer: impl Fn(usize, String) -> F + Clone + Send + Sync + 'static,
    ) -> Self {
        let requests = Arc::<Mutex<Vec<_>>>::default();
        let log = Arc::clone(&requests);
        let router = Router::new().fallback(async move |request: Request| {
            let (head, body) = request.into_parts();
            let body = text(&axum::body::to_bytes(body, usize::MAX).await.expect("a body"));
            let number = {
                let mut log = log.lock().expect("no panic");
                log.push((head, body.clone()));
                log.len()
            };
            answer(number, body).await
        });
        let runtime = Runtime::new().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let address = listener.local_addr().expect("an address");
        runtime.spawn(async move {
            while let Ok((stream, peer)) = listener.accept().await {
                let service =
                    TowerToHyperService::new(router.clone().layer(axum::Extension(ConnectInfo(peer))));
                let tls = tls.clone();
                tokio::spawn(async move {
                    tokio::time::sleep(silence).await;
                    let mut server = auto::Builder::new(TokioExecutor::new());
                    server.http2().max_concurrent_streams(STREAMS);
                    let _ = match tls {
                        Some(tls) => {
                            server
                                .serve_connection(TokioIo::new(tls.accept(stream).await.ok()?), service)
                                .await
                        }
                        None => server.serve_connection(TokioIo::new(stream), service).await,
                    };
                    Some(())
                });
            }
        });
        Self { address, requests, dir: with_profile(r#"{"id":{{id}},"shop":"a b"}"#), _runtime: runtime }
    }

    fn accepting(after: Duration) -> Self {
        Self::start(None, move |_, _| async move {
            tokio::time::sleep(after).await;
            StatusCode::ACCEPTED.into_response()
        })
    }

    fn load_url(&self, url: &str, flags: &str, variables: &[(&str, &str)]) -> Output {
        let line = format!("load --url {url} --message quick.toml --rate 50/s {flags}");
        command(self.dir.path(), &words(&line)).envs(variables.iter().copied()).output().expect("it starts")
    }

    fn load(&self, flags: &str) -> Output {
        self.load_url(&format!("http://{}/orders", self.address), flags, &[])
    }

    fn trial(&self) -> Value {
        record(self.dir.path())["subjects"][0]["trials"][0].take()
    }

    fn connections(&self) -> usize {
        let requests = self.requests.lock().expect("no panic");
        let peers = requests.iter().filter_map(|(head, _)| head.extensions.get::<ConnectInfo<SocketAddr>>());
        HashSet::<_>::from_iter(peers.map(|peer| peer.0)).len()
    }
}

#[test]
fn each_status_has_its_outcome_and_no_request_goes_out_twice() {
    let shop = Shop::start(None, async |number, _| match number % 10 {
        2 => StatusCode::CONFLICT.into_response(),
        3 => (StatusCode::SERVICE_UNAVAILABLE, [("retry-after", "1")]).into_response(),
        4 => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        5 => (StatusCode::TEMPORARY_REDIRECT, [("location", "/elsewhere")]).into_response(),
        6 => std::future::pending().await,
        _ => StatusCode::ACCEPTED.into_response(),
    });
    assert_exit(&shop.load("--duration 1s --timeout 2s --slo p95<1s"), 3);
    let trial = shop.trial();
    assert_eq!(
        ["acknowledged", "rejected", "unknown"].map(|key| trial["delivery"][key].clone()),
        [25, 10, 15]
    );
    assert_eq!(
        trial["phases"][0]["extra"]["service"]["http"]["statuses"],
        json!({ "202": 25, "307": 5, "409": 5, "503": 10 })
    );
    assert_eq!(shop.requests.lock().unwrap().len(), 50);
    let page = page(shop.dir.path());
    assert!(page.contains("5 with status 409, 10 with status 503, 5 timed out"));
    assert!(!page.to_lowercase().contains("publish latency"));
}

#[test]
fn a_request_has_what_the_flags_say_and_no_file_has_its_token() {
    let shop = Shop::accepting(Duration::ZERO);
    let url = format!("http://{}/shops/{{{{body.shop}}}}/orders?id={{{{id}}}}", shop.address);
    let flags = "--duration 1s --method put --header trace=t-{{id}} --gate *.delivery.lost==0";
    let run = shop.load_url(&url, flags, &[("QUEUEBENCH_HTTP_TOKEN", "s3cret-t0ken\n")]);
    // Responses do not show whether a request was lost.
    assert_exit(&run, 3);
    assert!(
        words(&text(&run.stdout)).join(" ").contains("measures only the responses"),
        "{}",
        text(&run.stdout)
    );
    let (head, body) = shop.requests.lock().unwrap()[0].clone();
    let id = serde_json::from_str::<Value>(&body).unwrap()["id"].take();
    assert_eq!(format!("{} {}", head.method, head.uri), format!("PUT /shops/a%20b/orders?id={id}"));
    let headers = ["trace", "content-type", "authorization"].map(|name| head.headers[name].clone());
    assert_eq!(headers, [&format!("t-{id}"), "application/json", "Bearer s3cret-t0ken"]);
    assert_eq!(head.headers["user-agent"], concat!("queuebench/", env!("CARGO_PKG_VERSION")));
    assert!(shop.connections() < 50, "each request had a connection of its own");

    let mut search = std::process::Command::new("grep");
    let found = search.args(["-rl", "s3cret-t0ken"]).arg(shop.dir.path()).output().unwrap();
    assert_eq!(text(&found.stdout), "");
    let repeated = ["run", "reports/runs/latest/profile.toml", "--dry-run"];
    let shown = text(&command(shop.dir.path(), &repeated).output().unwrap().stdout);
    assert!(shown.contains(&format!("would go to PUT {url}.")), "{shown}");
}

#[test]
fn a_request_needs_no_body_and_its_run_can_be_repeated() {
    let shop = Shop::accepting(Duration::ZERO);
    let run = |line: &str| command(shop.dir.path(), &words(line)).output().unwrap();
    let load = format!("load --url http://{}/orders/{{{{id}}}} --rate 5/s --duration 1s", shop.address);
    assert_exit(&run(&format!("{load} --method get")), 0);
    assert_exit(&run("run reports/runs/latest/profile.toml"), 0);
    assert_exit(&run(&load), 0);
    let requests = shop.requests.lock().unwrap();
    let lengths = [0, 5, 10].map(|at| requests[at].0.headers.get("content-length").cloned());
    assert_eq!((requests.len(), lengths), (15, [None, None, Some(0.into())]));
    assert!(
        requests.iter().all(|(head, body)| body.is_empty() && !head.headers.contains_key("content-type"))
    );
}

#[test]
fn a_slow_response_holds_no_request_back() {
    for flags in ["", "--http2"] {
        // It answers only once it has all requests.
        let all = Arc::new(Barrier::new(50));
        // More requests fall due in this time than a connection of HTTP/2 may carry.
        let silence = Duration::from_millis(300);
        let shop = Shop::start_greeting_after(silence, None, move |_, _| {
            let all = Arc::clone(&all);
            async move {
                all.wait().await;
                StatusCode::ACCEPTED.into_response()
            }
        });
        assert_exit(&shop.load(&format!("--duration 1s {flags}")), 0);
        let trial = shop.trial();
        assert_eq!(trial["delivery"]["acknowledged"], 50, "{flags}");
        assert_ne!(trial["phases"][0]["extra"]["bottleneck"]["setting"], "connections");
    }
}

#[test]
fn a_bound_on_connections_that_was_reached_is_ours() {
    let shop = Shop::accepting(Duration::from_millis(100));
    let run = shop.load("--duration 1s --connections 2");
    assert_eq!(shop.connections(), 2);
    assert_eq!(shop.trial()["phases"][0]["extra"]["bottleneck"]["setting"], "connections");
    assert!(words(&text(&run.stdout)).join(" ").contains("`connections`"), "{}", text(&run.stdout));
}

/// Ends a connection with its response, and does not say so. Returns whether a further request had come before that end.
fn answer_once(mut stream: TcpStream) -> io::Result<bool> {
    let mut request = [0; 4096];
    if stream.read(&mut request)? == 0 {
        return Ok(false);
    }
    stream.write_all(b"HTTP/1.1 202 Accepted\r\ncontent-length: 2\r\n\r\nok")?;
    stream.shutdown(Shutdown::Write)?;
    stream.set_nonblocking(true)?;
    Ok(stream.read(&mut request)? > 0)
}

#[test]
fn a_connection_that_the_server_has_closed_costs_no_request() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/orders", listener.local_addr().unwrap());
    // A server that is held up may get a request before it has closed. No client can save that one.
    static BEFORE_THE_END: AtomicU64 = AtomicU64::new(0);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || {
                if matches!(answer_once(stream), Ok(true)) {
                    BEFORE_THE_END.fetch_add(1, Relaxed);
                }
            });
        }
    });
    let dir = with_profile("");
    let line = format!("load --url {url} --method get --rate 5/s --duration 2s");
    assert_exit(&command(dir.path(), &words(&line)).output().unwrap(), 0);
    let delivery = record(dir.path())["subjects"][0]["trials"][0]["delivery"].take();
    block_until(&format!("all other requests are acknowledged: {delivery}"), || {
        delivery["acknowledged"] == 10 - BEFORE_THE_END.load(Relaxed)
    });
}

#[test]
fn a_connection_is_not_used_beyond_its_announced_idle_time() {
    let shop =
        Shop::start(None, async |_, _| (StatusCode::ACCEPTED, [("keep-alive", "timeout=0")]).into_response());
    assert_exit(&shop.load("--duration 1s --header User-Agent=mine"), 0);
    assert_eq!(shop.connections(), 50);
    let (head, _) = shop.requests.lock().unwrap()[0].clone();
    assert_eq!(Vec::from_iter(head.headers.get_all("user-agent")), ["mine"]);
}

#[test]
fn a_search_takes_the_service_of_a_profile_and_begins_at_its_rate() {
    let shop = Shop::accepting(Duration::ZERO);
    let profile = format!(
        "name = 'shop'\nworkload.message.path = 'quick.toml'\n\
         subjects.orders = {{ backend = 'service', url = 'http://{}/orders' }}\n\
         phase = [{{ name = 'day', model = 'open', rate = '30/s', duration = '1s' }}]",
        shop.address
    );
    std::fs::write(shop.dir.path().join("shop.toml"), profile).unwrap();
    let search = |flags: &str| {
        let line = format!("capacity --profile shop.toml --slo p50<60s {flags}");
        command(shop.dir.path(), &words(&line)).output().unwrap()
    };
    let plan = text(&search("--dry-run").stdout);
    assert!(plan.contains("probe: 20/s for 10s") && plan.contains("240 messages would go"), "{plan}");

    let run = search("--to 20/s --step 1s --trials 1");
    // A busy machine may hold the rate back, which misses the objective.
    assert!(matches!(run.status.code(), Some(0 | 3)), "{}", text(&run.stderr));
    let found = record(shop.dir.path())["capacity"]["subjects"].take();
    assert_eq!((found.as_array().map(Vec::len), &found[0]["subject"]), (Some(1), &json!("orders")));
    assert_eq!(found[0]["probes"][0]["response_us"]["count"], 20);
}

#[test]
fn a_server_with_tls_is_checked_and_speaks_http2_unless_that_is_turned_down() {
    // As that of `openssl req -x509`, its certificate is marked as an authority.
    let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = parameters.self_signed(&key).unwrap();
    #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
    let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        )
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    let shop = Shop::start(Some(Arc::new(config).into()), async |_, _| StatusCode::OK.into_response());
    let url = format!("https://{}/", shop.address);
    assert_fails(&shop.load_url(&url, "--duration 1s", &[]), 2, "SSL_CERT_FILE");

    std::fs::write(shop.dir.path().join("ca.pem"), certificate.pem()).unwrap();
    for flags in ["--duration 200ms", "--duration 200ms --http1"] {
        assert_exit(&shop.load_url(&url, flags, &[("SSL_CERT_FILE", "ca.pem")]), 0);
    }
    let versions = Vec::from_iter(shop.requests.lock().unwrap().iter().map(|(head, _)| head.version));
    assert_eq!(versions, [[Version::HTTP_2; 10], [Version::HTTP_11; 10]].concat());
}

#[test]
fn the_secrets_of_a_url_reach_its_server_and_no_file() {
    let shop = Shop::accepting(Duration::ZERO);
    let path = "/hooks/q8Zx0a9sd8f7?code=hunter";
    let url = format!("http://{}{path}", shop.address);
    let run = |line: &str| command(shop.dir.path(), &words(line)).output().unwrap();
    let again = "run reports/runs/latest/profile.toml";
    assert_exit(&shop.load_url(&url, "--duration 100ms --header Cookie=a=1 --header Cookie=b=2", &[]), 0);
    assert_eq!(shop.requests.lock().unwrap()[0].0.headers["cookie"], "a=1; b=2");
    assert!(page(shop.dir.path()).contains("***?code=***"));
    assert_fails(&run(again), 2, "has ***, which stands for a value");

    // A profile's own file gives its URL to a repeated run.
    let profile = format!(
        "name = 'shop'\nworkload.message = 'quick.toml'\nsubjects.shop = {{ backend = 'service', url = '{url}' }}\n\
         phase = [{{ name = 'day', model = 'open', rate = '50/s', duration = '100ms' }}]"
    );
    std::fs::write(shop.dir.path().join("shop.toml"), profile).unwrap();
    assert_exit(&run("run shop.toml"), 0);
    assert_fails(&run(again), 2, "add --trust-profile");
    assert_exit(&run(&format!("{again} --trust-profile")), 0);
    let paths = Vec::from_iter(shop.requests.lock().unwrap().iter().map(|(head, _)| head.uri.to_string()));
    assert_eq!(paths, [path; 15]);
    for secret in ["q8Zx0a9sd8f7", "q8zx0a9sd8f7", "hunter"] {
        assert_eq!(files_with(&shop.dir.path().join("reports"), secret), Vec::<std::path::PathBuf>::new());
    }
}

#[test]
fn a_token_that_expires_is_named_and_is_no_outage() {
    let shop = Shop::start(None, async |number, _| {
        if number <= 25 { StatusCode::ACCEPTED } else { StatusCode::UNAUTHORIZED }.into_response()
    });
    let run = shop.load("--duration 4s");
    assert_exit(&run, 1);
    let said = words(&text(&run.stdout)).join(" ");
    assert!(said.contains("so the token has expired") && !said.contains("unavailable"), "{said}");

    shop.requests.lock().unwrap().clear();
    let judged = shop.load("--duration 4s --slo p99<60s");
    assert_exit(&judged, 3);
    let said = words(&text(&judged.stdout)).join(" ");
    assert!(!said.contains("misses") && !said.contains("does not keep up"), "{said}");
}

#[test]
fn a_wrong_url_or_a_refused_log_in_ends_the_load_at_once() {
    for (status, wanted) in
        [(StatusCode::UNAUTHORIZED, "QUEUEBENCH_HTTP_TOKEN"), (StatusCode::NOT_FOUND, "404 Not Found")]
    {
        let shop = Shop::start(None, move |_, _| async move { status.into_response() });
        let run = shop.load("--duration 1m");
        assert_fails(&run, 2, wanted);
        assert_eq!((text(&run.stdout) + &text(&run.stderr)).matches(wanted).count(), 1);
        assert!(shop.requests.lock().unwrap().len() < 500);
    }
    let shop = Shop::accepting(Duration::ZERO);
    assert_fails(&shop.load_url("http://127.0.0.1:1/", "", &[]), 2, "cannot connect to http://127.0.0.1:1");
    for (flags, wanted) in [
        ("--results bills --match body.id", "--at must name the broker"),
        ("--at nats=127.0.0.1:1 --group billing", "--to must name the subject"),
        ("--key a", "which have no key"),
        ("--room 2GB", "--room is for a broker"),
        ("--header content-length=3", "frames each body itself"),
        ("--auth-header x-api-key", "--auth-header needs a token"),
    ] {
        assert_fails(&shop.load(flags), 2, wanted);
    }
    assert!(shop.requests.lock().unwrap().is_empty());
}
