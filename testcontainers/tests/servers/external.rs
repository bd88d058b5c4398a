//! Servers that somebody else runs.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use queuebench_testcontainers::{
    Credentials, External, FaultError, Provisioner, Running, Server, StartError, StartOptions, Via, start,
};
use queuebench_waiting::{DEADLINE, in_time};
use rcgen::{CertificateParams, KeyPair};

use crate::common;

fn at(external: External) -> StartOptions {
    StartOptions { external: Some(external), ..common::options(Via::Auto) }
}

/// Connects to `owner` at `address` as an external server, and checks that it keeps running afterwards.
pub(crate) async fn is_used_and_left_running(owner: &Running, address: &str) {
    let external = start(owner.backend(), at(External::at(address))).await.unwrap();
    assert_eq!(external.provisioner(), Provisioner::External);
    assert_eq!(external.address(), address);
    match owner.backend() {
        // Kafka states its cluster's format, which names the release without the patch.
        Server::Kafka => {
            let (release, rest) = external.version().split_once(" (metadata.version ").unwrap();
            assert!(owner.version().starts_with(release), "{} {rest}", external.version());
        }
        _ => assert_eq!(external.version(), owner.version()),
    }
    assert!(external.pids().is_empty() && external.log_path().is_none());
    for refused in
        [external.kill().await, external.pause().await, external.resume().await, external.restart().await]
    {
        assert!(matches!(refused, Err(FaultError::External { .. })), "{refused:?}");
    }
    external.stop(DEADLINE).await.unwrap();
    drop(external);
    assert!(common::is_listening(owner.address()));
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn an_external_nats_is_used_and_left_running() {
    let nats = common::open(Server::Nats, common::options(Via::Native)).await;
    let address = nats.address().to_owned();
    is_used_and_left_running(&nats, &address).await;
    is_used_and_left_running(&nats, &format!("nats://{address}")).await;
    nats.stop(DEADLINE).await.unwrap();
}

#[tokio::test]
#[ignore = "needs a calm machine"]
async fn timed_an_address_where_nobody_answers_is_an_error_in_time() {
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let fails_in_time = async |backend| {
        let options = StartOptions { time_limit: Duration::from_secs(1), ..at(External::at(&free)) };
        let started = Instant::now();
        let error = start(backend, options).await.unwrap_err();
        assert!(matches!(error, StartError::Unreachable { .. }), "{error}");
        assert!(error.to_string().contains(&free), "{error}");
        assert!(started.elapsed() < Duration::from_secs(15), "{:?}", started.elapsed());
    };
    join_all(Server::ALL.map(&fails_in_time)).await;
}

/// A nats-server started without this crate.
struct Foreign {
    child: Child,
    address: String,
    _data: tempfile::TempDir,
}

impl Drop for Foreign {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

async fn foreign(args: &[&str]) -> Foreign {
    let program = common::nats_program().await;
    let data = tempfile::tempdir().unwrap();
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let child = Command::new(program)
        .args(["-a", "127.0.0.1", "-p", &port.to_string(), "-sd"])
        .arg(data.path())
        .args(args)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    Foreign { child, address: format!("127.0.0.1:{port}"), _data: data }
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_nats_without_jetstream_cannot_be_used() {
    let foreign = foreign(&[]).await;
    let error = start(Server::Nats, at(External::at(&foreign.address))).await.unwrap_err();
    assert!(matches!(error, StartError::Unsuitable { .. }), "{error}");
    assert!(error.to_string().contains("JetStream is not enabled"), "{error}");
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn an_external_server_needs_valid_credentials() {
    let foreign = foreign(&["-js", "--user", "me", "--pass", "right"]).await;
    let with = |password: &str| External {
        address: foreign.address.clone(),
        credentials: Credentials {
            user: Some("me".to_owned()),
            password: Some(password.to_owned()),
            ..Credentials::default()
        },
    };
    let external = start(Server::Nats, at(with("right"))).await.unwrap();
    assert_eq!(external.external_access().unwrap().credentials.password.as_deref(), Some("right"));
    // At once, though there is time for more attempts.
    let refused = start(Server::Nats, StartOptions { time_limit: DEADLINE * 2, ..at(with("wrong")) });
    let error = in_time("the refusal", Box::pin(refused)).await.unwrap_err();
    assert!(error.to_string().contains("the server refused the log-in"), "{error}");
    assert!(!error.to_string().contains("wrong"), "{error}");
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_nats_behind_tls_needs_a_client_that_trusts_its_ca() {
    let files = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| {
        let path = files.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let key = KeyPair::generate().unwrap();
    let certificate =
        CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap().self_signed(&key).unwrap();
    let (certificate, key) =
        (write("server.pem", certificate.pem()), write("server.key", key.serialize_pem()));
    let tls = ["-js", "--tls", "--tlscert", certificate.to_str().unwrap(), "--tlskey", key.to_str().unwrap()];
    let foreign = foreign(&tls).await;
    let credentials = Credentials { tls_ca: Some(certificate), ..Credentials::default() };
    let external = start(Server::Nats, at(External { address: foreign.address.clone(), credentials })).await;
    assert_eq!(external.unwrap().provisioner(), Provisioner::External);
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_log_in_may_come_with_the_address() {
    let foreign = foreign(&["-js", "--user", "me", "--pass", "r@ght"]).await;
    let url = format!("nats://me:r%40ght@{}", foreign.address);
    let external = External::at_for(Server::Nats, &url).unwrap();
    let external = start(Server::Nats, at(external)).await.unwrap();
    assert_eq!(external.address(), format!("nats://{}", foreign.address), "an address may be shown");
}
