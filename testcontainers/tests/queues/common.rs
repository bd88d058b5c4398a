//! Helpers shared by the tests of every backend.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use queuebench_queue::client::{Client, QueueSpec};
use queuebench_queue::conformance::{self, Capabilities, Factory, Requirements};
use queuebench_queue::{Acknowledge, Credentials, DepthError, Durability, QueueError, SubscribeOptions};
use queuebench_testcontainers::{Running, Server, StartOptions, Via, start};
use queuebench_waiting::DEADLINE;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, rustls};

/// The cases of the suite that wait until the server takes messages back from a consumer.
const CASES_OF_REDELIVERY: [&str; 2] = ["redelivery_after_crash", "broker_restart"];

/// The `ack_wait_ms` of a case. It is short only where the case waits for it, since a slow consumer would lose its
/// messages too.
pub(crate) fn ack_wait_ms(wanted: Requirements) -> u64 {
    if CASES_OF_REDELIVERY.contains(&wanted.case) { 2_000 } else { DEADLINE.as_secs() * 1_000 }
}

pub(crate) async fn server(name: &str, durability: Durability) -> Running {
    let options =
        StartOptions { via: Via::Native, durability, time_limit: DEADLINE, ..StartOptions::default() };
    start(name.parse().unwrap(), options).await.unwrap()
}

/// The settings of a new queue, with the log-in of the servers that we start.
pub(crate) fn fresh<C: Client>(spec: &QueueSpec<'_>) -> Value {
    let mut config = json!(C::fresh(spec));
    if let Ok(server) = C::NAME.parse::<Server>() {
        C::admit(&mut config, &server.credentials());
    }
    config
}

/// Opens a new queue with `settings` over the defaults.
pub(crate) async fn open<C: Client>(address: &str, settings: &Value) -> Result<C, QueueError> {
    static OPENED: AtomicUsize = AtomicUsize::new(0);
    let name = format!("queue-{}", OPENED.fetch_add(1, Ordering::Relaxed));
    let mut config =
        fresh::<C>(&QueueSpec { durability: Durability::ProcessCrash, ..QueueSpec::new(&name, address) });
    for limit in ["connect_timeout_ms", "answer_timeout_ms"] {
        if let Some(limit) = config.get_mut(limit) {
            *limit = json!(DEADLINE.as_secs() * 1_000);
        }
    }
    for (key, value) in settings.as_object().unwrap().clone() {
        config[key] = value;
    }
    C::connect(serde_json::from_value(config).unwrap()).await
}

pub(crate) fn options(prefetch: usize) -> SubscribeOptions {
    SubscribeOptions { group: "g".to_owned(), prefetch, acknowledge: Acknowledge::Explicit }
}

pub(crate) struct Queues<C> {
    address: String,
    settings: Value,
    pub(crate) capabilities: Capabilities,
    client: std::marker::PhantomData<C>,
}

impl<C: Client> Queues<C> {
    pub(crate) fn new(address: &str, settings: Value) -> Self {
        Self {
            address: address.to_owned(),
            settings,
            capabilities: Capabilities::plain(DEADLINE),
            client: Default::default(),
        }
    }

    /// The whole suite, whose last case kills the server.
    pub(crate) async fn conform(&self, server: &Running) {
        let removed = open::<C>(&self.address, &self.settings).await.unwrap();
        removed.declare_group("g").await.unwrap();
        removed.remove().await.unwrap();
        let depth = removed.depth().await;
        assert!(depth.as_ref().is_err_and(|error| error.as_gone().is_some()), "{depth:?}");
        let depth = removed.depth_or_gone().await;
        assert!(matches!(depth, Err(DepthError::Gone { .. })), "{depth:?}");
        drop(removed);

        let restart = async || {
            server.kill().await.map_err(|error| error.to_string())?;
            server.restart().await.map_err(|error| error.to_string())
        };
        Box::pin(conformance::run_all_disturbed(self, restart)).await.assert_passed();
    }
}

impl<C: Client> Factory for Queues<C> {
    type Queue = C;

    fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    async fn open(&self, wanted: Requirements) -> Result<C, QueueError> {
        let mut settings = self.settings.clone();
        if fresh::<C>(&QueueSpec::new(wanted.case, &self.address)).get("ack_wait_ms").is_some() {
            settings["ack_wait_ms"] = ack_wait_ms(wanted).into();
        }
        open(&self.address, &settings).await
    }
}

/// Sends 1 MiB through a TLS-terminating proxy, and checks that an untrusted certificate is refused. A client that
/// `asks_first` gets PostgreSQL's positive reply to its `SSLRequest`.
pub(crate) async fn speaks_tls<C: Client>(server: &Running, asks_first: bool) {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let authority = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&authority, own.cert.pem()).unwrap();
    #[allow(deprecated, reason = "newer rustls prefers a provider with post-quantum algorithms")]
    let config = rustls::ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], own.signing_key.serialize_der().try_into().unwrap());
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, behind) = (listener.local_addr().unwrap().to_string(), server.address().to_owned());
    tokio::spawn(async move {
        while let Ok((mut near, _)) = listener.accept().await {
            let (acceptor, behind) = (acceptor.clone(), behind.clone());
            tokio::spawn(async move {
                if asks_first {
                    near.read_u64().await?;
                    near.write_u8(b'S').await?;
                }
                copy_bidirectional(&mut acceptor.accept(near).await?, &mut TcpStream::connect(behind).await?)
                    .await
            });
        }
    });
    let mut settings = json!({});
    C::admit(
        &mut settings,
        &Credentials { tls_ca: Some(authority.path().to_owned()), ..Credentials::default() },
    );
    Box::pin(conformance::payload_limit(&Queues::<C>::new(&address, settings))).await.unwrap();
    let refused = open::<C>(&address, &json!({ "tls": {} })).await.err().unwrap().to_string();
    assert!(refused.contains("certificate"), "{refused}");
}
