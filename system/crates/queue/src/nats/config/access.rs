//! Credentials and TLS settings. Secrets are never shown or written.

use serde::{Deserialize, Serialize};

use super::{PathBuf, setting};
use crate::QueueError;
use crate::secret::Secret;

/// How the client authenticates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum NatsAuth {
    /// A table with the keys `user` and `password`.
    #[serde(rename_all = "kebab-case")]
    UserPassword {
        /// The name.
        user: String,
        /// The password.
        password: Secret,
    },
    /// A token.
    Token(Secret),
    /// The seed of an nkey pair.
    NkeySeed(Secret),
    /// The path of a `.creds` file: a user's JWT and the seed of its key.
    CredentialsFile(PathBuf),
}

impl NatsAuth {
    /// A description without secrets, for error messages.
    pub(in crate::nats) fn describe(&self) -> String {
        match self {
            Self::UserPassword { user, .. } => format!("user `{user}`"),
            Self::Token(_) => "a token".to_owned(),
            Self::NkeySeed(_) => "an nkey".to_owned(),
            Self::CredentialsFile(path) => format!("credentials file {}", path.display()),
        }
    }
}

/// TLS settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NatsTls {
    /// PEM file of the authorities that may have signed the server's certificate. Unset: the system's.
    pub ca_file: Option<PathBuf>,
    /// PEM file of the client certificate, if the server requires one.
    pub cert_file: Option<PathBuf>,
    /// PEM file of its key.
    pub key_file: Option<PathBuf>,
    /// Start TLS before the server's `INFO` line, as a server with `handshake_first` requires.
    pub handshake_first: bool,
}

impl NatsTls {
    pub(super) fn validate(&self) -> Result<(), QueueError> {
        if self.cert_file.is_some() != self.key_file.is_some() {
            return Err(setting("tls", "cert_file and key_file go together"));
        }
        for (name, file) in
            [("ca_file", &self.ca_file), ("cert_file", &self.cert_file), ("key_file", &self.key_file)]
        {
            if let Some(path) = file
                && !path.is_file()
            {
                return Err(setting("tls", &format!("{name}: there is no file {}", path.display())));
            }
        }
        Ok(())
    }
}
