//! Access control: certificate and token rotation, and the warnings that the programs log at startup.

use std::path::Path;
use std::process::Stdio;

use queuebench_system::pipeline::config::{GatewayConfig, ServerConfig, TlsConfig};
use queuebench_system::pipeline::gateway;
use rcgen::{CertificateParams, KeyPair};

use crate::client::{Http, eventually, nowhere};
use crate::programs::{Running, command};
use crate::tls::Identity;

fn config(tls: &TlsConfig) -> GatewayConfig {
    GatewayConfig { server: ServerConfig::loopback(), tls: Some(tls.clone()), ..GatewayConfig::default() }
}

#[tokio::test]
async fn a_new_certificate_is_served_without_a_restart() {
    let (folder, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let old = Identity::make(folder.path());
    let gateway = gateway::start(config(&old.server)).await.unwrap();
    let to = gateway.tls_address().unwrap();
    old.connect(to, b"h2").await;
    let new = Identity::make(new.path());
    for (from, to) in
        [(&new.server.certificates, &old.server.certificates), (&new.server.key, &old.server.key)]
    {
        std::fs::copy(from, to).unwrap();
    }
    eventually("the new one", || new.try_connect(to, b"h2"), Result::is_ok).await.unwrap();
    let expires = Http::new().metric(gateway.address(), "tls_certificate_expires_timestamp_seconds").await;
    assert!(expires > Some(0.0), "{expires:?}");
}

fn write(folder: &Path, params: &CertificateParams, key: &KeyPair) {
    std::fs::write(folder.join("cert.pem"), params.self_signed(key).unwrap().pem()).unwrap();
}

#[tokio::test]
async fn an_expired_certificate_or_mismatched_key_fails_startup() {
    let folder = tempfile::tempdir().unwrap();
    let identity = Identity::make(folder.path());
    let refused = || async { gateway::start(config(&identity.server)).await.unwrap_err().to_string() };
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    write(folder.path(), &params, &KeyPair::generate().unwrap());
    assert!(refused().await.contains("key.pem: not the key of the certificate in "), "{}", refused().await);
    params.not_after = rcgen::date_time_ymd(2020, 2, 29);
    write(folder.path(), &params, &KeyPair::generate().unwrap());
    assert!(
        refused().await.ends_with("cert.pem: the certificate expired on 2020-02-29"),
        "{}",
        refused().await
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthenticated_access_is_logged_unless_a_token_is_set() {
    let folder = tempfile::tempdir().unwrap();
    let (log, token) = (folder.path().join("log"), folder.path().join("token"));
    std::fs::write(&token, "secret\n").unwrap();
    let nowhere = nowhere().await;
    let start = |environment: &[(&str, &str)]| {
        let mut command = command("api-gateway");
        command.env("API_PORT", "0").env("INGEST_URL", &nowhere).envs(environment.iter().copied());
        command.stderr(std::fs::File::create(&log).unwrap());
        let gateway = Running::start(&mut command);
        (gateway, std::fs::read_to_string(&log).unwrap())
    };
    let (open, said) = start(&[("RUST_LOG", "inof"), ("RATE_LIMIT_PERS", "5")]);
    assert!(
        said.contains("without a log-in") && said.contains("restrict access with API_BEARER_TOKEN_FILE"),
        "{said}"
    );
    assert!(
        said.contains("`inof` is not a level") && said.contains("did you mean RATE_LIMIT_PER_S"),
        "{said}"
    );
    assert_eq!(Http::new().get(open.address(), "/metrics").await.status, 200);
    let (closed, said) = start(&[("API_BEARER_TOKEN_FILE", token.to_str().unwrap())]);
    assert!(!said.contains("without a log-in"), "{said}");
    assert_eq!(Http::new().get(closed.address(), "/metrics").await.status, 401);
}

#[test]
fn incomplete_access_settings_or_a_taken_port_fail_startup() {
    let folder = tempfile::tempdir().unwrap();
    let empty = folder.path().join("empty");
    std::fs::write(&empty, "\n").unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    for (name, variable, value, said) in [
        ("api-gateway", "API_TLS_PORT", "0", "API_TLS_CERT is unset"),
        ("api-gateway", "API_TLS_CERT", "cert.pem", "API_TLS_KEY is unset"),
        ("api-gateway", "API_BEARER_TOKEN", " ", "API_BEARER_TOKEN is blank"),
        ("grpc-server", "API_BEARER_TOKEN_FILE", empty.to_str().unwrap(), "there is no token in it"),
        ("ingest", "INGEST_PORT", &port, &format!("cannot listen on 127.0.0.1:{port}")),
    ] {
        let output = command(name).env(variable, value).stderr(Stdio::piped()).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(text.contains(said), "{text}");
    }
}
