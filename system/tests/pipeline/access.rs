//! Access control: certificate and token rotation, and the warnings that the programs log at startup.

use queuebench_pipeline::config::{GatewayConfig, TlsConfig};
use queuebench_pipeline::gateway;
use queuebench_waiting::until;
use rcgen::{CertificateParams, KeyPair};

use crate::client::{Http, gateway_config, nowhere};
use crate::programs::{Running, assert_start_fails};
use crate::tls::Identity;

fn config(tls: &TlsConfig) -> GatewayConfig {
    GatewayConfig { tls: Some(tls.clone()), ..gateway_config(&nowhere(), &nowhere()) }
}

#[tokio::test]
async fn a_new_certificate_is_served_without_a_restart() {
    let old = Identity::make();
    let gateway = gateway::start(config(&old.server)).await.unwrap();
    let to = gateway.tls_address().unwrap();
    old.connect(to, b"h2").await;
    let new = Identity::make();
    std::fs::copy(&new.server.certificates, &old.server.certificates).unwrap();
    std::fs::copy(&new.server.key, &old.server.key).unwrap();
    until("the new one is served", async || new.try_connect(to, b"h2").await).await;
    let expires = Http::new().metric(gateway.address(), "tls_certificate_expires_timestamp_seconds").await;
    assert!(expires > Some(0.0), "{expires:?}");
}

#[tokio::test]
async fn an_expired_certificate_or_mismatched_key_fails_startup() {
    let identity = Identity::make();
    // Replaces the certificate with one for another key.
    let start_error = async |params: &CertificateParams| {
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        std::fs::write(&identity.server.certificates, certificate.pem()).unwrap();
        gateway::start(config(&identity.server)).await.unwrap_err().to_string()
    };
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    let error = start_error(&params).await;
    assert!(error.contains("key.pem: not the key of the certificate in "), "{error}");
    params.not_after = rcgen::date_time_ymd(2020, 2, 29);
    let error = start_error(&params).await;
    assert!(error.ends_with("cert.pem: the certificate expired on 2020-02-29"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthenticated_access_is_logged_unless_a_token_is_set() {
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    std::fs::write(&token, "secret\n").unwrap();
    let start = |environment: &[(&str, &str)]| {
        Running::program("api-gateway", &[&[("API_PORT", "0")], environment].concat())
    };
    let open = start(&[("RUST_LOG", "inof"), ("RATE_LIMIT_PERS", "5")]);
    let log = open.log();
    for warning in [
        "without a log-in",
        "restrict access with API_BEARER_TOKEN_FILE",
        "`inof` is not a level",
        "did you mean RATE_LIMIT_PER_S",
    ] {
        assert!(log.contains(warning), "{warning} in {log}");
    }
    assert_eq!(Http::new().get(open.address(), "/metrics").await.status, 200);
    let closed = start(&[("API_BEARER_TOKEN_FILE", token.to_str().unwrap())]);
    assert!(!closed.log().contains("without a log-in"), "{}", closed.log());
    assert_eq!(Http::new().get(closed.address(), "/metrics").await.status, 401);
}

#[test]
fn incomplete_access_settings_or_a_taken_port_fail_startup() {
    let folder = tempfile::tempdir().unwrap();
    let empty = folder.path().join("empty");
    std::fs::write(&empty, "\n").unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    for (name, variable, value, reason) in [
        ("api-gateway", "API_TLS_PORT", "0", "API_TLS_CERT is unset"),
        ("api-gateway", "API_TLS_CERT", "cert.pem", "API_TLS_KEY is unset"),
        ("api-gateway", "API_BEARER_TOKEN", " ", "API_BEARER_TOKEN is blank"),
        ("grpc-server", "API_BEARER_TOKEN_FILE", empty.to_str().unwrap(), "there is no token in it"),
        ("ingest", "INGEST_PORT", &port, &format!("cannot listen on 127.0.0.1:{port}")),
    ] {
        assert_start_fails(name, &[(variable, value)], reason);
    }
}
