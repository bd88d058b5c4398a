//! Addresses as libpq reads them.

use std::path::Path;
use std::time::Duration;

use super::{PostgresConfig, Tls};
use crate::address::Address;
use crate::wire::trust::Verify;

/// The parameters that take effect.
pub(super) const USED: &[&str] = &[
    "application_name",
    "channel_binding",
    "connect_timeout",
    "dbname",
    "fallback_application_name",
    "gssencmode",
    "hostaddr",
    "options",
    "requiressl",
    "ssl",
    "sslcert",
    "sslkey",
    "sslmode",
    "sslrootcert",
    "target_session_attrs",
];
/// Without these the connection would go elsewhere, or be less safe than the user asked for.
const UNSUPPORTED: [&str; 6] =
    ["require_auth", "requirepeer", "service", "sslcrl", "sslcrldir", "sslpassword"];
/// libpq's other parameters about TLS. They have no effect here.
const IGNORED_OF_TLS: [&str; 7] = [
    "ssl_max_protocol_version",
    "ssl_min_protocol_version",
    "sslcertmode",
    "sslcompression",
    "sslkeylogfile",
    "sslnegotiation",
    "sslsni",
];
/// Where distributions put the server's socket. A server built from source uses `/tmp`.
const SOCKET_DIRECTORY: &str = "/var/run/postgresql";

/// Reads a URL or `key=value` pairs, and moves hosts, ports, database and log-in out of the parameters.
pub fn read_address(text: &str) -> Result<Address, String> {
    let mut address = Address::read(text)?;
    if !["", "tcp"].contains(&address.scheme.as_str()) && !address.scheme.contains("postgres") {
        return Err("the scheme must be postgres or postgresql".to_owned());
    }
    address.take_login("user", "password");
    if address.get("dbname").is_some_and(|name| !name.is_empty()) {
        address.path = address.parameters.remove("dbname");
    } else if address.path.is_none() && address.user.as_ref().is_some_and(|user| user != "postgres") {
        // To libpq an empty name stands for the user's.
        address.parameters.insert("dbname".to_owned(), String::new());
    }
    let (host, port) = (address.parameters.remove("host"), address.parameters.remove("port"));
    let (mut names, mut ports): (Vec<_>, Vec<_>) =
        address.hosts.iter().map(|it| Address::name_and_port(it)).unzip();
    if let Some(list) = host.as_deref().or(address.get("hostaddr").filter(|_| names == [""])) {
        names = list.split(',').collect();
    }
    if let Some(list) = &port {
        ports = list.split(',').map(|port| Some(port).filter(|port| !port.is_empty())).collect();
    }
    if ports.len() != 1 && ports.len() != names.len() {
        return Err("want one port, or one for each host".to_owned());
    }
    let hosts = names.iter().zip(ports.iter().cycle()).map(|(&name, port)| {
        let port = port.unwrap_or("5432");
        match name {
            "" if Path::new(SOCKET_DIRECTORY).is_dir() => format!("{SOCKET_DIRECTORY}:{port}"),
            "" => format!("/tmp:{port}"),
            _ => format!("{name}:{port}"),
        }
    });
    address.hosts = hosts.collect();
    Route::from_config(&PostgresConfig {
        address: Address::without_path(&address.to_string()).0,
        ..PostgresConfig::default()
    })?;
    Ok(address)
}

/// Whether an attempt to connect uses TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encryption {
    Never,
    IfOffered,
    Always,
}

/// How to reach the server.
pub(super) struct Route {
    pub(super) address: Address,
    pub(super) encryption: Encryption,
    /// For a second attempt, if the server refuses the first.
    pub(super) fallback: Option<Encryption>,
    pub(super) tls: Tls,
    pub(super) verify: Verify,
    pub(super) binds_channel: bool,
    /// The time limit for each host, so that a frozen one does not hide the next.
    pub(super) limit: Duration,
}

impl Route {
    pub(super) fn application_name(&self) -> &str {
        let name = self.address.get("application_name").or(self.address.get("fallback_application_name"));
        name.unwrap_or("queuebench")
    }

    /// Whether the user asked for TLS, and anybody in between could still pose as the server.
    pub(super) fn encrypts_unverified(&self) -> bool {
        self.encryption == Encryption::Always && matches!(self.verify, Verify::Nothing)
    }

    pub(super) fn from_config(config: &PostgresConfig) -> Result<Self, String> {
        let address = Address::from_setting(&config.address)?;
        if let Some(name) = UNSUPPORTED.iter().find(|name| address.get(name).is_some()) {
            return Err(format!("the parameter `{name}` is not supported; leave it out"));
        }
        if address.get("dbname").is_some_and(|name| !name.is_empty()) {
            return Err("must not name the database: set `database`".to_owned());
        }
        address.word("gssencmode", &["disable", "prefer"])?;
        address.word("target_session_attrs", &["any", "read-write", "primary"])?;
        // Unlike libpq, we bind the channel only with `require`, and not with `prefer`.
        let binds_channel =
            address.word("channel_binding", &["disable", "prefer", "require"])? == Some("require");
        let mut tls =
            config.tls.clone().unwrap_or_default().with_files(&address, ["sslrootcert", "sslcert", "sslkey"]);
        let trusts_system = tls.ca.take_if(|file| file.as_os_str() == "system").is_some();
        let modes = ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"];
        let asks_for_tls = asks_for_tls(&address)?;
        let mode = match address.word("sslmode", &modes)? {
            Some(mode) => mode,
            None if config.tls.is_some() || trusts_system => "verify-full",
            None if asks_for_tls.is_some() => "require",
            None => "prefer",
        };
        if matches!(mode, "disable" | "allow" | "prefer") {
            if let Some(parameter) = asks_for_tls.as_deref().or(trusts_system.then_some("sslrootcert=system"))
            {
                return Err(format!(
                    "`{parameter}` needs TLS, and `sslmode={mode}` allows plain text; want `sslmode=verify-full`"
                ));
            }
            if let Some(name) = unknown_of_tls(&address) {
                return Err(format!(
                    "libpq has no parameter `{name}`; leave it out, or ask for TLS with `sslmode`"
                ));
            }
        }
        let verify = match mode {
            _ if trusts_system => Verify::Host,
            "verify-full" => Verify::Host,
            _ if tls.ca.is_some() => Verify::Authority,
            // Anybody can get some certificate from the system's authorities.
            "verify-ca" => Verify::Host,
            _ if binds_channel => Verify::Key,
            _ => Verify::Nothing,
        };
        let (encryption, fallback) = match mode {
            "disable" => (Encryption::Never, None),
            "allow" => (Encryption::Never, Some(Encryption::Always)),
            "prefer" => (Encryption::IfOffered, Some(Encryption::Never)),
            _ => (Encryption::Always, None),
        };
        let limit = match address.number::<u32>("connect_timeout")? {
            Some(seconds @ 1..) => Duration::from_secs(seconds.into()),
            _ => Duration::from_millis(config.connect_timeout_ms / address.hosts.len() as u64),
        };
        Ok(Self { address, encryption, fallback, tls, verify, binds_channel, limit })
    }
}

/// The parameter beside `sslmode` with which libpq makes no connection in plain text.
fn asks_for_tls(address: &Address) -> Result<Option<String>, String> {
    for (name, words) in [
        ("ssl", &["true", "false"][..]),
        ("requiressl", &["1", "0"]),
        ("sslnegotiation", &["direct", "postgres"]),
        ("sslcertmode", &["require", "allow", "disable"]),
    ] {
        if address.word(name, words)? == Some(words[0]) {
            return Ok(Some(format!("{name}={}", words[0])));
        }
    }
    Ok(None)
}

/// A parameter like `sslMode` or `tls`. psql refuses it, and its author may expect encryption.
fn unknown_of_tls(address: &Address) -> Option<&str> {
    let names = address.parameters.keys().map(String::as_str);
    names
        .filter(|name| !USED.contains(name) && !IGNORED_OF_TLS.contains(name))
        .find(|name| ["ssl", "tls"].iter().any(|word| name.to_lowercase().contains(word)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(parameters: &str) -> Result<Route, String> {
        Route::from_config(&PostgresConfig {
            address: format!("db:5432?{parameters}"),
            ..PostgresConfig::default()
        })
    }

    #[test]
    fn what_psql_would_encrypt_or_refuse_never_goes_out_in_plain_text() {
        for asks in
            ["requiressl=1", "ssl=true", "sslrootcert=system", "sslnegotiation=direct", "sslcertmode=require"]
        {
            let alone = route(asks).unwrap();
            assert_eq!((alone.encryption, alone.fallback), (Encryption::Always, None), "{asks}");
            for mode in ["disable", "allow", "prefer"] {
                assert!(route(&format!("{asks}&sslmode={mode}")).err().unwrap().contains(asks));
            }
        }
        for unknown in ["ssl_mode=require", "tls=true", "requiressl=yes"] {
            assert!(route(unknown).is_err(), "{unknown}");
        }
        assert_eq!(route("requiressl=0&sslsni=1&pgbouncer=true").unwrap().encryption, Encryption::IfOffered);
    }

    #[test]
    fn only_required_tls_without_an_authority_is_unverified() {
        let modes = ["require", "require&sslrootcert=ca.pem", "verify-full", "prefer"];
        let unverified = modes.map(|mode| route(&format!("sslmode={mode}")).unwrap().encrypts_unverified());
        assert_eq!(unverified, [true, false, false, false]);
    }
}
