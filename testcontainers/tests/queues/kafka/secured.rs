//! TLS and log-ins: a listener with an authority and users of its own, which also wants to see our certificate.

use std::path::PathBuf;
use std::process::Stdio;

use queuebench_queue::kafka::{Kafka, KafkaConfig, Sasl, SaslMechanism, Secret, Tls};
use queuebench_testcontainers::{
    Credentials, External, Needs, Port, Provisioner, Running, Server, StartOptions, start,
};
use queuebench_waiting::{DEADLINE, in_time, until};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use tokio::process::Command;

use super::common::{fresh, publish_all, subscribe, take};

const USER: &str = "bench";
const PASSWORD: &str = "r1ght";

pub(crate) struct Listener<'a> {
    broker: &'a Running,
    address: String,
    files: TempDir,
    _port: Port,
}

impl<'a> Listener<'a> {
    /// The broker has to be a child process: a container's configuration is out of reach.
    pub(crate) fn add_for_the_next_start(broker: &'a Running) -> Self {
        let port = Port::free().unwrap();
        let address = format!("127.0.0.1:{}", port.number());
        let listener = Self { broker, address, files: certificates(), _port: port };
        listener.write_configuration();
        listener
    }

    fn file(&self, name: &str) -> PathBuf {
        self.files.path().join(name)
    }

    fn write_configuration(&self) {
        let path = self.broker.facts().command.last().unwrap();
        let text = std::fs::read_to_string(path).unwrap();
        let mut lines: Vec<String> = text
            .lines()
            .map(|line| match line.split_once('=') {
                Some(("listeners" | "advertised.listeners", _)) => {
                    format!("{line},SECURE://{}", self.address)
                }
                Some(("listener.security.protocol.map", _)) => format!("{line},SECURE:SASL_SSL"),
                _ => line.to_owned(),
            })
            .collect();
        let module = "org.apache.kafka.common.security";
        for (name, value) in [
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &self.file("broker.pem").display().to_string()),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &self.file("authority.pem").display().to_string()),
            ("ssl.client.auth", "required"),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512"),
            (
                "plain.sasl.jaas.config",
                &format!("{module}.plain.PlainLoginModule required user_{USER}=\"{PASSWORD}\";"),
            ),
            ("scram-sha-512.sasl.jaas.config", &format!("{module}.scram.ScramLoginModule required;")),
        ] {
            lines.push(format!("listener.name.secure.{name}={value}"));
        }
        std::fs::write(path, lines.join("\n") + "\n").unwrap();
    }

    /// The broker keeps these users in its metadata, not in its configuration.
    async fn add_scram_user(&self) {
        let command = &self.broker.facts().command;
        let jars = command.iter().skip_while(|word| *word != "-cp").nth(1).unwrap();
        let adding = Command::new(&command[0])
            .args([
                "-XX:TieredStopAtLevel=1",
                "-Xmx128m",
                "-cp",
                jars,
                "org.apache.kafka.tools.ConfigCommand",
            ])
            .args(["--bootstrap-server", self.broker.address(), "--alter", "--entity-type", "users"])
            .args(["--entity-name", USER, "--add-config", &format!("SCRAM-SHA-512=[password={PASSWORD}]")])
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();
        let added = in_time("the tool adds the user", adding).await.unwrap();
        assert!(added.status.success(), "{added:?}");
    }

    fn config(&self, mechanism: SaslMechanism, password: &str, authority: &str) -> KafkaConfig {
        let mut config = fresh(&self.address, "secured");
        // So a refusal that waits for the timeout fails the test.
        config.connect_timeout_ms *= 2;
        config.tls = Some(Tls {
            ca: Some(self.file(authority)),
            certificate: Some(self.file("client.pem")),
            key: Some(self.file("client.key")),
            ..Tls::default()
        });
        config.sasl =
            Some(Sasl { mechanism, username: USER.to_owned(), password: Secret::new(password.to_owned()) });
        config
    }

    pub(crate) async fn carries_messages_after_a_login_and_names_what_is_wrong(&self) {
        self.add_scram_user().await;
        for mechanism in [SaslMechanism::Plain, SaslMechanism::ScramSha512] {
            let config = self.config(mechanism, PASSWORD, "authority.pem");
            // A user that was just added is known a moment later.
            let queue = until("the user can log in", async || Kafka::open(config.clone()).await).await;
            publish_all(&queue, 0..20).await;
            let mut subscriber = subscribe(&queue).await;
            let mut received = Vec::new();
            for _ in 0..20 {
                received.push(take(&mut subscriber).await);
            }
            received.sort_unstable();
            assert_eq!(received, (0..20).collect::<Vec<_>>());

            let wrong = self.config(mechanism, "wr0ng", "authority.pem");
            let error = in_time("the refusal", Kafka::open(wrong)).await.unwrap_err();
            let error = error.to_string();
            assert!(error.contains("login refused") && !error.contains("wr0ng"), "{error}");
        }

        let wrong = self.config(SaslMechanism::Plain, PASSWORD, "stranger.pem");
        let error = in_time("the refusal", Kafka::open(wrong)).await.unwrap_err().to_string();
        assert!(error.contains("no TLS with the broker") && error.contains("certificate"), "{error}");

        // The readiness probe logs in with a subject's own settings.
        let kafka_client = Some(Box::new(self.config(SaslMechanism::Plain, PASSWORD, "authority.pem")));
        let needs = Needs { kafka_client, ..Needs::default() };
        let external = Some(External::at(self.address.as_str()));
        start(Server::Kafka, StartOptions { external, needs, ..StartOptions::default() }).await.unwrap();

        // The credentials from a user's environment are enough for the readiness probe.
        let credentials = Credentials {
            user: Some(USER.to_owned()),
            password: Some(PASSWORD.to_owned()),
            security_protocol: Some("SASL_SSL".to_owned()),
            sasl_mechanism: Some("SCRAM-SHA-512".to_owned()),
            tls_ca: Some(self.file("authority.pem")),
            tls_certificate: Some(self.file("client.pem")),
            tls_key: Some(self.file("client.key")),
            ..Credentials::default()
        };
        let external = Some(External { address: self.address.clone(), credentials });
        let found = start(Server::Kafka, StartOptions { external, ..StartOptions::default() }).await.unwrap();
        assert_eq!(found.provisioner(), Provisioner::External);
        for (mechanism, wanted) in [
            ("GSSAPI", "cannot log in with GSSAPI"),
            ("OAUTHBEARER", "set KAFKA_TOKEN_COMMAND or"),
            ("SCRAM-SHA-256", "and offers "),
        ] {
            let mut other = found.external_access().unwrap().clone();
            other.credentials.sasl_mechanism = Some(mechanism.to_owned());
            let refused =
                start(Server::Kafka, StartOptions { external: Some(other), ..StartOptions::default() });
            let error = refused.await.unwrap_err().to_string();
            assert!(error.contains(wanted), "{error}");
        }
        let mut wrong = found.external_access().unwrap().clone();
        wrong.credentials.password = Some("wr0ng".to_owned());
        let refused = start(
            Server::Kafka,
            StartOptions { external: Some(wrong), time_limit: DEADLINE * 2, ..StartOptions::default() },
        );
        let error = in_time("it is told at once", refused).await.unwrap_err().to_string();
        assert!(error.contains("refused the log-in; check the address, KAFKA_SASL_"), "{error}");
    }
}

/// An authority with a certificate for the broker and one for us, and a stranger.
fn certificates() -> TempDir {
    let files = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| std::fs::write(files.path().join(name), text).unwrap();
    // Named, or OpenSSL takes the certificates that it signs for its own.
    let authority = |name: &str| {
        let mut parameters = CertificateParams::new(Vec::new()).unwrap();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap()
    };
    let ours = authority("authority");
    write("authority.pem", ours.pem());
    write("stranger.pem", authority("stranger").pem());
    for name in ["broker", "client"] {
        let key = KeyPair::generate().unwrap();
        let names = vec!["127.0.0.1".to_owned(), "localhost".to_owned()];
        let certificate = CertificateParams::new(names).unwrap().signed_by(&key, &ours).unwrap().pem();
        // Kafka wants both in one file.
        let with_key = if name == "broker" { key.serialize_pem() } else { String::new() };
        write(&format!("{name}.pem"), with_key + &certificate);
        write(&format!("{name}.key"), key.serialize_pem());
    }
    files
}
