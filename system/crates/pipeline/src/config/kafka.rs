//! The processor's Kafka credentials and TLS settings. The benchmark harness reads the same variables.

use std::path::PathBuf;

use serde::Deserialize;

use super::{ConfigError, Env};

/// SASL login and TLS. Both are off by default.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KafkaAccess {
    /// `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`. If unset, it is derived from the other fields.
    pub security_protocol: Option<String>,
    /// `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512` or `OAUTHBEARER`; `PLAIN` unless it is given. The last takes its token from
    /// `KAFKA_TOKEN_COMMAND` or `KAFKA_TOKEN_FILE`.
    pub sasl_mechanism: Option<String>,
    /// SASL user name.
    pub username: Option<String>,
    /// SASL password.
    pub password: Option<String>,
    /// CA certificates to trust, PEM; the system's by default.
    pub authority: Option<PathBuf>,
    /// Client certificate, PEM, for brokers that require one.
    pub certificate: Option<PathBuf>,
    /// Its key, PEM.
    pub key: Option<PathBuf>,
}

impl std::fmt::Debug for KafkaAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KafkaAccess").field("username", &self.username).finish_non_exhaustive()
    }
}

const PROTOCOLS: &str = "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";

impl KafkaAccess {
    pub(super) fn apply(&mut self, env: &Env) {
        env.optional_text("KAFKA_SECURITY_PROTOCOL", &mut self.security_protocol);
        env.optional_text("KAFKA_SASL_MECHANISM", &mut self.sasl_mechanism);
        env.optional_text("KAFKA_SASL_USERNAME", &mut self.username);
        env.optional_text("KAFKA_SASL_PASSWORD", &mut self.password);
        env.optional_path("KAFKA_SSL_CA", &mut self.authority);
        env.optional_path("KAFKA_SSL_CERT", &mut self.certificate);
        env.optional_path("KAFKA_SSL_KEY", &mut self.key);
    }

    pub(crate) fn has_token(&self) -> bool {
        self.sasl_mechanism.as_deref().is_some_and(|name| name.eq_ignore_ascii_case("OAUTHBEARER"))
    }

    /// Returns whether to log in and whether to encrypt. Incomplete or contradictory settings are an error.
    pub(crate) fn wanted(&self) -> Result<(bool, bool), ConfigError> {
        let missing = |name, wanted| Err(ConfigError::Value { name, value: "unset".into(), wanted });
        let has_login = self.username.is_some() || self.password.is_some() || self.sasl_mechanism.is_some();
        let has_files = self.authority.is_some() || self.certificate.is_some() || self.key.is_some();
        let (login, encryption) = match self.security_protocol.as_deref().map(str::to_ascii_uppercase) {
            None => (has_login, has_files || self.has_token()),
            Some(protocol) => match protocol.as_str() {
                "PLAINTEXT" => (false, false),
                "SSL" => (false, true),
                "SASL_PLAINTEXT" => (true, false),
                "SASL_SSL" => (true, true),
                _ => {
                    let name = "KAFKA_SECURITY_PROTOCOL";
                    return Err(ConfigError::Value { name, value: protocol, wanted: PROTOCOLS });
                }
            },
        };
        if (has_login && !login) || (has_files && !encryption) {
            let (name, value) =
                ("KAFKA_SECURITY_PROTOCOL", self.security_protocol.clone().unwrap_or_default());
            let wanted = "a protocol that uses the configured credentials and certificates";
            return Err(ConfigError::Value { name, value, wanted });
        }
        let needs_password = login && !self.has_token();
        match (&self.username, &self.password) {
            (None, _) if needs_password => missing("KAFKA_SASL_USERNAME", "a user name is required for SASL"),
            (_, None) if needs_password => {
                missing("KAFKA_SASL_PASSWORD", "the password of KAFKA_SASL_USERNAME")
            }
            _ => match (&self.certificate, &self.key) {
                (Some(_), None) => missing("KAFKA_SSL_KEY", "certificate and key are needed together"),
                (None, Some(_)) => missing("KAFKA_SSL_CERT", "certificate and key are needed together"),
                _ => Ok((login, encryption)),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn security_settings_are_applied_or_refused_by_name() {
        let of = |variables: &[(&str, &str)]| {
            let mut access = KafkaAccess::default();
            access.apply(&Env::from_pairs(variables));
            access.wanted().map_err(|error| error.to_string())
        };
        let login = [("KAFKA_SASL_USERNAME", "bench"), ("KAFKA_SASL_PASSWORD", "hunter2")];
        assert_eq!(of(&[]), Ok((false, false)));
        assert_eq!(of(&login), Ok((true, false)));
        assert_eq!(of(&[("KAFKA_SASL_MECHANISM", "OAUTHBEARER")]), Ok((true, true)));
        assert_eq!(of(&[("KAFKA_SECURITY_PROTOCOL", "sasl_ssl"), login[0], login[1]]), Ok((true, true)));
        assert_eq!(of(&[("KAFKA_SSL_CA", "ca.pem")]), Ok((false, true)));
        for (variables, name) in [
            (&[login[0]][..], "KAFKA_SASL_PASSWORD"),
            (&[login[1]], "KAFKA_SASL_USERNAME"),
            (&[("KAFKA_SECURITY_PROTOCOL", "SASL_SSL")], "KAFKA_SASL_USERNAME"),
            (&[("KAFKA_SECURITY_PROTOCOL", "TLS")], "KAFKA_SECURITY_PROTOCOL"),
            (&[("KAFKA_SECURITY_PROTOCOL", "PLAINTEXT"), login[0], login[1]], "KAFKA_SECURITY_PROTOCOL"),
            (&[("KAFKA_SSL_CERT", "c.pem")], "KAFKA_SSL_KEY"),
        ] {
            let error = of(variables).unwrap_err();
            assert!(error.starts_with(name) && !error.contains("hunter2"), "{error}");
        }
    }
}
