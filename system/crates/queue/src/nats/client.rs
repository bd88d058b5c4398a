//! The NATS `Client` implementation: default settings of a temporary stream, and credentials.

use std::time::Duration;

use serde_json::{Value, json};

use super::{BACKEND, Nats, NatsAuth, NatsConfig, NatsStorage, Secret};
use crate::address::{split, split_scheme};
use crate::client::{Client, ClientKind, Credentials, QueueSpec, Visit};
use crate::driver::Driven;
use crate::names::Meaning;
use crate::{Abilities, Durability, Limit, QueueError};

impl Nats {
    pub(crate) const OTHER_NAMES: &'static [(&'static str, Meaning)] = &[("jetstream", Meaning::Same)];
}

impl Client for Nats {
    const NAME: &'static str = BACKEND;
    const KNOWS_IDS: bool = true;
    type Config = NatsConfig;

    fn connect(config: NatsConfig) -> impl Future<Output = Result<Self, QueueError>> + Send {
        crate::compiled_here(Self::open(config))
    }

    fn check(config: &NatsConfig) -> Result<(), QueueError> {
        config.validate()
    }

    fn abilities(config: &NatsConfig) -> Abilities {
        Abilities {
            has_headers: true,
            delays: config.client == ClientKind::Tuned,
            // The library's stream cannot cancel its pull request, and drops what arrives after its end.
            strands_on_leave: (config.client == ClientKind::Stock)
                .then(|| Duration::from_millis(config.ack_wait_ms)),
            delivery_limit: config.max_deliver.map(|most| Limit::new("max_deliver", most)),
            unacknowledged_limit: Some(Limit::new("max_ack_pending", config.max_ack_pending)),
            gains_by_resubscribing: true,
            description: Some("A NATS JetStream stream. Consumers acknowledge each message."),
            keeps_processed: config.retention == super::NatsRetention::Limits
                && config.max_messages.or(config.max_bytes).or(config.max_age_ms).is_none(),
            stores_in_memory: config.storage == NatsStorage::Memory,
            ..Abilities::retrying_by("a NAK with the backoff as its delay")
        }
    }

    fn changed_defaults(config: &NatsConfig) -> Vec<String> {
        let mut changed = Vec::new();
        // Each setting with its value, and the default of the server or the library.
        for (key, value, default) in [
            ("max_ack_pending", config.max_ack_pending.into(), 1_000),
            ("ack_wait_ms", config.ack_wait_ms, 30_000),
            ("duplicate_window_ms", config.duplicate_window_ms, 120_000),
            ("ping_interval_ms", config.ping_interval_ms, 60_000),
        ] {
            if value != default {
                changed.push(format!("{key}={value}"));
            }
        }
        // At such a limit the server would drop the oldest messages.
        if config.max_messages.or(config.max_bytes).is_some() {
            changed.push("discard=new".to_owned());
        }
        // The library pauses for up to 4 s, which would prolong an outage.
        if config.client == ClientKind::Tuned {
            changed.push(format!("longest reconnect pause={}ms", super::connect::LONGEST_PAUSE.as_millis()));
        }
        changed
    }

    fn fresh(spec: &QueueSpec<'_>) -> NatsConfig {
        let default = NatsConfig::default();
        let with_scheme = |address: &str| match split_scheme(address) {
            ("", host) => format!("nats://{host}"),
            _ => address.to_owned(),
        };
        NatsConfig {
            servers: spec
                .address
                .map_or(default.servers, |all| split(all).into_iter().map(with_scheme).collect()),
            stream: spec.name.to_owned(),
            subject: format!("{}.messages", spec.name),
            storage: match spec.durability {
                Durability::Volatile => NatsStorage::Memory,
                Durability::ProcessCrash | Durability::PowerLoss | Durability::NodeLoss => NatsStorage::File,
            },
            replicas: spec.replicas.into(),
            durability: spec.durability,
            max_in_flight: spec.in_flight.max(1),
            ping_interval_ms: NatsConfig::ping_interval_ms_for(spec.replicas.into()),
            monitor_url: spec.monitoring.map(str::to_owned),
            ..default
        }
    }

    fn among(config: &mut NatsConfig, number: u16) {
        if number > 0 {
            config.stream.push_str(&format!("-{number}"));
            config.subject.push_str(&format!("-{number}"));
        }
    }

    fn choose<V: Visit>(config: &NatsConfig, visitor: V) -> V::Output {
        match config.client {
            ClientKind::Tuned => visitor.visit::<Self>(config),
            ClientKind::Stock => visitor.visit::<Driven<super::StockNats>>(config),
        }
    }

    fn admit(settings: &mut Value, credentials: &Credentials) {
        let auth = credentials.nats_auth().map(|auth| match auth {
            NatsAuth::UserPassword { user, password } => {
                json!({ "user-password": { "user": user, "password": password.reveal() } })
            }
            NatsAuth::Token(token) => json!({ "token": token.reveal() }),
            NatsAuth::NkeySeed(seed) => json!({ "nkey-seed": seed.reveal() }),
            NatsAuth::CredentialsFile(file) => json!({ "credentials-file": file }),
        });
        if let Some(auth) = auth {
            settings["auth"] = auth;
        }
        if credentials.tls_ca.is_some() || credentials.tls_certificate.is_some() {
            settings["tls"] = json!({
                "ca_file": credentials.tls_ca,
                "cert_file": credentials.tls_certificate,
                "key_file": credentials.tls_key,
            });
        }
    }
}

impl Credentials {
    /// The NATS authentication method: the first that is set of user and password, token, and credentials file.
    pub fn nats_auth(&self) -> Option<NatsAuth> {
        match (&self.user, &self.password, &self.token, &self.credentials_file) {
            (Some(user), Some(password), ..) => {
                Some(NatsAuth::UserPassword { user: user.clone(), password: Secret::new(password) })
            }
            (.., Some(token), _) => Some(NatsAuth::Token(Secret::new(token))),
            (.., Some(file)) => Some(NatsAuth::CredentialsFile(file.clone())),
            _ => None,
        }
    }

    /// Adds the authentication taken from an address to these credentials.
    #[must_use]
    pub fn with_nats_auth(self, auth: NatsAuth) -> Self {
        match auth {
            NatsAuth::UserPassword { user, password } => {
                Self { user: Some(user), password: Some(password.reveal().to_owned()), ..self }
            }
            NatsAuth::Token(token) => Self { token: Some(token.reveal().to_owned()), ..self },
            NatsAuth::CredentialsFile(file) => Self { credentials_file: Some(file), ..self },
            // An address cannot carry a seed.
            NatsAuth::NkeySeed(_) => self,
        }
    }
}
