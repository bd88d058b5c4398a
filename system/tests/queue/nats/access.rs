//! TLS and credentials.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use nkeys::KeyPair as Nkey;
use queuebench_queue::nats::{Nats, NatsAuth, NatsConfig, NatsTls, Secret};
use queuebench_queue::{Publisher, Queue};
use queuebench_waiting::{DEADLINE, in_time};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::nats::server::Server;
use crate::nats::{open_publisher, patient, publish};

/// A key pair made for this test.
const NKEY: &str = "UDZ76EEIFMZMJW62OJEXZC5Z4W3IFDVDKKUCLTTNYNG4IAD46IX3E6SP";
const NKEY_SEED: &str = "SUAISCQSNZFS4EDJGJMKNZDWL5QCOU3BC3IXDZOVYZ4X3QDAM5DWLX66GE";

async fn works(config: NatsConfig) {
    let (queue, _sink, publisher) = open_publisher(config).await;
    publish(&publisher, 0..10).await;
    assert_eq!(publisher.flush(DEADLINE).await, 0);
    assert_eq!(queue.statistics().acknowledged, 10);
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_password_is_needed_and_a_wrong_one_is_named_without_being_shown() {
    let server = Server::start("authorization { user: bench, password: right }");
    let with = |password: &str| NatsConfig {
        auth: Some(NatsAuth::UserPassword { user: "bench".to_owned(), password: Secret::new(password) }),
        ..server.config("AUTH")
    };
    works(with("right")).await;
    let error = in_time("a wrong password is not tried again", Nats::open(patient(with("wr0ng"))))
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("refused the log-in as user `bench`"), "{error}");
    assert!(!error.contains("wr0ng"), "{error}");

    let error = Nats::open(server.config("AUTH")).await.unwrap_err().to_string();
    assert!(error.contains("refused the log-in as nobody"), "{error}");
    let shown = format!("{:?} {}", with("right"), serde_json::to_string(&with("right")).unwrap());
    assert!(!shown.contains("right"), "{shown}");
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_token_and_an_nkey_log_in() {
    let server = Server::start("authorization { token: t0ken }");
    let auth = Some(NatsAuth::Token(Secret::new("t0ken")));
    works(NatsConfig { auth, ..server.config("TOKEN") }).await;

    let server = Server::start(&format!("authorization {{ users: [ {{ nkey: {NKEY} }} ] }}"));
    let auth = Some(NatsAuth::NkeySeed(Secret::new(NKEY_SEED)));
    works(NatsConfig { auth, ..server.config("NKEY") }).await;
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_credentials_file_that_is_missing_is_named() {
    let server = Server::start("");
    let auth = Some(NatsAuth::CredentialsFile(server.path("no.creds")));
    let error = Nats::open(NatsConfig { auth, ..server.config("CREDS") }).await.unwrap_err().to_string();
    assert!(error.contains("no.creds"), "{error}");
}

/// A JWT with a subject and its claims, signed by `issuer`.
fn signed(issuer: &Nkey, name: &Nkey, facts: &serde_json::Value) -> String {
    let encode = |part: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(part);
    let claims = serde_json::json!({
        "iat": 1_700_000_000, "iss": issuer.public_key(), "sub": name.public_key(), "nats": facts,
    });
    let head = encode(br#"{"typ":"JWT","alg":"ed25519-nkey"}"#);
    let text = format!("{head}.{}", encode(claims.to_string().as_bytes()));
    let signature = encode(&issuer.sign(text.as_bytes()).unwrap());
    format!("{text}.{signature}")
}

/// The operator signs the account, and the account signs the user. The server trusts only the operator.
#[tokio::test]
#[ignore = "needs NATS"]
async fn a_credentials_file_logs_in_and_a_strangers_does_not() {
    let operator = Nkey::new_operator();
    // JetStream needs the second one for itself, and may not be used there.
    let (account, system) = (Nkey::new_account(), Nkey::new_account());
    let of_account = |account: &Nkey, storage: i32| {
        let limits = serde_json::json!({
            "subs": -1, "data": -1, "payload": -1, "imports": -1, "exports": -1, "wildcards": true,
            "conn": -1, "leaf": -1, "mem_storage": storage, "disk_storage": storage, "streams": storage,
            "consumer": storage,
        });
        let facts = serde_json::json!({"type": "account", "version": 2, "limits": limits});
        format!("{}: {}", account.public_key(), signed(&operator, account, &facts))
    };
    let known = format!(
        "operator: {}\nsystem_account: {}\nresolver: MEMORY\nresolver_preload: {{ {}, {} }}",
        signed(&operator, &operator, &serde_json::json!({"type": "operator", "version": 2})),
        system.public_key(),
        of_account(&account, -1),
        of_account(&system, 0),
    );
    let server = Server::start(&known);
    let with = |name: &str, account: &Nkey| {
        let user = Nkey::new_user();
        let facts = serde_json::json!({
            "type": "user", "version": 2, "pub": {}, "sub": {}, "subs": -1, "data": -1, "payload": -1,
        });
        let (jwt, seed) = (signed(account, &user, &facts), user.seed().unwrap());
        let text = format!(
            "-----BEGIN NATS USER JWT-----\n{jwt}\n------END NATS USER JWT------\n\n\
             -----BEGIN USER NKEY SEED-----\n{seed}\n------END USER NKEY SEED------\n"
        );
        std::fs::write(server.path(name), text).unwrap();
        NatsConfig { auth: Some(NatsAuth::CredentialsFile(server.path(name))), ..server.config("JWT") }
    };
    works(with("our.creds", &account)).await;
    let error = Nats::open(with("strange.creds", &Nkey::new_account())).await.unwrap_err().to_string();
    assert!(error.contains("refused the log-in") && error.contains("strange.creds"), "{error}");
}

/// The server presents a certificate from the test's CA and requires a client certificate.
#[tokio::test]
#[ignore = "needs NATS"]
async fn tls_in_both_directions() {
    let pki = tempfile::tempdir().unwrap();
    let file = |name: &str| pki.path().join(name);
    let authority = |name: &str| {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        std::fs::write(file(name), ca.pem()).unwrap();
        ca
    };
    let ca = authority("ca.pem");
    let _stranger = authority("stranger.pem");
    for name in ["server", "client"] {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["localhost".to_owned(), "127.0.0.1".to_owned()]).unwrap();
        let cert = params.signed_by(&key, &ca).unwrap();
        std::fs::write(file(&format!("{name}.pem")), cert.pem()).unwrap();
        std::fs::write(file(&format!("{name}.key")), key.serialize_pem()).unwrap();
    }
    let block = format!(
        "tls {{ cert_file: {:?}, key_file: {:?}, ca_file: {:?}, verify: true }}",
        file("server.pem"),
        file("server.key"),
        file("ca.pem")
    );
    let server = Server::start(&block);
    let with = |ca: &str, own: bool| NatsConfig {
        servers: vec![format!("tls://127.0.0.1:{}", server.port)],
        tls: Some(NatsTls {
            ca_file: Some(file(ca)),
            cert_file: own.then(|| file("client.pem")),
            key_file: own.then(|| file("client.key")),
            handshake_first: false,
        }),
        ..server.config("TLS")
    };
    works(with("ca.pem", true)).await;
    let error = Nats::open(with("stranger.pem", true)).await.unwrap_err().to_string();
    assert!(error.contains("no TLS with") && error.contains("check `tls`"), "{error}");
    let anonymous = NatsConfig { connect_timeout_ms: 2_000, ..with("ca.pem", false) };
    assert!(Nats::open(anonymous).await.is_err(), "the server asks for a certificate");
    let half = NatsConfig {
        tls: Some(NatsTls { cert_file: Some(file("client.pem")), ..NatsTls::default() }),
        ..server.config("TLS")
    };
    let error = Nats::open(half).await.unwrap_err().to_string();
    assert!(error.contains("cert_file and key_file go together"), "{error}");
}
