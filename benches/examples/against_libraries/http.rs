//! The client that loads the pipeline's gateway, beside hyper's. Both keep as many connections, with one request at a
//! time on each. The server only accepts each request, in a process of its own.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::Router;
use axum::routing::post;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use queuebench_harness::subject::Backend;
use queuebench_harness::subject::pipeline::{Pipeline, PipelineConfig, PipelinePublisher};
use queuebench_queue::message::Message;
use queuebench_queue::{Completions, Outcome, Publisher as _, Queue as _, Token};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::{Contender, Tally, sent_ns};

/// The default of a trial.
pub(super) const CONNECTIONS: usize = 64;
/// The argument with which this program is the server.
pub(super) const GATEWAY_COMMAND: &str = "serve-as-gateway";
const PATH: &str = "/api/v1/ingest";
const JSON: &str = "application/json";
const ACCEPTED: &str = r#"{"messageId":"0b5f6d0e-7c1e-4d59-9a53-2f1c8e1f7a10","status":"accepted"}"#;

/// The server's process. Dropping this stops it.
pub(super) struct Gateway {
    process: Child,
    pub(super) address: String,
}

impl Gateway {
    pub(super) fn start() -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        let process = command.arg(GATEWAY_COMMAND).stdout(Stdio::piped()).spawn()?;
        let mut gateway = Self { process, address: String::new() };
        let output = gateway.process.stdout.take().context("the server has no output")?;
        gateway.address = BufReader::new(output).lines().next().context("the server did not start")??;
        Ok(gateway)
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Prints its address, and serves until it is killed.
#[tokio::main(flavor = "current_thread")]
pub(super) async fn serve_as_gateway() -> Result<()> {
    queuebench_os::process::die_with_parent()?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?);
    let accept = post(async |_body: Bytes| (StatusCode::ACCEPTED, [(CONTENT_TYPE, JSON)], ACCEPTED));
    Ok(axum::serve(listener, Router::new().route(PATH, accept)).await?)
}

pub(super) struct Ours {
    pipeline: Pipeline,
    publisher: PipelinePublisher,
}

/// Takes a token for the time at which its request was sent.
struct Responses(Arc<Tally>);

impl Completions for Responses {
    fn complete(&self, token: Token, outcome: Outcome) {
        if outcome == Outcome::Acknowledged {
            self.0.note_received(token.0);
            self.0.note_acknowledged(1);
        } else {
            self.0.note_failure(&outcome);
        }
    }
}

impl Contender for Ours {
    async fn connect(address: &str, tally: Arc<Tally>) -> Result<Self> {
        let pipeline = Pipeline::open(PipelineConfig {
            connections: CONNECTIONS.try_into()?,
            gateway: address.to_owned(),
            // Nothing subscribes.
            feeds: vec![address.to_owned()],
            ..PipelineConfig::over(Backend::Memory)
        })?;
        let publisher = pipeline.publisher(Arc::new(Responses(tally))).await?;
        Ok(Self { pipeline, publisher })
    }

    async fn send(&mut self, payload: Bytes) -> Result<()> {
        let token = Token(sent_ns(&payload));
        let _pending = self.publisher.publish(Message::new(payload), token).await?;
        Ok(())
    }

    async fn close(self) -> Result<()> {
        self.publisher.flush(Duration::from_secs(5)).await;
        Ok(self.pipeline.close(Duration::ZERO).await?)
    }
}

type Connection = SendRequest<Full<Bytes>>;

pub(super) struct Hyper {
    host: HeaderValue,
    idle: mpsc::Receiver<Connection>,
    give_back: mpsc::Sender<Connection>,
    tally: Arc<Tally>,
}

impl Contender for Hyper {
    async fn connect(address: &str, tally: Arc<Tally>) -> Result<Self> {
        let (give_back, idle) = mpsc::channel(CONNECTIONS);
        for _ in 0..CONNECTIONS {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let (connection, driver) = http1::handshake(TokioIo::new(stream)).await?;
            // It ends with the trial's runtime.
            tokio::spawn(driver);
            give_back.send(connection).await?;
        }
        Ok(Self { host: address.parse()?, idle, give_back, tally })
    }

    async fn send(&mut self, payload: Bytes) -> Result<()> {
        let body = format!(r#"{{"source":"queuebench","data":"{}"}}"#, STANDARD.encode(&payload));
        let request = Request::post(Uri::from_static(PATH))
            .header(HOST, &self.host)
            .header(CONTENT_TYPE, HeaderValue::from_static(JSON))
            .body(Full::from(body))?;
        let mut connection = self.idle.recv().await.context("no connection is left")?;
        let give_back = self.give_back.clone();
        let tally = Arc::clone(&self.tally);
        tokio::spawn(async move {
            if let Err(error) = exchange(&mut connection, request).await {
                tally.note_failure(&error);
            }
            tally.note_received(sent_ns(&payload));
            let _ = give_back.send(connection).await;
            tally.note_acknowledged(1);
        });
        Ok(())
    }

    async fn close(mut self) -> Result<()> {
        // Each request in flight gives its connection back.
        drop(self.give_back);
        while self.idle.recv().await.is_some() {}
        Ok(())
    }
}

async fn exchange(connection: &mut Connection, request: Request<Full<Bytes>>) -> Result<()> {
    connection.ready().await?;
    let response = connection.send_request(request).await?;
    ensure!(response.status() == StatusCode::ACCEPTED, "the server answered {}", response.status());
    response.into_body().collect().await?;
    Ok(())
}
